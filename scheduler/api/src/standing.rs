//! How a service stands among others: who makes room for whom, and when what has ended is not started again.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::service::{Backoff, Share};
use crate::task::{Demand, TaskSpec};

/// Starts the message of a RUNNING update whose process has exited. The cause follows. The agent restarts the process
/// unless a master confirms that update in time. Released agents send the same text.
pub const PROCESS_EXITED: &str = "the task's process ended: ";

/// Which of several services has a place where there is none for all. Ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Priority {
    /// Higher ones come first, from -1000 to 1000; a service without a priority waits in line like one of 0.
    pub level: i16,
    /// So many of its instances that serve are ended for nobody.
    pub keep: Share,
}

impl Priority {
    /// The highest level, and without its sign the lowest one. Ours.
    pub const MOST: i16 = 1_000;
}

/// When what has ended is not started again. The default is never, as in Marathon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restarts {
    /// What becomes of the place of an instance that finished well.
    pub finished: Finished,
    /// When the service is given up.
    pub limit: Option<Attempts>,
    /// What an agent starts again that reaches no master.
    pub offline: Offline,
}

/// What an agent starts again by itself while no master hears it. Ours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Offline {
    /// Nothing.
    Wait,
    /// What ends while its machine runs.
    #[default]
    Keep,
    /// That, and what ended with its machine.
    Restart,
}

/// By which rules an agent starts the process of a task again while no master hears it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    /// What is started again, and how often.
    pub restarts: Restarts,
    /// How soon.
    pub backoff: Backoff,
}

impl TaskSpec {
    /// By which rules its agent starts it again, if it does.
    pub fn restart_policy(&self) -> Option<&RestartPolicy> {
        self.demands.iter().find_map(|demand| {
            let Demand::Restart(policy) = demand else {
                return None;
            };
            Some(&**policy)
        })
    }
}

/// What becomes of the place of an instance that finished well.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finished {
    /// Another one takes it.
    #[default]
    Again,
    /// The service has one fewer from then on.
    Done,
}

/// How often instances may end by themselves before nothing is started any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempts {
    /// So often; those of one moment are one. At least 1.
    pub failures: u32,
    /// Within that long from the first of them on.
    pub within: Duration,
}
