//! The agent sessions that this master holds: registration, commands and status updates.
//!
//! Commands are level-triggered: the ledger's desired state is compared with the tasks that the agent knows, and only
//! the difference is sent.

pub(crate) mod connections;
pub(crate) mod dependencies;
pub(crate) mod files;
pub(crate) mod protocols;
mod relay;
pub(crate) mod run_starts;
pub(crate) mod site_plans;
mod site_reports;
mod trash;

use std::sync::Arc;
use std::time::Duration;

use shoal_api::session::{AgentMessage, Hello, MasterMessage, SessionRefusal};
use shoal_api::trash::VolumeKey;
use shoal_api::{
    AgentId, Epoch, Fence, FormatLevel, Plant, Room, Source, StatusUpdate, TaskKey, Terms,
};
use shoal_offers::{Desired, Lent, OffersCommand, Presence, Refusal};

use self::connections::{Due, Known, Phase};
use crate::input::{Conn, Output};
use crate::ledger::compat::level1;
use crate::ledger::state::{LedgerCommand, Outcome};
use crate::limits::{SESSIONS, UPDATE_BYTES_PER_COMMAND, UPDATES_PER_COMMAND};
use crate::master::Master;
use crate::peer::Via;
use crate::replication::proposals::Waiter;

/// The longest lease extension that an agent gets for a planned restart. Ours.
const RESTART_MOST: Duration = Duration::from_secs(60);

/// How many of these updates fit in one command. The raw status of an executor counts by its length.
fn few(updates: &[StatusUpdate]) -> usize {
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

impl Master {
    pub(crate) fn tell_agent(&mut self, conn: Conn, message: MasterMessage) {
        self.outputs.push_back(Output::ToAgent { conn, message });
    }

    /// The fence of a command that is sent at this moment.
    pub(crate) fn fence(&self, epoch: Epoch) -> Fence {
        Fence {
            incarnation: self.state.incarnation(),
            epoch,
            index: self.quorum.applied(),
        }
    }

    pub(crate) fn agent_says(&mut self, conn: Conn, message: AgentMessage) {
        if let AgentMessage::Hello(hello) = message {
            self.agent_dials(conn, hello);
            return;
        }
        let Some(session) = self.sessions.heard(conn, &message, self.now) else {
            self.outputs.push_back(Output::CloseSession(conn));
            return;
        };
        let Phase::Open { agent, epoch } = session.phase else {
            return;
        };
        match message {
            AgentMessage::Hello(_) => unreachable!("hellos were taken above"),
            AgentMessage::Update(update) => self.queue_updates(conn, agent, epoch, [update]),
            AgentMessage::Updates(updates) => self.queue_updates(conn, agent, epoch, updates),
            AgentMessage::Pong => {}
            // The agent has seen a newer session, so this one is obsolete.
            AgentMessage::Stale { .. } => self.drop_session(conn),
            AgentMessage::Restarting { back_within } => {
                self.sessions.remove(conn);
                self.submit_close(agent, epoch, Some(back_within.min(RESTART_MOST)));
                self.outputs.push_back(Output::CloseSession(conn));
            }
            AgentMessage::FilePiece { request, piece } => {
                self.file_piece_from(agent, request, piece)
            }
            AgentMessage::Words(words) => self.say_to_framework(Via::Here, agent, words),
            AgentMessage::Override(bytes) => self.override_reported(agent, &bytes),
            AgentMessage::Generations(bytes) => self.generations_reported(agent, bytes),
            AgentMessage::SitePlanHeld(version) => self.plans.subscribe(conn, &version),
            AgentMessage::VolumeTrashed(volume) => self.volume_trashed(agent, volume),
            // The agent repeats this report with every pong.
            AgentMessage::Room(room) if self.knows_room(agent, room) => {}
            AgentMessage::Room(room) => {
                let command = OffersCommand::Room { agent, epoch, room };
                self.submit_repeated(LedgerCommand::Offers(command));
            }
            // It repeats this one too.
            AgentMessage::Lends { resources } if self.state.offers.lends(agent, &resources) => {}
            AgentMessage::Lends { resources } => {
                let command = OffersCommand::Lends(Lent {
                    agent,
                    epoch,
                    resources,
                });
                self.submit_repeated(LedgerCommand::Offers(command));
            }
        }
    }

    fn queue_updates(
        &mut self,
        conn: Conn,
        agent: AgentId,
        epoch: Epoch,
        updates: impl IntoIterator<Item = StatusUpdate> + AsRef<[StatusUpdate]>,
    ) {
        self.note_starts(conn, agent, updates.as_ref());
        let queue = self.updates.entry((agent, epoch)).or_default();
        for mut update in updates {
            if level1::stores_no_pids(self.state.level()) {
                update.source = update.source.without_pid();
            }
            queue.push(update);
        }
    }

    fn knows_room(&self, agent: AgentId, room: Room) -> bool {
        match self.state.offers.agent(agent).map(|row| row.presence) {
            Some(Presence::Connected { .. }) => room == Room::Free,
            Some(Presence::Full { .. }) => room == Room::Full,
            Some(Presence::ReadOnly { .. }) => room == Room::ReadOnly,
            Some(Presence::ShuttingDown { .. }) => room == Room::ShuttingDown,
            Some(Presence::Disconnected { .. } | Presence::Unreachable { .. }) | None => false,
        }
    }

    fn agent_dials(&mut self, conn: Conn, hello: Box<Hello>) {
        let refusal = if self.sessions.len() >= SESSIONS
            || !self.is_known()
            || self.status.leader.is_none()
            || self.stands_aside()
            || hello.agent.is_some_and(|agent| self.has_overdue_start(agent))
            // A session needs the incarnation, the origin of ids and the format level, which the bootstrap sets.
            || self.state.charter.identity().is_none()
            // The agent follows a newer incarnation: this master is obsolete, or has yet to apply it.
            || (hello.cluster == Some(self.config.cluster)
                && hello.fence.incarnation > self.state.incarnation())
        {
            Some(SessionRefusal::Unavailable)
        } else if let Some(theirs) = hello
            .cluster
            .filter(|theirs| *theirs != self.config.cluster)
        {
            Some(SessionRefusal::OtherCluster {
                theirs,
                ours: self.config.cluster,
            })
        } else if hello.info.is_confined() && self.state.level() == FormatLevel::FIRST {
            let why = "remote sites need format level 2; run `shoal upgrade finalize` first";
            Some(SessionRefusal::Invalid(why.into()))
        } else if hello.tasks.iter().all(|report| report.state.is_terminal())
            && self.state.offers.must_wait(&hello, self.state.level())
        {
            // The agent has no task to kill, so a refusal by a lagging replica is harmless and saves a log entry.
            Some(SessionRefusal::MachineDown)
        } else {
            self.refusal_until_finalized(&hello)
        };
        if let Some(refusal) = refusal {
            self.tell_agent(conn, MasterMessage::Refused(refusal));
            self.outputs.push_back(Output::CloseSession(conn));
            return;
        }
        let mut known = Known::default();
        for report in &hello.tasks {
            known.insert(&report.assignment.key);
        }
        if !self.sessions.begin(conn, &hello.info, known, self.now) {
            self.stats.bad_messages += 1;
            self.drop_session(conn);
            return;
        }
        for report in &hello.tasks {
            self.note_starts(conn, report.assignment.agent, &report.updates);
        }
        let command = OffersCommand::SessionOpened {
            hello,
            master: self.config.node,
        };
        self.submit(LedgerCommand::Offers(command), Waiter::Session(conn));
    }

    /// A restore can lower the format level, whose rules may then refuse what an agent already runs. That agent
    /// must retry until the upgrade is finalized: the ledger's own refusal would make it exit.
    fn refusal_until_finalized(&self, hello: &Hello) -> Option<SessionRefusal> {
        let state = &self.state;
        let waits = (state.offers).needs_newest_level(
            hello,
            state.level(),
            state.incarnation(),
            state.origin(),
        );
        waits.then(
            || match FormatLevel::of_agent(&hello.info.version) >= FormatLevel(3) {
                true => SessionRefusal::NotFinalized,
                false => SessionRefusal::Unavailable,
            },
        )
    }

    pub(crate) fn refuse_session(&mut self, conn: Conn, refusal: SessionRefusal) {
        self.sessions.remove(conn);
        self.tell_agent(conn, MasterMessage::Refused(refusal));
        self.outputs.push_back(Output::CloseSession(conn));
    }

    pub(crate) fn session_settled(&mut self, conn: Conn, outcome: Outcome) {
        if let Outcome::Offers(Ok(shoal_offers::Outcome::Session { agent, epoch })) = outcome {
            return self.session_opened(conn, agent, epoch);
        }
        let refusal = match outcome.into_offers_refusal() {
            Some(Refusal::Session(refusal)) => refusal,
            // The limit may clear, so the agent should retry.
            Some(Refusal::TooMany { .. }) | None => SessionRefusal::Unavailable,
            Some(refusal) => SessionRefusal::Invalid(Arc::from(refusal.to_string())),
        };
        self.refuse_session(conn, refusal);
    }

    fn session_opened(&mut self, conn: Conn, agent: AgentId, epoch: Epoch) {
        if self.sessions.get(conn).is_none() {
            // The connection closed before the session was committed.
            self.submit_close(agent, epoch, None);
            return;
        }
        if let Some(older) = self.sessions.opened(conn, agent, epoch) {
            self.sessions.remove(older);
            self.outputs.push_back(Output::CloseSession(older));
        }
        let fence = self.fence(epoch);
        let cluster = self.config.cluster;
        self.tell_agent(
            conn,
            MasterMessage::Welcome {
                cluster,
                agent,
                fence,
            },
        );
        self.send_dependencies(agent, epoch);
        for desired in Vec::from_iter(self.state.offers.desired(agent)) {
            self.want(agent, epoch, desired);
        }
        self.forget_unknown(conn, agent, epoch);
        self.resend_trash_moves(conn);
    }

    /// Lets the agent forget the reported tasks that the ledger has removed.
    fn forget_unknown(&mut self, conn: Conn, agent: AgentId, epoch: Epoch) {
        let Some(session) = self.sessions.get(conn) else {
            return;
        };
        let gone: Vec<Desired> = session
            .known
            .iter()
            .filter(|key| self.state.offers.task(key).is_none())
            .map(|key| Desired::Forget(key.clone()))
            .collect();
        for desired in gone {
            self.want(agent, epoch, desired);
        }
    }

    /// Sends the commands for tasks whose desired state has changed.
    pub(crate) fn command_agent(&mut self, agent: AgentId, tasks: &[TaskKey]) {
        // Most agents are connected to other masters, and this check is cheaper than a lookup in the ledger.
        if self.sessions.conn_of(agent).is_none() {
            return;
        }
        let Some(epoch) = self.commanded(agent) else {
            return;
        };
        for key in tasks {
            if let Some(desired) = self.state.offers.desired_of(agent, key) {
                self.want(agent, epoch, desired);
            }
        }
    }

    /// The epoch in which this master may command the agent, if the ledger assigns it the session.
    pub(crate) fn commanded(&self, agent: AgentId) -> Option<Epoch> {
        let row = self.state.offers.agent(agent)?;
        let ours = row.presence.master() == Some(self.config.node);
        (ours || self.config.plants.has(Plant::IgnoreSessions)).then_some(row.epoch)
    }

    fn want(&mut self, agent: AgentId, epoch: Epoch, desired: Desired) {
        let fence = self.fence(epoch);
        let Some((conn, session)) = self.sessions.of(agent, epoch) else {
            return;
        };
        let message = match desired {
            Desired::Run(assignment) => {
                if !session.known.insert(&assignment.key) {
                    return;
                }
                session.ask(self.now);
                self.send_dependencies_of(&assignment, epoch);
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
                    self.tell_agent(conn, MasterMessage::Launch { fence, assignment });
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
        self.tell_agent(conn, message);
    }

    /// Has the agent delete a destroyed volume. If the session breaks first, the data stays on disk, but no later
    /// volume exposes it. The volume of a removed service moves to the trash.
    pub(crate) fn remove_volume(&mut self, agent: AgentId, terms: Arc<Terms>) {
        let (moves, key) = (
            &self.state.services.volumes.trash,
            terms.volume().map(VolumeKey::of),
        );
        if let Some(volume) = key.and_then(|key| moves.pending_for(agent, key)) {
            return self.trash_volume(agent, volume);
        }
        let Some(epoch) = self.commanded(agent) else {
            return;
        };
        let fence = self.fence(epoch);
        if let Some((conn, _)) = self.sessions.of(agent, epoch) {
            self.tell_agent(conn, MasterMessage::RemoveVolume { fence, terms });
        }
    }

    pub(crate) fn update_durable(&mut self, agent: AgentId, task: TaskKey, sequence: u64) {
        let Some(conn) = self.sessions.conn_of(agent) else {
            return;
        };
        // A confirmation covers all earlier updates of its task.
        if let Some(Output::ToAgent { conn: to, message }) = self.outputs.back_mut()
            && let MasterMessage::UpdateDurable {
                task: last,
                sequence: highest,
            } = message
            && (*to, &*last) == (conn, &task)
        {
            *highest = sequence.max(*highest);
            return;
        }
        self.tell_agent(conn, MasterMessage::UpdateDurable { task, sequence });
    }

    /// Submits the status updates received since the last poll, batched by session.
    pub(crate) fn flush_updates(&mut self) {
        for ((agent, epoch), mut updates) in std::mem::take(&mut self.updates) {
            while !updates.is_empty() {
                let rest = updates.split_off(few(&updates));
                let command = OffersCommand::TaskStatus {
                    agent,
                    epoch,
                    updates,
                };
                self.submit_repeated(LedgerCommand::Offers(command));
                updates = rest;
            }
        }
    }

    /// Closes the agent's connection unless the ledger still has its session.
    pub(crate) fn session_changed(&mut self, agent: AgentId) {
        let Some(conn) = self.sessions.conn_of(agent) else {
            return;
        };
        let Some(Phase::Open { epoch, .. }) = self.sessions.get(conn).map(|session| session.phase)
        else {
            return;
        };
        let over = self.commanded(agent) != Some(epoch);
        if over && !self.config.plants.has(Plant::IgnoreSessions) {
            self.sessions.remove(conn);
            self.outputs.push_back(Output::CloseSession(conn));
        }
    }

    /// Reconciles all sessions with the ledger after a snapshot has replaced it.
    pub(crate) fn check_sessions(&mut self) {
        let open: Vec<(AgentId, Conn)> = self.sessions.open().collect();
        for (agent, _) in open {
            self.session_changed(agent);
            if let Some(epoch) = self.commanded(agent) {
                for desired in Vec::from_iter(self.state.offers.desired(agent)) {
                    self.want(agent, epoch, desired);
                }
            }
        }
    }

    pub(crate) fn session_closed(&mut self, conn: Conn) {
        if let Some((agent, epoch)) = self.sessions.close(conn, self.now) {
            self.submit_close(agent, epoch, None);
        }
    }

    pub(crate) fn submit_close(
        &mut self,
        agent: AgentId,
        epoch: Epoch,
        restarting: Option<Duration>,
    ) {
        let command = OffersCommand::SessionClosed {
            agent,
            epoch,
            restarting,
        };
        self.submit(LedgerCommand::Offers(command), Waiter::Fact);
    }

    pub(crate) fn drop_session(&mut self, conn: Conn) {
        self.session_closed(conn);
        self.outputs.push_back(Output::CloseSession(conn));
    }

    pub(crate) fn keep_sessions(&mut self) {
        for (agent, epoch) in self.sessions.take_due_closes(self.now) {
            // After a successful redirect, the ledger has a newer session.
            if self.commanded(agent) == Some(epoch) {
                self.submit_close(agent, epoch, None);
            }
        }
        let members = &self.members;
        let due = self.sessions.due(self.now, |node| members.status(node));
        for due in due {
            match due {
                Due::Ping(conn) => {
                    self.tell_agent(conn, MasterMessage::Ping);
                    self.resend_trash_moves(conn);
                }
                Due::Silent(conn) => self.drop_session(conn),
            }
        }
    }
}
