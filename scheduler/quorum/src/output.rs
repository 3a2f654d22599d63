//! The outputs of the quorum state machine.

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::{Index, RaftId, Term};

use crate::entry::{Batch, Snapshot};
use crate::input::{ReadId, Ticket};
use crate::membership::{ChangeRefusal, Membership, MembershipChange};
use crate::message::Message;
use crate::status::Status;

/// What a committed entry holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applied {
    /// Proposed bytes.
    Data(Bytes),
    /// No content: the first entry of a leader's term, or a membership change that cannot be
    /// applied.
    Empty,
    /// The new membership.
    Membership(Membership),
}

/// Why a proposal was dropped. It is in no log, so the caller may propose it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropReason {
    /// This replica is not the leader.
    NotLeader {
        /// The leader, if known.
        leader: Option<RaftId>,
    },
    /// A leadership transfer is in progress.
    Transferring,
    /// Too much data is uncommitted, or the in-memory log is at its limit.
    Overloaded,
    /// The disk is full.
    DiskFull,
    /// The proposal exceeds the size limit of an entry.
    TooLarge,
}

/// The result of a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferOutcome {
    /// This node has stepped down. [`Output::Status`] reports the new leader.
    Done,
    /// The transfer did not finish within an election timeout. This node remains the leader.
    TimedOut,
    /// This node does not lead.
    NotLeader,
    /// No other voter is reachable, or the requested one is not a reachable voter.
    NoCandidate,
}

/// An action or event for the driver. Outputs must be handled in order.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send a message to a peer. It may be lost, and the order across peers does not matter.
    Send {
        /// The recipient.
        to: RaftId,
        /// The message to deliver.
        message: Message,
    },
    /// Make durable, in the order of the tickets, and answer [`crate::Input::Persisted`]. Several may
    /// be outstanding, at most [`crate::limits::BATCHES_IN_FLIGHT`].
    Persist {
        /// The ticket to confirm once the batch is durable.
        ticket: Ticket,
        /// The data to write.
        batch: Batch,
    },
    /// Write a local snapshot to a file, independently of log writes, and answer
    /// [`crate::Input::SnapshotSaved`]. Older snapshots may be deleted once it is durable.
    SaveSnapshot(Snapshot),
    /// Delete the log up to and including this index.
    Compact {
        /// The last entry that may be deleted.
        through: Index,
    },
    /// Apply a committed entry to the state machine.
    Apply {
        /// The entry's index, one above that of the last applied entry.
        index: Index,
        /// The entry's term.
        term: Term,
        /// The entry's contents.
        kind: Applied,
    },
    /// Replace the state machine's state with this snapshot.
    Restore {
        /// The index of the snapshot's last entry. Apply continues with the next index.
        index: Index,
        /// The term of the last entry that the snapshot covers.
        term: Term,
        /// The membership at that index.
        membership: Membership,
        /// The encoded state. It has at least one chunk.
        chunks: Arc<[Bytes]>,
    },
    /// Leader, term, role or membership changed.
    Status(Status),
    /// A read may proceed: every entry committed before it started has been emitted as
    /// [`Output::Apply`].
    ReadReady {
        /// The read.
        context: ReadId,
        /// The read index that the quorum confirmed.
        index: Index,
    },
    /// The read timed out, or too many reads were pending.
    ReadFailed {
        /// The read.
        context: ReadId,
    },
    /// A proposal was dropped.
    ProposalDropped {
        /// The proposed bytes.
        data: Bytes,
        /// Why it was dropped.
        reason: DropReason,
    },
    /// A membership change was refused.
    ChangeRefused {
        /// The requested change.
        change: MembershipChange,
        /// Why it was refused.
        reason: ChangeRefusal,
    },
    /// A leadership transfer has ended.
    TransferEnded(TransferOutcome),
    /// Take a snapshot of the applied state, and answer [`crate::Input::SnapshotTaken`]. The log is
    /// long, or a peer needs a snapshot.
    WantSnapshot {
        /// The lowest index that the snapshot must cover. The applied state always does.
        at_least: Index,
    },
}
