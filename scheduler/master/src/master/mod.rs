//! [`Master`] routes inputs and the effects of apply to its parts.

mod apply;
mod disk_full;
mod forwarding;
mod kv;
mod reads;
mod requests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::session::{AgentMessage, SessionRefusal};
use shoal_api::{Index, Instant, NodeId, Prng, RaftId, Role};
use shoal_offers::{Lent, OffersCommand};
use shoal_quorum::{Input as RaftInput, Quorum, RaftRole, Recovered, StartError};

use self::kv::{KvRequests, Toucher};
use self::reads::{AfterRead, Reads};
use crate::config::Config;
use crate::frameworks::Frameworks;
use crate::input::{Conn, Input, Leadership, Output, View};
use crate::leader::Leader;
use crate::ledger::refusal::Refused;
use crate::ledger::state::{LedgerCommand, State};
use crate::peer::{LedgerMessage, PeerMessage, Via};
use crate::replication::Replica;
use crate::replication::autopilot::Autopilot;
use crate::replication::compaction::Compaction;
use crate::replication::hashes::Hashes;
use crate::replication::proposals::{Outstanding, Waiter};
use crate::sessions::connections::Phase;
use crate::sessions::files::{FileReads, Requester};
use crate::sessions::site_plans::SentPlans;
use crate::sessions::site_reports::{generations_reported, override_reported};
use crate::sessions::trash::{volume_trashed, volume_written};
use crate::sessions::{SessionManager, knows_room, submit_close};
use crate::stats::Stats;

/// The shortest interval between two checks of timeouts. They share the wakeup of every second Raft tick. Ours.
const HOUSEKEEPING: Duration = Duration::from_millis(75);

/// The longest lease extension that an agent gets for a planned restart. Ours.
const RESTART_MAX: Duration = Duration::from_secs(60);

/// The state machine of one master.
///
/// # Invariants
/// - no write but a decline is acknowledged before its entry is applied here;
/// - an agent is commanded only in the session that the ledger assigns to this master;
/// - the leader's state exists exactly while this master leads.
#[derive(Debug)]
pub struct Master {
    replica: Replica,
    compaction: Compaction,
    hashes: Hashes,
    autopilot: Autopilot,
    sessions: SessionManager,
    files: FileReads,
    plans: SentPlans,
    frameworks: Frameworks,
    reads: Reads,
    kv: KvRequests,
    leader: Option<Box<Leader>>,
    rng: Prng,
    /// The next check of timeouts.
    housekeeping: Instant,
    /// The deadline of the leadership transfer during a shutdown.
    stopping: Option<Instant>,
}

impl Master {
    /// Starts a master from its recovered log.
    ///
    /// # Errors
    /// [`StartError`] if Raft cannot start from the log or the configuration.
    pub fn new(config: Config, now: Instant, recovered: Recovered) -> Result<Master, StartError> {
        let rng = Prng::new(config.seed);
        let mut raft = shoal_quorum::Config::new(
            config.raft,
            config.generation,
            rng.child("quorum").next_u64(),
        );
        raft.tick = config.tuning.raft_tick;
        let quorum = Quorum::new(raft, now, recovered)?;
        let mut master = Master {
            replica: Replica::new(config, now, quorum),
            compaction: Compaction::default(),
            hashes: Hashes::default(),
            autopilot: Autopilot::default(),
            sessions: SessionManager::default(),
            files: FileReads::default(),
            plans: SentPlans::default(),
            frameworks: Frameworks::default(),
            reads: Reads::default(),
            kv: KvRequests::default(),
            leader: None,
            rng: rng.child("master"),
            housekeeping: now,
            stopping: None,
        };
        master.poll_raft();
        while master.apply_next() {}
        Ok(master)
    }

    /// Handles one input, without applying entries. Any number of steps may precede the next poll.
    pub fn step(&mut self, now: Instant, input: Input) {
        let replica = &mut self.replica;
        assert!(now >= replica.now, "the monotonic clock went back");
        replica.now = now;
        if replica.halted().is_some() {
            return;
        }
        match input {
            Input::Wake => {
                replica.step_raft(RaftInput::Wake);
                if self.housekeeping <= now {
                    self.housekeeping = now + HOUSEKEEPING;
                    self.check_timeouts();
                }
            }
            Input::Calendar(wall) => replica.wall = wall,
            Input::Peer {
                from,
                node,
                message,
            } => self.on_peer_message(from, node, message),
            Input::PeerBroken(peer) => replica.step_raft(RaftInput::StreamBroken { peer }),
            Input::Persisted(ticket) => replica.step_raft(RaftInput::Persisted { ticket }),
            Input::SnapshotSaved(index) => replica.step_raft(RaftInput::SnapshotSaved { index }),
            Input::DiskFull => {
                replica.step_raft(RaftInput::DiskFull);
                self.on_disk_full();
            }
            Input::DiskHasRoom => {
                replica.disk_full = false;
                replica.step_raft(RaftInput::DiskHasRoom);
            }
            Input::SnapshotReady { index, chunks } => {
                self.compaction.snapshot_ready(replica, index, chunks)
            }
            Input::Session { conn, message } => self.on_agent_message(conn, message),
            Input::SessionConnected { conn, protocol } => {
                self.sessions.protocols.opened(conn, protocol)
            }
            Input::SessionClosed(conn) => {
                self.sessions.protocols.closed(conn);
                self.sessions.session_closed(replica, conn);
            }
            Input::Subscribe { conn, framework } => {
                self.frameworks
                    .subscribe(replica, &mut self.rng, conn, *framework)
            }
            Input::StreamClosed(conn) => self.frameworks.stream_closed(replica, conn),
            Input::Request { ask, request } => self.request(ask, request),
            Input::Kv { ask, request } => self.kv_request(ask, request),
            Input::Member(event) => replica.members.on_event(event),
            Input::Shutdown => self.shut_down(),
        }
        self.poll_raft();
    }

    /// The next output. Call this until it returns `None`.
    ///
    /// It applies committed entries one at a time, each after all earlier outputs have been taken. Followers therefore
    /// learn of a commit before the leader applies it, and all masters apply in parallel.
    pub fn poll_output(&mut self) -> Option<Output> {
        loop {
            if let Some(output) = self.replica.pop_output() {
                if self.is_decodable_by_receiver(&output) {
                    return Some(output);
                }
                self.replica.stats.messages_withheld += 1;
                continue;
            }
            if self.replica.halted().is_some() {
                return None;
            }
            if self.apply_next() {
                continue;
            }
            self.flush();
            if !self.replica.has_output() && self.replica.quorum.next_applied().is_none() {
                return None;
            }
        }
    }

    /// The size of the entry that the next [`Master::poll_output`] applies, or 0 if an output is queued. A large entry
    /// takes long, so the shell should flush earlier outputs first.
    pub fn next_applied(&mut self) -> usize {
        match !self.replica.has_output() && self.replica.halted().is_none() {
            true => self.replica.quorum.next_applied().unwrap_or(0),
            false => 0,
        }
    }

    /// When to step [`Input::Wake`].
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.replica.halted().is_some() {
            return None;
        }
        // Every input postpones Raft's deadline, which would therefore never wake a busy master.
        let is_due = self.housekeeping <= self.replica.now;
        let tick = self.replica.quorum.next_deadline().filter(|_| !is_due);
        let tick = tick.unwrap_or(self.housekeeping);
        let leader = self.leader.as_ref();
        let decision = leader.and_then(|it| it.next_deadline(&self.replica));
        Some(tick.min(decision.unwrap_or(Instant::NEVER)))
    }

    /// The ledger as applied here.
    pub fn state(&self) -> &State {
        &self.replica.state
    }

    /// The state that this master has applied, which may be stale.
    pub fn view(&self) -> View {
        self.replica.view()
    }

    /// The last entry applied here.
    pub fn applied(&self) -> Index {
        self.replica.quorum.applied()
    }

    pub fn leadership(&self) -> &Leadership {
        &self.replica.status
    }

    pub fn stats(&self) -> Stats {
        let leader = self.leader.as_deref();
        Stats {
            commands_dropped: leader.map_or(0, |leader| leader.queue.dropped()),
            removal_paused: leader.is_some_and(|leader| leader.leases.is_paused()),
            sessions: self.sessions.session_count() as u64,
            streams: self.frameworks.stream_count() as u64,
            learners: self.replica.status.membership.learners.len() as u64,
            ..self.replica.stats
        }
    }

    /// Counters of the quorum.
    pub fn quorum_stats(&self) -> shoal_quorum::Stats {
        self.replica.quorum.stats()
    }

    /// Why this replica stopped, if it did.
    pub fn halted(&self) -> Option<&Arc<str>> {
        self.replica.halted()
    }

    /// Makes the due decisions, and forwards or proposes all pending commands.
    fn flush(&mut self) {
        self.sessions.flush_updates(&mut self.replica);
        if let Some(read) = self.sessions.take_launch_read(&self.replica) {
            self.after_read(AfterRead::Launch(read));
        }
        if self.replica.declines.is_due(self.replica.now) {
            self.replica.flush_due_declines(|replica, declines| {
                self.frameworks.repeat_offers(replica, declines)
            });
        }
        if let Some(leader) = &mut self.leader {
            leader.tick(&mut self.replica, &mut self.autopilot);
            let own = self.replica.config.raft;
            for agent in leader.scheduler.probes.take_unsent() {
                self.sessions.probe(&mut self.replica, own, agent);
            }
        }
        self.send_proposals();
        if let Some(leader) = &self.leader {
            leader.offer_again(&mut self.replica);
        }
        self.send_proposals();
        if let Some(leader) = &mut self.leader {
            leader.propose(&mut self.replica);
        }
        self.poll_raft();
        if let Some(leader) = &mut self.leader {
            leader.clients.send_outcomes(&mut self.replica);
        }
    }

    /// Submits a client's command, or reports why it is refused.
    fn submit(&mut self, command: LedgerCommand, waiter: Waiter) {
        if let Err(refused) = self.replica.try_submit(command, waiter.clone()) {
            self.refuse(waiter, refused);
        }
    }

    /// Reports the failure of a command to its waiter.
    fn refuse(&mut self, waiter: Waiter, refused: Refused) {
        let replica = &mut self.replica;
        match waiter {
            Waiter::Ask(ask) => {
                if matches!(refused, Refused::Unavailable | Refused::Unanswered) {
                    replica.stats.unavailable += 1;
                }
                replica.refuse(ask, refused);
            }
            Waiter::Kv(ask) => replica.kv_answer(ask, Err(refused)),
            Waiter::Session(conn) => {
                self.sessions
                    .refuse_session(replica, conn, SessionRefusal::Unavailable)
            }
            Waiter::Stream(conn) => self.frameworks.refuse_stream(replica, conn, refused),
            Waiter::Fact | Waiter::Decision(_) => {}
        }
    }

    fn on_peer_message(&mut self, from: RaftId, node: NodeId, message: PeerMessage) {
        match message {
            PeerMessage::Raft(message) => {
                self.replica.step_raft(RaftInput::Receive { from, message });
            }
            PeerMessage::Ledger(message) => self.on_ledger_message(from, node, message),
        }
    }

    fn on_ledger_message(&mut self, from: RaftId, node: NodeId, message: LedgerMessage) {
        let replica = &mut self.replica;
        match message {
            LedgerMessage::Forward { lowest, commands } => {
                self.on_forward(from, node, lowest, commands)
            }
            LedgerMessage::Refused { request, refused } => {
                if let Some(Outstanding { waiter, .. }) = replica.proposals.settle(request) {
                    self.refuse(waiter, refused);
                }
            }
            // Only clients without a replica receive this message.
            LedgerMessage::Applied { .. } => replica.stats.bad_messages += 1,
            LedgerMessage::Reconcile {
                framework,
                stream,
                tasks,
            } => {
                // This replica may lag behind the sender's linearizable read.
                self.after_read(AfterRead::ReconcileHere(framework, stream, tasks));
            }
            LedgerMessage::ReadFile { agent, read } => {
                let request = read.request;
                let requester = Requester::Peer {
                    raft: from,
                    request,
                };
                self.files
                    .read(replica, &self.sessions, requester, agent, read);
            }
            LedgerMessage::FilePiece { request, piece } => {
                self.files.on_relayed_chunk(replica, request, piece)
            }
            LedgerMessage::Explain { request, framework } => {
                self.explain_to(from, request, &framework);
            }
            LedgerMessage::Explained { request, explained } => {
                self.reads.explained(replica, request, explained);
            }
            LedgerMessage::ToExecutor { agent, words } => {
                self.sessions.relay(replica, Via::Relayed, agent, words);
            }
            LedgerMessage::ToFramework { agent, words } => {
                self.frameworks.relay(replica, Via::Relayed, agent, words);
            }
            LedgerMessage::OpenTunnel { agent, tunnel } => {
                // The requester retries if the session is not here.
                self.sessions
                    .open_tunnel(replica, Via::Relayed, agent, tunnel);
            }
            LedgerMessage::KvTouch { request, sessions } => {
                self.after_read(AfterRead::KvTouch(Toucher::Peer(from, request), sessions));
            }
            LedgerMessage::KvTouched { request, sessions } => {
                self.kv.touched(replica, request, sessions)
            }
            LedgerMessage::Probe { agent } => self.sessions.probe(replica, from, agent),
            LedgerMessage::Probed { agent } => self.probe_answered(agent),
            LedgerMessage::Hash { index, hash } => self.hashes.compare(replica, from, index, hash),
            LedgerMessage::Removed { raft, incarnation } => {
                replica.on_removal_notice(from, raft, incarnation)
            }
        }
    }

    fn probe_answered(&mut self, agent: shoal_api::AgentId) {
        if let Some(leader) = &mut self.leader {
            leader.scheduler.probes.answered(agent);
        }
    }

    /// Checks all timeouts, about ten times a second.
    fn check_timeouts(&mut self) {
        self.replica.note_leader();
        for expired in self.replica.proposals.expire(self.replica.now) {
            self.refuse(expired.waiter, Refused::Unanswered);
        }
        self.reads.expire_explanations(&mut self.replica);
        self.kv.expire_touches(&mut self.replica);
        self.files.tick(&mut self.replica, &self.sessions);
        self.sessions.tick(&mut self.replica);
        self.sessions.check_starts(&mut self.replica);
        self.plans.send(&mut self.replica, &self.sessions);
        self.sessions.watch_dependencies(&mut self.replica);
        self.frameworks.tick(&mut self.replica);
        self.replica.announce();
        self.replica.watch_voters();
        if let Some(masters) = self.replica.watch_disks() {
            self.refuse_waiting(masters);
        }
        self.hashes.broadcast(&mut self.replica);
        let idle = self.replica.now.since(self.replica.applied_at);
        if self.compaction.is_due_when_idle(idle) && self.replica.disk_refusal().is_none() {
            self.compaction.take_snapshot(&mut self.replica);
        }
        if self.stopping.is_some_and(|by| by <= self.replica.now) {
            self.stopping = None;
            self.replica.emit(Output::Stopped);
        }
    }

    fn shut_down(&mut self) {
        let replica = &mut self.replica;
        if replica.quorum.status().role != RaftRole::Leader
            || replica.status.membership.voters.len() < 2
        {
            replica.emit(Output::Stopped);
            return;
        }
        // A transfer succeeds or fails within an election timeout.
        self.stopping = Some(replica.now + Duration::from_secs(2));
        replica.step_raft(RaftInput::Transfer { to: None });
    }

    fn transfer_ended(&mut self) {
        if self.stopping.take().is_some() {
            self.replica.emit(Output::Stopped);
        }
    }

    /// The number of decline filters of each role. Only a leader has any.
    pub fn filters(&self) -> BTreeMap<Role, usize> {
        let leader = self.leader.as_ref();
        let filters = leader.and_then(|it| it.scheduler.allocation.filters());
        filters.unwrap_or_default()
    }

    /// Whether the receiver of an output can decode it. An older node closes the connection on a
    /// message that it cannot decode.
    fn is_decodable_by_receiver(&self, output: &Output) -> bool {
        if let Output::ToAgent { conn, message } = output {
            return self.sessions.protocols.allows(*conn, message.protocol());
        }
        if let Output::Send {
            message: PeerMessage::Ledger(message),
            ..
        } = output
        {
            return message.required_level() <= self.replica.state.level();
        }
        true
    }

    fn on_agent_message(&mut self, conn: Conn, message: AgentMessage) {
        let (replica, sessions) = (&mut self.replica, &mut self.sessions);
        if let AgentMessage::Hello(hello) = message {
            sessions.on_hello(replica, conn, hello);
            return;
        }
        let phase = sessions.received(replica, conn, &message);
        let Some(Phase::Open { agent, epoch }) = phase else {
            return;
        };
        match message {
            AgentMessage::Hello(_) => unreachable!("hellos are handled above"),
            AgentMessage::Update(update) => {
                sessions.queue_updates(replica, conn, agent, epoch, [update])
            }
            AgentMessage::Updates(updates) => {
                sessions.queue_updates(replica, conn, agent, epoch, updates)
            }
            AgentMessage::Pong => match sessions.take_prober(conn) {
                Some(leader) if leader == replica.config.raft => self.probe_answered(agent),
                Some(leader) => replica.send(leader, LedgerMessage::Probed { agent }),
                None => {}
            },
            // The agent has seen a newer session, so this one is obsolete.
            AgentMessage::Stale { .. } => sessions.drop_session(replica, conn),
            AgentMessage::Restarting { back_within } => {
                let extension = back_within.min(RESTART_MAX);
                submit_close(replica, agent, epoch, Some(extension));
                sessions.close_connection(replica, conn);
            }
            AgentMessage::FilePiece { request, piece } => {
                self.files.on_agent_chunk(replica, agent, request, piece)
            }
            AgentMessage::Words(words) => self.frameworks.relay(replica, Via::Here, agent, words),
            AgentMessage::Override(bytes) => override_reported(replica, agent, &bytes),
            AgentMessage::Generations(bytes) => generations_reported(replica, agent, bytes),
            AgentMessage::RenewLeases(wanted) => {
                self.after_read(AfterRead::Leases(conn, (agent, epoch), wanted))
            }
            AgentMessage::SitePlanHeld(version) => self.plans.subscribe(conn, &version),
            AgentMessage::VolumeWritten(volume) => volume_written(replica, agent, *volume),
            AgentMessage::VolumeTrashed(volume) => volume_trashed(replica, agent, volume),
            // The agent repeats this report with every pong.
            AgentMessage::Room(room) if knows_room(&replica.state, agent, room) => {}
            AgentMessage::Room(room) => {
                let command = OffersCommand::Room { agent, epoch, room };
                replica.submit_repeated(LedgerCommand::Offers(command));
            }
            // It repeats this one too.
            AgentMessage::Lends { resources } if replica.state.offers.lends(agent, &resources) => {}
            AgentMessage::Lends { resources } => {
                let command = OffersCommand::Lends(Lent {
                    agent,
                    epoch,
                    resources,
                });
                replica.submit_repeated(LedgerCommand::Offers(command));
            }
        }
    }
}

#[cfg(test)]
mod tests;
