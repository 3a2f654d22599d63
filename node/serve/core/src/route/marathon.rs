//! Marathon's paths. Source: 0 (double slashes, percent signs) and 2 to 7.

use shoal_http::query::decode;

/// What of Marathon answers a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Marathon {
    /// Whether it is there.
    Ping,
    /// What it is.
    Info,
    /// Who leads.
    Leader,
    /// Extensions, of which there are none.
    Plugins,
    /// What happens.
    Events,
    /// All apps.
    Apps,
    /// One app.
    App(String),
    /// All apps of a group.
    AppsBelow(String),
    /// Replace all instances.
    Restart(String),
    /// The tasks of an app.
    AppTasks(String),
    /// One of them.
    AppTask(String, String),
    /// The versions of an app.
    Versions(String),
    /// One of them.
    Version(String, String),
    /// A group; the root has an empty path.
    Group(String),
    /// The apps of a group, those of the groups in it, too.
    GroupApps(String),
    /// The versions of a group.
    GroupVersions(String),
    /// One of them.
    GroupVersion(String, String),
    /// What of pods is meant.
    Pods(Pods),
    /// All tasks.
    Tasks,
    /// End tasks of any apps.
    TasksDelete,
    /// All deployments.
    Deployments,
    /// One of them.
    Deployment(String),
    /// What waits.
    Queue,
    /// Wait no longer.
    QueueDelay(String),
}

/// Paths of all kinds, for tests.
pub const PATTERNS: &[&str] = &[
    "/ping",
    "/v2/info",
    "/v2/leader",
    "/v2/plugins",
    "/v2/events",
    "/v2/apps",
    "/v2/apps/{app}",
    "/v2/apps/{group}/*",
    "/v2/apps/{app}/restart",
    "/v2/apps/{app}/tasks",
    "/v2/apps/{app}/tasks/{task}",
    "/v2/apps/{app}/versions",
    "/v2/apps/{app}/versions/{version}",
    "/v2/groups",
    "/v2/groups/{group}",
    "/v2/groups/{group}/apps",
    "/v2/groups/{group}/versions",
    "/v2/groups/{group}/versions/{version}",
    "/v2/pods",
    "/v2/pods/::status",
    "/v2/pods/{pod}",
    "/v2/pods/{pod}::status",
    "/v2/pods/{pod}::versions",
    "/v2/pods/{pod}::versions/{version}",
    "/v2/pods/{pod}::instances",
    "/v2/pods/{pod}::instances/{instance}",
    "/v2/pods/{pod}::restart",
    "/v2/pods/{pod}::scale",
    "/v2/tasks",
    "/v2/tasks/delete",
    "/v2/deployments",
    "/v2/deployments/{deployment}",
    "/v2/queue",
    "/v2/queue/{app}/delay",
];

impl Marathon {
    /// Finds what answers a path, which still has its percent signs and no slashes at its ends.
    pub fn of(path: &str) -> Option<Marathon> {
        if path == "ping" {
            return Some(Marathon::Ping);
        }
        let rest = decode(path.strip_prefix("v2/")?)?;
        let parts: Vec<&str> = rest.split('/').filter(|part| !part.is_empty()).collect();
        let (first, parts) = parts.split_first()?;
        let whole = |parts: &[&str]| format!("/{}", parts.join("/"));
        let whole_or_root = |parts: &[&str]| match parts {
            [] => String::new(),
            parts => whole(parts),
        };
        Some(match (*first, parts) {
            ("info", []) => Marathon::Info,
            ("leader", []) => Marathon::Leader,
            ("plugins", []) => Marathon::Plugins,
            ("events", []) => Marathon::Events,
            ("pods", pod) => Marathon::Pods(Pods::of(&pod.join("/"))?),
            ("tasks", []) => Marathon::Tasks,
            ("tasks", ["delete"]) => Marathon::TasksDelete,
            ("deployments", []) => Marathon::Deployments,
            ("deployments", [id]) => Marathon::Deployment((*id).to_owned()),
            ("queue", []) => Marathon::Queue,
            ("queue", [app @ .., "delay"]) if !app.is_empty() => Marathon::QueueDelay(whole(app)),
            ("groups", []) => Marathon::Group(String::new()),
            ("groups", [group @ .., "apps"]) => Marathon::GroupApps(whole_or_root(group)),
            ("groups", [group @ .., "versions"]) => Marathon::GroupVersions(whole_or_root(group)),
            ("groups", [group @ .., "versions", version]) => {
                Marathon::GroupVersion(whole_or_root(group), (*version).to_owned())
            }
            ("groups", group) => Marathon::Group(whole(group)),
            ("apps", []) => Marathon::Apps,
            ("apps", ["*"]) => Marathon::AppsBelow("/".to_owned()),
            ("apps", [group @ .., "*"]) => Marathon::AppsBelow(whole(group)),
            ("apps", [app @ .., "restart"]) if !app.is_empty() => Marathon::Restart(whole(app)),
            ("apps", [app @ .., "tasks"]) if !app.is_empty() => Marathon::AppTasks(whole(app)),
            ("apps", [app @ .., "tasks", task]) if !app.is_empty() => {
                Marathon::AppTask(whole(app), (*task).to_owned())
            }
            ("apps", [app @ .., "versions"]) if !app.is_empty() => Marathon::Versions(whole(app)),
            ("apps", [app @ .., "versions", version]) if !app.is_empty() => {
                Marathon::Version(whole(app), (*version).to_owned())
            }
            ("apps", app) => Marathon::App(whole(app)),
            _ => return None,
        })
    }

    /// The methods that it takes; one that takes GET takes HEAD, too.
    pub fn methods(&self) -> &'static [&'static str] {
        match self {
            Marathon::Ping
            | Marathon::Info
            | Marathon::Plugins
            | Marathon::Events
            | Marathon::AppsBelow(_)
            | Marathon::Versions(_)
            | Marathon::Version(..)
            | Marathon::GroupApps(_)
            | Marathon::GroupVersions(_)
            | Marathon::Tasks
            | Marathon::Deployments
            | Marathon::Queue => &["GET"],
            Marathon::Pods(which) => which.methods(),
            Marathon::Leader => &["GET", "DELETE"],
            Marathon::Apps => &["GET", "POST", "PUT", "PATCH"],
            Marathon::App(_) => &["GET", "PUT", "PATCH", "DELETE"],
            Marathon::Restart(_) | Marathon::TasksDelete => &["POST"],
            Marathon::AppTasks(_) => &["GET", "DELETE"],
            Marathon::AppTask(..) | Marathon::Deployment(_) | Marathon::QueueDelay(_) => {
                &["DELETE"]
            }
            Marathon::GroupVersion(..) => &["GET", "PUT"],
            Marathon::Group(_) => &["GET", "POST", "PUT", "DELETE"],
        }
    }
}

/// What of pods answers a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pods {
    /// All definitions.
    All,
    /// How all of them are.
    Statuses,
    /// One definition.
    One(String),
    /// How one of them is.
    Status(String),
    /// The versions of one.
    Versions(String),
    /// One of these.
    Version(String, String),
    /// The instances of one.
    Instances(String),
    /// One of these.
    Instance(String, String),
    /// Replace all instances. Ours, as is the next one: Marathon has neither.
    Restart(String),
    /// Have another number of instances, and else the same definition.
    Scale(String),
}

impl Pods {
    /// Finds what answers a path below `/v2/pods`, without percent signs and double slashes.
    pub fn of(path: &str) -> Option<Pods> {
        let (id, rest) = match path.split_once("::") {
            Some((id, rest)) => (id, Some(rest)),
            None => (path, None),
        };
        let (is_all, id) = (id.is_empty(), format!("/{id}"));
        Some(match (is_all, rest) {
            (true, None) => Pods::All,
            (true, Some("status")) => Pods::Statuses,
            (true, Some(_)) => return None,
            (false, None) => Pods::One(id),
            (false, Some("status")) => Pods::Status(id),
            (false, Some("versions")) => Pods::Versions(id),
            (false, Some("instances")) => Pods::Instances(id),
            (false, Some("restart")) => Pods::Restart(id),
            (false, Some("scale")) => Pods::Scale(id),
            (false, Some(rest)) => match rest.split_once('/')? {
                ("versions", version) => Pods::Version(id, version.to_owned()),
                ("instances", instance) => Pods::Instance(id, instance.to_owned()),
                _ => return None,
            },
        })
    }

    /// The methods that it takes; one that takes GET takes HEAD, too.
    pub fn methods(&self) -> &'static [&'static str] {
        match self {
            Pods::All => &["GET", "POST"],
            Pods::One(_) => &["GET", "PUT", "DELETE"],
            Pods::Statuses | Pods::Status(_) | Pods::Versions(_) | Pods::Version(..) => &["GET"],
            Pods::Instances(_) | Pods::Instance(..) => &["DELETE"],
            Pods::Restart(_) | Pods::Scale(_) => &["POST"],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apps_are_found_however_their_slashes_are_written() {
        for path in [
            "v2/apps/a/b",
            "v2/apps//a/b",
            "v2/apps/%2Fa%2Fb",
            "v2/apps/a//b",
        ] {
            let app = Some(Marathon::App("/a/b".to_owned()));
            assert_eq!(Marathon::of(path), app, "{path}");
        }
        assert_eq!(
            Marathon::of("v2/apps/restart"),
            Some(Marathon::App("/restart".to_owned()))
        );
        let task = Marathon::AppTask("/a".to_owned(), "t.1".to_owned());
        assert_eq!(Marathon::of("v2/apps/a/tasks/t.1"), Some(task));
        let pod = Some(Marathon::Pods(Pods::Status("/a/b".to_owned())));
        assert_eq!(Marathon::of("v2/pods//a/b::status"), pod);
        let versions = Some(Marathon::GroupVersions(String::new()));
        assert_eq!(Marathon::of("v2/groups/versions"), versions);
        // Marathon 1.5 has removed the last one.
        for path in [
            "v2",
            "v2/",
            "v2/pods/a::b",
            "v1/scheduler",
            "v2/eventSubscriptions",
        ] {
            assert_eq!(Marathon::of(path), None, "{path}");
        }
        for path in PATTERNS {
            let path = path.trim_start_matches('/').replace(['{', '}'], "");
            assert!(Marathon::of(&path).is_some(), "{path}");
        }
    }
}
