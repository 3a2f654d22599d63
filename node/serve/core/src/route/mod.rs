//! The one route table of all dialects: a path in, an endpoint out.
//!
//! Mesos' rule (the deepest registered route wins, the rest of the path is ignored, trailing
//! slashes and the process' name do not count) holds for Mesos' routes only; ours are exact, and
//! what belongs to another dialect is never caught by a Mesos route above it.

pub mod chaos;
pub mod chronos;
pub mod endpoint;
pub mod kv;
mod lanes;
pub mod marathon;
pub mod orders;
pub mod rollouts;
pub mod security;
pub mod services;
pub mod sites;

use chronos::Chronos;
use marathon::{Marathon, PATTERNS};
use orders::{JobVerb, Members, TrashRoute};
use rollouts::{RolloutRoute, RolloutVerb};
use services::{EditorRoute, ServiceVerb};
use shoal_builtin::services::Steer;
use shoal_mesos::operator::form::Form;
use sites::SiteRoute;

pub use endpoint::{Door, Endpoint, Files, KeyringRoute, Listing, Maintenance, Ours, Own, Page};
pub use lanes::LaneRoute;
pub use orders::{AgentVerb, Deployments, MachineVerb, StatusRoute};
use shoal_http::query::decode;

/// Mesos' routes of a master, without the process' name.
const MASTER_ROUTES: &[(&str, Endpoint)] = &[
    ("api/v1/scheduler", Endpoint::Scheduler),
    ("api/v1", Endpoint::Operator),
    ("state", Endpoint::Listing(Listing::State)),
    ("state.json", Endpoint::Listing(Listing::State)),
    ("state-summary", Endpoint::Listing(Listing::Summary)),
    ("slaves", Endpoint::Listing(Listing::Slaves)),
    ("frameworks", Endpoint::Listing(Listing::Frameworks)),
    ("tasks", Endpoint::Listing(Listing::Tasks)),
    ("tasks.json", Endpoint::Listing(Listing::Tasks)),
    ("roles", Endpoint::Listing(Listing::Roles)),
    ("roles.json", Endpoint::Listing(Listing::Roles)),
    (
        "registrar(1)/registry",
        Endpoint::Listing(Listing::Registry),
    ),
    ("weights", Endpoint::Weights),
    ("quota", Endpoint::Quota),
    ("reserve", Endpoint::Reservations(Form::Reserve)),
    ("unreserve", Endpoint::Reservations(Form::Unreserve)),
    (
        "create-volumes",
        Endpoint::Reservations(Form::CreateVolumes),
    ),
    (
        "destroy-volumes",
        Endpoint::Reservations(Form::DestroyVolumes),
    ),
    ("teardown", Endpoint::Teardown),
    (
        "maintenance/schedule",
        Endpoint::Maintenance(Maintenance::Schedule),
    ),
    (
        "maintenance/status",
        Endpoint::Maintenance(Maintenance::Status),
    ),
    ("machine/down", Endpoint::Maintenance(Maintenance::Down)),
    ("machine/up", Endpoint::Maintenance(Maintenance::Up)),
    ("flags", Endpoint::Flags),
    ("system/stats.json", Endpoint::System),
    ("logging/toggle", Endpoint::Logging),
    ("metrics/snapshot", Endpoint::Snapshot),
    ("files/browse", Endpoint::Files(Files::Browse)),
    ("files/browse.json", Endpoint::Files(Files::Browse)),
    ("files/read", Endpoint::Files(Files::Read)),
    ("files/read.json", Endpoint::Files(Files::Read)),
    ("files/download", Endpoint::Files(Files::Download)),
    ("files/download.json", Endpoint::Files(Files::Download)),
    ("files/debug", Endpoint::Files(Files::Debug)),
    ("files/debug.json", Endpoint::Files(Files::Debug)),
];

/// Mesos' routes of an agent, without the process' name.
const AGENT_ROUTES: &[(&str, Endpoint)] = &[
    ("api/v1/executor", Endpoint::Own(Own::Executor)),
    ("api/v1", Endpoint::Own(Own::Operator)),
    ("state", Endpoint::Own(Own::State)),
    ("state.json", Endpoint::Own(Own::State)),
    ("containers", Endpoint::Own(Own::Containers)),
    ("monitor/statistics", Endpoint::Own(Own::Statistics)),
    ("monitor/statistics.json", Endpoint::Own(Own::Statistics)),
    ("flags", Endpoint::Own(Own::Flags)),
    ("system/stats.json", Endpoint::System),
    ("logging/toggle", Endpoint::Logging),
    ("metrics/snapshot", Endpoint::Own(Own::Snapshot)),
    ("files/browse", Endpoint::Own(Own::Files(Files::Browse))),
    (
        "files/browse.json",
        Endpoint::Own(Own::Files(Files::Browse)),
    ),
    ("files/read", Endpoint::Own(Own::Files(Files::Read))),
    ("files/read.json", Endpoint::Own(Own::Files(Files::Read))),
    ("files/download", Endpoint::Own(Own::Files(Files::Download))),
    (
        "files/download.json",
        Endpoint::Own(Own::Files(Files::Download)),
    ),
    ("files/debug", Endpoint::Own(Own::Files(Files::Debug))),
    ("files/debug.json", Endpoint::Own(Own::Files(Files::Debug))),
];

/// A path of an agent that stands below a route of its own and is none of it.
const AGENT_OTHER: &str = "api/v1/resource_provider";

/// Paths that Mesos' rule never catches.
const OTHER_DIALECTS: &[&str] = &["v2", "v1", "scheduler", "shoal"];

/// Finds what answers a path, which still has its percent signs.
pub fn route(door: Door, path: &str) -> Option<Endpoint> {
    if let Some(endpoint) = exact(path) {
        return Some(endpoint);
    }
    let path = path.trim_matches('/');
    if let Some(rest) = path.strip_prefix("shoal/v1/") {
        return match door {
            Door::Node => shoal(rest),
            Door::Agent => {
                shoal(rest).filter(|it| matches!(it, Endpoint::Lanes(_)) || it.is_served_by_site())
            }
        };
    }
    if let Some(which) = Marathon::of(path).filter(|_| door == Door::Node) {
        return Some(Endpoint::Marathon(which));
    }
    if let Some(which) = Chronos::of(path).filter(|_| door == Door::Node) {
        return Some(Endpoint::Chronos(which));
    }
    let first = path.split('/').next().unwrap_or_default();
    if OTHER_DIALECTS.contains(&first) {
        return None;
    }
    mesos(door, path)
}

/// The path of every route, by the door that it is behind; a name in braces is any one segment.
pub fn paths() -> impl Iterator<Item = (Door, String)> {
    let of_master = MASTER_ROUTES
        .iter()
        .map(|(path, _)| (Door::Node, format!("/{path}")));
    let of_agent = AGENT_ROUTES
        .iter()
        .map(|(path, _)| (Door::Agent, format!("/{path}")));
    let ours = ours()
        .map(|(path, _)| path)
        .chain(security::ROUTES.iter().map(|(path, _)| path))
        .map(|path| (Door::Node, format!("/shoal/v1/{path}")));
    let exact = EXACT
        .iter()
        .map(|(path, _)| (Door::Node, (*path).to_owned()));
    let others = ["/version", "/redirect"].map(|path| (Door::Node, path.to_owned()));
    let of_marathon = PATTERNS
        .iter()
        .chain(chronos::PATTERNS)
        .map(|path| (Door::Node, (*path).to_owned()));
    of_master
        .chain(of_marathon)
        .chain(of_agent)
        .chain(ours)
        .chain(CONSOLE.map(|path| (Door::Node, path.to_owned())))
        .chain(exact)
        .chain(others)
}

/// The files of the console outside `/console/`.
const CONSOLE: [&str; 3] = ["/", "/page.js", "/page.css"];

/// Routes of every node, on both doors.
const EXACT: &[(&str, Endpoint)] = &[
    ("/shoal/v1/openapi.json", Endpoint::Page(Page::OpenApi)),
    ("/runbooks", Endpoint::Page(Page::Runbooks)),
    ("/health", Endpoint::Health),
    ("/metrics", Endpoint::Metrics),
    ("/shoal/v1/members", Endpoint::Members(Members::List)),
];

fn exact(path: &str) -> Option<Endpoint> {
    if CONSOLE.contains(&path) || path.starts_with("/console/") {
        return Some(Endpoint::Page(Page::Console(path[1..].to_owned())));
    }
    let found = EXACT.iter().find(|(route, _)| *route == path);
    found.map(|(_, endpoint)| endpoint.clone())
}

/// Makes an endpoint of the name in its path, which is empty where there is none.
type MakeEndpoint = fn(String) -> Endpoint;

/// Our own routes below `/shoal/v1/`; a name in braces is any one segment, without its percent signs.
const OURS: &[(&str, MakeEndpoint)] = &[
    ("keyring", |_| Endpoint::Keyring(KeyringRoute::List)),
    ("keyring/install", |_| {
        Endpoint::Keyring(KeyringRoute::Install)
    }),
    ("keyring/use", |_| Endpoint::Keyring(KeyringRoute::Use)),
    ("keyring/remove", |_| {
        Endpoint::Keyring(KeyringRoute::Remove)
    }),
    ("members", |_| Endpoint::Members(Members::List)),
    ("members/self", |_| Endpoint::Members(Members::Own)),
    ("members/stream", |_| Endpoint::Members(Members::Stream)),
    ("members/rtt", |_| Endpoint::Members(Members::Distance)),
    ("members/join", |_| Endpoint::Members(Members::Join)),
    ("members/leave", |_| Endpoint::Members(Members::Leave)),
    ("members/remove", |_| Endpoint::Members(Members::Remove)),
    ("members/tags", |_| Endpoint::Members(Members::Tags)),
    ("members/event", |_| Endpoint::Members(Members::Event)),
    ("members/query", |_| Endpoint::Members(Members::Query)),
    ("members/reachability", |_| {
        Endpoint::Members(Members::Reachability)
    }),
    ("leader", |_| Endpoint::Leader),
    ("apply", |_| Endpoint::Apply),
    ("events", |_| Endpoint::Ours(Ours::Events)),
    ("agents", |_| Endpoint::Ours(Ours::Agents)),
    ("agent-map", |_| Endpoint::Ours(Ours::AgentMap)),
    ("agents/{agent}", |id| Endpoint::Ours(Ours::Agent(id))),
    ("agents/{agent}/gone", |id| order(AgentVerb::Gone, id)),
    ("agents/{agent}/drain", |id| order(AgentVerb::Drain, id)),
    ("agents/{agent}/deactivate", |id| {
        order(AgentVerb::Deactivate, id)
    }),
    ("agents/{agent}/reactivate", |id| {
        order(AgentVerb::Reactivate, id)
    }),
    ("agents/{agent}/migrate", |id| {
        Endpoint::Ours(Ours::Migrate(id))
    }),
    ("agents/{agent}/metrics", |id| {
        Endpoint::Ours(Ours::AgentMetrics(id))
    }),
    ("migrations", |_| Endpoint::Ours(Ours::Migrations)),
    ("rebalance", |_| Endpoint::Ours(Ours::Rebalance)),
    ("maintenance", |_| Endpoint::Ours(Ours::Maintenance)),
    ("maintenance/{machine}/schedule", |name| {
        maintain(MachineVerb::Schedule, name)
    }),
    ("maintenance/{machine}/cancel", |name| {
        maintain(MachineVerb::Cancel, name)
    }),
    ("maintenance/{machine}/down", |name| {
        maintain(MachineVerb::Down, name)
    }),
    ("maintenance/{machine}/up", |name| {
        maintain(MachineVerb::Up, name)
    }),
    ("frameworks", |_| Endpoint::Ours(Ours::Frameworks)),
    ("frameworks/{framework}/teardown", |id| {
        Endpoint::Ours(Ours::Teardown(id))
    }),
    ("offers", |_| Endpoint::Ours(Ours::Offers)),
    ("tasks", |_| Endpoint::Ours(Ours::Tasks)),
    ("tasks/{task}", |id| Endpoint::Ours(Ours::Task(id))),
    ("tasks/{task}/timeline", |id| {
        Endpoint::Ours(Ours::Timeline(id))
    }),
    ("tasks/{task}/logs", |id| Endpoint::Ours(Ours::TaskLogs(id))),
    ("tasks/{task}/files", |id| {
        Endpoint::Ours(Ours::TaskFiles(id))
    }),
    ("tasks/{task}/file", |id| Endpoint::Ours(Ours::TaskFile(id))),
    ("tasks/{task}/usage", |id| {
        Endpoint::Ours(Ours::TaskUsage(id))
    }),
    ("tasks/{task}/exec", |id| Endpoint::Ours(Ours::TaskExec(id))),
    ("tasks/{task}/terminal", |id| {
        Endpoint::Ours(Ours::TaskTerminal(id))
    }),
    ("tasks/{task}/port-forward", |id| {
        Endpoint::Ours(Ours::TaskPortForward(id))
    }),
    ("resolve", |_| Endpoint::Ours(Ours::Resolve)),
    ("names", |_| Endpoint::Ours(Ours::Names)),
    ("usage", |_| Endpoint::Ours(Ours::Usage)),
    ("tasks/{task}/kill", |id| Endpoint::Ours(Ours::TaskKill(id))),
    ("runs", |_| Endpoint::Ours(Ours::Runs)),
    ("runs/{run}", |id| Endpoint::Ours(Ours::Run(id))),
    ("runs/{run}/kill", |id| Endpoint::Ours(Ours::RunKill(id))),
    ("jobs", |_| Endpoint::Ours(Ours::Jobs)),
    ("jobs/graph", |_| Endpoint::Ours(Ours::JobGraph)),
    ("jobs/pause", |_| Endpoint::Ours(Ours::JobsPause)),
    ("jobs/resume", |_| Endpoint::Ours(Ours::JobsResume)),
    ("jobs/{job}/runs", |job| Endpoint::Ours(Ours::JobRuns(job))),
    ("jobs/{job}/run", |job| order_job(JobVerb::Run, job)),
    ("jobs/{job}/backfill", |job| {
        order_job(JobVerb::Backfill, job)
    }),
    ("jobs/{job}/rerun", |job| order_job(JobVerb::Rerun, job)),
    ("jobs/{job}/enable", |job| order_job(JobVerb::Enable, job)),
    ("jobs/{job}/disable", |job| order_job(JobVerb::Disable, job)),
    ("jobs/{job}/kill", |job| order_job(JobVerb::Kill, job)),
    ("jobs/{job}/remove", |job| order_job(JobVerb::Remove, job)),
    ("lanes", |_| Endpoint::Lanes(LaneRoute::List)),
    ("lanes/{lane}", |it| Endpoint::Lanes(LaneRoute::Delete(it))),
    ("lanes/{lane}/run", |it| Endpoint::Lanes(LaneRoute::Run(it))),
    ("lanes/{lane}/stream", |it| {
        Endpoint::Lanes(LaneRoute::Stream(it))
    }),
    ("lane-usage", |_| Endpoint::Lanes(LaneRoute::Usage)),
    ("targets", |_| Endpoint::Ours(Ours::Targets)),
    ("published", |_| Endpoint::Ours(Ours::Published)),
    ("traefik", |_| Endpoint::Ours(Ours::Traefik)),
    ("site", |_| Endpoint::Sites(SiteRoute::Own)),
    ("sites", |_| Endpoint::Sites(SiteRoute::List)),
    ("sites/{site}", |name| Endpoint::Sites(SiteRoute::One(name))),
    ("roles", |_| Endpoint::Ours(Ours::Roles)),
    ("roles/{role}/weight", |role| {
        Endpoint::Ours(Ours::RoleWeight(role))
    }),
    ("roles/{role}/quota", |role| {
        Endpoint::Ours(Ours::RoleQuota(role))
    }),
    ("deployments", |_| deploy(Deployments::List)),
    ("deployments/{deployment}", |id| {
        deploy(Deployments::One(id))
    }),
    ("deployments/{deployment}/pause", |id| {
        deploy(Deployments::Steer(Steer::Pause, id))
    }),
    ("deployments/{deployment}/resume", |id| {
        deploy(Deployments::Steer(Steer::Resume, id))
    }),
    ("rollouts", |_| deploy(Deployments::Rollouts)),
    ("services", |_| {
        Endpoint::Ours(Ours::Status(StatusRoute::Services))
    }),
    ("services/{service}", |id| {
        Endpoint::Ours(Ours::Status(StatusRoute::Service(id)))
    }),
    ("services/{service}/scale", |id| {
        Endpoint::Service(ServiceVerb::Scale, id)
    }),
    ("services/{service}/restart", |id| {
        Endpoint::Service(ServiceVerb::Restart, id)
    }),
    ("services/{service}/rollback", |id| {
        Endpoint::Service(ServiceVerb::Rollback, id)
    }),
    ("services/{service}/promote", |id| {
        Endpoint::Service(ServiceVerb::Promote, id)
    }),
    ("services/{service}/stop", |id| {
        Endpoint::Service(ServiceVerb::Stop, id)
    }),
    ("specs/{name}/toml", |name| {
        Endpoint::Editor(EditorRoute::Export(name))
    }),
    ("plan-toml", |_| Endpoint::Editor(EditorRoute::Plan)),
    ("apply-sites", |_| Endpoint::Rollouts(RolloutRoute::Apply)),
    ("site-rollouts", |_| Endpoint::Rollouts(RolloutRoute::List)),
    ("site-rollouts/{name}", |name| {
        Endpoint::Rollouts(RolloutRoute::One(name))
    }),
    ("site-rollouts/{name}/pause", |name| {
        steer(RolloutVerb::Pause, name)
    }),
    ("site-rollouts/{name}/resume", |name| {
        steer(RolloutVerb::Resume, name)
    }),
    ("site-rollouts/{name}/rollback", |name| {
        steer(RolloutVerb::Rollback, name)
    }),
    ("site-rollouts/{name}/remove", |name| {
        steer(RolloutVerb::Remove, name)
    }),
    ("history/{service}", |id| deploy(Deployments::History(id))),
    ("definitions/{service}", |id| {
        deploy(Deployments::Definition(id))
    }),
    ("scaling", |_| deploy(Deployments::Scaling)),
    ("why/{name}", |name| Endpoint::Ours(Ours::Why(name))),
    ("status", |_| {
        Endpoint::Ours(Ours::Status(StatusRoute::Cluster))
    }),
    ("status/{name}", |name| {
        Endpoint::Ours(Ours::Status(StatusRoute::One(name)))
    }),
    ("overview", |_| {
        Endpoint::Ours(Ours::Status(StatusRoute::Summary))
    }),
    ("session", |_| Endpoint::Ours(Ours::Session)),
    ("plan", |_| Endpoint::Ours(Ours::Status(StatusRoute::Plan))),
    ("trash", |_| trash(TrashRoute::List)),
    ("trash/preview", |_| trash(TrashRoute::Preview)),
    ("trash/{entry}/archive", |id| trash(TrashRoute::Archive(id))),
    ("trash/{entry}/restore", |id| trash(TrashRoute::Restore(id))),
    ("trash/{entry}/purge", |id| trash(TrashRoute::Purge(id))),
    ("quorum", |_| Endpoint::Ours(Ours::Quorum)),
    ("backup", |_| Endpoint::Ours(Ours::Backup)),
    ("specs", |_| Endpoint::Ours(Ours::Specs(None))),
    ("specs/{name}", |name| {
        Endpoint::Ours(Ours::Specs(Some(name)))
    }),
    ("quorum/remove", |_| Endpoint::Ours(Ours::QuorumRemove)),
    ("quorum/transfer", |_| Endpoint::Ours(Ours::QuorumTransfer)),
    ("quorum/promote", |_| Endpoint::Ours(Ours::QuorumPromote)),
    ("upgrade", |_| Endpoint::Ours(Ours::Upgrade)),
    ("upgrade/finalize", |_| {
        Endpoint::Ours(Ours::UpgradeFinalize)
    }),
];

fn ours() -> impl Iterator<Item = &'static (&'static str, MakeEndpoint)> {
    OURS.iter().chain(chaos::ROUTES).chain(kv::ROUTES)
}

fn order(verb: AgentVerb, agent: String) -> Endpoint {
    Endpoint::Ours(Ours::AgentOrder(verb, agent))
}

fn order_job(verb: JobVerb, job: String) -> Endpoint {
    Endpoint::Ours(Ours::JobOrder(verb, job))
}

fn deploy(which: Deployments) -> Endpoint {
    Endpoint::Ours(Ours::Deployments(which))
}

fn steer(verb: RolloutVerb, name: String) -> Endpoint {
    Endpoint::Rollouts(RolloutRoute::Steer(verb, name))
}

fn trash(route: TrashRoute) -> Endpoint {
    Endpoint::Ours(Ours::Trash(route))
}

fn maintain(verb: MachineVerb, machine: String) -> Endpoint {
    Endpoint::Ours(Ours::Maintain(verb, machine))
}

fn shoal(rest: &str) -> Option<Endpoint> {
    let secure = || find(security::ROUTES, rest).map(|route| Endpoint::Ours(Ours::Security(route)));
    find(OURS, rest)
        .or_else(|| find(chaos::ROUTES, rest))
        .or_else(|| find(kv::ROUTES, rest))
        .or_else(secure)
}

/// The name in a path below `/shoal/v1/`, without its percent signs.
pub fn name_in(path: &str) -> Option<String> {
    let rest = path.trim_matches('/').strip_prefix("shoal/v1/")?;
    let secure = security::ROUTES.iter().map(|(pattern, _)| pattern);
    let mut patterns = ours().map(|(pattern, _)| pattern).chain(secure);
    decode(patterns.find_map(|pattern| matched(pattern, rest))?)
}

fn find<T>(routes: &[(&str, impl Fn(String) -> T)], path: &str) -> Option<T> {
    routes.iter().find_map(|(pattern, make)| {
        let name = matched(pattern, path)?;
        Some(make(decode(name)?))
    })
}

/// The segment in the place of the pattern's name, empty if it has none; `None` if the path differs.
fn matched<'a>(pattern: &str, path: &'a str) -> Option<&'a str> {
    if pattern.split('/').count() != path.split('/').count() {
        return None;
    }
    let mut name = "";
    for (wanted, got) in pattern.split('/').zip(path.split('/')) {
        if wanted.starts_with('{') {
            name = got;
        } else if wanted != got {
            return None;
        }
    }
    Some(name)
}

fn mesos(door: Door, path: &str) -> Option<Endpoint> {
    let process = match door {
        Door::Node => "master",
        Door::Agent => "slave(1)",
    };
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    // libprocess reads percent signs in the process' name only, and drops any number of slashes behind it, and
    // none further on.
    let own = match decode(first) {
        Some(name) if name == process => rest.trim_start_matches('/'),
        Some(_) | None => path,
    };
    match own {
        "version" => return Some(Endpoint::Version),
        "health" => return Some(Endpoint::Health),
        "redirect" if door == Door::Node => return Some(Endpoint::Redirect),
        name if name == "mesos.scheduler.Call" || name.starts_with("mesos.internal.") => {
            return Some(Endpoint::Driver(door));
        }
        _ => {}
    }
    let routes = match door {
        Door::Node => MASTER_ROUTES,
        Door::Agent => AGENT_ROUTES,
    };
    let below = own.strip_prefix(AGENT_OTHER);
    let other = below.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    if door == Door::Agent && other {
        return None;
    }
    let mut prefix = own;
    loop {
        if let Some((_, endpoint)) = routes.iter().find(|(route, _)| *route == prefix) {
            return Some(endpoint.clone());
        }
        prefix = prefix.rsplit_once('/')?.0;
    }
}

#[cfg(test)]
mod tests {
    use shoal_http::query::{is_readable, query};

    use super::*;

    #[test]
    fn mesos_takes_the_longest_prefix() {
        for path in [
            "/api/v1/scheduler",
            "/master/api/v1/scheduler",
            "/api/v1/scheduler/",
            "/api/v1/scheduler/whatever/else",
            "//api/v1/scheduler",
            "/master//api/v1/scheduler//",
        ] {
            assert_eq!(route(Door::Node, path), Some(Endpoint::Scheduler), "{path}");
        }
        let state = Some(Endpoint::Listing(Listing::State));
        assert_eq!(route(Door::Node, "/master/state"), state);
        assert_eq!(route(Door::Node, "/%6Daster/state"), state);
        assert_eq!(route(Door::Node, "/state/x"), state);
        for path in ["/api/v1", "/api/v1/operator", "/master/api/v1/"] {
            assert_eq!(route(Door::Node, path), Some(Endpoint::Operator), "{path}");
        }
        let slaves = Some(Endpoint::Listing(Listing::Slaves));
        assert_eq!(route(Door::Node, "/slaves/some-id"), slaves);
        assert_eq!(
            route(Door::Node, "/metrics/snapshot"),
            Some(Endpoint::Snapshot)
        );
        assert_eq!(
            route(Door::Node, "/master/version"),
            Some(Endpoint::Version)
        );
    }

    #[test]
    fn mesos_catches_nothing_else() {
        for path in [
            "/redirect/x",
            "/v1/scheduler",
            "/v2/nothing",
            "/scheduler/state",
            "/shoal/state",
            "/shoal/v1/nothing",
            "/masterstate",
            "/api//v1/scheduler",
            "/%73tate",
            "/master/%73tate",
            "/%zz/state",
            "/shoal/v1//tasks",
            "/../state",
            "/nothing",
            "/master",
        ] {
            assert_eq!(route(Door::Node, path), None, "{path}");
        }
        assert_eq!(route(Door::Agent, "/api/v1/resource_provider"), None);
        let driver = |door, path| assert_eq!(route(door, path), Some(Endpoint::Driver(door)));
        driver(Door::Node, "/master/mesos.scheduler.Call");
        driver(
            Door::Agent,
            "/slave(1)/mesos.internal.RegisterExecutorMessage",
        );
        let executor = Some(Endpoint::Own(Own::Executor));
        assert_eq!(route(Door::Agent, "/api/v1/executor"), executor);
        assert_eq!(route(Door::Agent, "/slave(1)/api/v1/executor"), executor);
        let state = Some(Endpoint::Own(Own::State));
        assert_eq!(route(Door::Agent, "/slave(1)/state"), state);
        assert_eq!(route(Door::Agent, "/slave%281%29/state"), state);
        let operator = Some(Endpoint::Own(Own::Operator));
        assert_eq!(route(Door::Agent, "/api/v1"), operator);
        assert_eq!(
            route(Door::Agent, "/files/read"),
            Some(Endpoint::Own(Own::Files(Files::Read)))
        );
        assert_eq!(
            route(Door::Node, "/files/read"),
            Some(Endpoint::Files(Files::Read))
        );
        assert_eq!(
            route(Door::Agent, "/slave(1)/health"),
            Some(Endpoint::Health)
        );
    }

    #[test]
    fn ours_are_exact_and_decoded() {
        let logs = route(Door::Node, "/shoal/v1/tasks/a%20b/logs");
        assert_eq!(logs, Some(Endpoint::Ours(Ours::TaskLogs("a b".to_owned()))));
        assert_eq!(route(Door::Node, "/shoal/v1/tasks/%zz"), None);
        assert_eq!(
            query(Some("a=1&b=x%26y+z&b=2"), "b"),
            Some("x&y z".to_owned())
        );
        assert_eq!(query(Some("a"), "a"), Some(String::new()));
        assert_eq!(query(None, "a"), None);
        assert!(is_readable(None) && is_readable(Some("a=%26&b")));
        for bad in ["a=%zz", "%=1", "a=1&b=%2", "a=%ff"] {
            assert!(!is_readable(Some(bad)), "{bad}");
        }
    }

    #[test]
    fn every_label_is_listed() {
        let ours = ours().map(|(_, endpoint)| endpoint("x".to_owned()));
        let mesos = MASTER_ROUTES.iter().map(|(_, endpoint)| endpoint.clone());
        for endpoint in ours.chain(mesos).chain([Endpoint::Page(Page::Runbooks)]) {
            let label = endpoint.label();
            assert!(Endpoint::LABELS.contains(&label), "{label}");
        }
    }

    #[test]
    fn the_reference_describes_every_route_and_no_other() {
        let page = include_str!("../../../../../docs/api.md");
        let secure = security::ROUTES.iter().map(|(pattern, _)| pattern);
        let mut routes: Vec<String> = (ours().map(|(pattern, _)| pattern).chain(secure))
            .map(|pattern| {
                let method = shoal(pattern).unwrap().methods()[0];
                format!("{method} /shoal/v1/{pattern}")
            })
            .collect();
        routes.push("GET /shoal/v1/openapi.json".to_owned());
        let mut described: Vec<String> = page
            .lines()
            .filter_map(|line| line.strip_prefix("### `")?.strip_suffix('`'))
            .map(str::to_owned)
            .collect();
        routes.sort();
        described.sort();
        assert_eq!(described, routes, "docs/api.md has a heading per route");
        for (route, _) in MASTER_ROUTES {
            let word = format!("`/{route}`");
            assert!(page.contains(&word), "docs/api.md does not mention {word}");
        }
        for kind in shoal_master::What::NAMES {
            let word = format!("`{kind}`");
            assert!(page.contains(&word), "docs/api.md does not list {kind}");
        }
    }
}
