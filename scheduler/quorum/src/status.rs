//! The status and counters of a replica.

use shoal_api::{Index, RaftId, Term};

use crate::membership::Membership;

/// A replica's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RaftRole {
    /// Follows a leader or waits for one. A learner is always a follower.
    Follower,
    /// Runs a pre-vote, to learn whether it could win an election.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Accepts proposals and replicates the log.
    Leader,
}

/// A replica's status. It is emitted whenever it changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The replica's Raft id.
    pub id: RaftId,
    /// The leader of this term, if known.
    pub leader: Option<RaftId>,
    /// The term.
    pub term: Term,
    /// The replica's role in this term.
    pub role: RaftRole,
    /// The membership as applied here.
    pub membership: Membership,
}

/// A member's replication progress, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProgress {
    /// The member's Raft id.
    pub id: RaftId,
    /// The last entry that the member is known to have.
    pub matched: Index,
    /// Whether it answered within the last election timeout.
    pub active: bool,
    /// Whether it is being sent a snapshot.
    pub snapshot: bool,
}

/// Counters since the replica started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Messages sent.
    pub sent: u64,
    /// Messages received and handed to Raft.
    pub received: u64,
    /// Messages dropped because they were misaddressed, invalid or from a removed id.
    pub refused: u64,
    /// Messages not sent because too many waited for the disk.
    pub held_dropped: u64,
    /// Elections begun here.
    pub campaigns: u64,
    /// Proposals accepted.
    pub proposed: u64,
    /// Proposals dropped.
    pub dropped: u64,
    /// Entries handed out for application.
    pub applied: u64,
    /// Snapshots sent completely.
    pub snapshots_sent: u64,
    /// Snapshots whose sending failed.
    pub snapshots_failed: u64,
    /// Snapshots installed.
    pub snapshots_installed: u64,
    /// Rounds of reads begun.
    pub read_rounds: u64,
}
