//! The priority and the restart policy of a service.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::workload::service::{Backoff, Share};
use crate::workload::task::demands::find_demand;
use crate::workload::task::{Demand, TaskSpec};

/// Starts the message of a RUNNING update whose process has exited. The cause follows. The agent restarts the process
/// unless a master confirms that update in time. Masters match this text below level 5, and for older agents.
pub const PROCESS_EXITED: &str = "the task's process ended: ";

/// Orders services for placement and preemption. Ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Priority {
    /// From -1000 to 1000; higher is placed first. A service without a priority is queued at 0.
    pub level: i16,
    /// The disruption budget: this many healthy instances are never preempted.
    pub keep: Share,
}

impl Priority {
    /// The largest magnitude of a level. Ours.
    pub const MOST: i16 = 1_000;
}

/// When instances are restarted. The default is always, as in Marathon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restarts {
    pub finished: Finished,
    /// `None` is unlimited.
    pub limit: Option<Attempts>,
    pub offline: Offline,
}

/// Which processes an agent restarts while it has no master. Ours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Offline {
    /// None.
    Wait,
    /// Those that exit while the host is up.
    #[default]
    Keep,
    /// Also those that a reboot ended.
    Restart,
}

/// The rules by which a disconnected agent restarts a task's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    pub restarts: Restarts,
    pub backoff: Backoff,
}

impl TaskSpec {
    /// `None` if a disconnected agent does not restart it.
    pub fn restart_policy(&self) -> Option<&RestartPolicy> {
        find_demand!(self.demands, Restart).map(AsRef::as_ref)
    }
}

/// What follows when an instance exits with 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finished {
    /// It is replaced.
    #[default]
    Again,
    /// It is not replaced, so the service has one instance fewer.
    Done,
}

/// The restart limit, after which a service starts no more instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempts {
    /// Simultaneous exits count as one. At least 1.
    pub failures: u32,
    /// The window, which starts at the first failure.
    pub within: Duration,
}
