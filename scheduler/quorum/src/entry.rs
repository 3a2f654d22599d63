//! The durable state: entries, the hard state, snapshots, and what a restart recovers.
//!
//! Their on-disk format is in `node/base/disk`.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_api::{Index, RaftId, Term};
use thiserror::Error;

use crate::membership::Membership;
use crate::wire;

/// What the bytes of an entry mean to Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryKind {
    /// The proposer's bytes, or none: a new leader begins its term with an empty entry.
    Data,
    /// A change of the membership.
    Membership,
}

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The entry's index in the log.
    pub index: Index,
    /// The term of the leader that appended it.
    pub term: Term,
    /// What its bytes mean.
    pub kind: EntryKind,
    /// Its bytes, at most [`crate::limits::ENTRY_BYTES`].
    pub data: Bytes,
}

impl LogEntry {
    /// Describes a membership change for operators. `None` for other entries and for undecodable
    /// changes.
    pub fn change_text(&self) -> Option<String> {
        match self.kind {
            EntryKind::Data => None,
            EntryKind::Membership => wire::change_text(&self.data),
        }
    }
}

/// What Raft must remember besides its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HardState {
    /// The latest term seen.
    pub term: Term,
    /// The candidate that this node voted for in that term.
    pub vote: Option<RaftId>,
    /// The last known commit index. It is a hint, and may be lower than the real one.
    pub commit: Index,
}

/// A copy of the state machine that replaces all entries up to its index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The last entry it covers.
    pub index: Index,
    /// The term of the last entry that the snapshot covers.
    pub term: Term,
    /// The membership at that index.
    pub membership: Membership,
    /// The encoded state, in chunks of the state machine's choice. Empty for a newly bootstrapped
    /// cluster.
    pub chunks: Arc<[Bytes]>,
}

/// A set of writes that must become durable atomically.
///
/// The order within: snapshot, entries, hard state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// The new hard state.
    pub hard_state: Option<HardState>,
    /// New entries, without gaps. They replace all stored entries from the first one's index on.
    pub entries: Vec<LogEntry>,
    /// A snapshot received from the leader: it replaces the log and everything before it.
    pub snapshot: Option<Snapshot>,
}

/// The state recovered from disk. The default is an empty disk, for a master that will join as a
/// learner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The last hard state.
    pub hard_state: HardState,
    /// The latest snapshot.
    pub snapshot: Option<Snapshot>,
    /// The log, without gaps; it may begin before the snapshot's index.
    pub entries: Vec<LogEntry>,
}

/// Why the recovered state is not a valid log. The disk lost or reordered writes, so the node must
/// not serve.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RecoveryError {
    /// An entry is missing.
    #[error("log has entry {found} where entry {expected} belongs")]
    Gap {
        /// The expected index.
        expected: Index,
        /// The actual index.
        found: Index,
    },
    /// The log begins after the snapshot ends.
    #[error("log begins at {first}, but the snapshot covers only up to {snapshot}")]
    Unconnected {
        /// The first entry found.
        first: Index,
        /// The snapshot's index, 0 without one.
        snapshot: Index,
    },
    /// An entry has a lower term than its predecessor.
    #[error("entry {index} has term {term}, below the term {before} before it")]
    TermFalls {
        /// The entry's index.
        index: Index,
        /// Its term.
        term: Term,
        /// The term of the entry before.
        before: Term,
    },
    /// The hard state is older than the log, which only a lost write explains.
    #[error("hard state has term {hard_state}, below the log's term {log}")]
    HardStateBehind {
        /// The recovered term.
        hard_state: Term,
        /// The term of the last entry.
        log: Term,
    },
    /// Raft itself refuses it.
    #[error("raft refuses the recovered state: {0}")]
    Refused(String),
}

/// The initial state of a master that bootstraps a cluster: a committed snapshot at index 1 that
/// holds only the membership.
///
/// All initial voters must pass the same set. Order and duplicates do not matter.
pub fn found(members: &[RaftId]) -> Recovered {
    let membership = Membership::of(members);
    assert!(
        !membership.voters.is_empty() && !membership.voters.contains(&RaftId(0)),
        "quorum: founders {members:?} are not a quorum"
    );
    let (index, term) = (Index(1), Term(1));
    Recovered {
        hard_state: HardState {
            term,
            vote: None,
            commit: index,
        },
        snapshot: Some(Snapshot {
            index,
            term,
            membership,
            chunks: Arc::new([]),
        }),
        entries: Vec::new(),
    }
}
