//! Finds the route of a path, by the matching rules of each dialect.
//!
//! `native` and `foreign` declare the routes, `row` defines their columns, and the other modules hold the values
//! that handlers match on. In each table, the first matching row wins.

pub mod chaos;
pub mod chronos;
pub mod endpoint;
mod foreign;
pub mod kv;
mod lanes;
pub mod marathon;
mod native;
pub mod needs;
pub mod orders;
pub mod rollouts;
mod row;
pub mod security;
pub mod services;
pub mod sites;

use std::collections::BTreeSet;

use foreign::{CHRONOS, DRIVERS, MARATHON, MESOS, MESOS_EXACT};
use native::{NATIVE, ROOT};
use shoal_chronos::Dialect;
use shoal_http::query::decode;
use shoal_v1::consequences::REVIEWED;

pub use endpoint::{Door, Endpoint, Files, KeyringRoute, Listing, Maintenance, Ours, Own, Page};
pub use lanes::LaneRoute;
pub use orders::{AgentVerb, Deployments, HostSession, MachineVerb, RebootRoute, StatusRoute};
pub use row::Route;

/// The metric label of a request that matches no route.
pub const NO_LABEL: &str = "none";

/// The tables of the HTTP APIs, each with the prefix of its paths.
const TABLES: [(&str, &[Route]); 6] = [
    ("/", MESOS),
    ("/", MESOS_EXACT),
    ("/", MARATHON),
    ("/", CHRONOS),
    ("/shoal/v1/", NATIVE),
    ("/", ROOT),
];

/// A path that has a route.
#[derive(Debug)]
pub struct Routed {
    /// The row that matched.
    pub route: &'static Route,
    /// The handler, with the names in the path.
    pub endpoint: Endpoint,
    /// The first name in the path, or an empty string.
    pub(crate) name: String,
    /// Whether the path asks for the consequences of that route, and for no change.
    pub is_dry_run: bool,
}

/// Finds the route of a percent-encoded path.
pub fn route(door: Door, path: &str) -> Option<Routed> {
    let root = find(ROOT, door, |pattern| {
        let path = path
            .strip_prefix('/')
            .filter(|path| is_like(pattern, path))?;
        Some([path.to_owned(), String::new()])
    });
    if let Some(root) = root {
        let name = String::new();
        return Some(Routed { name, ..root });
    }
    let path = path.trim_matches('/');
    match path.split('/').next()? {
        "shoal" => find_native(door, path.strip_prefix("shoal/v1/")?),
        "v2" => find_marathon(door, path),
        "ping" if path == "ping" => find_marathon(door, path),
        "v1" | "leader" => find_chronos(door, path, Dialect::Three),
        "scheduler" => find_chronos(door, &format!("v1/{path}"), Dialect::Two),
        _ => find_mesos(door, path),
    }
}

/// Every route's listeners and paths, with names in braces. It omits wildcards and the messages of v0 drivers.
pub fn paths() -> impl Iterator<Item = (Door, String)> {
    let mut all = Vec::new();
    for (prefix, table) in TABLES {
        for door in [Door::Node, Door::Agent] {
            let rows = table.iter().filter(|row| row.is_served_on(door));
            let paths = rows
                .flat_map(|row| row.paths)
                .filter(|it| !it.ends_with("**"));
            all.extend(paths.map(|path| (door, format!("{prefix}{path}").replace("..}", "}"))));
        }
    }
    all.into_iter()
}

/// All metric labels.
pub(crate) fn labels() -> BTreeSet<&'static str> {
    let rows = TABLES
        .into_iter()
        .flat_map(|(_, table)| table)
        .chain(DRIVERS);
    rows.map(|row| row.label).chain([NO_LABEL]).collect()
}

/// The first row with a pattern for which `names` returns the names in the path.
fn find(
    table: &'static [Route],
    door: Door,
    names: impl Fn(&str) -> Option<[String; 2]>,
) -> Option<Routed> {
    let mut rows = table.iter().filter(|row| row.is_served_on(door));
    rows.find_map(|route| {
        let names = route.paths.iter().find_map(|pattern| names(pattern))?;
        Some(Routed {
            route,
            name: names[0].clone(),
            endpoint: (route.endpoint)(names),
            is_dry_run: false,
        })
    })
}

fn find_native(door: Door, path: &str) -> Option<Routed> {
    let Some(path) = path.strip_prefix("dry-run/") else {
        return find_decoded(NATIVE, door, path);
    };
    let found =
        find_decoded(NATIVE, door, path).filter(|it| REVIEWED.contains(&it.route.paths[0]))?;
    Some(Routed {
        is_dry_run: true,
        ..found
    })
}

fn find_decoded(table: &'static [Route], door: Door, path: &str) -> Option<Routed> {
    find(table, door, |pattern| {
        let [first, second] = capture(pattern, path)?;
        Some([decode(first)?, decode(second)?])
    })
}

fn find_chronos(door: Door, path: &str, dialect: Dialect) -> Option<Routed> {
    let mut found = find_decoded(CHRONOS, door, path).filter(|_| !path.contains("//"))?;
    if let Endpoint::Chronos(which) = &mut found.endpoint {
        which.0 = dialect;
    }
    Some(found)
}

/// Marathon decodes a path before it splits it, and ignores empty segments. The first `::` ends a pod's id.
fn find_marathon(door: Door, path: &str) -> Option<Routed> {
    let path = decode(path)?;
    let segments: Vec<&str> = path.split('/').filter(|it| !it.is_empty()).collect();
    let path = segments.join("/");
    let pod = path
        .strip_prefix("v2/pods/")
        .and_then(|it| it.split("::").next());
    find(MARATHON, door, |pattern| {
        let [id, second] =
            capture(pattern, &path).filter(|[id, _]| pod.is_none_or(|it| it == *id))?;
        let root = if pattern.contains("..}") { "/" } else { "" };
        Some([format!("{root}{id}"), second.to_owned()])
    })
}

/// Mesos ignores the name of its process before a route, and for most routes also the rest of the path.
fn find_mesos(door: Door, path: &str) -> Option<Routed> {
    let process = match door {
        Door::Node => "master",
        Door::Agent => "slave(1)",
    };
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    // libprocess decodes only the name of the process, and drops repeated slashes only after that name.
    let path = match decode(first) {
        Some(name) if name == process => rest.trim_start_matches('/'),
        Some(_) | None => path,
    };
    let is_below = |route: &str| {
        let rest = path.strip_prefix(route);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    // Shoal does not implement this API, and `api/v1` must not answer for it.
    if door == Door::Agent && is_below("api/v1/resource_provider") {
        return None;
    }
    let exact = |table| find(table, door, |it| is_like(it, path).then(Default::default));
    find(MESOS, door, |it| is_below(it).then(Default::default))
        .or_else(|| exact(MESOS_EXACT))
        .or_else(|| exact(DRIVERS))
}

/// Whether a path equals a pattern, in which a final `**` matches any text.
fn is_like(pattern: &str, path: &str) -> bool {
    let start = pattern.strip_suffix("**");
    start.map_or(path == pattern, |start| path.starts_with(start))
}

/// The shortest strings that fill the one or two placeholders of a pattern. Missing ones are empty.
fn capture<'a>(pattern: &str, path: &'a str) -> Option<[&'a str; 2]> {
    let Some((literal, rest)) = pattern.split_once('{') else {
        return (pattern == path).then_some(["", ""]);
    };
    let (path, (placeholder, rest)) = (path.strip_prefix(literal)?, rest.split_once('}')?);
    let ending_at = |end: usize| Some([&path[..end], capture(rest, &path[end..])?[0]]);
    if !placeholder.ends_with("..") {
        return ending_at(path.find('/').unwrap_or(path.len()));
    }
    let ends = path.match_indices(['/', ':']).map(|(at, _)| at);
    ends.chain([path.len()])
        .filter(|end| *end > 0)
        .find_map(ending_at)
}

#[cfg(test)]
mod tests {
    use shoal_http::query::{is_readable, query};

    use super::chronos::Chronos;
    use super::marathon::{Marathon, Pods};
    use super::*;

    fn route(door: Door, path: &str) -> Option<Endpoint> {
        super::route(door, path).map(|found| found.endpoint)
    }

    fn marathon(path: &str) -> Option<Marathon> {
        let Endpoint::Marathon(which) = route(Door::Node, path)? else {
            panic!("{path} is not Marathon's");
        };
        Some(which)
    }

    fn chronos(path: &str) -> Option<(Dialect, Chronos)> {
        let Endpoint::Chronos(which) = route(Door::Node, path)? else {
            panic!("{path} is not Chronos'");
        };
        Some(which)
    }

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
    fn apps_are_found_however_their_slashes_are_written() {
        for path in [
            "v2/apps/a/b",
            "v2/apps//a/b",
            "v2/apps/%2Fa%2Fb",
            "v2/apps/a//b",
        ] {
            let app = Some(Marathon::App("/a/b".to_owned()));
            assert_eq!(marathon(path), app, "{path}");
        }
        assert_eq!(
            marathon("v2/apps/restart"),
            Some(Marathon::App("/restart".to_owned()))
        );
        let task = Marathon::AppTask("/a".to_owned(), "t.1".to_owned());
        assert_eq!(marathon("v2/apps/a/tasks/t.1"), Some(task));
        let pod = Some(Marathon::Pods(Pods::Status("/a/b".to_owned())));
        assert_eq!(marathon("v2/pods//a/b::status"), pod);
        let versions = Some(Marathon::GroupVersions(String::new()));
        assert_eq!(marathon("v2/groups/versions"), versions);
        // Marathon 1.5 has removed the last one.
        for path in [
            "v2",
            "v2/",
            "v2/pods/a::b",
            "v1/scheduler",
            "v2/eventSubscriptions",
        ] {
            assert_eq!(marathon(path), None, "{path}");
        }
    }

    #[test]
    fn both_versions_have_their_paths() {
        let job = Chronos::Job("a b".to_owned());
        assert_eq!(
            chronos("scheduler/job/a%20b"),
            Some((Dialect::Two, job.clone()))
        );
        assert_eq!(
            chronos("v1/scheduler/job/a%20b"),
            Some((Dialect::Three, job))
        );
        let progress = chronos("v1/scheduler/job/a/task/ct%3A1%3A0%3Aa%3A1.1/progress");
        let (job, task) = ("a".to_owned(), "ct:1:0:a:1.1".to_owned());
        let expected = Chronos::Progress(job, task);
        assert_eq!(progress, Some((Dialect::Three, expected)));
        let all = chronos("scheduler/task/all");
        assert_eq!(all, Some((Dialect::Two, Chronos::KillAll)));
        for path in [
            "scheduler",
            "scheduler/state",
            "v1/scheduler",
            "v1/jobs",
            "scheduler/job/",
        ] {
            assert_eq!(chronos(path), None, "{path}");
        }
    }

    #[test]
    fn two_colons_end_the_id_of_a_pod() {
        let (id, last) = ("/shop/web".to_owned(), "x".to_owned());
        for (path, expected) in [
            ("", Some(Pods::All)),
            ("::status", Some(Pods::Statuses)),
            ("shop/web", Some(Pods::One(id.clone()))),
            ("shop/web::status", Some(Pods::Status(id.clone()))),
            ("shop/web::versions", Some(Pods::Versions(id.clone()))),
            (
                "shop/web::versions/x",
                Some(Pods::Version(id.clone(), last.clone())),
            ),
            ("shop/web::instances/x", Some(Pods::Instance(id, last))),
            ("::versions", None),
            ("shop/web::other", None),
            ("shop/web::other/x", None),
        ] {
            assert_eq!(
                marathon(&format!("/v2/pods/{path}")),
                expected.map(Marathon::Pods),
                "{path}"
            );
        }
    }

    #[test]
    fn no_row_hides_a_later_one() {
        let mut seen = BTreeSet::new();
        for (door, path) in paths() {
            let row = super::route(door, &path).unwrap().route;
            let is_own = |own: &&str| path.ends_with(&own.replace("..}", "}"));
            assert!(row.paths.iter().any(is_own), "{path} leads to {row:?}");
            assert!(
                seen.insert(format!("{door:?} {path}")),
                "{path} has two rows"
            );
        }
    }

    #[test]
    fn the_reference_describes_every_route_and_no_other() {
        let page = include_str!("../../../../../docs/api.md");
        let name = |row: &Route| format!("{} /shoal/v1/{}", row.methods[0], row.paths[0]);
        let mut routes: Vec<String> = NATIVE.iter().map(name).collect();
        routes.push("GET /shoal/v1/openapi.json".to_owned());
        let (_, index) = page.split_once("\n## Native routes\n").unwrap();
        let (index, _) = index.split_once("\n## ").unwrap();
        let mut listed = Vec::new();
        for item in index.split("\n- ").skip(1) {
            let (method, paths) = item.split_once(':').unwrap();
            for path in paths.split('`').skip(1).step_by(2) {
                listed.push(format!("{method} /shoal/v1/{path}"));
            }
        }
        routes.sort();
        listed.sort();
        assert_eq!(listed, routes, "docs/api.md lists each native route");
        let headings = page
            .lines()
            .filter_map(|line| line.strip_prefix("### `")?.strip_suffix('`'));
        for title in headings {
            assert!(routes.iter().any(|it| it == title), "{title} is no route");
        }
        let of_master = MESOS.iter().filter(|row| row.is_served_on(Door::Node));
        for route in of_master.flat_map(|row| row.paths) {
            let word = format!("`/{route}`");
            assert!(page.contains(&word), "docs/api.md does not mention {word}");
        }
        for kind in shoal_master::EventKind::NAMES {
            let word = format!("`{kind}`");
            assert!(page.contains(&word), "docs/api.md does not list {kind}");
        }
    }
}
