//! What a request wants to do, as far as its path says.
//!
//! Whoever may do that to nothing at all is refused before anything is read. What is done to something is
//! asked about again by who serves it, and what is shown is what the caller's sight leaves.

use shoal_auth::authorize::{Action, List, Object};
use shoal_mesos::operator::form::Form;

use crate::route::orders::{Members, TrashRoute};
use crate::route::security::{SecretRoute, SecurityRoute, TokenRoute};
use crate::route::services::EditorRoute;
use crate::route::{AgentVerb, Endpoint, Files, KeyringRoute, MachineVerb, Ours, Own};

/// The deed, and what it is done to.
pub type Wanted = (Action, Object<'static>);

/// What a request to this endpoint wants.
pub fn wanted(endpoint: &Endpoint) -> Wanted {
    match endpoint {
        Endpoint::Page(_)
        | Endpoint::Health
        | Endpoint::Version
        | Endpoint::Redirect
        | Endpoint::Driver(_)
        | Endpoint::System
        | Endpoint::Leader => (Action::Observe, Object::Everything),
        Endpoint::Metrics | Endpoint::Snapshot => path("/metrics/snapshot"),
        // Who sets the level by it is asked about again.
        Endpoint::Logging => path("/logging/toggle"),
        Endpoint::Flags => all(List::ViewFlags),
        // What of these changes something is asked about by who serves it.
        Endpoint::Listing(_)
        | Endpoint::Sites(_)
        | Endpoint::Weights
        | Endpoint::Quota
        | Endpoint::Maintenance(_)
        | Endpoint::Marathon(_)
        | Endpoint::Rollouts(_)
        | Endpoint::Chaos(_)
        | Endpoint::Kv(_)
        | Endpoint::Chronos(_)
        | Endpoint::Apply
        | Endpoint::Editor(EditorRoute::Export(_))
        | Endpoint::Operator => read(),
        Endpoint::Reservations(form) => some(match form {
            Form::Reserve => List::ReserveResources,
            Form::Unreserve => List::UnreserveResources,
            Form::CreateVolumes => List::CreateVolumes,
            Form::DestroyVolumes => List::DestroyVolumes,
        }),
        Endpoint::Lanes(route) if route.is_query() => read(),
        Endpoint::Lanes(_) => some(List::RunTasks),
        Endpoint::Service(..) | Endpoint::Editor(EditorRoute::Plan) => some(List::RunTasks),
        Endpoint::Teardown => some(List::TeardownFrameworks),
        Endpoint::Scheduler => (Action::Call, Object::Something),
        Endpoint::Files(files) => of_files(*files),
        Endpoint::Own(own) => of_agent(*own),
        Endpoint::Members(which) => among_members(*which),
        Endpoint::Keyring(KeyringRoute::List) => (Action::Observe, Object::Everything),
        Endpoint::Keyring(KeyringRoute::Install | KeyringRoute::Use | KeyringRoute::Remove) => {
            part("keyring")
        }
        Endpoint::Ours(ours) => of_master(ours),
    }
}

fn of_agent(own: Own) -> Wanted {
    match own {
        Own::Flags => all(List::ViewFlags),
        Own::Snapshot => path("/metrics/snapshot"),
        Own::Containers => path("/containers"),
        Own::Statistics => path("/monitor/statistics"),
        Own::Files(files) => of_files(files),
        Own::State | Own::Operator => read(),
        Own::Executor => (Action::Call, Object::Something),
    }
}

fn of_files(files: Files) -> Wanted {
    match files {
        Files::Debug => path("/files/debug"),
        // The path in the query decides which ACL applies.
        Files::Browse | Files::Read | Files::Download => read(),
    }
}

fn among_members(which: Members) -> Wanted {
    match which {
        // The log in a stream is asked about by who serves it.
        Members::List | Members::Own | Members::Stream | Members::Distance => {
            (Action::Observe, Object::Everything)
        }
        Members::Join | Members::Leave | Members::Remove | Members::Tags => part("members"),
        Members::Event | Members::Query | Members::Reachability => part("events"),
    }
}

/// `permissions` decides: these need a token, to which the ACLs do not apply.
fn of_security(route: &SecurityRoute) -> Wanted {
    match route {
        SecurityRoute::Secrets(SecretRoute::List) | SecurityRoute::Tokens(TokenRoute::Own) => {
            read()
        }
        SecurityRoute::Secrets(_) => some(List::RunTasks),
        SecurityRoute::Tokens(_)
        | SecurityRoute::Cluster(_)
        | SecurityRoute::JoinTokens(_)
        | SecurityRoute::Audit
        | SecurityRoute::Backups => part("security"),
    }
}

fn of_master(ours: &Ours) -> Wanted {
    match ours {
        Ours::Events
        | Ours::Agents
        | Ours::Agent(_)
        | Ours::AgentMap
        | Ours::Specs(_)
        | Ours::Migrations
        | Ours::Maintenance
        | Ours::Frameworks
        | Ours::Offers
        | Ours::Tasks
        | Ours::Task(_)
        | Ours::Resolve
        | Ours::Names
        | Ours::Session
        | Ours::Timeline(_)
        | Ours::Run(_)
        | Ours::Jobs
        | Ours::JobGraph
        | Ours::JobRuns(_)
        | Ours::Roles
        | Ours::Targets
        | Ours::Published
        | Ours::Traefik
        | Ours::Why(_)
        | Ours::Status(_)
        | Ours::Upgrade
        | Ours::Quorum => read(),
        Ours::TaskLogs(_) | Ours::TaskFiles(_) | Ours::TaskFile(_) => some(List::AccessSandboxes),
        Ours::Trash(TrashRoute::List | TrashRoute::Preview) => read(),
        Ours::Trash(TrashRoute::Archive(_)) => some(List::AccessSandboxes),
        Ours::Trash(TrashRoute::Restore(_) | TrashRoute::Purge(_)) => some(List::RunTasks),
        Ours::TaskExec(_) | Ours::TaskTerminal(_) | Ours::TaskPortForward(_) => {
            some(List::EnterTasks)
        }
        Ours::Usage | Ours::TaskUsage(_) => some(List::ViewContainers),
        Ours::AgentMetrics(_) => path("/metrics/snapshot"),
        Ours::RoleWeight(_) => some(List::UpdateWeights),
        Ours::RoleQuota(_) => some(List::UpdateQuotas),
        Ours::Runs
        | Ours::RunKill(_)
        | Ours::TaskKill(_)
        | Ours::JobOrder(..)
        | Ours::Rebalance => some(List::RunTasks),
        Ours::Deployments(route) if route.changes() => some(List::RunTasks),
        Ours::Deployments(_) => read(),
        Ours::JobsPause | Ours::JobsResume => all(List::RunTasks),
        Ours::Teardown(_) => some(List::TeardownFrameworks),
        Ours::Migrate(_) => all(List::DrainAgents),
        Ours::AgentOrder(verb, _) => all(match verb {
            AgentVerb::Gone => List::MarkAgentsGone,
            AgentVerb::Drain => List::DrainAgents,
            AgentVerb::Deactivate => List::DeactivateAgents,
            AgentVerb::Reactivate => List::ReactivateAgents,
        }),
        Ours::Maintain(verb, _) => all(match verb {
            MachineVerb::Schedule | MachineVerb::Cancel => List::UpdateMaintenanceSchedules,
            MachineVerb::Down => List::StartMaintenances,
            MachineVerb::Up => List::StopMaintenances,
        }),
        Ours::Backup => part("backup"),
        Ours::Security(route) => of_security(route),
        Ours::UpgradeFinalize => part("quorum"),
        Ours::QuorumRemove | Ours::QuorumTransfer | Ours::QuorumPromote => part("quorum"),
    }
}

fn read() -> Wanted {
    (Action::Read, Object::Something)
}

/// Something that is known later.
fn some(list: List) -> Wanted {
    (Action::Ruled(list), Object::Something)
}

/// What has no name.
fn all(list: List) -> Wanted {
    (Action::Ruled(list), Object::Everything)
}

fn path(name: &'static str) -> Wanted {
    (Action::Ruled(List::GetEndpoints), Object::Named(name))
}

fn part(name: &'static str) -> Wanted {
    (Action::Ruled(List::AdministerCluster), Object::Named(name))
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};
    use std::sync::Arc;

    use http::header::AUTHORIZATION;
    use http::{Request, StatusCode};
    use shoal_api::{HostPort, Principal, Timestamp};

    use super::*;
    use crate::facts::Facts;
    use crate::identity;
    use crate::route::{Door, paths, route};
    use crate::state::Api;
    use shoal_auth::acls::Acls;
    use shoal_auth::authorize::{Caller, Policy, Reach};
    use shoal_auth::credentials::{Credentials, Realm};
    use shoal_master_shell::drive::tunnels::Tunnels;
    use shoal_master_shell::status_cache::Board;

    /// Every route with every method that it takes.
    fn requests() -> Vec<(Door, &'static str, String, Endpoint)> {
        let mut all = Vec::new();
        for (door, path) in paths() {
            let path = path.replace(['{', '}'], "");
            let endpoint = route(door, &path).unwrap_or_else(|| panic!("{path}"));
            for method in endpoint.methods() {
                all.push((door, *method, path.clone(), endpoint.clone()));
            }
        }
        all
    }

    #[tokio::test]
    async fn whoever_does_not_prove_who_it_is_gets_nowhere() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("credentials");
        let known = r#"{"credentials": [{"principal": "ops", "secret": "hush"}]}"#;
        std::fs::write(&file, known).unwrap();
        let board = Board::new(HostPort::new("127.0.0.1", 1), Timestamp::default());
        let here = Tunnels::new(HostPort::new("127.0.0.1", 1));
        let api = Api::new(
            Arc::new(board),
            Reach::Loopback.into(),
            Facts::default(),
            here,
        );
        let credentials = Credentials::read(&file, &Realm::ALL).unwrap();
        api.credentials.set(Arc::new(credentials)).unwrap();
        for (number, (door, method, path, endpoint)) in (1..).zip(requests()) {
            // From an address of its own: too many wrong secrets are another answer.
            let from = SocketAddr::from((Ipv4Addr::from_bits(number), 1));
            let status = |header: Option<&str>| {
                let mut request = Request::builder().method(method).uri(&path);
                if let Some(header) = header {
                    request = request.header(AUTHORIZATION, header);
                }
                let request = request.body(()).unwrap();
                let known = identity::of(&api, door, Some(&endpoint), from, &request);
                known.map_or_else(|reply| reply.status(), |_| StatusCode::OK)
            };
            let open = matches!(
                endpoint,
                Endpoint::Health
                    | Endpoint::Version
                    | Endpoint::Redirect
                    | Endpoint::Chaos(crate::route::chaos::ChaosRoute::Guard)
                    | Endpoint::Own(Own::Executor)
            );
            let refused = match open {
                true => StatusCode::OK,
                false => StatusCode::UNAUTHORIZED,
            };
            assert_eq!(status(None), refused, "{method} {path}");
            // `ops:no` and `ops:hush`.
            assert_eq!(status(Some("Basic b3BzOm5v")), refused, "{method} {path}");
            assert_eq!(
                status(Some("Basic b3BzOmh1c2g=")),
                StatusCode::OK,
                "{method} {path}"
            );
        }
    }

    #[test]
    fn whoever_may_do_nothing_gets_no_further_than_the_door() {
        let caller = |from: &str| Caller {
            principal: Some(Principal::new("nobody").unwrap()),
            from: from.parse().unwrap(),
            grant: None,
        };
        let nothing = Policy {
            reach: Reach::Loopback,
            acls: Some(Arc::new(Acls::parse(r#"{"permissive": false}"#).unwrap())),
        };
        let everything = Policy::from(Reach::Loopback);
        for (_, method, path, endpoint) in requests() {
            let (action, object) = wanted(&endpoint);
            let may =
                |policy: &Policy, from| policy.authorize(&caller(from), action, object).is_ok();
            let passes = may(&nothing, "127.0.0.1:1");
            // These show as much as the caller sees, which a test of a real node tries.
            let shows = matches!(action, Action::Observe | Action::Read | Action::Call);
            assert_eq!(passes, shows, "{method} {path}");
            assert!(may(&everything, "127.0.0.1:1"), "{method} {path}");
            assert!(!may(&everything, "10.0.0.1:1"), "{method} {path}");
        }
    }
}
