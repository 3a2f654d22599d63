//! The endpoints of Marathon.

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
