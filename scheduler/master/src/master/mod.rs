//! [`Master`] routes inputs and the effects of apply to its parts.

mod apply;
mod disk_full;
mod forwarding;
mod kv;
mod reads;
mod requests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::session::SessionRefusal;
use shoal_api::{Dice, Index, Instant, Plant, Timestamp};
use shoal_quorum::{Quorum, RaftRole, Recovered, StartError};

use self::kv::{KvRequests, Toucher};
use self::reads::{Reads, Then};
use crate::config::{Config, MasterInfo};
use crate::frameworks::Pending;
use crate::frameworks::streams::Streams;
use crate::input::{Answer, Ask, Conn, Input, Leadership, Output};
use crate::leader::Lead;
use crate::ledger::metadata::CharterCommand;
use crate::ledger::refusal::Refused;
use crate::ledger::state::{LedgerCommand, State};
use crate::limits;
use crate::peer::{LedgerMessage, PeerMessage, Via};
use crate::replication::compaction::Compaction;
use crate::replication::declines::Lazy;
use crate::replication::hashes::Hashes;
use crate::replication::members::Members;
use crate::replication::proposals::{Outstanding, Proposals, Waiter};
use crate::sessions::connections::Sessions;
use crate::sessions::dependencies::DependencyWatch;
use crate::sessions::files::{FileAsker, Files};
use crate::sessions::protocols::Protocols;
use crate::sessions::run_starts::Starts;
use crate::sessions::site_plans::SentPlans;

/// The shortest interval between two checks of timeouts. They share the wakeup of every second Raft tick. Ours.
const HOUSEKEEPING: Duration = Duration::from_millis(75);

/// The state machine of one master.
///
/// # Invariants
/// - no write but a decline is acknowledged before its entry is applied here;
/// - an agent is commanded only in the session that the ledger assigns to this master;
/// - the leader's state exists exactly while this master leads.
#[derive(Debug)]
pub struct Master {
    pub(crate) config: Config,
    pub(crate) now: Instant,
    pub(crate) wall: Timestamp,
    pub(crate) quorum: Quorum,
    pub(crate) state: State,
    pub(crate) proposals: Proposals,
    pub(crate) sessions: Sessions,
    pub(crate) starts: Starts,
    pub(crate) plans: SentPlans,
    pub(crate) dependencies: DependencyWatch,
    pub(crate) protocols: Protocols,
    pub(crate) streams: Streams,
    pub(crate) reads: Reads,
    pub(crate) files: Files,
    pub(crate) kv: KvRequests,
    pub(crate) members: Members,
    pub(crate) hashes: Hashes,
    pub(crate) lead: Option<Box<Lead>>,
    pub(crate) status: Leadership,
    pub(crate) dice: Dice,
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) stats: Stats,
    pub(crate) pending_streams: BTreeMap<Conn, Pending>,
    pub(crate) updates:
        BTreeMap<(shoal_api::AgentId, shoal_api::Epoch), Vec<shoal_api::StatusUpdate>>,
    pub(crate) leader_heard: Instant,
    /// When the newest commands were applied.
    pub(crate) applied_at: Instant,
    pub(crate) halted: Option<Arc<str>>,
    pub(crate) lazy: Lazy,
    housekeeping: Instant,
    stopping: Option<Instant>,
    announced: bool,
    pub(crate) compaction: Compaction,
    pub(crate) imaging: bool,
    pub(crate) disk_full: bool,
    /// The other masters whose full disks leave no majority that can write.
    pub(crate) full_disks: Option<Arc<str>>,
}

/// Counters of one master, for the shell to export.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Entries applied.
    pub entries: u64,
    /// Commands applied.
    pub commands: u64,
    /// Entries proposed as leader.
    pub proposed: u64,
    /// Requests answered with "unavailable".
    pub unavailable: u64,
    /// Invalid or unauthorized messages from peers.
    pub bad_messages: u64,
    /// Offers made by the leader here.
    pub offers: u64,
    /// Agents whose lease this leader ended.
    pub leases_ended: u64,
    /// Snapshots taken.
    pub images: u64,
    /// Notices sent to streams.
    pub notices: u64,
    /// Commands that this leader dropped because its queue was full.
    pub commands_dropped: u64,
    /// Whether a mass outage has paused the removal of agents.
    pub removal_paused: bool,
    /// Agent sessions held.
    pub sessions: u64,
    /// Framework streams held.
    pub streams: u64,
    /// Members of the quorum that do not vote.
    pub learners: u64,
    /// Voters replaced by a spare or by a new master of the same name while this master led.
    pub voters_replaced: u64,
    /// Commands that this leader refused to propose because it could not decode them.
    pub undecodable_refused: u64,
    /// Committed commands that could not be decoded.
    pub undecodable_committed: u64,
    /// Messages that were not sent because the receiver is too old to decode them.
    pub messages_withheld: u64,
    /// Periodic passes over the services or jobs, including those that derive a site plan.
    pub scans: u64,
}

impl Master {
    /// Starts a master from its recovered log.
    ///
    /// # Errors
    /// [`StartError`] if Raft cannot start from the log or the configuration.
    pub fn new(config: Config, now: Instant, recovered: Recovered) -> Result<Master, StartError> {
        let dice = Dice::new(config.seed);
        let mut raft = shoal_quorum::Config::new(
            config.raft,
            config.generation,
            dice.child("quorum").next_u64(),
        );
        raft.tick = config.tuning.raft_tick;
        let quorum = Quorum::new(raft, now, recovered)?;
        let status = Leadership {
            leader: None,
            term: quorum.status().term,
            leading: false,
            membership: quorum.status().membership.clone(),
        };
        let plants = config.plants;
        let mut master = Master {
            proposals: Proposals::new(config.node, config.generation, plants),
            state: State::new(plants),
            quorum,
            now,
            wall: Timestamp::default(),
            sessions: Sessions::default(),
            starts: Starts::new(),
            plans: SentPlans::default(),
            dependencies: Default::default(),
            protocols: Protocols::default(),
            streams: Streams::default(),
            reads: Reads::default(),
            files: Files::default(),
            kv: KvRequests::default(),
            members: Members::default(),
            hashes: Hashes::default(),
            lead: None,
            status,
            dice: dice.child("master"),
            outputs: VecDeque::new(),
            stats: Stats::default(),
            pending_streams: BTreeMap::new(),
            updates: BTreeMap::new(),
            leader_heard: now,
            applied_at: now,
            halted: None,
            lazy: Lazy::default(),
            housekeeping: now,
            stopping: None,
            announced: false,
            compaction: Compaction::default(),
            imaging: false,
            disk_full: false,
            full_disks: None,
            config,
        };
        master.hear_quorum();
        while master.apply_next() {}
        Ok(master)
    }

    /// Handles one input, without applying entries. Any number of steps may precede the next poll.
    pub fn step(&mut self, now: Instant, input: Input) {
        assert!(now >= self.now, "the monotonic clock went back");
        self.now = now;
        if self.halted.is_some() {
            return;
        }
        match input {
            Input::Wake => {
                self.quorum.step(now, shoal_quorum::Input::Wake);
                if self.housekeeping <= now {
                    self.housekeeping = now + HOUSEKEEPING;
                    self.keep_house();
                }
            }
            Input::Calendar(wall) => self.wall = wall,
            Input::Peer {
                from,
                node,
                message,
            } => self.peer_says(from, node, message),
            Input::PeerBroken(peer) => {
                self.quorum
                    .step(now, shoal_quorum::Input::StreamBroken { peer });
            }
            Input::Persisted(ticket) => {
                self.quorum
                    .step(now, shoal_quorum::Input::Persisted { ticket });
            }
            Input::SnapshotSaved(index) => {
                self.quorum
                    .step(now, shoal_quorum::Input::SnapshotSaved { index });
            }
            Input::DiskFull => {
                self.quorum.step(now, shoal_quorum::Input::DiskFull);
                self.step_aside();
            }
            Input::DiskHasRoom => {
                self.disk_full = false;
                self.quorum.step(now, shoal_quorum::Input::DiskHasRoom);
            }
            Input::SnapshotReady { index, chunks } => self.image_ready(index, chunks),
            Input::Session { conn, message } => self.agent_says(conn, message),
            Input::SessionConnected { conn, protocol } => self.protocols.opened(conn, protocol),
            Input::SessionClosed(conn) => {
                self.protocols.closed(conn);
                self.session_closed(conn);
            }
            Input::Subscribe { conn, framework } => self.subscribe(conn, *framework),
            Input::StreamClosed(conn) => self.stream_closed(conn),
            Input::Request { ask, request } => self.request(ask, request),
            Input::Kv { ask, request } => self.kv_request(ask, request),
            Input::Member(event) => self.member_changed(event),
            Input::Shutdown => self.shut_down(),
        }
        self.hear_quorum();
    }

    /// The next output. Call this until it returns `None`.
    ///
    /// It applies committed entries one at a time, each after all earlier outputs have been taken. Followers therefore
    /// learn of a commit before the leader applies it, and all masters apply in parallel.
    pub fn poll_output(&mut self) -> Option<Output> {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                if self.is_decodable_by_receiver(&output) {
                    return Some(output);
                }
                self.stats.messages_withheld += 1;
                continue;
            }
            if self.halted.is_some() {
                return None;
            }
            if self.apply_next() {
                continue;
            }
            self.flush();
            if self.outputs.is_empty() && self.quorum.next_applied().is_none() {
                return None;
            }
        }
    }

    /// The size of the entry that the next [`Master::poll_output`] applies, or 0 if an output is queued. A large entry
    /// takes long, so the shell should flush earlier outputs first.
    pub fn next_applied(&mut self) -> usize {
        match self.outputs.is_empty() && self.halted.is_none() {
            true => self.quorum.next_applied().unwrap_or(0),
            false => 0,
        }
    }

    /// When to step [`Input::Wake`].
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.halted.is_some() {
            return None;
        }
        // Every input postpones Raft's deadline, which would therefore never wake a busy master.
        let is_due = self.housekeeping <= self.now;
        let tick = self.quorum.next_deadline().filter(|_| !is_due);
        let tick = tick.unwrap_or(self.housekeeping);
        let lead = self.lead.as_ref();
        let entry = lead.and_then(|lead| match lead.round.has_released {
            true => Some(self.now),
            false => lead.queue.next_deadline(),
        });
        Some(
            tick.min(entry.unwrap_or(Instant::NEVER))
                .min(self.next_planning().unwrap_or(Instant::NEVER))
                .min(self.next_job().unwrap_or(Instant::NEVER)),
        )
    }

    /// The ledger as applied here.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The last entry applied here.
    pub fn applied(&self) -> Index {
        self.quorum.applied()
    }

    pub fn leadership(&self) -> &Leadership {
        &self.status
    }

    pub fn stats(&self) -> Stats {
        let lead = self.lead.as_deref();
        Stats {
            commands_dropped: lead.map_or(0, |lead| lead.queue.dropped()),
            removal_paused: lead.is_some_and(|lead| lead.leases.is_paused()),
            sessions: self.sessions.len() as u64,
            streams: self.streams.len() as u64,
            learners: self.status.membership.learners.len() as u64,
            ..self.stats
        }
    }

    /// Counters of the quorum.
    pub fn quorum_stats(&self) -> shoal_quorum::Stats {
        self.quorum.stats()
    }

    /// Why this replica stopped, if it did.
    pub fn halted(&self) -> Option<&Arc<str>> {
        self.halted.as_ref()
    }

    /// Makes the due decisions, and forwards or proposes all pending commands.
    fn flush(&mut self) {
        self.flush_updates();
        if self.lazy.is_due(self.now) {
            self.flush_due();
        }
        self.lead_on();
        self.send_proposals();
        self.offer_again();
        self.send_proposals();
        self.propose();
        self.hear_quorum();
        self.tell_guests();
    }

    /// Submits a command under a new request id. Deferred declines go first, so that a DECLINE and a later REVIVE keep
    /// their order.
    pub(crate) fn submit(&mut self, command: LedgerCommand, waiter: Waiter) {
        let required = command.required_level();
        match required <= self.state.level() {
            true => self.submit_at_any_level(command, waiter),
            false => self.refuse(waiter, Refused::NeedsLevel(required)),
        }
    }

    /// Submits a command without checking its level. Only the command that raises the level needs this.
    pub(crate) fn submit_at_any_level(&mut self, command: LedgerCommand, waiter: Waiter) {
        self.flush_lazy();
        let expires = match waiter {
            Waiter::Ask(_) | Waiter::Kv(_) | Waiter::Session(_) | Waiter::Stream(_) => {
                self.now + self.config.tuning.request_timeout
            }
            Waiter::Fact | Waiter::Decision(_) => Instant::NEVER,
        };
        // Facts and decisions bypass the limit: no client would retry them, and the agents and frameworks bound their
        // number.
        let asked = !matches!(waiter, Waiter::Fact | Waiter::Decision(_));
        if asked && !self.proposals.has_room() {
            self.refuse(waiter, Refused::Busy);
            return;
        }
        if asked && let Some(refused) = self.disk_refusal() {
            self.refuse(waiter, refused);
            return;
        }
        let (module, body) = command.encode();
        let most = match asked {
            true => limits::ASKED_BYTES,
            false => limits::COMMAND_BYTES,
        };
        if body.len() > most {
            self.refuse(waiter, Refused::TooLarge);
            return;
        }
        if let Waiter::Ask(ask) = &waiter
            && self.config.plants.has(Plant::AcknowledgeEarly)
        {
            self.answer(*ask, Answer::Done);
        }
        self.proposals.submit((module, body), waiter, expires);
    }

    /// Submits a report that its agent repeats until it takes effect, so it can be dropped under load.
    pub(crate) fn submit_repeated(&mut self, command: LedgerCommand) {
        if self.proposals.has_room() {
            self.submit(command, Waiter::Fact);
        }
    }

    pub(crate) fn answer(&mut self, ask: Ask, answer: Answer) {
        self.outputs.push_back(Output::Answer { ask, answer });
    }

    /// Reports the failure of a command to its waiter.
    pub(crate) fn refuse(&mut self, waiter: Waiter, refused: Refused) {
        match waiter {
            Waiter::Ask(ask) => {
                if matches!(refused, Refused::Unavailable | Refused::Unanswered) {
                    self.stats.unavailable += 1;
                }
                self.answer(ask, Answer::Refused(refused));
            }
            Waiter::Kv(ask) => self.kv_answer(ask, Err(refused)),
            Waiter::Session(conn) => self.refuse_session(conn, SessionRefusal::Unavailable),
            Waiter::Stream(conn) => self.refuse_stream(conn, &refused),
            Waiter::Fact | Waiter::Decision(_) => {}
        }
    }

    fn peer_says(
        &mut self,
        from: shoal_api::RaftId,
        node: shoal_api::NodeId,
        message: PeerMessage,
    ) {
        match message {
            PeerMessage::Raft(message) => {
                self.quorum
                    .step(self.now, shoal_quorum::Input::Receive { from, message });
            }
            PeerMessage::Ledger(message) => self.ledger_says(from, node, message),
        }
    }

    fn ledger_says(
        &mut self,
        from: shoal_api::RaftId,
        node: shoal_api::NodeId,
        message: LedgerMessage,
    ) {
        match message {
            LedgerMessage::Forward { lowest, commands } => {
                self.take_forward(from, node, lowest, commands)
            }
            LedgerMessage::Refused { request, refused } => {
                if let Some(Outstanding { waiter, .. }) = self.proposals.settle(request) {
                    self.refuse(waiter, refused);
                }
            }
            // Only clients without a replica receive this message.
            LedgerMessage::Applied { .. } => self.stats.bad_messages += 1,
            LedgerMessage::Reconcile {
                framework,
                stream,
                tasks,
            } => {
                // This replica may lag behind the sender's linearizable read.
                self.when_certain(Then::ReconcileHere(framework, stream, tasks));
            }
            LedgerMessage::ReadFile { agent, read } => {
                let request = read.request;
                self.fetch_file(
                    FileAsker::Peer {
                        raft: from,
                        request,
                    },
                    agent,
                    read,
                );
            }
            LedgerMessage::FilePiece { request, piece } => self.file_piece_relayed(request, piece),
            LedgerMessage::Explain { request, framework } => {
                self.explain_to(from, request, &framework);
            }
            LedgerMessage::Explained { request, explained } => {
                self.explained(request, explained);
            }
            LedgerMessage::ToExecutor { agent, words } => {
                self.say_to_executor(Via::Relayed, agent, words);
            }
            LedgerMessage::ToFramework { agent, words } => {
                self.say_to_framework(Via::Relayed, agent, words);
            }
            LedgerMessage::OpenTunnel { agent, tunnel } => {
                // The requester retries if the session is not here.
                let _here = self.open_tunnel_here(agent, tunnel);
            }
            LedgerMessage::KvTouch { request, sessions } => {
                self.when_certain(Then::KvTouch(Toucher::Peer(from, request), sessions));
            }
            LedgerMessage::KvTouched { request, sessions } => self.touched(request, sessions),
            LedgerMessage::Hash { index, hash } => self.compare_hash(from, index, hash),
            LedgerMessage::Removed { raft, incarnation } => {
                self.told_removed(from, raft, incarnation);
            }
        }
    }

    /// Checks all timeouts, about ten times a second.
    fn keep_house(&mut self) {
        if self.status.leader.is_some() {
            self.leader_heard = self.now;
        }
        for expired in self.proposals.expire(self.now) {
            self.refuse(expired.waiter, Refused::Unanswered);
        }
        self.expire_explanations();
        self.expire_touches();
        self.keep_files();
        self.keep_sessions();
        self.check_starts();
        self.send_site_plans();
        self.watch_dependencies();
        self.keep_streams();
        self.announce();
        self.watch_voters();
        self.watch_disks();
        self.share_hash();
        if self
            .compaction
            .is_due_when_idle(self.now.since(self.applied_at))
            && self.disk_refusal().is_none()
        {
            self.take_image();
        }
        if self.stopping.is_some_and(|by| by <= self.now) {
            self.stopping = None;
            self.outputs.push_back(Output::Stopped);
        }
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
    pub(crate) fn share_book(&mut self) {
        let mut book: Vec<MasterInfo> = self.state.charter.masters().cloned().collect();
        if let Some(own) = book.iter_mut().find(|row| row.raft == self.config.raft) {
            *own = self.own_row();
        }
        self.outputs.push_back(Output::Book(book));
    }

    /// Whether the ledger has this master's current generation. Until then it accepts no session or stream.
    pub(crate) fn is_known(&self) -> bool {
        let row = self.state.charter.master(self.config.raft);
        row.is_some_and(|row| row.generation == self.config.generation)
    }

    /// Registers this generation in the ledger, once there is a leader.
    fn announce(&mut self) {
        if self.status.leader.is_none() || self.announced {
            return;
        }
        if self.status.membership.contains(self.config.raft) {
            self.announced = true;
            let row = self.own_row();
            self.submit(
                LedgerCommand::Charter(CharterCommand::MasterSeen(row)),
                Waiter::Fact,
            );
        }
    }

    fn shut_down(&mut self) {
        if self.quorum.status().role != RaftRole::Leader || self.status.membership.voters.len() < 2
        {
            self.outputs.push_back(Output::Stopped);
            return;
        }
        // A transfer succeeds or fails within an election timeout.
        self.stopping = Some(self.now + Duration::from_secs(2));
        self.quorum
            .step(self.now, shoal_quorum::Input::Transfer { to: None });
    }

    pub(crate) fn transfer_ended(&mut self) {
        if self.stopping.take().is_some() {
            self.outputs.push_back(Output::Stopped);
        }
    }

    /// Stops permanently, because this replica's state cannot be trusted.
    pub(crate) fn halt(&mut self, why: String) {
        let why: Arc<str> = Arc::from(why);
        self.halted = Some(Arc::clone(&why));
        self.outputs.push_back(Output::Halt { why });
    }

    /// Stops because this build cannot read the ledger. The data on disk stays valid.
    pub(crate) fn halt_as_too_old(&mut self, why: String) {
        let why: Arc<str> = Arc::from(why);
        self.halted = Some(Arc::clone(&why));
        self.outputs.push_back(Output::TooOld { why });
    }
}

#[cfg(test)]
mod tests;
