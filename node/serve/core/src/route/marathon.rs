//! The endpoints of Marathon.

/// A Marathon endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Marathon {
    /// The liveness check.
    Ping,
    /// Information about the server.
    Info,
    /// The current leader.
    Leader,
    /// The list of plugins, which is always empty.
    Plugins,
    /// The event stream.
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
    /// One task of an app.
    AppTask(String, String),
    /// The versions of an app.
    Versions(String),
    /// One version of an app.
    Version(String, String),
    /// A group; the root has an empty path.
    Group(String),
    /// The apps of a group and its subgroups.
    GroupApps(String),
    /// The versions of a group.
    GroupVersions(String),
    /// One version of a group.
    GroupVersion(String, String),
    /// A pod endpoint.
    Pods(Pods),
    /// All tasks.
    Tasks,
    /// Kill tasks of any apps.
    TasksDelete,
    /// All deployments.
    Deployments,
    /// One deployment.
    Deployment(String),
    /// The launch queue.
    Queue,
    /// Reset the launch delay of an app.
    QueueDelay(String),
}

/// A Marathon endpoint for pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pods {
    /// All definitions.
    All,
    /// The status of all pods.
    Statuses,
    /// One definition.
    One(String),
    /// The status of one pod.
    Status(String),
    /// The versions of a pod.
    Versions(String),
    /// One version of a pod.
    Version(String, String),
    /// The instances of a pod.
    Instances(String),
    /// One instance of a pod.
    Instance(String, String),
    /// Replace all instances. This is a Shoal extension.
    Restart(String),
    /// Change only the number of instances. This is a Shoal extension.
    Scale(String),
}
