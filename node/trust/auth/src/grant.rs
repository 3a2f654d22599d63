//! What an API token permits: its role, its prefix, and whether it may run tasks as root.
//!
//! `shoal_serve_core::route` decides which role may call which endpoint.

use std::fmt;
use std::ops::RangeInclusive;

use shoal_api::Principal;
use shoal_pki::records::ApiTokenRecord;

use crate::acls::{List, Object};
use crate::denied::Denied;
use crate::prefix::Prefix;

/// The built-in roles. Each one includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenRole {
    /// Reads metrics and scrape targets.
    Metrics,
    /// Reads state, logs and sandbox files.
    Viewer,
    /// Restarts, scales and rolls back services.
    Operator,
    /// Manages services, jobs, runs, frameworks and secrets, and runs commands in tasks.
    Deployer,
    /// Manages the cluster. With a prefix it equals a deployer.
    Admin,
}

impl TokenRole {
    /// All roles, the weakest first.
    pub const ALL: [TokenRole; 5] = [
        TokenRole::Metrics,
        TokenRole::Viewer,
        TokenRole::Operator,
        TokenRole::Deployer,
        TokenRole::Admin,
    ];

    /// Its name.
    pub fn as_str(self) -> &'static str {
        match self {
            TokenRole::Metrics => "metrics",
            TokenRole::Viewer => "viewer",
            TokenRole::Operator => "operator",
            TokenRole::Deployer => "deployer",
            TokenRole::Admin => "admin",
        }
    }

    /// The role with that name.
    pub fn named(name: &str) -> Option<TokenRole> {
        TokenRole::ALL.into_iter().find(|it| it.as_str() == name)
    }

    /// The weakest role that may do what an ACL governs for other callers.
    fn needed_for(list: List) -> TokenRole {
        match list {
            List::GetEndpoints => TokenRole::Metrics,
            List::GetQuotas
            | List::ViewRoles
            | List::ViewFrameworks
            | List::ViewTasks
            | List::ViewExecutors
            | List::ViewContainers
            | List::ViewFlags
            | List::AccessSandboxes
            | List::GetMaintenanceSchedules
            | List::GetMaintenanceStatuses => TokenRole::Viewer,
            List::RegisterFrameworks
            | List::RunTasks
            | List::EnterTasks
            | List::EnterTasksAs
            | List::ContainersIn
            | List::ContainersAs
            | List::SpeakToContainers
            | List::HearContainers
            | List::KillContainers
            | List::WaitForContainers
            | List::RemoveContainers => TokenRole::Deployer,
            List::TeardownFrameworks
            | List::ReserveResources
            | List::UnreserveResources
            | List::CreateVolumes
            | List::DestroyVolumes
            | List::ResizeVolumes
            | List::UpdateQuotas
            | List::UpdateWeights
            | List::AccessMesosLogs
            | List::SetLogLevel
            | List::RegisterAgents
            | List::DrainAgents
            | List::DeactivateAgents
            | List::ReactivateAgents
            | List::MarkAgentsGone
            | List::UpdateMaintenanceSchedules
            | List::StartMaintenances
            | List::StopMaintenances
            | List::PruneImages
            | List::AdministerCluster => TokenRole::Admin,
        }
    }
}

/// What a caller does with a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretUse {
    /// Sees its name and version.
    List,
    /// Reads its value.
    Read,
    /// Sets or deletes it.
    Write,
    /// References it in a task definition.
    Mount,
}

/// The permissions of a verified token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The token's id.
    pub id: String,
    /// The token's name.
    pub name: String,
    /// Its role.
    pub role: TokenRole,
    /// The path that it is limited to.
    pub prefix: Option<Prefix>,
    /// Whether it may run privileged tasks.
    pub allow_root: bool,
    /// Whether it may run tasks as root in confined containers.
    pub allow_container_root: bool,
    /// Whether it may inject and halt faults.
    pub allow_chaos: bool,
    /// Whether it may open sessions on hosts. No role implies it.
    pub allow_host: bool,
    /// The ports that it may publish if it has a prefix.
    pub publish_ports: Option<RangeInclusive<u16>>,
    /// When it expires, in seconds since 1970.
    pub expires: Option<i64>,
    /// Whether it came from single sign-on.
    pub is_sso: bool,
    /// The version of the records in which it was found.
    pub version: (u64, u64),
}

impl Grant {
    /// The grant of a stored token. `None` if this release cannot read its role or its prefix.
    pub fn of(record: &ApiTokenRecord, version: (u64, u64)) -> Option<Grant> {
        let role = TokenRole::named(&record.role)?;
        let prefix = record.prefix.as_deref().map(Prefix::parse);
        let prefix = prefix.transpose().ok()?;
        Some(Grant {
            id: record.id.clone(),
            name: record.name.clone(),
            role,
            allow_root: record.allow_root || (role == TokenRole::Admin && prefix.is_none()),
            allow_container_root: record.allow_container_root,
            allow_chaos: prefix.is_none() && (record.allow_chaos || role == TokenRole::Admin),
            allow_host: prefix.is_none() && record.allow_host,
            prefix,
            publish_ports: match record.publish_ports[..] {
                [first, last] => Some(first.try_into().ok()?..=last.try_into().ok()?),
                _ => None,
            },
            expires: record.expires,
            is_sso: record.sso_rule.is_some(),
            version,
        })
    }

    /// `token:NAME`. A principal of a credentials file cannot contain a colon.
    pub fn principal(&self) -> Option<Principal> {
        Principal::new(&format!("token:{}", self.name)).ok()
    }

    /// Checks that it has at least this role for `action`. Admin actions also need a token without a prefix.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn require(&self, role: TokenRole, action: impl fmt::Display) -> Result<(), Denied> {
        if self.role < role {
            let (name, own) = (&self.name, self.role.as_str());
            return Err(Denied::Token {
                error: format!("token '{name}' has the role {own}, and may not {action}"),
                hint: format!("use a token with the role {}", role.as_str()),
            });
        }
        match role == TokenRole::Admin {
            true => self.require_unscoped(action),
            false => Ok(()),
        }
    }

    /// Checks that it has no prefix, for an `action` that concerns the whole cluster.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn require_unscoped(&self, action: impl fmt::Display) -> Result<(), Denied> {
        match &self.prefix {
            None => Ok(()),
            Some(prefix) => {
                Err(self.limited(prefix, action, "use a token without a prefix".into()))
            }
        }
    }

    /// Checks that it may inject and halt faults.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn require_chaos(&self) -> Result<(), Denied> {
        match self.allow_chaos {
            true => Ok(()),
            false => Err(Denied::Token {
                error: format!("token '{}' may not inject or halt faults", self.name),
                hint: "use an admin token, or one that was created with --allow-chaos".into(),
            }),
        }
    }

    pub(crate) fn require_list(&self, list: List) -> Result<(), Denied> {
        let action = fmt::from_fn(|f| f.write_str(&list.describe(Object::Something)));
        self.require(TokenRole::needed_for(list), action)
    }

    pub(crate) fn limited(
        &self,
        prefix: &Prefix,
        action: impl fmt::Display,
        hint: String,
    ) -> Denied {
        let action: String = action.to_string().chars().take(300).collect();
        let name = &self.name;
        let error = format!("token '{name}' is limited to {prefix}, and may not {action}");
        Denied::Token { error, hint }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::secret::{Secret, SecretPlace};
    use shoal_api::task::Demand;

    use super::*;
    use crate::authorize::Caller;
    use crate::workload::Workload;

    fn record(role: &str, prefix: Option<&str>) -> ApiTokenRecord {
        ApiTokenRecord {
            name: "ci".to_owned(),
            role: role.to_owned(),
            prefix: prefix.map(str::to_owned),
            ..ApiTokenRecord::default()
        }
    }

    fn caller(record: &ApiTokenRecord) -> Caller {
        Caller {
            principal: None,
            from: "127.0.0.1:1".parse().unwrap(),
            grant: Some(Arc::new(Grant::of(record, (0, 0)).unwrap())),
        }
    }

    #[test]
    fn an_unknown_role_or_prefix_grants_nothing() {
        assert_eq!(Grant::of(&record("owner", None), (0, 0)), None);
        assert_eq!(Grant::of(&record("admin", Some("")), (0, 0)), None);
    }

    #[test]
    fn root_needs_an_unscoped_admin_or_the_option() {
        let allowed = ApiTokenRecord {
            allow_root: true,
            ..record("deployer", Some("/shop"))
        };
        for (record, expected) in [
            (record("admin", None), true),
            (record("admin", Some("/shop")), false),
            (record("deployer", None), false),
            (allowed, true),
        ] {
            let may = |user| caller(&record).may_run(&Workload::of_user(user)).is_ok();
            assert_eq!((may("root"), may("www")), (expected, true), "{record:?}");
        }
    }

    #[test]
    fn an_operator_manages_tasks_with_secrets_that_it_may_not_read() {
        let operator = caller(&record("operator", Some("/shop")));
        assert!(
            operator
                .may_use_secret(SecretUse::Read, "/shop/db")
                .is_err()
        );
        let manager = operator.as_manager();
        let may = |name| manager.may_use_secret(SecretUse::Mount, name).is_ok();
        assert_eq!((may("/shop/db"), may("/bank/db")), (true, false));
        assert!(manager.may_run(&Workload::of_user("root")).is_err());
        let viewer = caller(&record("viewer", None));
        assert_eq!(viewer.as_manager(), viewer);
    }

    #[test]
    fn container_root_covers_the_data_of_root_but_not_root_on_the_host() {
        let plain = record("deployer", Some("/shop"));
        let refused = format!("{:?}", caller(&plain).may_use_data_of("root"));
        assert!(refused.contains("--allow-container-root"), "{refused}");
        let narrow = caller(&ApiTokenRecord {
            allow_container_root: true,
            ..plain
        });
        assert!(narrow.may_use_data_of("root").is_ok());
        let refused = format!("{:?}", narrow.may_run(&Workload::of_user("root")));
        assert!(refused.contains("--allow-root"), "{refused}");
    }

    #[test]
    fn a_seeded_volume_must_be_below_the_prefix() {
        let deployer = caller(&record("deployer", Some("/shop")));
        for (name, expected) in [("/shop/data", true), ("/bank/data", false)] {
            let seed = shoal_api::seed::Seed {
                mount: shoal_api::named::NamedMount {
                    name: name.into(),
                    at: "/data".into(),
                    read_only: false,
                    no_copy: false,
                    created: 0,
                },
                files: "files-0".into(),
                is_provisional: false,
            };
            let settings = vec![shoal_api::container::Setting::Seed(seed)];
            let workload = Workload {
                demands: &[Demand::Container(settings)],
                ..Workload::default()
            };
            assert_eq!(deployer.may_run(&workload).is_ok(), expected, "{name}");
        }
    }

    #[test]
    fn secrets_follow_the_role_and_the_prefix() {
        let viewer = caller(&record("viewer", Some("/shop")));
        assert!(viewer.may_use_secret(SecretUse::List, "/shop/db").is_ok());
        assert!(viewer.may_use_secret(SecretUse::List, "/bank/db").is_err());
        assert!(viewer.may_use_secret(SecretUse::Read, "/shop/db").is_err());
        let deployer = caller(&record("deployer", Some("/shop")));
        for (name, expected) in [("shop/db", true), ("db", false), ("shop/../db", false)] {
            let (name, place) = (name.into(), SecretPlace::PullConfig);
            let secrets = [Secret { name, place }];
            let demands = [Demand::Secrets(secrets.to_vec())];
            for (secrets, demands) in [(&secrets[..], &[][..]), (&[], &demands)] {
                let workload = Workload {
                    secrets,
                    demands,
                    ..Workload::default()
                };
                let may = deployer.may_run(&workload).is_ok();
                assert_eq!(may, expected, "{workload:?}");
            }
        }
    }
}
