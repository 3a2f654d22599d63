//! The inputs of the quorum state machine.

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::{Index, RaftId};

use crate::membership::MembershipChange;
use crate::message::Message;

/// The caller's id for a read. It is returned unchanged with the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// The sequence number of a disk write. It rises with every [`crate::Output::Persist`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// An input to [`crate::Quorum::step`].
#[derive(Clone, Debug)]
pub enum Input {
    /// The deadline passed.
    Wake,
    /// A peer sent a message over its authenticated stream.
    Receive {
        /// The authenticated sender.
        from: RaftId,
        /// The decoded message.
        message: Message,
    },
    /// The connection to a peer broke, so its process or the network may have failed. This is only
    /// a hint.
    StreamBroken {
        /// The peer's Raft id.
        peer: RaftId,
    },
    /// Replicate these bytes, which must not be empty. A follower or an overloaded leader returns
    /// them in [`crate::Output::ProposalDropped`]. An accepted proposal can still be lost in a
    /// leader change, so the caller must look for it in [`crate::Output::Apply`].
    Propose {
        /// The bytes, at most [`crate::limits::ENTRY_BYTES`].
        data: Bytes,
    },
    /// Start a linearizable read: report when this replica has applied everything committed before
    /// this input.
    Read {
        /// Returned with the answer.
        context: ReadId,
    },
    /// Change the membership.
    Change(MembershipChange),
    /// Transfer leadership.
    Transfer {
        /// The new leader. `None` selects the voter with the longest log.
        to: Option<RaftId>,
    },
    /// Everything up to this ticket is durable.
    Persisted {
        /// The latest durable one.
        ticket: Ticket,
    },
    /// A snapshot of the state machine is ready.
    SnapshotTaken {
        /// The last entry in it.
        index: Index,
        /// Its bytes, in one or more pieces of any size, at most [`crate::limits::SNAPSHOT_BYTES`] together.
        chunks: Arc<[Bytes]>,
    },
    /// A snapshot of [`crate::Output::SaveSnapshot`] is durable.
    SnapshotSaved {
        /// The snapshot's index.
        index: Index,
    },
    /// The disk is full. New proposals are refused, and accepted ones are kept.
    DiskFull,
    /// The disk has free space again.
    DiskHasRoom,
}
