//! One replica of the ledger: its Raft node, its applied state and its pending commands.

pub(crate) mod autopilot;
pub(crate) mod compaction;
pub(crate) mod declines;
pub(crate) mod hashes;
mod members;
mod outbox;
pub(crate) mod proposals;
mod submit;
pub mod upgrade;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Incarnation, Instant, RaftId, Timestamp};
use shoal_quorum::{Input as RaftInput, Quorum};

use self::declines::DeferredDeclines;
use self::members::Members;
use self::proposals::Proposals;
use crate::config::{Config, MasterInfo};
use crate::input::{Leadership, Output, View};
use crate::ledger::metadata::CharterCommand;
use crate::ledger::refusal::Refused;
use crate::ledger::state::{LedgerCommand, State};
use crate::limits;
use crate::stats::Stats;

/// The layer below all other parts of a master. They read the ledger from it, and give it their commands and outputs.
///
/// Only `master::apply` changes `state` and `status`, as Raft's outputs direct.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) config: Config,
    pub(crate) now: Instant,
    pub(crate) wall: Timestamp,
    pub(crate) quorum: Quorum,
    pub(crate) status: Leadership,
    pub(crate) state: State,
    /// When the newest commands were applied.
    pub(crate) applied_at: Instant,
    pub(crate) proposals: Proposals,
    pub(crate) declines: DeferredDeclines,
    pub(crate) members: Members,
    pub(crate) stats: Stats,
    pub(crate) disk_full: bool,
    /// The other masters whose full disks leave no majority that can write.
    full_disks: Option<Arc<str>>,
    outputs: VecDeque<Output>,
    leader_heard: Instant,
    announced: bool,
    halted: Option<Arc<str>>,
}

impl Replica {
    pub(crate) fn new(config: Config, now: Instant, quorum: Quorum) -> Replica {
        let status = Leadership {
            leader: None,
            term: quorum.status().term,
            leading: false,
            membership: quorum.status().membership.clone(),
        };
        Replica {
            proposals: Proposals::new(config.node, config.generation, config.bugs),
            state: State::new(config.bugs),
            config,
            now,
            wall: Timestamp::default(),
            quorum,
            status,
            applied_at: now,
            declines: DeferredDeclines::default(),
            members: Members::default(),
            stats: Stats::default(),
            disk_full: false,
            full_disks: None,
            outputs: VecDeque::new(),
            leader_heard: now,
            announced: false,
            halted: None,
        }
    }

    pub(crate) fn halted(&self) -> Option<&Arc<str>> {
        self.halted.as_ref()
    }

    pub(crate) fn step_raft(&mut self, input: RaftInput) {
        self.quorum.step(self.now, input);
    }

    /// Restarts [`Replica::leaderless_for`] if a leader is known.
    pub(crate) fn note_leader(&mut self) {
        if self.status.leader.is_some() {
            self.leader_heard = self.now;
        }
    }

    pub(crate) fn leaderless_for(&self) -> Duration {
        self.now.since(self.leader_heard)
    }

    /// Whether the disk is full and other voters can take this master's clients.
    pub(crate) fn sheds_clients(&self) -> bool {
        self.disk_full && self.status.membership.voters.len() > 1
    }

    /// Why a request must be refused at once, if this master's disk is full or full disks cost the quorum its
    /// majority.
    pub(crate) fn disk_refusal(&self) -> Option<Refused> {
        match self.disk_full {
            true => Some(Refused::NoRoom),
            false => self.full_disks.clone().map(Refused::QuorumDiskFull),
        }
    }

    /// Whether this master is the only voter and cannot write. Its state is then current without a read index.
    pub(crate) fn is_read_only(&self) -> bool {
        self.disk_full
            && self.status.membership.voters == [self.config.raft]
            && self.is_registered()
    }

    /// Checks by gossip whether full disks on other masters block the quorum. Returns those masters.
    pub(crate) fn watch_disks(&mut self) -> Option<Arc<str>> {
        let voters = &self.status.membership.voters;
        self.full_disks = self.members.blocking_disks(voters, self.config.raft);
        self.full_disks.clone()
    }

    /// This master as the ledger should know it.
    fn own_row(&self) -> MasterInfo {
        MasterInfo {
            raft: self.config.raft,
            node: self.config.node,
            generation: self.config.generation,
            name: self.config.name.clone(),
            http: self.config.http.clone(),
            peer: self.config.peer.clone(),
            pid: self.config.pid,
            version: Arc::from(env!("CARGO_PKG_VERSION")),
        }
    }

    /// Reports the addresses of all masters. This master's entry comes from its configuration: after a restart its row
    /// is stale until a leader commits the new one, and clients ask for the new leader before that.
    pub(crate) fn publish_masters(&mut self) {
        let mut book: Vec<MasterInfo> = self.state.charter.masters().cloned().collect();
        if let Some(own) = book.iter_mut().find(|row| row.raft == self.config.raft) {
            *own = self.own_row();
        }
        self.emit(Output::MasterAddresses(book));
    }

    /// Whether the ledger has this master's current generation. Until then it accepts no session or stream.
    pub(crate) fn is_registered(&self) -> bool {
        let row = self.state.charter.master(self.config.raft);
        row.is_some_and(|row| row.generation == self.config.generation)
    }

    /// Registers this generation in the ledger, once there is a leader.
    pub(crate) fn announce(&mut self) {
        if self.status.leader.is_none() || self.announced {
            return;
        }
        if self.status.membership.contains(self.config.raft) {
            self.announced = true;
            let row = self.own_row();
            self.submit_fact(LedgerCommand::Charter(CharterCommand::MasterSeen(row)));
        }
    }

    /// Stops permanently, because this replica's state cannot be trusted.
    pub(crate) fn halt(&mut self, why: String) {
        let why: Arc<str> = Arc::from(why);
        self.halted = Some(Arc::clone(&why));
        self.emit(Output::Halt { why });
    }

    /// Stops because this build cannot read the ledger. The data on disk stays valid.
    pub(crate) fn halt_as_too_old(&mut self, why: String) {
        let why: Arc<str> = Arc::from(why);
        self.halted = Some(Arc::clone(&why));
        self.emit(Output::TooOld { why });
    }

    /// The state that this master has applied, which may be stale.
    pub(crate) fn view(&self) -> View {
        let age = match self.status.leader {
            Some(_) => Duration::ZERO,
            None => self.now.since(self.leader_heard),
        };
        let membership = &self.status.membership;
        let missing = membership.voters.iter();
        let missing =
            missing.filter_map(|id| Some((*id, self.members.missing_for(*id, self.now)?)));
        View {
            state: Arc::new(self.state.clone()),
            index: self.quorum.applied(),
            time: self.state.charter.time() + self.now.since(self.applied_at),
            age,
            leader: self.status.leader,
            term: self.status.term,
            membership: membership.clone(),
            progress: self.quorum.progress(),
            missing: missing.collect(),
            replace_dead: self.config.tuning.replace_dead,
        }
    }

    /// Records which voters have no live node.
    pub(crate) fn watch_voters(&mut self) {
        let voters = &self.status.membership.voters;
        self.members
            .track_voters(voters, self.config.raft, self.now);
    }

    /// Halts if a notice of this master's removal is credible.
    ///
    /// A member of its own quorum is trusted. Any other sender needs a newer incarnation, as after a restore, and this
    /// master must have had no leader for [`limits::ABANDONED`]. A false notice from outside therefore cannot halt a
    /// working cluster.
    pub(crate) fn on_removal_notice(
        &mut self,
        from: RaftId,
        raft: RaftId,
        incarnation: Incarnation,
    ) {
        let own = self.state.incarnation();
        let trusted = self.status.membership.contains(from);
        let abandoned =
            self.status.leader.is_none() && self.now.since(self.leader_heard) >= limits::ABANDONED;
        let believed = trusted || (incarnation > own && abandoned);
        if raft != self.config.raft || incarnation < own || !believed {
            self.stats.bad_messages += 1;
            return;
        }
        if incarnation == own {
            self.halt("it was removed from the quorum".to_owned());
        } else {
            self.halt(format!(
                "the cluster was recovered or restored without it as incarnation {}, and its own ledger is from \
                 incarnation {}",
                incarnation.0, own.0
            ));
        }
    }
}
