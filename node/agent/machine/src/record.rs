//! What the agent writes to its own disk before it acts, and how that is encoded.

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

/// One life of the machine's kernel; processes of another life are gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BootId(pub u128);

/// The number of a record; rises by one from record to record within one life of the agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// One thing to survive a crash. Replaying all records in order gives the agent back what it knew;
/// replaying one twice changes nothing. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The agent started in this life of the kernel.
    Booted(BootId),
    /// The ledger gave the agent its id.
    Bound {
        /// In this cluster.
        cluster: ClusterId,
        /// This id.
        agent: AgentId,
    },
    /// A session's fence was accepted.
    Fenced(Fence),
    /// A task is to run.
    Launched {
        /// Of the command.
        fence: Fence,
        /// What to run.
        assignment: Arc<Assignment>,
        /// In which sandbox.
        container: ContainerId,
    },
    /// A task is to end.
    Killed {
        /// Of the command.
        fence: Fence,
        /// Which.
        task: TaskKey,
        /// What the kill asked for, already resolved against the task's own.
        grace: Duration,
    },
    /// A status update was minted.
    Updated(StatusUpdate),
    /// The ledger has a task's updates up to this one.
    Durable {
        /// Which task.
        task: TaskKey,
        /// The highest that it has.
        sequence: u64,
    },
    /// A task is forgotten.
    Forgotten {
        /// Of the command.
        fence: Fence,
        /// Which.
        task: TaskKey,
    },
    /// A task as it stands, in an image that replaces the records before it.
    Standing {
        /// What runs.
        assignment: Arc<Assignment>,
        /// In which sandbox.
        container: ContainerId,
        /// The grace of the kill that it was told, if it was.
        kill: Option<Duration>,
        /// The latest update that the ledger has; those that it lacks follow as `Updated`.
        durable: Option<StatusUpdate>,
    },
    /// A task ran for as long as it may: its end is a failure.
    Overdue {
        /// Which.
        task: TaskKey,
    },
    /// A task has to give back what it borrowed, and is being ended for that.
    Preempted {
        /// Which.
        task: TaskKey,
    },
    /// These updates of a task's executor were taken in, in an image: it may repeat them.
    Heard {
        /// Which task.
        task: TaskKey,
        /// The newest last.
        updates: Vec<UpdateId>,
    },
    /// A task takes more of the disk than it has, and is being ended for that.
    DiskExceeded {
        /// Which.
        task: TaskKey,
        /// What it may take, in the unit of the resource `disk`.
        quota: Amount,
        /// For people.
        why: Arc<str>,
    },
    /// A task listens on a port of the agent's that it does not have, and is being ended for that.
    PortTaken {
        /// Which.
        task: TaskKey,
        /// The port.
        port: u16,
        /// For people.
        why: Arc<str>,
    },
    /// It was so late; a clock that says less is wrong.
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
        /// The time.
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
pub struct RecordError(postcard::Error);

impl Record {
    /// The bytes of this record.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_allocvec(self).expect("a record is always encodable")
    }

    /// Whether something waits for it to be on disk. What is not urgent may be written with the next
    /// record that is, or a while later: should a crash lose it, a master says it again. It does so of a task that is
    /// reported and has no row.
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

    /// A record from its bytes.
    ///
    /// # Errors
    /// [`RecordError`] if they are anything else.
    pub fn decode(bytes: &[u8]) -> Result<Record, RecordError> {
        let (record, rest) = postcard::take_from_bytes(bytes).map_err(RecordError)?;
        if rest.is_empty() {
            Ok(record)
        } else {
            Err(RecordError(postcard::Error::DeserializeBadEncoding))
        }
    }
}
