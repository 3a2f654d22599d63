//! Performs the handshake with a master, and executes its commands unless their fence is stale.

use std::sync::Arc;

use shoal_api::session::{AgentMessage, Hello, MasterMessage, SessionRefusal};
use shoal_api::trash::{Disposal, OwnedVolume};
use shoal_api::{AgentId, Bug, ClusterId, Fence, HostPort, Room, TaskKey, Terms};

use crate::agent::{Agent, Keeper};
use crate::checkpoint::{Record, StoredTask};
use crate::io::{ConnectionId, Output, SessionChange};
use crate::offline::overrides::report_overrides;
use crate::offline::volumes::is_claimed;
use crate::session::SentHello;
use crate::tasks::Notice;

impl Agent {
    pub(crate) fn connected(&mut self, connection: ConnectionId) {
        let ours = self.session.is_opening(connection) && self.session.sent_hello().is_none();
        if !ours || self.stopping {
            return self.io.emit(Output::Close { connection });
        }
        if let Some(old) = self.session.connection() {
            self.io.emit(Output::Close { connection: old });
            self.session_closed("the agent is switching to another master");
        }
        let is_overridden = |it: &TaskKey| self.followers.override_for(&self.site, it).is_some();
        let (store, was_down) = (&self.store, self.was_taken_down);
        let (tasks, updates) = self.status.task_reports(store, was_down, is_overridden);
        let has_dead_tasks = self.tasks.reports_dead_tasks(&self.store, &tasks);
        let hello = Hello {
            info: self.config.info.clone(),
            generation: self.config.generation,
            number: connection.0,
            cluster: self.store.bound.map(|(cluster, _)| cluster),
            agent: self.store.bound.map(|(_, agent)| agent),
            fence: self.store.fence,
            tasks,
        };
        let sent = SentHello {
            updates,
            has_dead_tasks,
        };
        self.session.send_hello(&mut self.io, hello, sent);
    }

    pub(crate) fn disconnected(&mut self, connection: ConnectionId, why: &str) {
        if self.session.connection() == Some(connection) {
            self.session_closed(why);
            self.session.dial(&mut self.io);
        } else if self.session.is_opening(connection) {
            self.session.attempt_failed(&mut self.io);
        }
    }

    pub(crate) fn room_changed(&mut self, room: Room) {
        if self.room != room {
            self.room = room;
            self.report_room();
            self.evaluate_jobs();
        }
    }

    /// Whether the agent can start tasks, or why not.
    pub(crate) fn admission(&self) -> Room {
        match self.is_shutting_down() {
            true => Room::ShuttingDown,
            false => self.room,
        }
    }

    pub(crate) fn report_room(&mut self) {
        let room = self.admission();
        self.session.report_room(&mut self.io, room);
    }

    fn session_closed(&mut self, why: &str) {
        self.session.closed(&mut self.io, why);
        self.interim.session_closed(self.io.now);
        self.status.pause(&mut self.io);
    }

    /// Closes the open session, and dials another master.
    pub(crate) fn abandon_session(&mut self, why: &str) {
        if let Some(connection) = self.session.connection() {
            self.io.emit(Output::Close { connection });
            self.disconnected(connection, why);
        }
    }

    pub(crate) fn message(&mut self, connection: ConnectionId, message: MasterMessage) {
        if self.stopping {
            return;
        }
        if self.session.is_opening(connection) {
            return self.handshake_message(connection, message);
        }
        if self.session.connection() != Some(connection) {
            self.io.counters.ignored += 1;
            return;
        }
        self.session.keep_alive(&mut self.io);
        self.command(connection, message);
    }

    /// A message in the open session.
    fn command(&mut self, connection: ConnectionId, message: MasterMessage) {
        match message {
            MasterMessage::Launch { fence, .. }
            | MasterMessage::Kill { fence, .. }
            | MasterMessage::KillAloud { fence, .. }
            | MasterMessage::Forget { fence, .. }
            | MasterMessage::RemoveVolume { fence, .. }
            | MasterMessage::SitePlan { fence, .. }
            | MasterMessage::SitePlanUpdate { fence, .. }
            | MasterMessage::Dependencies { fence, .. }
            | MasterMessage::TrashVolume { fence, .. }
            | MasterMessage::TrashDiverged { fence, .. }
                if !self.check_fence(connection, fence) => {}
            MasterMessage::Welcome { .. } | MasterMessage::Refused(_) => {
                self.io.counters.ignored += 1
            }
            MasterMessage::Launch { fence, assignment } => {
                // Below level 3 the master would answer a refusal with another launch. It handles this one as lost.
                if !self.is_shutting_down() {
                    self.launch_or_defer(fence, assignment);
                }
            }
            MasterMessage::Kill { fence, task, grace } => {
                self.kill(fence, &task, grace, Notice::Terminal)
            }
            MasterMessage::KillAloud { fence, task, grace } => {
                self.kill(fence, &task, grace, Notice::Killing)
            }
            MasterMessage::Forget { fence, task } => self.forget(fence, &task),
            MasterMessage::UpdateDurable { task, sequence } => self.update_durable(&task, sequence),
            MasterMessage::Ping => {
                self.io.send(connection, AgentMessage::Pong);
                // A former leader may have lost these reports.
                self.report_room();
                self.revocable.report(&self.session, &mut self.io);
                report_overrides(&self.session, &self.site, &mut self.io);
                self.volumes.report_again();
            }
            MasterMessage::Move { peer } => self.session.dial_to(&mut self.io, peer),
            MasterMessage::ReadFile(read) => {
                self.session
                    .read_file(&self.store, &mut self.io, connection, read)
            }
            MasterMessage::Words(words) => self.executors.forward_message(&mut self.io, words),
            MasterMessage::OpenTunnel(tunnel) => self.io.emit(Output::OpenTunnel(tunnel)),
            MasterMessage::RemoveVolume { terms, .. } => {
                if self.may_destroy(&terms) {
                    self.io.emit(Output::RemoveVolume { terms });
                }
            }
            MasterMessage::SitePlan { fence, plan } => self.take_site_plan(fence, plan),
            MasterMessage::SitePlanUpdate { fence, update } => {
                let io = &mut self.io;
                if let Some(plan) = self.plan_feed.apply(io, connection, fence, update) {
                    self.take_site_plan(fence, plan);
                }
            }
            MasterMessage::LeasesGranted(granted) => self.leases_granted(&granted),
            MasterMessage::Dependencies { graph, .. } => self.store_dependencies(graph),
            MasterMessage::TrashVolume { volume, .. } => self.trash(volume, Disposal::Removed),
            MasterMessage::TrashDiverged { volume, .. } => self.trash(volume, Disposal::Diverged),
        }
    }

    /// Whether a command's fence is current. Answers `Stale` if it is not.
    fn check_fence(&mut self, connection: ConnectionId, fence: Fence) -> bool {
        let highest = self.store.fence;
        let bugs = self.config.bugs;
        let position = |fence: Fence| (fence.epoch, fence.index);
        if fence >= highest
            || bugs.has(Bug::IgnoreFences)
            || (bugs.has(Bug::IgnoreIncarnations) && position(fence) >= position(highest))
        {
            return true;
        }
        self.io.counters.stale += 1;
        self.io
            .send(connection, AgentMessage::Stale { fence: highest });
        false
    }

    /// A message on the connection that is being opened.
    fn handshake_message(&mut self, connection: ConnectionId, message: MasterMessage) {
        let sent_hello = self.session.sent_hello().is_some();
        match message {
            MasterMessage::Welcome {
                cluster,
                agent,
                fence,
            } if sent_hello => self.welcomed(connection, cluster, agent, fence),
            MasterMessage::Refused(refusal) => self.refused(connection, refusal),
            MasterMessage::Ping => self.io.send(connection, AgentMessage::Pong),
            MasterMessage::Welcome { .. }
            | MasterMessage::Launch { .. }
            | MasterMessage::Kill { .. }
            | MasterMessage::KillAloud { .. }
            | MasterMessage::UpdateDurable { .. }
            | MasterMessage::Forget { .. }
            | MasterMessage::Move { .. }
            | MasterMessage::ReadFile(_)
            | MasterMessage::Words(_)
            | MasterMessage::OpenTunnel(_)
            | MasterMessage::SitePlan { .. }
            | MasterMessage::SitePlanUpdate { .. }
            | MasterMessage::TrashVolume { .. }
            | MasterMessage::TrashDiverged { .. }
            | MasterMessage::Dependencies { .. }
            | MasterMessage::LeasesGranted(_)
            | MasterMessage::RemoveVolume { .. } => {
                self.io.counters.ignored += 1;
                self.session.abort_attempt(&mut self.io);
            }
        }
    }

    fn welcomed(
        &mut self,
        connection: ConnectionId,
        cluster: ClusterId,
        agent: AgentId,
        fence: Fence,
    ) {
        let foreign = self.store.bound.is_some_and(|(ours, _)| ours != cluster);
        if foreign || !self.check_fence(connection, fence) {
            return self.session.abort_attempt(&mut self.io);
        }
        if self.store.bound != Some((cluster, agent)) {
            self.record(Record::Bound { cluster, agent });
        }
        self.record(Record::Fenced(fence));
        self.was_taken_down = false;
        self.master_leases.session_opened();
        let reported = self.session.opened(&mut self.io, cluster, agent).updates;
        self.report_room();
        self.revocable.report(&self.session, &mut self.io);
        report_overrides(&self.session, &self.site, &mut self.io);
        self.plan_feed
            .subscribe(&self.config, &mut self.io, connection);
        self.status
            .resume(&self.store, &mut self.io, connection, &reported);
    }

    fn refused(&mut self, connection: ConnectionId, refusal: SessionRefusal) {
        self.io.emit(Output::Close { connection });
        let hello = self.session.sent_hello();
        let reported_dead = hello.is_some_and(|it| it.has_dead_tasks);
        match &refusal {
            // The next hello reports that those tasks have ended.
            SessionRefusal::ResourcesShrunk(_) if reported_dead => {
                // Only a master knows the reservations that they compete with, so all are given up.
                let (_, dormant) = self.tasks.holdings(&self.store);
                dormant.keys().for_each(|owner| self.shed(owner));
            }
            SessionRefusal::Unavailable
            | SessionRefusal::Superseded(_)
            | SessionRefusal::NotFinalized => {
                self.io
                    .emit(Output::Session(SessionChange::Refused(refusal)));
            }
            SessionRefusal::OtherCluster { .. }
            | SessionRefusal::ResourcesShrunk(_)
            | SessionRefusal::Invalid(_) => self.io.emit(Output::Fatal(refusal)),
            SessionRefusal::Gone(_) => {
                self.session.mark_gone(refusal.clone());
                self.kill_all(refusal);
            }
            SessionRefusal::MachineDown => {
                self.was_taken_down = true;
                self.kill_all(refusal);
            }
        }
        self.session.attempt_failed(&mut self.io);
    }

    /// Treats an eviction like being marked gone, once the keeper has reported which tasks run.
    pub(crate) fn leave_if_evicted(&mut self) {
        if self.evicted && self.session.gone().is_none() && self.keeper != Keeper::Unlisted {
            let refusal = SessionRefusal::Invalid(Arc::from("its node was evicted"));
            self.session.mark_gone(refusal.clone());
            self.kill_all(refusal);
        }
    }

    /// Reports a refusal, and kills every task with its own grace period.
    fn kill_all(&mut self, refusal: SessionRefusal) {
        self.io
            .emit(Output::Session(SessionChange::Refused(refusal)));
        let running = self.store.tasks.iter().filter(|(_, task)| !task.is_ended());
        let running: Vec<TaskKey> = running.map(|(key, _)| key.clone()).collect();
        for task in running {
            self.kill(self.store.fence, &task, None, Notice::Terminal);
        }
    }

    /// Whether a volume's data may be removed: every task that uses it has ended.
    fn may_destroy(&mut self, terms: &Terms) -> bool {
        let Some(gone) = terms.volume() else {
            return false;
        };
        let uses = |task: &StoredTask| {
            task.spec().volume_terms().any(|terms| {
                let volume = terms.volume();
                volume.is_some_and(|v| (&v.id, v.created) == (&gone.id, gone.created))
            })
        };
        let mut tasks = self.store.tasks.values();
        if tasks.any(|task| !task.is_ended() && uses(task))
            || is_claimed(&self.config, &self.site, terms)
        {
            self.io.counters.ignored += 1;
            return false;
        }
        self.drop_definitions_with(terms);
        true
    }

    fn trash(&mut self, volume: Box<OwnedVolume>, disposal: Disposal) {
        if self.may_destroy(&volume.terms) {
            self.io.emit(Output::TrashVolume(volume, disposal));
        }
    }

    pub(crate) fn set_masters(&mut self, masters: Vec<HostPort>) {
        if self.session.set_masters(&mut self.io, masters) {
            self.abandon_session("other members report the master as failed");
        }
    }
}
