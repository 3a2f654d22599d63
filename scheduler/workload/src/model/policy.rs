//! How a service is updated, scaled, restarted and ranked.

use super::scalar::{Cpus, Duration, Percent, Share, Size};
use super::task::Ipc;

table! {
    /// The settings of a rolling update.
    pub struct Update {
        /// Whether the first failure of a new instance rolls the update back. Default: true.
        pub auto_rollback: Option<bool>,
        /// The update pauses when this many instances are new, until `shoal resume`. Example: `[1, "25%"]`.
        pub canaries: Vec<Share>,
        /// The most instances that are replaced at once. Default: as many as `min_healthy` and `surge` allow.
        pub batch: Option<Share>,
        /// The share of the instances that must stay healthy. Default: `"100%"`, or `"50%"` with a persistent volume.
        pub min_healthy: Option<Percent>,
        /// How many extra instances may run. Default: `"100%"`, or `"0%"` with a persistent volume.
        pub surge: Option<Percent>,
        /// How long a new instance must stay healthy before it counts. Default: `"5s"` if failures are counted, and `"30s"` with `max_error_rate`.
        pub watch: Option<Duration>,
        /// How many new instances may fail before the update fails. It takes the place of `auto_rollback`.
        pub max_failures: Option<u32>,
        /// The update fails if a larger share of the ingress's requests to new instances fails, such as `"5%"`. Default: no limit.
        pub max_error_rate: Option<Percent>,
        /// The update fails if it takes longer. Default: no limit.
        pub timeout: Option<Duration>,
        /// What a failed update does. Default: `"rollback"`.
        pub on_failure: Option<OnFailure>,
        /// Whether an update fails at once if no agent could start its instances. With false, it waits. Default: true.
        pub check_start: Option<bool>,
        /// Whether a system service stops all instances of a `batch` at once, regardless of `min_healthy`. Default: false.
        pub whole_batch: bool,
    }
}

words! {
    /// What a failed update does.
    pub enum OnFailure {
        /// It returns to the previous version.
        Rollback,
        /// It pauses.
        Pause,
    }
}

table! {
    /// The settings of autoscaling. Set at least one of `cpu`, `memory` and `query`.
    #[schemars(extend("required" = ["max"]))]
    pub struct Autoscale {
        /// The fewest instances. Default: 1.
        pub min: Option<u32>,
        /// The most instances.
        pub max: Option<u32>,
        /// The target CPU use of an instance, as a share of `cpus`.
        pub cpu: Option<Percent>,
        /// The target memory use of an instance, as a share of `memory`.
        pub memory: Option<Percent>,
        /// A Prometheus query that measures the whole load.
        pub query: Option<String>,
        /// How much of the query's value one instance handles.
        pub per_instance: Option<f64>,
        /// How long the load must need more instances before they are added. Default: `"1m"`.
        pub window: Option<Duration>,
        /// A deviation from the target up to this share is ignored. Default: `"10%"`.
        pub tolerance: Option<Percent>,
        /// The most that one step adds or removes, as a share of the current instances. Default: `"100%"`.
        pub max_step: Option<Percent>,
    }
}

table! {
    /// When an instance that has exited is restarted.
    pub struct Restart {
        /// Whether an instance that exits with 0 is restarted. If not, the service shrinks by one. Default: true.
        pub on_success: Option<bool>,
        /// With `on_success = false`, whether applying the same definition again restarts the instances that have
        /// finished. Default: true, or false with `oneshot`.
        pub on_apply: Option<bool>,
        /// Restarts stop after this many failures within `within`. Default: no limit.
        pub max_failures: Option<u32>,
        /// The period in which `max_failures` is counted. Default: `"1h"`.
        pub within: Option<Duration>,
        /// Whether failures, the backoff and `max_failures` count for each index separately. Default: false.
        pub per_index: bool,
        /// What an agent restarts while it cannot reach a master. Default: `"keep"`, or `"restart"` with `site`.
        pub offline: Option<Offline>,
    }
}

words! {
    /// What an agent restarts while it cannot reach a master.
    pub enum Offline {
        /// Instances that exit.
        Keep,
        /// Instances that exit, and those that a reboot stopped.
        Restart,
        /// Nothing.
        Wait,
    }
}

table! {
    /// Scheduled snapshots of a service's volumes.
    pub struct Snapshots {
        /// The time between two snapshots, such as `"1h"`. At least `"10s"`. Default: only `shoal volumes snapshot`
        /// takes them.
        pub every: Option<Duration>,
        /// Keeps only this many snapshots of each instance, from 1 to 100. Default: the newest 3 stay, and older ones are
        /// thinned to minutes, hours and days.
        pub keep: Option<u32>,
        /// When its agent is down, another agent starts it from the newest snapshot, and later writes are lost. It runs only
        /// under a lease: from its `site` if it has one, and otherwise from a majority of the masters. A change restarts it.
        pub failover: bool,
    }
}

table! {
    /// An exponential backoff.
    pub struct Backoff {
        /// The first delay. Default: `"1s"` for a service, `"1m"` for a job.
        pub delay: Option<Duration>,
        /// Each further failure multiplies the delay by this factor. Default: 1.15 for a service, 1 for a job.
        pub factor: Option<f64>,
        /// The longest delay. Default: `"5m"` for a service, `"1h"` for a job.
        pub max_delay: Option<Duration>,
    }
}

table! {
    /// What happens to an instance whose agent is unreachable.
    pub struct Unreachable {
        /// Whether the instance is replaced. Default: true, or false with a persistent volume.
        pub replace: Option<bool>,
        /// The time before a replacement starts. Default: `"0s"`; with `site`, at least `"1m"`.
        pub replace_after: Option<Duration>,
        /// The time before the instance is given up, and killed if it returns. Default: `replace_after` if that is set, or
        /// else until the replacement is healthy; with `site`, at least `"1h"`.
        pub give_up_after: Option<Duration>,
    }
}

table! {
    /// The rank of a service when resources are short.
    #[schemars(extend("required" = ["level"]))]
    pub struct Priority {
        /// From -1000 to 1000. A higher level is placed first.
        pub level: Option<i16>,
        /// How many healthy instances are never preempted. Default: 0.
        pub keep: Option<Share>,
    }
}

words! {
    /// Which instances are stopped first.
    pub enum KillFirst {
        /// Those that started last.
        Youngest,
        /// Those that started first.
        Oldest,
        /// Those with the highest indexes, whatever their health, so that the indexes have no gaps.
        #[serde(rename = "highest_index")]
        HighestIndex,
    }
}

table! {
    /// The settings of a pod as a whole.
    pub struct Pod {
        /// The name of the service's own container. Templates and hooks need the default, `"main"`.
        pub main: Option<String>,
        /// Whether a sidecar that exits or fails its health check restarts after the service's `backoff`, while the main
        /// process keeps running. Default: false, so a sidecar that fails ends the instance.
        pub restart_sidecars: bool,
        /// Whether sidecars receive SIGTERM only after the main process has exited. Default: false.
        pub stop_sidecars_last: bool,
        /// CPUs to reserve in addition to those of the containers. Default: 0.
        pub cpus: Option<Cpus>,
        /// Memory to reserve in addition to that of the containers. Default: 0.
        pub memory: Option<Size>,
        /// Disk space to reserve in addition to that of the containers. Default: 0.
        pub disk: Option<Size>,
        /// The pod's IPC namespace, which containers with `ipc = "shared"` join.
        pub ipc: Option<Ipc>,
        /// The size of the pod's `/dev/shm`. It implies `ipc = "private"`.
        pub shm_size: Option<Size>,
    }
}

words! {
    /// An event of a service that sends a notification.
    pub enum ServiceEvent {
        /// No instance has been healthy for 10 seconds.
        Down,
        /// Instances fail repeatedly.
        CrashLoop,
        /// The service has been healthy for 10 seconds after `down` or `crash-loop`.
        Recovered,
        /// A deployment failed, and was paused, ended or is being rolled back.
        DeploymentFailed,
        /// An automatic rollback finished.
        DeploymentRolledBack,
        /// A deployment that starts the service or replaces its instances succeeded.
        DeploymentSucceeded,
    }
}

impl ServiceEvent {
    /// Every event.
    pub const ALL: [ServiceEvent; 6] = [
        ServiceEvent::Down,
        ServiceEvent::CrashLoop,
        ServiceEvent::Recovered,
        ServiceEvent::DeploymentFailed,
        ServiceEvent::DeploymentRolledBack,
        ServiceEvent::DeploymentSucceeded,
    ];

    /// The name in definitions, channel filters and notifications.
    pub fn as_str(self) -> &'static str {
        match self {
            ServiceEvent::Down => "down",
            ServiceEvent::CrashLoop => "crash-loop",
            ServiceEvent::Recovered => "recovered",
            ServiceEvent::DeploymentFailed => "deployment-failed",
            ServiceEvent::DeploymentRolledBack => "deployment-rolled-back",
            ServiceEvent::DeploymentSucceeded => "deployment-succeeded",
        }
    }
}
