//! Performs the handshake with a master, and executes its commands.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::session::{
    AgentMessage, FileError, FilePiece, FileRead, Hello, MasterMessage, SessionRefusal, TaskReport,
};
use shoal_api::site::{REMOTE_DIAL, REMOTE_SILENCE};
use shoal_api::task::Assignment;
use shoal_api::trash::{Disposal, OwnedVolume, VolumeKey};
use shoal_api::{
    AgentId, ClusterId, Fence, HostPort, Plant, Room, Source, TaskKey, TaskSpec, TaskState, Terms,
    limits as words,
};
use shoal_lanes::worker::is_lane_task;

use crate::agent::lifecycle::Saying;
use crate::agent::{Agent, Keeper};
use crate::checkpoint::{Record, Standing};
use crate::io::{ConnectionId, Output, SessionChange, Timer};
use crate::limits;

/// The connection to a master.
///
/// # Invariants
/// - At most one session is open, and at most one is being opened.
/// - None is open between a hello and its answer. The hello must still be accurate when the ledger applies it, so the
///   agent accepts no command and sends no update meanwhile.
#[derive(Clone, Debug, Default)]
pub(crate) struct Session {
    masters: Vec<HostPort>,
    /// The position in the dialling order that is tried next.
    next: usize,
    /// Attempts that failed since the last session opened.
    failures: usize,
    last: u64,
    open: Option<ConnectionId>,
    /// The master of the latest session.
    holder: Option<HostPort>,
    /// Whether the agent has reported in this session that it cannot start tasks.
    told_room: bool,
    /// Whether a master has refused a session since the last one, because the machine was down for maintenance.
    was_taken_down: bool,
    attempt: Option<Attempt>,
}

#[derive(Clone, Debug)]
struct Attempt {
    connection: ConnectionId,
    to: HostPort,
    /// What the hello reported, once it is sent: the highest update of each task with any.
    reported: Option<Vec<(TaskKey, u64)>>,
    /// Whether the hello claimed resources for a task without a process.
    reported_dead: bool,
}

impl Session {
    /// The connection of the open session.
    pub fn open(&self) -> Option<ConnectionId> {
        self.open
    }
}

impl Agent {
    pub(crate) fn masters_known(&mut self, masters: Vec<HostPort>) {
        if masters == self.session.masters {
            return;
        }
        let before = std::mem::replace(&mut self.session.masters, masters);
        self.session.next = 0;
        self.session.failures = 0;
        let known = &self.session.masters;
        let is_gone =
            |at: &HostPort| before.contains(at) && !known.contains(at) && !known.is_empty();
        // A master that froze or lost power does not break the connection, and the silence timeout is slow.
        if let Some(connection) = self.session.open
            && self.session.holder.as_ref().is_some_and(is_gone)
        {
            self.io.emit(Output::Close { connection });
            self.session_lost("other members report the master as failed");
            return;
        }
        self.dial_soon();
    }

    /// Chooses between the time for an agent near the masters and that for one in a remote site.
    fn by_link(&self, near: Duration, remote: Duration) -> Duration {
        match self.config.info.is_confined() {
            true => remote,
            false => near,
        }
    }

    /// Dials at once if there is no session and none is being opened.
    pub(crate) fn dial_soon(&mut self) {
        if self.session.open.is_none() && self.session.attempt.is_none() {
            self.dial();
        }
    }

    /// Dials the next master.
    pub(crate) fn dial(&mut self) {
        let idle = self.session.open.is_none() && self.session.attempt.is_none();
        let wants = !self.is_stopping() && self.gone.is_none();
        if !idle || !wants || self.keeper == Keeper::Unheard {
            return;
        }
        let mut masters: Vec<&HostPort> = self.session.masters.iter().collect();
        // The master of the lost session may be unreachable, and would cost a timeout. A remote site usually loses
        // its uplink instead, and may have a route to only that master.
        if !self.config.info.is_confined() {
            masters.sort_by_key(|at| self.session.holder.as_ref() == Some(at));
        }
        let Some(&to) = masters.get(self.session.next % masters.len().max(1)) else {
            return;
        };
        let to = to.clone();
        self.session.next += 1;
        self.dial_to(to);
    }

    fn dial_to(&mut self, to: HostPort) {
        self.io.timers.stop(&Timer::Dial);
        self.session.last += 1;
        let connection = ConnectionId(self.session.last);
        self.session.attempt = Some(Attempt {
            connection,
            to: to.clone(),
            reported: None,
            reported_dead: false,
        });
        let deadline = self.io.now + self.by_link(limits::DIAL_TIMEOUT, REMOTE_DIAL);
        self.io.timers.set(Timer::Attempt, deadline);
        self.io.counters.dials += 1;
        self.io.emit(Output::Dial { connection, to });
    }

    /// Schedules the next attempt after a failure: at once within a round of all masters, and with backoff between
    /// rounds.
    fn dial_later(&mut self) {
        if self.session.open.is_some() || self.gone.is_some() {
            return;
        }
        let masters = self.session.masters.len().max(1);
        self.session.failures += 1;
        let rounds = self.session.failures / masters;
        if !self.session.failures.is_multiple_of(masters) {
            self.io.timers.set(Timer::Dial, self.io.now);
            return;
        }
        let doublings = u32::try_from(rounds - 1).unwrap_or(u32::MAX).min(16);
        let longest = self.by_link(limits::REDIAL_MAX, limits::REMOTE_REDIAL_MAX);
        let wait = (limits::REDIAL_FIRST * 2_u32.pow(doublings)).min(longest);
        // Jitter spreads the reconnects of a failed master's agents.
        let half = u64::try_from(wait.as_nanos() / 2).expect("the wait is bounded");
        let jitter = Duration::from_nanos(self.dial_dice.below(half + 1));
        self.io.schedule(Timer::Dial, wait / 2 + jitter);
    }

    pub(crate) fn connected(&mut self, connection: ConnectionId) {
        let ours = self
            .session
            .attempt
            .as_ref()
            .is_some_and(|a| a.connection == connection && a.reported.is_none());
        if !ours || self.is_stopping() {
            self.io.emit(Output::Close { connection });
            return;
        }
        if let Some(old) = self.session.open {
            self.io.emit(Output::Close { connection: old });
            self.session_closed("the agent is switching to another master");
        }
        let (tasks, reported) = self.report();
        let reported_dead = self.reports_dead_tasks(&tasks);
        let hello = Hello {
            info: self.config.info.clone(),
            generation: self.config.generation,
            number: connection.0,
            cluster: self.store.bound.map(|(cluster, _)| cluster),
            agent: self.store.bound.map(|(_, agent)| agent),
            fence: self.store.fence,
            tasks,
        };
        let attempt = self.session.attempt.as_mut().expect("checked above");
        attempt.reported = Some(reported);
        attempt.reported_dead = reported_dead;
        self.io
            .send(connection, AgentMessage::Hello(Box::new(hello)));
        let deadline = self.io.now + self.by_link(limits::WELCOME_TIMEOUT, REMOTE_SILENCE);
        self.io.timers.set(Timer::Attempt, deadline);
    }

    /// The task reports of a hello, and the highest pending update of each task that they include.
    fn report(&mut self) -> (Vec<TaskReport>, Vec<(TaskKey, u64)>) {
        let keys: Vec<TaskKey> = self.store.tasks.keys().cloned().collect();
        let mut tasks = Vec::with_capacity(keys.len());
        let mut reported = Vec::new();
        let mut raw_bytes = 0;
        for key in keys {
            let written = self.written_sequence(&key);
            let standing = &self.store[&key];
            if standing.spec().local_run().is_some() || is_lane_task(&key) || key.is_interim() {
                continue;
            }
            let mut updates = Vec::new();
            for update in standing.pending.iter().filter(|u| u.sequence <= written) {
                // Updates from executors can be large. The rest are sent individually after the welcome.
                if let Source::Told(told) = &update.source {
                    raw_bytes += told.raw.len();
                    if raw_bytes > limits::HELLO_RAW_BYTES {
                        break;
                    }
                }
                // A local job can have many pending reports.
                if updates.len() >= limits::UPDATES_PER_TASK {
                    break;
                }
                updates.push(update.clone());
            }
            // A launch that is not on disk yet runs once it is, so the hello must include it.
            let latest = match self.session.was_taken_down {
                // Masters refuse the session until every task has ended, and that update may not fit into a hello.
                true => (standing.pending.iter()).rfind(|update| update.sequence <= written),
                false => updates.last(),
            };
            let latest = latest.or(standing.durable.as_ref());
            let state = latest.map_or(TaskState::Staging, |latest| latest.state);
            if let Some(last) = updates.last() {
                reported.push((key, last.sequence));
            } else {
                // A restored ledger lacks a job's progress, or a suspension. Any other ledger ignores the repeated update.
                let is_overridden = self.override_for(&key).is_some();
                let last = standing.durable.iter();
                updates.extend(
                    last.filter(|it| is_overridden || matches!(it.source, Source::Ran(_)))
                        .cloned(),
                );
            }
            raw_bytes += standing.spec().raw.len();
            let assignment = if raw_bytes <= limits::HELLO_RAW_BYTES {
                Arc::clone(&standing.launched)
            } else {
                without_raw(&standing.launched)
            };
            tasks.push(TaskReport {
                assignment,
                state,
                updates,
            });
        }
        (tasks, reported)
    }

    pub(crate) fn disconnected(&mut self, connection: ConnectionId, why: &str) {
        if self.session.open() == Some(connection) {
            self.session_lost(why);
        } else if self.attempt_is(connection) {
            self.attempt_failed();
        }
    }

    fn attempt_is(&self, connection: ConnectionId) -> bool {
        self.session
            .attempt
            .as_ref()
            .is_some_and(|a| a.connection == connection)
    }

    fn attempt_failed(&mut self) {
        self.session.attempt = None;
        self.io.timers.stop(&Timer::Attempt);
        self.dial_later();
    }

    pub(crate) fn attempt_timed_out(&mut self) {
        if let Some(attempt) = &self.session.attempt {
            let connection = attempt.connection;
            self.io.emit(Output::Close { connection });
            self.attempt_failed();
        }
    }

    pub(crate) fn room_changed(&mut self, room: Room) {
        if self.room != room {
            self.room = room;
            self.tell_room();
            self.look_at_jobs();
        }
    }

    /// Whether the agent can start tasks, or why not.
    pub(crate) fn admission(&self) -> Room {
        match self.is_shutting_down() {
            true => Room::ShuttingDown,
            false => self.room,
        }
    }

    /// Reports whether the agent can start tasks, unless it always could in this session.
    pub(crate) fn tell_room(&mut self) {
        let room = self.admission();
        let Some(connection) = self.session.open() else {
            return;
        };
        self.session.told_room |= room != Room::Free;
        if self.session.told_room {
            let message = AgentMessage::Room(room);
            self.io.send(connection, message);
        }
    }

    fn session_closed(&mut self, why: &str) {
        self.session.open = None;
        self.session.told_room = false;
        self.io.timers.stop(&Timer::Silence);
        self.interim.session_closed(self.io.now);
        while let Some((task, _)) = self.tombstones.pop_first() {
            self.io.timers.stop(&Timer::Resend(task));
        }
        self.io.emit(Output::Session(SessionChange::Closed {
            why: Arc::from(why),
        }));
        self.session.next = 0;
        self.session.failures = 0;
    }

    fn session_lost(&mut self, why: &str) {
        self.session_closed(why);
        self.dial_soon();
    }

    pub(crate) fn master_silent(&mut self) {
        if let Some(connection) = self.session.open() {
            self.io.emit(Output::Close { connection });
            self.session_lost("the master did not respond in time");
        }
    }

    /// Closes all connections because the agent stops, and announces a planned restart.
    pub(crate) fn leave(&mut self, restarting: Option<Duration>) {
        if let Some(connection) = self.session.open.take() {
            if let Some(back_within) = restarting {
                let back_within = back_within.min(limits::RESTART_MAX);
                self.io
                    .send(connection, AgentMessage::Restarting { back_within });
            }
            self.io.emit(Output::Close { connection });
            self.io.emit(Output::Session(SessionChange::Closed {
                why: Arc::from("the agent is stopping"),
            }));
        }
        if let Some(attempt) = self.session.attempt.take() {
            let connection = attempt.connection;
            self.io.emit(Output::Close { connection });
        }
    }

    pub(crate) fn message(&mut self, connection: ConnectionId, message: MasterMessage) {
        if self.is_stopping() {
            return;
        }
        if self.attempt_is(connection) {
            self.answered(connection, message);
            return;
        }
        if self.session.open() != Some(connection) {
            self.io.counters.ignored += 1;
            return;
        }
        self.heard();
        self.command(connection, message);
    }

    /// A message in the open session.
    fn command(&mut self, connection: ConnectionId, message: MasterMessage) {
        match message {
            MasterMessage::Welcome { .. } | MasterMessage::Refused(_) => {
                self.io.counters.ignored += 1;
            }
            MasterMessage::Launch { fence, assignment } => {
                // Below level 3 the master would answer a refusal with another launch. It handles this one as lost.
                if self.obeys(connection, fence) && !self.is_shutting_down() {
                    self.launch_or_defer(fence, assignment);
                }
            }
            MasterMessage::Kill { fence, task, grace } => {
                if self.obeys(connection, fence) {
                    self.kill(fence, &task, grace, Saying::Nothing);
                }
            }
            MasterMessage::KillAloud { fence, task, grace } => {
                if self.obeys(connection, fence) {
                    self.kill(fence, &task, grace, Saying::Killing);
                }
            }
            MasterMessage::Forget { fence, task } => {
                if self.obeys(connection, fence) {
                    self.forget(fence, &task);
                }
            }
            MasterMessage::UpdateDurable { task, sequence } => {
                self.update_durable(&task, sequence);
            }
            MasterMessage::Ping => self.answer_ping(connection),
            MasterMessage::Move { peer } => {
                if self.session.attempt.is_none() {
                    self.dial_to(peer);
                }
            }
            MasterMessage::ReadFile(read) => self.read_file(connection, read),
            MasterMessage::Words(words) => self.framework_says(words),
            MasterMessage::OpenTunnel(tunnel) => self.io.emit(Output::OpenTunnel(tunnel)),
            MasterMessage::RemoveVolume { fence, terms } => {
                if self.obeys(connection, fence) && self.may_destroy(&terms) {
                    self.io.emit(Output::RemoveVolume { terms });
                }
            }
            MasterMessage::SitePlan { fence, plan } => {
                if self.obeys(connection, fence) {
                    self.take_site_plan(fence, plan);
                }
            }
            MasterMessage::SitePlanUpdate { fence, update } => {
                if self.obeys(connection, fence) {
                    self.update_site_plan(connection, fence, update);
                }
            }
            MasterMessage::Dependencies { fence, graph } => {
                if self.obeys(connection, fence) {
                    self.store_dependencies(graph);
                }
            }
            MasterMessage::TrashVolume { fence, volume } => {
                self.trash(connection, fence, volume, Disposal::Removed);
            }
            MasterMessage::TrashDiverged { fence, volume } => {
                self.trash(connection, fence, volume, Disposal::Diverged);
            }
        }
    }

    /// Also repeats the reports that a former leader may have lost.
    fn answer_ping(&mut self, connection: ConnectionId) {
        self.io.send(connection, AgentMessage::Pong);
        self.tell_room();
        self.tell_lent();
        self.report_overrides();
        self.volumes.report_again();
    }

    /// Restarts the silence timeout. A master pings well within it.
    fn heard(&mut self) {
        let deadline = self.io.now + self.by_link(limits::SILENCE, REMOTE_SILENCE);
        self.io.timers.set(Timer::Silence, deadline);
    }

    /// Whether a command's fence is current. Answers `Stale` if it is not.
    fn obeys(&mut self, connection: ConnectionId, fence: Fence) -> bool {
        let highest = self.store.fence;
        let plants = self.config.plants;
        let of_life = |fence: Fence| (fence.epoch, fence.index);
        if fence >= highest
            || plants.has(Plant::IgnoreFences)
            || (plants.has(Plant::IgnoreIncarnations) && of_life(fence) >= of_life(highest))
        {
            return true;
        }
        self.io.counters.stale += 1;
        self.io
            .send(connection, AgentMessage::Stale { fence: highest });
        false
    }

    /// A message on the connection that is being opened.
    fn answered(&mut self, connection: ConnectionId, message: MasterMessage) {
        let greeted = self
            .session
            .attempt
            .as_ref()
            .is_some_and(|a| a.reported.is_some());
        match message {
            MasterMessage::Welcome {
                cluster,
                agent,
                fence,
            } if greeted => self.welcomed(connection, cluster, agent, fence),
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
            | MasterMessage::RemoveVolume { .. } => {
                self.io.counters.ignored += 1;
                self.io.emit(Output::Close { connection });
                self.attempt_failed();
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
        if foreign || !self.obeys(connection, fence) {
            self.io.emit(Output::Close { connection });
            self.attempt_failed();
            return;
        }
        let attempt = self.session.attempt.take().expect("a hello was answered");
        self.io.timers.stop(&Timer::Attempt);
        if self.store.bound != Some((cluster, agent)) {
            self.record(Record::Bound { cluster, agent });
        }
        self.record(Record::Fenced(fence));
        self.session.open = Some(connection);
        self.session.was_taken_down = false;
        self.session.holder = Some(attempt.to.clone());
        self.heard();
        self.session.failures = 0;
        self.session.next = 0;
        self.io.counters.sessions += 1;
        self.io.emit(Output::Session(SessionChange::Opened {
            connection,
            master: attempt.to,
            cluster,
            agent,
        }));
        let reported = attempt.reported.unwrap_or_default();
        self.tell_room();
        self.tell_lent();
        self.report_overrides();
        self.subscribe_to_plan(connection);
        self.send_all(&reported);
    }

    fn refused(&mut self, connection: ConnectionId, refusal: SessionRefusal) {
        self.io.emit(Output::Close { connection });
        let attempt = self.session.attempt.as_ref();
        let reported_dead = attempt.is_some_and(|attempt| attempt.reported_dead);
        match &refusal {
            // The next hello reports that those tasks have ended.
            SessionRefusal::ResourcesShrunk(_) if reported_dead => self.shed_dormant(),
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
                self.gone = Some(refusal.clone());
                self.end_all(refusal);
            }
            SessionRefusal::MachineDown => {
                self.session.was_taken_down = true;
                self.end_all(refusal);
            }
        }
        self.attempt_failed();
    }

    /// Treats an eviction like being marked gone, once the keeper has reported which tasks run.
    pub(crate) fn leave_if_evicted(&mut self) {
        if self.evicted && self.gone.is_none() && self.keeper != Keeper::Unheard {
            let refusal = SessionRefusal::Invalid(Arc::from("its node was evicted"));
            self.gone = Some(refusal.clone());
            self.end_all(refusal);
        }
    }

    /// Reports a refusal, and kills every task with its own grace period.
    fn end_all(&mut self, refusal: SessionRefusal) {
        self.io
            .emit(Output::Session(SessionChange::Refused(refusal)));
        let running = self.store.tasks.iter().filter(|(_, task)| !task.is_ended());
        let running: Vec<TaskKey> = running.map(|(key, _)| key.clone()).collect();
        for task in running {
            self.kill(self.store.fence, &task, None, Saying::Nothing);
        }
    }

    /// Whether a volume's data may be removed: every task that uses it has ended.
    fn may_destroy(&mut self, terms: &Terms) -> bool {
        let Some(gone) = terms.volume() else {
            return false;
        };
        let uses = |task: &Standing| {
            task.spec().volume_terms().any(|terms| {
                let volume = terms.volume();
                volume.is_some_and(|v| (&v.id, v.created) == (&gone.id, gone.created))
            })
        };
        let mut tasks = self.store.tasks.values();
        if tasks.any(|task| !task.is_ended() && uses(task)) || self.is_claimed(terms) {
            self.io.counters.ignored += 1;
            return false;
        }
        self.drop_definitions_with(terms);
        true
    }

    fn trash(
        &mut self,
        connection: ConnectionId,
        fence: Fence,
        volume: Box<OwnedVolume>,
        disposal: Disposal,
    ) {
        if self.obeys(connection, fence) && self.may_destroy(&volume.terms) {
            self.io.emit(Output::TrashVolume(volume, disposal));
        }
    }

    /// Confirms a move to the trash. Without a session, the next one repeats the request.
    pub(crate) fn volume_trashed(&mut self, volume: VolumeKey) {
        if let Some(connection) = self.session.open() {
            self.io
                .send(connection, AgentMessage::VolumeTrashed(volume));
        }
    }

    fn read_file(&mut self, connection: ConnectionId, mut read: FileRead) {
        let known = matches!(&*read.file, "stdout" | "stderr");
        let problem = if !known {
            Some(FileError::NoSuchFile(Arc::clone(&read.file)))
        } else if self.reads >= limits::READS {
            Some(FileError::Unreadable(Arc::from(
                "too many files are being read on this agent",
            )))
        } else {
            None
        };
        if let Some(problem) = problem {
            self.io.send(
                connection,
                AgentMessage::FilePiece {
                    request: read.request,
                    piece: Err(problem),
                },
            );
            return;
        }
        let bound = u32::try_from(words::FILE_PIECE_BYTES).expect("a piece is small");
        read.length = read.length.min(bound);
        let complete = self
            .store
            .get(&read.task)
            .is_none_or(|standing| standing.is_ended());
        self.reads += 1;
        self.io.emit(Output::ReadFile {
            connection,
            read,
            complete,
        });
    }

    pub(crate) fn file_read(
        &mut self,
        connection: ConnectionId,
        request: u64,
        piece: Result<FilePiece, FileError>,
    ) {
        assert!(
            self.reads > 0,
            "agent: a file was read that nobody asked for"
        );
        self.reads -= 1;
        if self.session.open() == Some(connection) {
            self.io
                .send(connection, AgentMessage::FilePiece { request, piece });
        }
    }
}

/// Drops the framework's original message to keep a hello within its size limit. Masters need it only for a task that
/// the ledger lacks.
fn without_raw(assignment: &Assignment) -> Arc<Assignment> {
    let mut spec = TaskSpec::clone(&assignment.spec);
    spec.raw = Bytes::new();
    Arc::new(Assignment {
        spec: Arc::new(spec),
        ..assignment.clone()
    })
}
