//! The quorum state machine: Raft, with guards for the preconditions of the `raft` crate.
//!
//! This file holds the state and the clock. The submodules handle the inputs: `drive` (readies,
//! disk writes and applies), `receive` (peer messages), `change` (membership and leadership) and
//! `snapshots`. Entries are opaque to all of them.

mod change;
mod drive;
mod force;
mod receive;
mod snapshots;
mod start;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use bytes::Bytes;
use raft::{RawNode, StateRole};
use shoal_api::{Index, Instant, RaftId, Term};

use crate::config::Config;
use crate::election::{ElectionClock, Hint};
use crate::entry::Snapshot;
use crate::input::Input;
use crate::limits;
use crate::membership::Membership;
use crate::output::{Applied, DropReason, Output};
use crate::persistence::Persistence;
use crate::reads::Reads;
use crate::receiving::Receiving;
use crate::sending::Sending;
use crate::status::{PeerProgress, RaftRole, Stats, Status};
use crate::tail::Tail;

pub use force::Survey;
pub use start::StartError;

/// One replica of the log.
///
/// Invariants, in addition to Raft's:
/// - a message that a peer may rely on is sent only after the state behind it is durable;
/// - every index is emitted once and in order, as [`Output::Apply`] or within an
///   [`Output::Restore`];
/// - Raft never reads an entry that is not in memory, and never campaigns when it would have to;
/// - a replica that was removed from the membership does not lead.
pub struct Quorum {
    config: Config,
    raw: RawNode<Tail>,
    now: Instant,
    next_tick: Instant,
    clock: ElectionClock,
    hint: Option<Hint>,
    outputs: VecDeque<Output>,
    /// The index and term of the last entry that the caller has polled. Raft's applied index is
    /// ahead by the entries in `outputs`.
    handed_out: (Index, Term),
    /// Whether an input was stepped since Raft was last polled.
    dirty: bool,
    proposals: Vec<Bytes>,
    proposal_bytes: usize,
    disk_full: bool,
    persistence: Persistence,
    /// The hard state whose term and vote were last given to the disk.
    voted: raft::eraftpb::HardState,
    reads: Reads,
    sending: Sending,
    receiving: Receiving,
    /// A received snapshot that Raft has taken and not yet asked to persist.
    installing: Option<Snapshot>,
    /// The local snapshot that can be sent to peers, and when it expires.
    cached_snapshot: Option<(Snapshot, Instant)>,
    /// Whether a requested snapshot is outstanding.
    snapshot_wanted: bool,
    /// The latest snapshot taken or installed.
    snapshot_index: u64,
    /// The latest snapshot that the disk has.
    snapshot_saved: u64,
    /// The memberships since the latest snapshot, each from its index on; never empty.
    memberships: Vec<(u64, Membership)>,
    transferring: bool,
    /// When this leader last tried to transfer leadership because its disk was stalled or full.
    last_disk_transfer: Option<Instant>,
    /// When each peer last answered this leader.
    heard: BTreeMap<RaftId, Instant>,
    confirmed: Option<Instant>,
    status: Status,
    stats: Stats,
}

impl fmt::Debug for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Quorum")
            .field("status", &self.status)
            .field("commit", &self.commit())
            .field("applied", &self.applied())
            .field("last", &self.last_index())
            .field("in_flight", &self.persistence.in_flight())
            .finish_non_exhaustive()
    }
}

fn role(state: StateRole) -> RaftRole {
    match state {
        StateRole::Follower => RaftRole::Follower,
        StateRole::PreCandidate => RaftRole::PreCandidate,
        StateRole::Candidate => RaftRole::Candidate,
        StateRole::Leader => RaftRole::Leader,
    }
}

impl Quorum {
    /// Processes an input. Several may be stepped before the next poll.
    pub fn step(&mut self, now: Instant, input: Input) {
        self.now = self.now.max(now);
        self.dirty = true;
        self.tick();
        match input {
            Input::Wake => {}
            Input::Receive { from, message } => self.receive(from, message),
            Input::StreamBroken { peer } => self.stream_broken(peer),
            Input::Propose { data } => self.propose(data),
            Input::Read { context } => {
                if !self.reads.ask(self.now, context) {
                    self.outputs.push_back(Output::ReadFailed { context });
                }
            }
            Input::Change(change) => {
                if let Err(reason) = self.begin_change(change) {
                    let refused = Output::ChangeRefused { change, reason };
                    self.outputs.push_back(refused);
                }
            }
            Input::Transfer { to } => self.transfer(to),
            Input::Persisted { ticket } => self.persisted(ticket),
            Input::SnapshotTaken { index, chunks } => self.snapshot_taken(index, chunks),
            Input::SnapshotSaved { index } => self.snapshot_was_saved(index),
            Input::DiskFull => {
                self.disk_full = true;
                self.transfer_for_disk();
            }
            Input::DiskHasRoom => self.disk_full = false,
        }
        self.try_hint();
        self.set_election_timeout();
    }

    /// The size in bytes of the next output, if it is an entry or a snapshot to restore. Applying a
    /// large one is slow, so the caller may first finish its pending work.
    pub fn next_applied(&mut self) -> Option<usize> {
        self.fill();
        let next = self.outputs.front();
        if let Some(Output::Restore { chunks, .. }) = next {
            return Some(chunks.iter().map(Bytes::len).sum());
        }
        let Some(Output::Apply { kind, .. }) = next else {
            return None;
        };
        Some(match kind {
            Applied::Data(data) => data.len(),
            Applied::Empty | Applied::Membership(_) => 0,
        })
    }

    fn fill(&mut self) {
        if self.outputs.is_empty() && self.dirty {
            self.pump();
        }
    }

    /// Takes the next output. Call it until it returns `None`.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.fill();
        let output = self.outputs.pop_front();
        if let Some(Output::Apply { index, term, .. } | Output::Restore { index, term, .. }) =
            output
        {
            self.handed_out = (index, term);
        }
        output
    }

    /// When to step [`Input::Wake`].
    pub fn next_deadline(&self) -> Option<Instant> {
        let hint = self.hint.map_or(Instant::NEVER, |hint| hint.next);
        Some(self.next_tick.min(hint))
    }

    /// Ticks at most once per step, so that a process that was paused does not mistake the pause
    /// for its peers' silence.
    fn tick(&mut self) {
        if self.now < self.next_tick {
            return;
        }
        self.next_tick = self.next_tick + self.config.tick;
        if self.next_tick <= self.now {
            self.next_tick = self.now + self.config.tick;
        }
        let raft = &self.raw.raft;
        let elects = raft.state != StateRole::Leader
            && raft.promotable()
            && raft.election_elapsed + 1 >= raft.randomized_election_timeout();
        if !elects || self.may_campaign() {
            self.raw.tick();
            self.set_election_timeout();
        }
        for context in self.reads.expire(self.now) {
            self.outputs.push_back(Output::ReadFailed { context });
        }
        self.expire_snapshots();
        if self.is_leader() {
            self.confirm_leader();
            if self.persistence.stalled(self.now, limits::DISK_STALLED) {
                self.transfer_for_disk();
            }
        }
    }

    /// Transfers leadership away from a stalled or full disk. Such a leader can still commit
    /// through its followers, but applies nothing and so answers no request.
    fn transfer_for_disk(&mut self) {
        let lately = |at: Instant| self.now.since(at) < limits::DISK_STALLED;
        if self.is_leader()
            && !self.last_disk_transfer.is_some_and(lately)
            && self.successor(None).is_some()
        {
            self.last_disk_transfer = Some(self.now);
            self.transfer(None);
        }
    }

    /// Whether Raft can campaign without reading missing entries. It cannot while a received
    /// snapshot is being written, and a sole voter cannot until its whole log is durable.
    fn may_campaign(&self) -> bool {
        let raft = &self.raw.raft;
        let installs = self.persistence.installs() || self.raw.snap().is_some();
        let behind = raft.raft_log.persisted < raft.raft_log.last_index();
        raft.promotable() && !installs && !(behind && raft.prs().is_singleton())
    }

    /// Replaces Raft's randomly drawn election timeout with the seeded one.
    fn set_election_timeout(&mut self) {
        let raft = &mut self.raw.raft;
        let timeout = self
            .clock
            .timeout(raft.term, raft.state as u64, raft.election_elapsed);
        raft.set_randomized_election_timeout(timeout);
    }

    fn try_hint(&mut self) {
        let Some(hint) = self.hint else {
            return;
        };
        if self.now < hint.next {
            return;
        }
        if self.raw.raft.leader_id != raft::INVALID_ID {
            self.hint = None;
            return;
        }
        self.hint = hint.again(self.now);
        if self.may_campaign() {
            // The outcome shows as a change of role, so the result is not needed.
            let _ = self.raw.campaign();
        }
    }

    fn stream_broken(&mut self, peer: RaftId) {
        if self.is_leader() {
            self.raw.report_unreachable(peer.0);
            if self.sending.cancel(peer) {
                self.snapshot_ended(peer, raft::SnapshotStatus::Failure);
            }
            return;
        }
        if self.raw.raft.leader_id != peer.0 {
            return;
        }
        self.raw.raft.leader_id = raft::INVALID_ID;
        if self.raw.raft.promotable() {
            self.hint = Some(Hint::new(self.now, self.rank(Some(peer))));
        }
    }

    /// This replica's position among the voters by id, not counting `gone`.
    fn rank(&self, gone: Option<RaftId>) -> u32 {
        let before = |id: &&RaftId| **id < self.config.id && Some(**id) != gone;
        let rank = self.status.membership.voters.iter().filter(before).count();
        u32::try_from(rank).expect("voters are few")
    }

    fn propose(&mut self, data: Bytes) {
        assert!(!data.is_empty(), "quorum: an empty proposal");
        let waiting = self.proposal_bytes + self.raw.raft.uncommitted_size() + data.len();
        let reason = if data.len() > limits::ENTRY_BYTES {
            Some(DropReason::TooLarge)
        } else if let Some(reason) = self.proposals_refused() {
            Some(reason)
        } else if self.proposals.len() >= limits::PROPOSALS_WAITING
            || waiting > limits::UNCOMMITTED_BYTES
            || self.raw.store().bytes() > limits::TAIL_BYTES
        {
            Some(DropReason::Overloaded)
        } else {
            None
        };
        match reason {
            Some(reason) => self.drop_proposal(data, reason),
            None => {
                self.proposal_bytes += data.len();
                self.proposals.push(data);
            }
        }
    }

    /// Why this replica currently refuses all proposals, if it does.
    fn proposals_refused(&self) -> Option<DropReason> {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader {
            Some(DropReason::NotLeader {
                leader: self.leader(),
            })
        } else if raft.lead_transferee.is_some() {
            Some(DropReason::Transferring)
        } else if self.disk_full {
            Some(DropReason::DiskFull)
        } else {
            None
        }
    }

    fn drop_proposal(&mut self, data: Bytes, reason: DropReason) {
        self.stats.dropped += 1;
        self.outputs
            .push_back(Output::ProposalDropped { data, reason });
    }

    /// Updates `confirmed` to the latest time since which a majority has responded. A joint change
    /// needs a majority of both halves.
    fn confirm_leader(&mut self) {
        let (id, now) = (self.config.id, self.now);
        let answered = |peer: &RaftId| match self.heard.get(peer) {
            _ if *peer == id => now,
            Some(at) => *at,
            None => Instant::ZERO,
        };
        let majority_at = |voters: &[RaftId]| {
            let mut times: Vec<Instant> = voters.iter().map(answered).collect();
            times.sort_unstable_by(|a, b| b.cmp(a));
            times.get(times.len() / 2).copied()
        };
        let membership = &self.status.membership;
        let incoming = majority_at(&membership.voters);
        let outgoing = majority_at(&membership.outgoing).or(incoming);
        let at = incoming.min(outgoing).filter(|at| *at > Instant::ZERO);
        self.confirmed = self.confirmed.max(at);
    }

    /// The replica's leader, term, role and membership.
    pub fn status(&self) -> &Status {
        &self.status
    }

    /// The current leader, if known.
    pub fn leader(&self) -> Option<RaftId> {
        let leader = self.raw.raft.leader_id;
        (leader != raft::INVALID_ID).then_some(RaftId(leader))
    }

    /// Whether this replica is the leader.
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Whether this replica leads and the caller has polled an entry of its term. The caller's
    /// state then includes every acknowledged write.
    pub fn is_settled_leader(&self) -> bool {
        self.is_leader() && self.handed_out.1 == self.term()
    }

    /// Whether a membership change is proposed and not yet fully applied. Only the leader knows.
    pub fn is_changing_membership(&self) -> bool {
        self.raw.raft.has_pending_conf() || self.status.membership.is_joint()
    }

    /// This replica's Raft id.
    pub fn id(&self) -> RaftId {
        self.config.id
    }

    /// The current term.
    pub fn term(&self) -> Term {
        Term(self.raw.raft.term)
    }

    /// The last entry that the caller has polled. A caller that applies each output has its state
    /// at this index.
    pub fn applied(&self) -> Index {
        self.handed_out.0
    }

    /// The last entry that was polled or is queued in `outputs`.
    fn raft_applied(&self) -> u64 {
        self.raw.raft.raft_log.applied
    }

    /// The last entry known to be committed.
    pub fn commit(&self) -> Index {
        Index(self.raw.raft.raft_log.committed)
    }

    /// The last entry in the log.
    pub fn last_index(&self) -> Index {
        Index(self.raw.raft.raft_log.last_index())
    }

    /// When this replica last had proof of a leader: a follower heard from the leader, or the
    /// leader from a majority.
    pub fn confirmed(&self) -> Option<Instant> {
        self.confirmed
    }

    /// The replication progress of each member, sorted by id. Empty unless this replica leads.
    pub fn progress(&self) -> Vec<PeerProgress> {
        if !self.is_leader() {
            return Vec::new();
        }
        let members = self.status.membership.members().into_iter();
        members
            .filter_map(|id| {
                let progress = self.raw.raft.prs().get(id.0)?;
                Some(PeerProgress {
                    id,
                    matched: Index(progress.matched),
                    active: self.is_active(id),
                    snapshot: progress.state == raft::ProgressState::Snapshot,
                })
            })
            .collect()
    }

    /// Whether a peer answered this leader within the last election timeout.
    fn is_active(&self, id: RaftId) -> bool {
        id == self.config.id
            || self
                .heard
                .get(&id)
                .is_some_and(|at| self.now.since(*at) < self.config.election_timeout())
    }

    /// The replica's counters.
    pub fn stats(&self) -> Stats {
        Stats {
            read_rounds: self.reads.rounds_begun(),
            ..self.stats
        }
    }
}
