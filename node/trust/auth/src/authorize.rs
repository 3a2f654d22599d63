//! The authorization checks for all API dialects and the peer port.
//!
//! An API request is checked twice. The listener checks its path with [`Object::Something`], and
//! the handler checks the object as soon as that is known. An object that a caller may not see
//! causes no error: the visibility filter, [`Sight`], omits it from the response.
//!
//! Two checks must pass: the caller's address, and the grant of its token or else the ACLs.

use std::borrow::Cow;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use shoal_api::task::Assignment;
use shoal_api::{FrameworkInfo, Principal, Resources, Role, ServiceId, ServiceSpec};

use crate::acls::Acls;
use crate::grant::Grant;
use crate::prefix::Prefix;
use crate::purpose::Purpose;

pub use crate::acls::{List, Object};
pub use crate::denied::Denied;

/// The sender of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The authenticated principal. `None` if no authentication was required.
    pub principal: Option<Principal>,
    /// Its source address.
    pub from: SocketAddr,
    /// What its API token permits, if it has one.
    pub grant: Option<Arc<Grant>>,
}

/// The action that a caller requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Read the members, the health and the leader.
    Observe,
    /// Read agents, frameworks and tasks, subject to the visibility filter.
    Read,
    /// Make a call as a framework.
    Call,
    /// Open a connection between nodes.
    Connect(Purpose),
    /// An action that an ACL governs.
    Ruled(List),
}

/// The source addresses that a node accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// From this machine.
    Loopback,
    /// From anywhere: `--insecure`.
    Insecure,
}

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Reach::Loopback => "loopback",
            Reach::Insecure => "insecure",
        })
    }
}

/// The policy of this node.
#[derive(Clone, Debug)]
pub struct Policy {
    /// The accepted source addresses.
    pub reach: Reach,
    /// The only local user besides root whose connections the listeners accept. `None` accepts all.
    pub local_user: Option<u32>,
    /// The ACLs. Without them, everything is allowed.
    pub acls: Option<Arc<Acls>>,
}

impl From<Reach> for Policy {
    fn from(reach: Reach) -> Policy {
        Policy {
            reach,
            local_user: None,
            acls: None,
        }
    }
}

impl Policy {
    /// Checks that the caller may perform an action.
    ///
    /// # Errors
    /// [`Denied`], with a message for the caller.
    pub fn authorize(
        &self,
        caller: &Caller,
        action: Action,
        object: Object<'_>,
    ) -> Result<(), Denied> {
        let from = caller.from.ip().to_canonical();
        if self.reach == Reach::Loopback && !from.is_loopback() {
            tracing::warn!(%from, ?action, ?object, "denied a request from a remote address");
            return Err(Denied::Stranger(from));
        }
        match action {
            Action::Observe | Action::Read | Action::Call => Ok(()),
            Action::Connect(
                Purpose::Session
                | Purpose::Tunnel
                | Purpose::Routes
                | Purpose::Ingress
                | Purpose::Inventory
                | Purpose::Audit,
            ) => self.ask(List::RegisterAgents, None, Object::Everything),
            Action::Connect(
                Purpose::Raft | Purpose::Forward | Purpose::Bootstrap | Purpose::Upgrade,
            ) => Ok(()),
            // These are authenticated by a certificate or a join token.
            Action::Connect(Purpose::Enroll | Purpose::Trust | Purpose::Secrets) => Ok(()),
            Action::Ruled(list) => match &caller.grant {
                Some(grant) => grant.require_list(list),
                None => self.ask(list, caller.principal.as_ref(), object),
            },
        }
    }

    /// The policy that applies to a caller. The ACLs do not apply to tokens.
    #[must_use]
    pub fn for_caller(&self, caller: &Caller) -> Policy {
        Policy {
            reach: self.reach,
            local_user: self.local_user,
            acls: self.acls.clone().filter(|_| caller.grant.is_none()),
        }
    }

    /// Whether the caller's permissions can depend on the task that a request names.
    pub fn restricts(&self, caller: &Caller) -> bool {
        caller.is_confined() || self.for_caller(caller).acls.is_some()
    }

    /// Checks one ACL for a principal, regardless of its address.
    ///
    /// # Errors
    /// [`Denied`], with a message for the caller.
    pub fn ask(
        &self,
        list: List,
        principal: Option<&Principal>,
        object: Object<'_>,
    ) -> Result<(), Denied> {
        let Some(acls) = &self.acls else {
            return Ok(());
        };
        if acls.allow(list, principal, object) {
            return Ok(());
        }
        let who = match principal {
            Some(principal) => format!("principal '{principal}'"),
            None => "a caller without a principal".to_owned(),
        };
        let deed = list.describe(object);
        tracing::info!(who, deed, list = list.name(), "denied by the ACLs");
        Err(Denied::Ruled {
            who,
            deed,
            list: list.name(),
        })
    }

    /// The visibility filter for a caller.
    pub fn sight(&self, caller: &Caller) -> Sight {
        let acls = self.for_caller(caller).acls;
        Sight {
            acls: acls.map(|acls| (acls, caller.principal.clone())),
            prefix: caller.prefix().cloned(),
            hides_values: caller.may_read_values().is_err(),
        }
    }
}

/// A visibility filter: responses omit what its caller may not see. The default shows everything.
#[derive(Clone, Debug, Default)]
pub struct Sight {
    acls: Option<(Arc<Acls>, Option<Principal>)>,
    prefix: Option<Prefix>,
    hides_values: bool,
}

impl From<Prefix> for Sight {
    /// What a token with this prefix sees in a cluster without ACLs.
    fn from(prefix: Prefix) -> Sight {
        Sight {
            prefix: Some(prefix),
            ..Sight::default()
        }
    }
}

impl Sight {
    /// Whether it hides the environment, the inline files and the commands of the objects that it shows.
    pub fn hides_values(&self) -> bool {
        self.hides_values
    }

    /// Whether it can hide an object.
    pub fn is_limited(&self) -> bool {
        self.acls.is_some() || self.prefix.is_some()
    }

    /// The same filter, without the restrictions of the ACLs.
    #[must_use]
    pub fn without_acls(self) -> Sight {
        Sight { acls: None, ..self }
    }

    /// The prefix that it is limited to.
    pub fn prefix(&self) -> Option<&Prefix> {
        self.prefix.as_ref()
    }

    /// Whether the path of a service or a group is within its prefix, if it has one.
    pub fn covers(&self, path: &str) -> bool {
        self.prefix().is_none_or(|prefix| prefix.covers(path))
    }

    /// Whether a job or a run with this name is within its prefix, if it has one.
    pub fn covers_name(&self, name: &str) -> bool {
        self.prefix().is_none_or(|prefix| prefix.covers_name(name))
    }

    /// Whether `list` lets the caller see the object with this name.
    pub fn sees(&self, list: List, name: &str) -> bool {
        self.asks(list, Object::Named(name))
    }

    /// Whether `list` lets the caller see an unnamed object.
    pub fn sees_all(&self, list: List) -> bool {
        self.asks(list, Object::Everything)
    }

    fn asks(&self, list: List, object: Object<'_>) -> bool {
        let Some((acls, principal)) = &self.acls else {
            return true;
        };
        acls.allow(list, principal.as_ref(), object)
    }

    /// Whether the caller sees a framework. ACLs identify a framework by its user.
    pub fn framework(&self, info: &FrameworkInfo) -> bool {
        let is_built_in = || info.id.iter().any(|id| Prefix::applies_to(id.as_str()));
        self.sees(List::ViewFrameworks, &info.user) && (self.prefix.is_none() || is_built_in())
    }

    /// Whether the caller sees a task, given that it sees its framework.
    pub fn task(&self, task: &Assignment) -> bool {
        let (framework, id) = (task.key.framework.as_str(), task.key.task.as_str());
        let is_covered = |prefix: &Prefix| prefix.covers_task(framework, id);
        self.sees(List::ViewTasks, user_of(task)) && self.prefix().is_none_or(is_covered)
    }

    /// Whether the caller sees a service, a job or a run. The built-in frameworks have no user, so
    /// ACLs match the user of the tasks, which is empty if it is not set.
    pub fn built_in(&self, user: Option<&str>) -> bool {
        self.sees(List::ViewFrameworks, "") && self.sees(List::ViewTasks, user.unwrap_or_default())
    }

    /// Whether it sees a service: it must see all of its tasks.
    pub fn service(&self, id: &ServiceId, spec: &ServiceSpec) -> bool {
        let mut users = spec.users();
        self.covers(id.as_str()) && users.all(|user| self.built_in(user))
    }

    /// Resources without those that are reserved for a role that it does not see.
    pub fn resources<'a>(&self, all: &'a Resources) -> Cow<'a, Resources> {
        if !self.is_limited() {
            return Cow::Borrowed(all);
        }
        Cow::Owned(all.filter(|resource| {
            let role = resource.terms.as_ref().and_then(|terms| terms.role());
            role.is_none_or(|role| self.role(role))
        }))
    }

    /// Whether it sees a role.
    pub fn role(&self, role: &Role) -> bool {
        self.sees(List::ViewRoles, role.as_str())
    }
}

/// The user of a task, or else that of its framework.
pub fn user_of(task: &Assignment) -> &str {
    task.spec.user.as_deref().unwrap_or(&task.framework_user)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(from: &str, principal: Option<&str>) -> Caller {
        Caller {
            principal: principal.map(|name| Principal::new(name).unwrap()),
            from: from.parse().unwrap(),
            grant: None,
        }
    }

    #[test]
    fn only_this_machine_unless_told_otherwise() {
        let ask = |reach: Reach, from| {
            Policy::from(reach)
                .authorize(&caller(from, None), Action::Read, Object::Something)
                .is_ok()
        };
        assert!(ask(Reach::Loopback, "127.0.0.9:1"));
        assert!(ask(Reach::Loopback, "[::ffff:127.0.0.1]:1"));
        assert!(!ask(Reach::Loopback, "10.0.0.1:1"));
        assert!(ask(Reach::Insecure, "10.0.0.1:1"));
    }

    #[test]
    fn a_refusal_says_who_may_not_do_what() {
        let text = r#"{"run_tasks": [{"principals": {"values": ["dev"]}, "users": {"values": ["www"]}},
            {"principals": {"type": "NONE"}, "users": {"type": "ANY"}}]}"#;
        let policy = Policy {
            reach: Reach::Loopback,
            local_user: None,
            acls: Some(Arc::new(Acls::parse(text).unwrap())),
        };
        let ask = |principal, object| {
            let caller = caller("127.0.0.1:1", principal);
            policy.authorize(&caller, Action::Ruled(List::RunTasks), object)
        };
        assert!(ask(Some("dev"), Object::Named("www")).is_ok());
        let denied = ask(Some("dev"), Object::Named("root")).unwrap_err();
        let text = "principal 'dev' may not run or kill tasks (users: 'root')";
        assert_eq!(denied.to_string(), text);
        assert!(denied.hint().contains("'run_tasks'"));
        let denied = ask(None, Object::Something).unwrap_err().to_string();
        assert_eq!(
            denied,
            "a caller without a principal may not run or kill tasks"
        );
    }

    #[test]
    fn agents_come_in_unless_a_list_keeps_them_out() {
        let ask = |text: &str| {
            let policy = Policy {
                reach: Reach::Loopback,
                local_user: None,
                acls: Some(Arc::new(Acls::parse(text).unwrap())),
            };
            let connect = |purpose| {
                let action = Action::Connect(purpose);
                let caller = caller("127.0.0.1:1", None);
                policy
                    .authorize(&caller, action, Object::Everything)
                    .is_ok()
            };
            assert!(connect(Purpose::Raft), "masters are not ruled by lists");
            connect(Purpose::Session)
        };
        let rule = |kind| {
            format!(
                r#"{{"permissive": false, "register_agents":
                    [{{"principals": {{"type": "{kind}"}}, "agents": {{"type": "ANY"}}}}]}}"#
            )
        };
        assert!(ask(&rule("ANY")));
        assert!(!ask(&rule("NONE")));
        assert!(!ask(r#"{"permissive": false}"#));
    }
}
