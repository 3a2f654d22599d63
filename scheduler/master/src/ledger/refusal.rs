//! The refusals of requests. They belong to the ledger, because the outcome of a batch stores one.

use std::sync::Arc;

use shoal_api::job::JobRefusal;
use shoal_api::{FormatLevel, RunRefusal, ServiceRefusal, TaskId};
use shoal_offers::Refusal;

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
pub enum Refused {
    /// No leader can be asked. Nothing changed; it is safe to ask again.
    #[error("no leader answered in time; try again")]
    Unavailable,
    /// The request was sent to a leader, and nothing came back in time. It may have taken effect, or may yet.
    #[error("no leader answered in time; the request may have been applied")]
    Unanswered,
    /// This master's disk is full. Nothing changed.
    #[error("this master's disk is full; free space in its data directory, or ask another master")]
    NoRoom,
    /// Too many requests are pending. Nothing changed; retry later.
    #[error("too many requests are waiting for the leader; try again later")]
    Busy,
    /// The ledger refused the call of a framework.
    #[error("{0}")]
    Offers(Refusal),
    #[error("{0}")]
    Run(RunRefusal),
    #[error("{0}")]
    Service(ServiceRefusal),
    #[error("{0}")]
    Job(JobRefusal),
    #[error("task {0} does not exist")]
    NoSuchTask(TaskId),
    #[error("task {0} has ended")]
    TaskEnded(TaskId),
    /// A membership change, leadership transfer or upgrade was refused.
    #[error("{0}")]
    Quorum(Arc<str>),
    /// The command would not fit in an entry. Nothing changed; split the request.
    #[error(
        "the request exceeds the limit of {} bytes for one ledger write; split it into several requests",
        crate::limits::ASKED_BYTES
    )]
    TooLarge,
    /// The request needs a higher format level than the cluster has. Nothing changed. Masters never send
    /// this to each other.
    #[error(
        "this request needs format level {0}; upgrade every master, then run `shoal upgrade finalize`"
    )]
    NeedsLevel(FormatLevel),
    /// A disk filled up while the request was in progress, so it may still take effect. Masters never send this
    /// to each other.
    #[error("the disk is full on {0}; the request may still take effect once there is free space")]
    StalledByFullDisk(Arc<str>),
    /// Too few voters can write, because the disks of the named masters are full. Nothing changed. Masters never
    /// send this to each other.
    #[error("the disk is full on {0}, so no majority of masters can write; free space there")]
    QuorumDiskFull(Arc<str>),
    /// The records changed after the transaction read them.
    #[error("another request changed the same records; retry")]
    Conflict,
    /// A transaction of a [`crate::Request::WriteKv`] failed. The others may have been applied.
    #[error("{0}")]
    Kv(Arc<str>),
}

impl Refused {
    /// Whether a full disk is the cause, and nothing changed.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Refused::NoRoom | Refused::QuorumDiskFull(_))
    }

    /// Whether a subscriber receives this as an ERROR event. Otherwise it gets no stream.
    pub fn is_event(&self) -> bool {
        match self {
            Refused::Offers(
                Refusal::FrameworkRemoved
                | Refusal::InvalidFramework(_)
                | Refusal::PrincipalChanged
                | Refusal::TooMany { .. },
            )
            | Refused::TooLarge => true,
            Refused::Offers(_)
            | Refused::Unavailable
            | Refused::Unanswered
            | Refused::NoRoom
            | Refused::Busy
            | Refused::Run(_)
            | Refused::Service(_)
            | Refused::Job(_)
            | Refused::NoSuchTask(_)
            | Refused::TaskEnded(_)
            | Refused::NeedsLevel(_)
            | Refused::StalledByFullDisk(_)
            | Refused::QuorumDiskFull(_)
            | Refused::Conflict
            | Refused::Kv(_)
            | Refused::Quorum(_) => false,
        }
    }
}
