//! The agent sessions that this master holds: registration, commands and status updates.
//!
//! Commands are level-triggered: the ledger's desired state is compared with the tasks that the agent knows, and only
//! the difference is sent.

pub(crate) mod connections;
mod dependencies;
pub(crate) mod files;
mod late_launches;
pub(crate) mod protocols;
mod relay;
pub(crate) mod run_starts;
pub(crate) mod site_plans;
pub(crate) mod site_reports;
pub(crate) mod trash;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::ring::Ring;
use shoal_api::session::{AgentMessage, Hello, MasterMessage, SessionRefusal};
use shoal_api::{
    AgentId, Bug, Epoch, Feature, Fence, FormatLevel, Room, Source, StatusUpdate, TaskKey,
};
use shoal_offers::{Desired, OffersCommand, Presence, Refusal};

use self::connections::{Connections, Due, KnownTasks, Phase};
use self::dependencies::DependencyWatch;
use self::late_launches::LateLaunches;
pub(crate) use self::late_launches::LaunchRead;
use self::protocols::Protocols;
use self::run_starts::Starts;
use crate::input::{Conn, Output};
use crate::ledger::compat::level1;
use crate::ledger::state::{LedgerCommand, Outcome, State};
use crate::limits::{SESSIONS, UPDATE_BYTES_PER_COMMAND, UPDATES_PER_COMMAND};
use crate::replication::Replica;
use crate::replication::proposals::Waiter;

/// The sessions of agents on this master. Commands go only to a session that the ledger assigns to it.
#[derive(Debug, Default)]
pub(crate) struct SessionManager {
    pub(crate) protocols: Protocols,
    connections: Connections,
    /// The status updates received since the last poll.
    updates: BTreeMap<(AgentId, Epoch), Vec<StatusUpdate>>,
    starts: Starts,
    late_launches: LateLaunches,
    dependencies: DependencyWatch,
}

impl SessionManager {
    pub(crate) fn session_count(&self) -> usize {
        self.connections.len()
    }

    pub(crate) fn conn_of(&self, agent: AgentId) -> Option<Conn> {
        self.connections.conn_of(agent)
    }

    pub(crate) fn is_open(&mut self, agent: AgentId, epoch: Epoch) -> bool {
        self.connections.of(agent, epoch).is_some()
    }

    /// Records a message, and returns the phase of its session. Closes a connection that has sent no hello.
    pub(crate) fn received(
        &mut self,
        replica: &mut Replica,
        conn: Conn,
        message: &AgentMessage,
    ) -> Option<Phase> {
        let session = self.connections.received(conn, message, replica.now);
        if session.is_none() {
            replica.emit(Output::CloseSession(conn));
        }
        session.map(|it| it.phase)
    }

    /// Closes a connection without a change of the ledger.
    pub(crate) fn close_connection(&mut self, replica: &mut Replica, conn: Conn) {
        self.connections.remove(conn);
        replica.emit(Output::CloseSession(conn));
    }

    pub(crate) fn drop_sessions(&mut self, replica: &mut Replica) {
        for conn in self.connections.conns() {
            self.drop_session(replica, conn);
        }
    }

    pub(crate) fn queue_updates(
        &mut self,
        replica: &Replica,
        conn: Conn,
        agent: AgentId,
        epoch: Epoch,
        updates: impl IntoIterator<Item = StatusUpdate> + AsRef<[StatusUpdate]>,
    ) {
        self.note_starts(replica, conn, agent, updates.as_ref());
        let queue = self.updates.entry((agent, epoch)).or_default();
        for mut update in updates {
            if level1::stores_no_pids(replica.state.level()) {
                update.source = update.source.without_pid();
            }
            queue.push(update);
        }
    }

    pub(crate) fn on_hello(&mut self, replica: &mut Replica, conn: Conn, hello: Box<Hello>) {
        let (state, ours) = (&replica.state, replica.config.cluster);
        let refusal = if self.connections.len() >= SESSIONS
            || !replica.is_registered()
            || replica.status.leader.is_none()
            || replica.sheds_clients()
            || hello.agent.is_some_and(|agent| self.has_overdue_start(replica, agent))
            // A session needs the incarnation, the origin of ids and the format level, which the bootstrap sets.
            || replica.state.charter.identity().is_none()
            // The agent follows a newer incarnation: this master is obsolete, or has yet to apply it.
            || (hello.cluster == Some(ours) && hello.fence.incarnation > state.incarnation())
        {
            Some(SessionRefusal::Unavailable)
        } else if let Some(theirs) = hello.cluster.filter(|theirs| *theirs != ours) {
            Some(SessionRefusal::OtherCluster { theirs, ours })
        } else if hello.info.is_confined() && replica.state.level() == FormatLevel::FIRST {
            let why = "remote sites need format level 2; run `shoal upgrade finalize` first";
            Some(SessionRefusal::Invalid(why.into()))
        } else if hello.tasks.iter().all(|report| report.state.is_terminal())
            && state.offers.must_wait(&hello, state.level())
        {
            // The agent has no task to kill, so a refusal by a lagging replica is harmless and saves a log entry.
            Some(SessionRefusal::MachineDown)
        } else {
            refusal_until_finalized(&replica.state, &hello)
        };
        if let Some(refusal) = refusal {
            replica.send_agent(conn, MasterMessage::Refused(refusal));
            replica.emit(Output::CloseSession(conn));
            return;
        }
        let known = KnownTasks::reported(&hello);
        let now = replica.now;
        if !self.connections.begin(conn, &hello.info, known, now) {
            replica.stats.bad_messages += 1;
            self.drop_session(replica, conn);
            return;
        }
        for report in &hello.tasks {
            self.note_starts(replica, conn, report.assignment.agent, &report.updates);
        }
        let command = OffersCommand::SessionOpened {
            hello,
            master: replica.config.node,
        };
        let submitted = replica.try_submit(LedgerCommand::Offers(command), Waiter::Session(conn));
        if submitted.is_err() {
            self.refuse_session(replica, conn, SessionRefusal::Unavailable);
        }
    }

    pub(crate) fn refuse_session(
        &mut self,
        replica: &mut Replica,
        conn: Conn,
        refusal: SessionRefusal,
    ) {
        self.connections.remove(conn);
        replica.send_agent(conn, MasterMessage::Refused(refusal));
        replica.emit(Output::CloseSession(conn));
    }

    pub(crate) fn hello_applied(&mut self, replica: &mut Replica, conn: Conn, outcome: Outcome) {
        if let Outcome::Offers(Ok(shoal_offers::Outcome::Session { agent, epoch })) = outcome {
            return self.session_opened(replica, conn, agent, epoch);
        }
        let refusal = match outcome.into_offers_refusal() {
            Some(Refusal::Session(refusal)) => refusal,
            // The limit may clear, so the agent should retry.
            Some(Refusal::TooMany { .. }) | None => SessionRefusal::Unavailable,
            Some(refusal) => SessionRefusal::Invalid(Arc::from(refusal.to_string())),
        };
        self.refuse_session(replica, conn, refusal);
    }

    fn session_opened(&mut self, replica: &mut Replica, conn: Conn, agent: AgentId, epoch: Epoch) {
        if self.connections.get(conn).is_none() {
            // The connection closed before the session was committed.
            submit_close(replica, agent, epoch, None);
            return;
        }
        if let Some(older) = self.connections.opened(conn, agent, epoch) {
            self.close_connection(replica, older);
        }
        let fence = current_fence(replica, epoch);
        let cluster = replica.config.cluster;
        let welcome = MasterMessage::Welcome {
            cluster,
            agent,
            fence,
        };
        replica.send_agent(conn, welcome);
        self.send_dependencies(replica, agent, epoch);
        for desired in Vec::from_iter(replica.state.offers.desired(agent)) {
            self.send_or_delay(replica, agent, epoch, desired);
        }
        self.forget_unknown(replica, conn, agent, epoch);
        self.resend_trash_moves(replica, conn);
    }

    /// Lets the agent forget the reported tasks that the ledger has removed.
    fn forget_unknown(&mut self, replica: &mut Replica, conn: Conn, agent: AgentId, epoch: Epoch) {
        let Some(session) = self.connections.get(conn) else {
            return;
        };
        let gone: Vec<Desired> = session
            .known
            .iter()
            .filter(|key| replica.state.offers.task(key).is_none())
            .map(|key| Desired::Forget(key.clone()))
            .collect();
        for desired in gone {
            self.send_desired(replica, agent, epoch, desired);
        }
    }

    /// Sends the commands for tasks whose desired state has changed.
    pub(crate) fn command_agent(
        &mut self,
        replica: &mut Replica,
        agent: AgentId,
        tasks: &[TaskKey],
    ) {
        // Most agents are connected to other masters, and this check is cheaper than a lookup in the ledger.
        if self.connections.conn_of(agent).is_none() {
            return;
        }
        let Some(epoch) = session_epoch(replica, agent) else {
            return;
        };
        for key in tasks {
            if let Some(desired) = replica.state.offers.desired_of(agent, key) {
                self.send_or_delay(replica, agent, epoch, desired);
            }
        }
    }

    fn send_desired(
        &mut self,
        replica: &mut Replica,
        agent: AgentId,
        epoch: Epoch,
        desired: Desired,
    ) {
        let fence = current_fence(replica, epoch);
        let Some((conn, session)) = self.connections.of(agent, epoch) else {
            return;
        };
        let message = match desired {
            Desired::Run(assignment) => {
                if !session.known.insert(&assignment.key) {
                    return;
                }
                session.launch_sent(replica.now);
                self.send_dependencies_of(replica, &assignment, epoch);
                MasterMessage::Launch { fence, assignment }
            }
            Desired::Kill {
                task,
                grace,
                aloud,
                launch,
            } => {
                let unknown = launch.filter(|_| session.known.insert(&task));
                if let Some(assignment) = unknown {
                    replica.send_agent(conn, MasterMessage::Launch { fence, assignment });
                }
                match aloud {
                    false => MasterMessage::Kill { fence, task, grace },
                    true => MasterMessage::KillAloud { fence, task, grace },
                }
            }
            Desired::Forget(task) => {
                session.known.remove(&task);
                MasterMessage::Forget { fence, task }
            }
        };
        replica.send_agent(conn, message);
    }

    /// Submits the status updates received since the last poll, batched by session.
    pub(crate) fn flush_updates(&mut self, replica: &mut Replica) {
        for ((agent, epoch), mut updates) in std::mem::take(&mut self.updates) {
            while !updates.is_empty() {
                let rest = updates.split_off(batch_len(&updates));
                let command = OffersCommand::TaskStatus {
                    agent,
                    epoch,
                    updates,
                };
                replica.submit_repeated(LedgerCommand::Offers(command));
                updates = rest;
            }
        }
    }

    /// Closes the agent's connection unless the ledger still has its session.
    pub(crate) fn session_changed(&mut self, replica: &mut Replica, agent: AgentId) {
        let Some(conn) = self.connections.conn_of(agent) else {
            return;
        };
        let Some(Phase::Open { epoch, .. }) = self.connections.get(conn).map(|it| it.phase) else {
            return;
        };
        let over = session_epoch(replica, agent) != Some(epoch);
        if over && !replica.config.bugs.has(Bug::IgnoreSessions) {
            self.close_connection(replica, conn);
        }
    }

    /// Reconciles all sessions with the ledger after a snapshot has replaced it.
    pub(crate) fn check_sessions(&mut self, replica: &mut Replica) {
        let open: Vec<(AgentId, Conn)> = self.connections.open().collect();
        for (agent, _) in open {
            self.session_changed(replica, agent);
            if let Some(epoch) = session_epoch(replica, agent) {
                for desired in Vec::from_iter(replica.state.offers.desired(agent)) {
                    self.send_or_delay(replica, agent, epoch, desired);
                }
            }
        }
    }

    pub(crate) fn session_closed(&mut self, replica: &mut Replica, conn: Conn) {
        if let Some((agent, epoch)) = self.connections.close(conn, replica.now) {
            submit_close(replica, agent, epoch, None);
        }
    }

    pub(crate) fn drop_session(&mut self, replica: &mut Replica, conn: Conn) {
        self.session_closed(replica, conn);
        replica.emit(Output::CloseSession(conn));
    }

    pub(crate) fn tick(&mut self, replica: &mut Replica) {
        self.late_launches.retry();
        for (agent, epoch) in self.connections.take_due_closes(replica.now) {
            // After a successful redirect, the ledger has a newer session.
            if session_epoch(replica, agent) == Some(epoch) {
                submit_close(replica, agent, epoch, None);
            }
        }
        let status = |node| replica.members.status(node);
        let has_moving_run = run_starts::has_moving_run(replica);
        for due in self.connections.due(replica.now, has_moving_run, status) {
            match due {
                Due::Ping(conn) => {
                    replica.send_agent(conn, MasterMessage::Ping);
                    self.resend_trash_moves(replica, conn);
                }
                Due::Silent(conn) => self.drop_session(replica, conn),
            }
        }
    }

    /// Rebalances the sessions after a change of the hash ring.
    pub(crate) fn ring_changed(&mut self, replica: &mut Replica) {
        let ring = Ring::new(replica.state.charter.ring());
        let open: Vec<_> = self.connections.open().collect();
        for (agent, conn) in open {
            self.redirect(replica, &ring, agent, conn);
        }
    }

    /// Redirects an agent if the ring assigns it to another live master.
    fn redirect(&mut self, replica: &mut Replica, ring: &Ring, agent: AgentId, conn: Conn) {
        let Some(row) = replica.state.offers.agent(agent) else {
            return;
        };
        // A move would cost an agent of a remote site a second handshake. Those agents spread out by themselves.
        let Some(home) = ring.home(row.info.node).filter(|_| !row.info.is_confined()) else {
            return;
        };
        if home == replica.config.node || !replica.members.is_alive(home) {
            return;
        }
        if let Some(info) = replica.state.charter.master_on(home) {
            let peer = info.peer.clone();
            self.connections.redirect(conn, replica.now);
            replica.send_agent(conn, MasterMessage::Move { peer });
        }
    }
}

/// The fence of a command that is sent at this moment.
fn current_fence(replica: &Replica, epoch: Epoch) -> Fence {
    Fence {
        incarnation: replica.state.incarnation(),
        epoch,
        index: replica.quorum.applied(),
    }
}

pub(crate) fn knows_room(state: &State, agent: AgentId, room: Room) -> bool {
    match state.offers.agent(agent).map(|row| row.presence) {
        Some(Presence::Connected { .. }) => room == Room::Free,
        Some(Presence::Full { .. }) => room == Room::Full,
        Some(Presence::ReadOnly { .. }) => room == Room::ReadOnly,
        Some(Presence::ShuttingDown { .. }) => room == Room::ShuttingDown,
        Some(Presence::Disconnected { .. } | Presence::Unreachable { .. }) | None => false,
    }
}

/// A restore can lower the format level, whose rules may then refuse what an agent already runs. That agent
/// must retry until the upgrade is finalized: the ledger's own refusal would make it exit.
fn refusal_until_finalized(state: &State, hello: &Hello) -> Option<SessionRefusal> {
    let waits = (state.offers).needs_newest_level(
        hello,
        state.level(),
        state.incarnation(),
        state.origin(),
    );
    let level = FormatLevel::of_agent(&hello.info.version);
    waits.then_some(match level.supports(Feature::RestoreRecovery) {
        true => SessionRefusal::NotFinalized,
        false => SessionRefusal::Unavailable,
    })
}

/// The epoch in which this master may command the agent, if the ledger assigns it the session.
fn session_epoch(replica: &Replica, agent: AgentId) -> Option<Epoch> {
    let row = replica.state.offers.agent(agent)?;
    let ours = row.presence.master() == Some(replica.config.node);
    (ours || replica.config.bugs.has(Bug::IgnoreSessions)).then_some(row.epoch)
}

pub(crate) fn submit_close(
    replica: &mut Replica,
    agent: AgentId,
    epoch: Epoch,
    restarting: Option<Duration>,
) {
    let command = OffersCommand::SessionClosed {
        agent,
        epoch,
        restarting,
    };
    replica.submit_fact(LedgerCommand::Offers(command));
}

/// How many of these updates fit in one command. The raw status of an executor counts by its length.
fn batch_len(updates: &[StatusUpdate]) -> usize {
    let mut room = UPDATE_BYTES_PER_COMMAND;
    let fits = |update: &&StatusUpdate| {
        let Source::Told(told) = update.source.without_pid() else {
            return true;
        };
        let fits = room > 0;
        room = room.saturating_sub(told.raw.len());
        fits
    };
    let fitting = updates.iter().take(UPDATES_PER_COMMAND).take_while(fits);
    let count = fitting.count();
    // Commands can overtake each other, and the ledger ignores an update that is older than one that it has.
    let is_boundary = |at: &usize| {
        updates
            .get(*at)
            .is_none_or(|it| it.task != updates[at - 1].task)
    };
    (1..=count).rfind(is_boundary).unwrap_or(count)
}
