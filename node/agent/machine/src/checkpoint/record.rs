//! The records of the checkpoint log, and their encoding.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, Amount, ClusterId, ContainerId, Fence, StatusUpdate, TaskKey, TaskState, Timestamp,
    UpdateId,
};
use shoal_lanes::worker::is_lane_task;
use thiserror::Error;

/// Identifies one boot of the machine. No process survives a change of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BootId(pub u128);

/// The sequence number of a record, counted from 1 in each generation of the agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// A change that must survive a crash. Replaying all records in order restores the agent's state, and replaying one
/// twice changes nothing. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The agent has recovered its tasks in this boot.
    Booted(BootId),
    /// The ledger gave the agent its id.
    Bound { cluster: ClusterId, agent: AgentId },
    /// A session's fence was accepted.
    Fenced(Fence),
    /// A launch was received.
    Launched {
        fence: Fence,
        assignment: Arc<Assignment>,
        container: ContainerId,
    },
    /// A kill was requested.
    Killed {
        fence: Fence,
        task: TaskKey,
        /// The effective grace period.
        grace: Duration,
    },
    /// A status update was created.
    Updated(StatusUpdate),
    /// The ledger has a task's updates up to this one.
    Durable { task: TaskKey, sequence: u64 },
    /// A task is forgotten.
    Forgotten { fence: Fence, task: TaskKey },
    /// A task's state in a snapshot.
    Standing {
        assignment: Arc<Assignment>,
        container: ContainerId,
        /// The grace period, if a kill was requested.
        kill: Option<Duration>,
        /// The latest update that the ledger has; those that it lacks follow as `Updated`.
        durable: Option<StatusUpdate>,
    },
    /// A task exceeded its maximum run time, so its exit is a failure.
    Overdue { task: TaskKey },
    /// A task on revocable resources is being preempted.
    Preempted { task: TaskKey },
    /// In a snapshot: the updates received from a task's executor, for deduplication.
    Heard {
        task: TaskKey,
        /// The newest last.
        updates: Vec<UpdateId>,
    },
    /// A task is being killed for exceeding its disk quota.
    DiskExceeded {
        task: TaskKey,
        /// In the unit of the resource `disk`.
        quota: Amount,
        why: Arc<str>,
    },
    /// A task is being killed for listening on a port that is not allocated to it.
    PortTaken {
        task: TaskKey,
        port: u16,
        why: Arc<str>,
    },
    /// A lower bound for the wall clock.
    Time(Timestamp),
    /// A master sent the plan of the agent's site.
    SitePlan {
        /// The fence of the command.
        fence: Fence,
        /// An encoded [`shoal_site::Plan`].
        plan: Bytes,
    },
    /// A member of the site took a scheduled time of a job.
    SiteMark {
        /// The job's name.
        job: String,
        taken: Timestamp,
    },
    /// A pin of a site job arrived while the site's mark was far ahead of it. Either masters had not heard of those runs
    /// yet, or a wrong clock had started them.
    DoubtedMark {
        /// The job's name.
        job: String,
        /// The mark. `None` ends the doubt.
        mark: Option<Timestamp>,
    },
    /// The agent's vote on the lease of an exclusive service.
    Lease {
        /// The service's id.
        service: String,
        /// See [`shoal_site::lease::Output::Store`].
        state: Bytes,
    },
    /// An encoded [`shoal_api::overrides::Override`].
    Override(Bytes),
    /// A task has carried out the local restart with this number, and runs its previous release if the flag is set.
    Followed(TaskKey, i64, bool),
    /// See [`shoal_site::volumes::Output::Store`].
    Generations(Bytes),
    /// The tasks that last ran an instance with volumes in a site, by its service and index. An empty list removes them.
    Definition(String, Vec<Arc<Assignment>>),
    /// An encoded [`shoal_api::dependencies::Dependencies`].
    Dependencies(Bytes),
}

/// Why bytes are not a record. The log is damaged or of a newer version.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("a checkpoint record cannot be read: {0}")]
pub struct RecordError(
    postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>,
);

impl Record {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("a record is always encodable")
    }

    /// Whether the record needs a prompt sync. Others may wait for the next urgent one: if a crash loses them, a master
    /// repeats its message. It repeats `Forget` for a reported task that the ledger lacks.
    pub fn is_urgent(&self) -> bool {
        match self {
            Record::Durable { .. } | Record::Forgotten { .. } | Record::Time(_) => false,
            // The keeper remembers these. A sync for them would delay the launch of the lane's next task.
            Record::Updated(update) if is_lane_task(&update.task) => {
                update.state != TaskState::Running && update.exit.is_none()
            }
            Record::Booted(_)
            | Record::Bound { .. }
            | Record::Fenced(_)
            | Record::Launched { .. }
            | Record::Killed { .. }
            | Record::Updated(_)
            | Record::Standing { .. }
            | Record::Overdue { .. }
            | Record::Preempted { .. }
            | Record::Heard { .. }
            | Record::DiskExceeded { .. }
            | Record::SitePlan { .. }
            | Record::SiteMark { .. }
            | Record::DoubtedMark { .. }
            | Record::Override(_)
            | Record::Followed(..)
            | Record::Definition(..)
            | Record::Generations(_)
            | Record::Dependencies(_)
            | Record::Lease { .. }
            | Record::PortTaken { .. } => true,
        }
    }

    /// The inverse of [`Record::encode`].
    ///
    /// # Errors
    /// [`RecordError`] unless the bytes are exactly one record.
    pub fn decode(bytes: &[u8]) -> Result<Record, RecordError> {
        postcard::from_bytes_exact(bytes).map_err(RecordError)
    }
}
