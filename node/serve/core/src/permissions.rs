//! The table of which token role may call which endpoint in a TLS cluster.
//!
//! The handlers check the objects that a request names: their prefix, their privileges and their secrets.

use http::Method;
use shoal_auth::authorize::{Caller, Denied};
use shoal_auth::grant::TokenRole;

use crate::route::chaos::ChaosRoute;
use crate::route::chronos::Chronos;
use crate::route::kv::KvRoute;
use crate::route::marathon::Marathon;
use crate::route::orders::{Members, TrashRoute};
use crate::route::security::{SecretRoute, SecurityRoute, TokenRoute};
use crate::route::services::EditorRoute;
use crate::route::{Endpoint, Files, Ours, Own};

/// What a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Nothing.
    Public,
    /// The token that an executor received from its agent.
    Executor,
    /// At least this role. The handler keeps a token with a prefix within that prefix.
    Scoped(TokenRole),
    /// At least this role, without a prefix: the handler shows or changes the whole cluster.
    Cluster(TokenRole),
    /// The permission to inject faults.
    Chaos,
}

const ANY: Need = Need::Scoped(TokenRole::Metrics);
const METRICS: Need = Need::Cluster(TokenRole::Metrics);
const VIEW: Need = Need::Scoped(TokenRole::Viewer);
const VIEW_ALL: Need = Need::Cluster(TokenRole::Viewer);
const DEPLOY: Need = Need::Scoped(TokenRole::Deployer);
const DEPLOY_ALL: Need = Need::Cluster(TokenRole::Deployer);
const ADMIN: Need = Need::Cluster(TokenRole::Admin);

/// What a request with this method needs at an endpoint.
pub fn need(endpoint: &Endpoint, method: &Method) -> Need {
    let reads = method == Method::GET || method == Method::HEAD;
    let by_method = |read, write| if reads { read } else { write };
    match endpoint {
        Endpoint::Page(_) | Endpoint::Health | Endpoint::Version => Need::Public,
        Endpoint::Own(Own::Executor) => Need::Executor,
        Endpoint::Redirect | Endpoint::Leader | Endpoint::Driver(_) => ANY,
        Endpoint::Metrics
        | Endpoint::Snapshot
        | Endpoint::System
        | Endpoint::Own(Own::Snapshot | Own::Statistics) => METRICS,
        // Each call of the operator APIs is checked again by its type.
        Endpoint::Operator
        | Endpoint::Listing(_)
        | Endpoint::Flags
        | Endpoint::Own(Own::Operator | Own::State | Own::Flags | Own::Containers) => VIEW_ALL,
        Endpoint::Files(files) | Endpoint::Own(Own::Files(files)) => match files {
            Files::Browse | Files::Read | Files::Download => VIEW_ALL,
            Files::Debug => ADMIN,
        },
        // A guard has no token. Its fault's key permits it only to learn of a halt, and to report the end.
        Endpoint::Chaos(ChaosRoute::Guard) => Need::Public,
        Endpoint::Chaos(_) => by_method(VIEW_ALL, Need::Chaos),
        Endpoint::Kv(KvRoute::List) => VIEW,
        Endpoint::Kv(KvRoute::Import) => ADMIN,
        Endpoint::Kv(_) => DEPLOY,
        Endpoint::Lanes(route) if route.is_query() => VIEW,
        Endpoint::Lanes(_) => DEPLOY,
        Endpoint::Sites(_) | Endpoint::Editor(EditorRoute::Export(_)) => VIEW,
        Endpoint::Scheduler => DEPLOY_ALL,
        Endpoint::Apply | Endpoint::Service(..) | Endpoint::Editor(EditorRoute::Plan) => DEPLOY,
        Endpoint::Weights | Endpoint::Quota | Endpoint::Maintenance(_) => {
            by_method(VIEW_ALL, ADMIN)
        }
        Endpoint::Reservations(_)
        | Endpoint::Teardown
        | Endpoint::Logging
        | Endpoint::Keyring(_) => ADMIN,
        Endpoint::Rollouts(route) if route.changes() => DEPLOY,
        Endpoint::Rollouts(_) => VIEW,
        Endpoint::Members(which) => of_members(*which),
        Endpoint::Marathon(which) => {
            let (read, write) = of_marathon(which);
            by_method(read, write)
        }
        Endpoint::Chronos((_, which)) => {
            let (read, write) = of_chronos(which);
            by_method(read, write)
        }
        Endpoint::Ours(ours) => of_native(ours),
    }
}

fn of_members(which: Members) -> Need {
    match which {
        Members::List | Members::Own | Members::Stream | Members::Distance => VIEW_ALL,
        Members::Join
        | Members::Leave
        | Members::Remove
        | Members::Tags
        | Members::Event
        | Members::Query
        | Members::Reachability => ADMIN,
    }
}

/// For GET, and for the other methods.
fn of_marathon(which: &Marathon) -> (Need, Need) {
    match which {
        Marathon::Ping | Marathon::Leader => (ANY, ADMIN),
        Marathon::Info | Marathon::Plugins => (VIEW, ADMIN),
        Marathon::Events => (VIEW_ALL, ADMIN),
        Marathon::Apps
        | Marathon::App(_)
        | Marathon::AppsBelow(_)
        | Marathon::Restart(_)
        | Marathon::AppTasks(_)
        | Marathon::AppTask(..)
        | Marathon::Versions(_)
        | Marathon::Version(..)
        | Marathon::Group(_)
        | Marathon::GroupApps(_)
        | Marathon::GroupVersions(_)
        | Marathon::GroupVersion(..)
        | Marathon::Pods(_)
        | Marathon::Tasks
        | Marathon::TasksDelete
        | Marathon::Deployments
        | Marathon::Deployment(_)
        | Marathon::Queue
        | Marathon::QueueDelay(_) => (VIEW, DEPLOY),
    }
}

/// For GET, and for the other methods.
fn of_chronos(which: &Chronos) -> (Need, Need) {
    match which {
        Chronos::Leader => (ANY, ADMIN),
        Chronos::Dot | Chronos::Csv | Chronos::KillAll => (VIEW_ALL, DEPLOY_ALL),
        Chronos::Jobs
        | Chronos::Search
        | Chronos::Summary
        | Chronos::Job(_)
        | Chronos::Statistics(_)
        | Chronos::Succeed(_)
        | Chronos::Figure(_)
        | Chronos::Write
        | Chronos::Depend
        | Chronos::Kill(_)
        | Chronos::Finish(_)
        | Chronos::Progress(..) => (VIEW, DEPLOY),
    }
}

fn of_native(ours: &Ours) -> Need {
    match ours {
        Ours::Targets | Ours::Session => ANY,
        Ours::AgentMetrics(_) => METRICS,
        Ours::Events
        | Ours::Tasks
        | Ours::Task(_)
        | Ours::Resolve
        | Ours::Names
        | Ours::Timeline(_)
        | Ours::TaskLogs(_)
        | Ours::TaskFiles(_)
        | Ours::TaskFile(_)
        | Ours::Published
        | Ours::Traefik
        | Ours::TaskUsage(_)
        | Ours::Usage
        | Ours::Jobs
        | Ours::JobGraph
        | Ours::Specs(_)
        | Ours::JobRuns(_)
        | Ours::Run(_)
        | Ours::Why(_)
        | Ours::Status(_)
        | Ours::Trash(TrashRoute::List | TrashRoute::Preview) => VIEW,
        Ours::Deployments(route) if route.changes() => DEPLOY,
        Ours::Deployments(_) => VIEW,
        Ours::Agents
        | Ours::Agent(_)
        | Ours::AgentMap
        | Ours::Migrations
        | Ours::Maintenance
        | Ours::Frameworks
        | Ours::Offers
        | Ours::Roles
        | Ours::Quorum
        | Ours::Upgrade => VIEW_ALL,
        Ours::TaskExec(_)
        | Ours::TaskTerminal(_)
        | Ours::TaskPortForward(_)
        | Ours::TaskKill(_)
        | Ours::JobOrder(..)
        | Ours::Runs
        | Ours::RunKill(_)
        | Ours::Rebalance
        | Ours::Trash(TrashRoute::Archive(_) | TrashRoute::Restore(_) | TrashRoute::Purge(_)) => {
            DEPLOY
        }
        Ours::AgentOrder(..)
        | Ours::Migrate(_)
        | Ours::Maintain(..)
        | Ours::Teardown(_)
        | Ours::JobsPause
        | Ours::JobsResume
        | Ours::RoleWeight(_)
        | Ours::RoleQuota(_)
        | Ours::QuorumRemove
        | Ours::QuorumTransfer
        | Ours::QuorumPromote
        | Ours::UpgradeFinalize
        | Ours::Backup => ADMIN,
        Ours::Security(route) => of_security(route),
    }
}

fn of_security(route: &SecurityRoute) -> Need {
    match route {
        SecurityRoute::Tokens(TokenRoute::Own) => ANY,
        SecurityRoute::Secrets(SecretRoute::List) => VIEW,
        SecurityRoute::Secrets(
            SecretRoute::Get(_) | SecretRoute::Set(_) | SecretRoute::Delete(_),
        ) => DEPLOY,
        SecurityRoute::Tokens(TokenRoute::List | TokenRoute::Create | TokenRoute::Revoke(_))
        | SecurityRoute::Cluster(_)
        | SecurityRoute::JoinTokens(_)
        | SecurityRoute::Audit
        | SecurityRoute::Backups => ADMIN,
    }
}

/// Checks a caller's token, if it has one, against the table. `path` is for the message.
///
/// # Errors
/// [`Denied`].
pub fn check(
    caller: &Caller,
    endpoint: &Endpoint,
    method: &Method,
    path: &str,
) -> Result<(), Denied> {
    let Some(grant) = &caller.grant else {
        return Ok(());
    };
    let action = format_args!("call {method} {path:.200}");
    match need(endpoint, method) {
        Need::Public | Need::Executor => Ok(()),
        Need::Chaos => grant.require_chaos(),
        Need::Scoped(role) => grant.require(role, action),
        Need::Cluster(role) => {
            grant.require(role, action)?;
            grant.require_unscoped(action)
        }
    }
}
