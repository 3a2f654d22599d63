//! The event loop: feeds inputs to the agent state machine, and routes its outputs to the parts that execute them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_agent::frames::Frames;
use shoal_agent::{
    Agent, Input, KeeperEvent, Output, Process, Record, SessionChange, Signal, Spawn, Start, Ticket,
};
use shoal_api::session::{FileError, SessionRefusal};
use shoal_api::trash::{Disposal, OwnedVolume, VolumeKey};
use shoal_api::{ContainerId, HostPort, TaskKey, Terms};
use shoal_failpoint::{Point, pass};
use shoal_host::clock;
use shoal_host::stop::Stop;
use shoal_keeper::protocol::{Deadlines, Request};
use shoal_peer::Stream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::callers::{Caller, Callers, Visit};
use super::checks::Checks;
use super::executor_pids::ExecutorPids;
use super::keeper::{self, KeeperEpoch, KeeperUpdate, Order};
use super::lanes::{self, LaneStreams};
use super::queue::LaunchQueue;
use super::running::Running;
use super::site::{self, SiteChannels};
use super::storage::Housekeeper;
use super::store::{Store, StoreEvent};
use super::window::{Seen, SnapshotRequests};
use super::wire::Connections;
use super::{ExecutorError, Status, oversubscription};
use crate::limits;

/// Everything that the loop holds.
pub struct Driver {
    pub agent: Agent,
    pub masters: Connections,
    pub store: Store,
    pub launches: LaunchQueue,
    pub status: watch::Sender<Status>,
    /// The keeper's life in which the machine last heard of it.
    pub epoch: Option<KeeperEpoch>,
    /// Records that are not with the store yet.
    pub unwritten: Unwritten,
    /// The first process of each task that runs, for whoever looks; bounded by what the keeper has.
    pub pids: BTreeMap<TaskKey, u32>,
    /// The pids that status updates report.
    pub executor_pids: ExecutorPids,
    pub checks: Checks,
    /// Executors of frameworks that wait for an answer, or listen.
    pub callers: Callers,
    /// Whether the machine wants to know what tasks use.
    pub measures: bool,
    /// The streams from placers of lane tasks.
    pub lanes: LaneStreams,
    /// Where notes and the view of the site go.
    pub site: SiteChannels,
    /// Looks after the disk.
    pub housekeeper: Housekeeper,
    /// Ends of containers about which their daemon is being asked; no more than there are tasks.
    pub inquests: JoinSet<KeeperUpdate>,
    /// Where connections go by which a master asks something.
    pub tunnels: mpsc::Sender<Stream>,
}

/// The channels from which the loop receives.
pub struct Receivers {
    pub events: mpsc::Receiver<Input>,
    pub keeper: mpsc::Receiver<KeeperUpdate>,
    pub store: mpsc::Receiver<StoreEvent>,
    pub masters: watch::Receiver<Vec<HostPort>>,
    pub snapshots: SnapshotRequests,
    pub executors: mpsc::Receiver<Visit>,
    pub stop: Stop,
}

/// Records that wait for the store: it takes one batch at a time, so that what comes meanwhile shares
/// the next sync. While the disk is full they gather here; beyond a bound they are dropped, and the log is
/// written anew from what the machine knows.
#[derive(Debug, Default)]
pub struct Unwritten {
    frames: Frames,
    /// Some were dropped.
    dropped: bool,
    last: Ticket,
    /// Somebody waits for one of them.
    urgent: bool,
    /// False if they only confirm services' updates. Those wait for the next record: a master repeats a lost confirmation.
    has_news: bool,
    /// When they are written though nobody does.
    by: Option<tokio::time::Instant>,
}

impl Unwritten {
    fn take(&mut self, ticket: Ticket, record: &Record) {
        self.frames.push(record);
        self.last = ticket;
        self.urgent |= record.is_urgent();
        let services = shoal_api::framework::SERVICES_FRAMEWORK;
        self.has_news |=
            !matches!(record, Record::Durable { task, .. } if task.framework.as_str() == services);
        if self.frames.len() > limits::UNWRITTEN_BYTES {
            self.frames = Frames::default();
            self.dropped = true;
        }
    }
}

/// Whether the loop continues after a round.
enum Round {
    Again,
    Stopped,
}

/// An interval that does not make up for missed ticks.
fn delaying(period: std::time::Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// An interval that ticks at once, and then with the other periodic work of the process.
fn aligned(period: std::time::Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval_at(clock::next_tick(period) - period, period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
    interval
}

impl Driver {
    /// Runs until the state machine has stopped.
    pub async fn run(mut self, mut inbox: Receivers) -> Result<(), ExecutorError> {
        let mut stopping = false;
        let mut sweep = tokio::time::interval(self.housekeeper.sweep_interval());
        let (mut logs, mut measure) = (aligned(limits::LOG_POLL), delaying(limits::MEASURE));
        self.recover_secrets();
        self.take(Input::Calendar(clock::calendar()));
        let masters = inbox.masters.borrow_and_update().clone();
        self.take(Input::Masters(masters));
        loop {
            if let Round::Stopped = self.perform()? {
                break;
            }
            self.show();
            let now = tokio::time::Instant::now();
            let deadline = self
                .agent
                .next_deadline()
                .map(|at| now + at.since(clock::now()).min(limits::SWEEP));
            let write_by = self.unwritten.by;
            tokio::select! {
                event = inbox.events.recv() => {
                    self.take(Input::Calendar(clock::calendar()));
                    self.event(event.expect("the loop holds a sender itself"));
                    self.drain(&mut inbox);
                }
                Some(update) = inbox.keeper.recv() => {
                    self.take(Input::Calendar(clock::calendar()));
                    self.keeper_news(update);
                    self.drain(&mut inbox);
                }
                Some(event) = self.lanes.events.recv() => self.lane_event(event),
                Some(Ok(update)) = self.inquests.join_next() => self.inquired(update),
                Some(event) = inbox.store.recv() => self.stored(event)?,
                Ok(()) = inbox.masters.changed() => {
                    let masters = inbox.masters.borrow_and_update().clone();
                    self.take(Input::Masters(masters));
                }
                Some(reply) = inbox.snapshots.recv() => {
                    // The requester may have been cancelled.
                    drop(reply.send(Seen {
                        view: self.view(),
                        pids: self.pids.clone(),
                    }));
                }
                Some(visit) = inbox.executors.recv() => {
                    self.take(Input::Calendar(clock::calendar()));
                    self.executor_input(visit);
                }
                () = until(deadline) => {
                    self.take(Input::Calendar(clock::calendar()));
                    self.take(Input::Wake);
                }
                () = until(write_by) => self.hurry(),
                _ = sweep.tick() => self.sweep(),
                _ = logs.tick(), if !self.pids.is_empty() || self.housekeeper.has_more() => {
                    self.monitor_tasks();
                }
                _ = measure.tick(), if self.measures => self.measure(),
                () = inbox.stop.wanted(), if !stopping => {
                    stopping = true;
                    self.hurry();
                    let restarting = Some(shoal_agent::limits::RESTART_MAX);
                    self.take(Input::Shutdown { restarting });
                }
            }
        }
        self.masters.finish().await;
        Ok(())
    }

    pub(super) fn take(&mut self, input: Input) {
        self.agent.step(clock::now(), input);
    }

    /// Processes the inputs that are already queued, so that they share one write and one sync.
    fn drain(&mut self, inbox: &mut Receivers) {
        for _ in 0..limits::EVENTS_AT_ONCE {
            if let Ok(event) = inbox.events.try_recv() {
                self.event(event);
            } else if let Ok(update) = inbox.keeper.try_recv() {
                self.keeper_news(update);
            } else {
                break;
            }
        }
    }

    fn event(&mut self, input: Input) {
        if let Input::Disconnected { connection, .. } = &input {
            self.masters.broken(*connection);
        }
        if self.begin_container(&input) {
            self.take(input);
        }
    }

    /// Takes all waiting events of lanes, so that their launches share one sync.
    fn lane_event(&mut self, first: lanes::Event) {
        self.take(Input::Calendar(clock::calendar()));
        for input in self.lanes.admit(first) {
            self.take(input);
        }
    }

    fn lane_output(&mut self, output: shoal_lanes::worker::Output) {
        if let Some(closed) = self.lanes.perform(output) {
            self.take(closed);
        }
    }

    fn executor_input(&mut self, visit: Visit) {
        match visit {
            Visit::Call(caller) if !self.authenticates(&caller) => caller.refuse(),
            visit => {
                let input = self.callers.admit(visit);
                self.take(input);
            }
        }
    }

    /// Whether a caller is the executor that it names.
    fn authenticates(&self, caller: &Caller) -> bool {
        let (framework, executor) = (&caller.framework, &caller.executor);
        let found = self.agent.find_executor(framework, executor);
        let container = found.map(|(_, container)| container);
        let tokens = &self.launches.launcher.context.tokens;
        let known = tokens.verify(framework, executor, container, caller.token.as_ref());
        if !known {
            tracing::warn!(%framework, %executor, "a caller failed to authenticate as this executor");
        }
        known
    }

    fn keeper_news(&mut self, update: KeeperUpdate) {
        if let Some(update) = self.inquire(update) {
            self.apply_update(update);
        }
    }

    /// Resumes an exit that waited for the Docker daemon. After a reconnection, the keeper's listing has reported it
    /// already.
    fn inquired(&mut self, update: KeeperUpdate) {
        if self.epoch == Some(update.epoch) {
            self.take(Input::Calendar(clock::calendar()));
            self.apply_update(update);
        }
    }

    fn apply_update(&mut self, update: KeeperUpdate) {
        let Some(update) = self.dock(update) else {
            return;
        };
        self.report_networks(&update.running);
        let over = over(&update.event);
        match &update.event {
            shoal_agent::KeeperEvent::Lost => self.epoch = None,
            shoal_agent::KeeperEvent::Listed(_) => {
                self.epoch = Some(update.epoch);
                self.pids.clear();
            }
            shoal_agent::KeeperEvent::Task(task) => {
                self.pids.remove(&task.task);
            }
        }
        for (task, pid) in &update.running {
            self.launches.launcher.context.nfs.started(task.launch);
            self.executor_pids.insert(&self.agent, task.clone(), *pid);
            if self.agent.borrows_cpus(task) {
                oversubscription::deprioritize(*pid);
            }
        }
        self.pids.extend(update.running);
        if let Over::Task(task) = &over {
            self.flush_logs(task);
            if let Some(used) = update.used {
                let task = task.clone();
                self.take(Input::Used { task, used });
            }
        }
        self.take(Input::Keeper(update.event));
        match over {
            Over::Nothing => {}
            Over::Task(task) => {
                self.remove_rootfs(&task);
                self.launches.launcher.context.free(&task);
                self.leave_networks(task);
            }
            Over::Others => self.release_terminated(),
        }
    }

    /// The state machine must learn a task's addresses before it learns that the task runs.
    fn report_networks(&mut self, running: &[(TaskKey, u32)]) {
        let known = Arc::clone(&self.launches.launcher.context.networks);
        for (task, _) in running {
            let networks = known.joined(task);
            if !networks.is_empty() {
                let task = task.clone();
                self.take(Input::Joined { task, networks });
            }
        }
    }

    /// Schedules a last pass over the logs of an exited task.
    fn flush_logs(&self, task: &TaskKey) {
        if let Some((task, container)) = self.agent.find_task(task) {
            self.housekeeper.leave(Running {
                task: Arc::clone(task),
                container,
                holds: None,
                pid: None,
            });
        }
    }

    /// Removes a task's root file system on a blocking thread. The sweep removes those left from before a restart.
    fn remove_rootfs(&self, task: &TaskKey) {
        if let Some(container) = self.agent.find_with_image(task) {
            let (launcher, task, epoch) =
                (self.launches.launcher.clone(), task.clone(), self.epoch);
            let source = self
                .agent
                .find_task(&task)
                .and_then(|it| super::layer::possible_source(it.0));
            tokio::task::spawn_blocking(move || {
                if let Some((owner, instance)) = source {
                    launcher
                        .context
                        .images
                        .keep_unclaimed(container, owner, instance);
                }
                launcher.remove_rootfs(task, container, epoch);
            });
        }
    }

    /// Detaches a task from its networks on a blocking thread.
    fn leave_networks(&self, task: TaskKey) {
        let networks = Arc::clone(&self.launches.launcher.context.networks);
        if networks.has(&task) {
            tokio::task::spawn_blocking(move || networks.leave(&task));
        }
    }

    /// Releases the networks, devices and other host resources of all terminated tasks.
    fn release_terminated(&self) {
        let networks = Arc::clone(&self.launches.launcher.context.networks);
        let tasks = self.agent.tasks();
        let living = tasks.filter(|(_, state, _)| !state.is_terminal());
        let living: BTreeSet<&TaskKey> = living.map(|(task, ..)| task).collect();
        self.launches.launcher.context.retain_tasks(&living);
        let over = networks.others(&living);
        tokio::task::spawn_blocking(move || networks.sweep(&over));
    }

    fn stored(&mut self, event: StoreEvent) -> Result<(), ExecutorError> {
        match event {
            StoreEvent::Written(ticket) => {
                self.store.done();
                self.take(Input::Checkpointed { ticket });
                Ok(())
            }
            StoreEvent::Room(room) => {
                self.take(Input::Room(room));
                Ok(())
            }
            StoreEvent::Failed(error) => Err(ExecutorError::Disk(error)),
        }
    }

    fn signal(&mut self, task: TaskKey, signal: Signal) {
        if self.signal_container(&task, signal) {
            return;
        }
        let key = keeper::key_text(&task);
        let request = match signal {
            Signal::Term => {
                let grace = self.agent.grace_left(&task).as_millis();
                let grace_ms = u64::try_from(grace).unwrap_or(u64::MAX);
                Request::Terminate { key, grace_ms }
            }
            Signal::Kill => Request::Signal { key, signal: 9 },
        };
        self.order(task, request);
    }

    /// Executes all pending outputs of the state machine.
    fn perform(&mut self) -> Result<Round, ExecutorError> {
        let (mut round, mut spawns) = (Round::Again, Vec::new());
        while let Some(output) = self.agent.poll_output() {
            match output {
                Output::Dial { connection, to } => self.masters.dial(connection, to),
                Output::Close { connection } => self.masters.close(connection),
                Output::Send {
                    connection,
                    message,
                } => self.send(connection, message),
                Output::Checkpoint { ticket, record } => self.checkpoint(ticket, &record),
                Output::Expect(spawn) => self.launches.expect(spawn),
                Output::Spawn(spawn) => spawns.push(spawn),
                Output::Prepare(spawn) => self.launches.prepare_standby(spawn),
                Output::Override(output) => self.override_output(output),
                Output::Note { to, bytes } => self.site.send(to, bytes),
                Output::Signal { task, signal } => self.signal(task, signal),
                Output::Lease { task, kill_at } => self.lease(task, kill_at),
                Output::Forget { task } => self.forget(task),
                Output::Lane(output) => self.lane_output(output),
                Output::Answer { number, answer } => {
                    let gone = self.callers.answer(number, answer);
                    gone.into_iter().for_each(|gone| self.take(gone));
                }
                Output::ToExecutor { stream, event } => {
                    let gone = self.callers.send_event(stream, event);
                    gone.into_iter().for_each(|gone| self.take(gone));
                }
                Output::HangUp { stream } => self.callers.hang_up(stream),
                Output::Hold {
                    executor,
                    resources,
                    limits,
                } => (self.launches.launcher).update_limits(&executor, &resources, limits),
                Output::GiveUp { task } => self.give_up(&task),
                Output::Probe {
                    task,
                    container,
                    assignment,
                    kind,
                } => self.probe(task, container, assignment, kind),
                Output::PostStart(task, since) => self.post_start(task, since),
                Output::PreStop {
                    task,
                    container,
                    assignment,
                } => self.pre_stop(task, container, assignment),
                Output::TrashVolume(volume, disposal) => self.trash_volume(*volume, disposal),
                Output::RemoveVolume { terms } => self.remove_volume(&terms),
                Output::ReadFile {
                    connection,
                    read,
                    complete,
                } => self.read_file(connection, read, complete),
                Output::OpenTunnel(tunnel) => self.masters.open_tunnel(tunnel, &self.tunnels),
                Output::Session(change) => self.session(&change),
                Output::Fatal(refusal) => return Err(ExecutorError::Refused(refusal)),
                Output::Stopped => round = Round::Stopped,
            }
        }
        if !spawns.is_empty() {
            self.spawn(spawns);
        }
        self.schedule_write();
        Ok(round)
    }

    fn schedule_write(&mut self) {
        if self.unwritten.urgent || self.unwritten.dropped || self.unwritten.frames.is_long() {
            self.write();
        } else if !self.unwritten.frames.is_empty()
            && self.unwritten.by.is_none()
            && (self.unwritten.has_news || self.agent.awaits_all_records())
        {
            self.unwritten.by = Some(tokio::time::Instant::now() + limits::WRITE_DELAY);
        }
    }

    fn checkpoint(&mut self, ticket: Ticket, record: &Record) {
        if let Some(secrets) = &self.launches.launcher.context.secrets {
            secrets.observe(record);
        }
        self.unwritten.take(ticket, record);
    }

    fn recover_secrets(&self) {
        if let Some(secrets) = &self.launches.launcher.context.secrets {
            self.agent
                .definitions()
                .for_each(|(name, tasks)| secrets.recover_definition(name, tasks));
            let tasks = self.agent.tasks();
            let live = tasks.filter(|(_, state, _)| !state.is_terminal());
            secrets.recover(live.filter_map(|(task, ..)| Some(&**self.agent.find_task(task)?.0)));
        }
    }

    fn session(&self, change: &SessionChange) {
        if let SessionChange::Opened { cluster, .. } = change {
            self.masters.set_cluster(*cluster);
        }
        log_session(change);
    }

    /// Has everything written as soon as the store can.
    fn hurry(&mut self) {
        self.unwritten.by = None;
        self.unwritten.urgent = self.unwritten.dropped || !self.unwritten.frames.is_empty();
    }

    fn write(&mut self) {
        if self.store.is_busy() {
            return;
        }
        let Unwritten {
            mut frames,
            last,
            dropped,
            ..
        } = std::mem::take(&mut self.unwritten);
        if dropped || self.store.needs_compaction() {
            // The image has all that the machine ever gave out, these records too.
            frames = Frames::default();
            for record in self.agent.image() {
                frames.push(&record);
            }
            self.store.rewrite(frames.take(), last);
        } else {
            self.store.append(frames.take(), last);
        }
    }

    fn order(&self, task: TaskKey, request: Request) {
        let Some(epoch) = self.epoch else {
            return;
        };
        let order = Order {
            epoch,
            task,
            request,
        };
        // The bound is above what one agent's tasks can ask for; were it reached, what is lost is
        // asked again when the keeper is next listed.
        if self.launches.launcher.orders.try_send(order).is_err() {
            tracing::error!("cannot queue a request for the keeper");
        }
    }

    fn spawn(&mut self, spawns: Vec<Spawn>) {
        pass(Point::AgentSpawn);
        for Spawn { task, .. } in spawns.iter().filter(|spawn| spawn.start == Start::Again) {
            if self.agent.is_resumed(task) {
                tracing::info!(%task, "starting a process after a local command");
                continue;
            }
            if self.agent.is_standby(task) {
                tracing::info!(%task, "starting a standby, because its service has too few processes");
                continue;
            }
            let why = self.agent.last_message(task);
            tracing::info!(%task, why, "restarting a task locally, because its exit was not reported to a master");
        }
        if spawns
            .iter()
            .any(|it| it.assignment.spec.settings().kept_layer.is_some())
        {
            self.report_live();
        }
        if let Some(epoch) = self.epoch {
            self.launches.start(spawns, epoch);
        }
    }

    /// Tells the image store which writable layers are in use.
    fn report_live(&self) {
        let live = self
            .agent
            .tasks()
            .filter(|(task, state, _)| !state.is_terminal() || self.pids.contains_key(task));
        let images = &self.launches.launcher.context.images;
        images.set_live(live.map(|(.., container)| container));
    }

    fn lease(&self, task: TaskKey, kill_at: shoal_api::Instant) {
        let kill_at = kill_at.since(shoal_api::Instant::ZERO);
        let term_at = kill_at.saturating_sub(shoal_site::limits::LEASE_GRACE);
        let (key, deadlines) = (keeper::key_text(&task), Deadlines { term_at, kill_at });
        self.order(task, Request::Lease { key, deadlines });
    }

    fn forget(&mut self, task: TaskKey) {
        self.lanes.forget(self.agent.id(), &task);
        let key = keeper::key_text(&task);
        self.order(task, Request::Forget { key });
    }

    fn give_up(&mut self, task: &TaskKey) {
        self.launches.give_up(task);
        self.checks.cancel(task);
    }

    fn remove_volume(&self, terms: &Arc<Terms>) {
        let (sandboxes, terms) = (self.launches.launcher.sandboxes.clone(), Arc::clone(terms));
        tokio::task::spawn_blocking(move || match sandboxes.remove_volume(&terms) {
            Ok(()) => tracing::info!(%terms, "removed a destroyed volume"),
            Err(error) => tracing::error!(%terms, %error, "cannot remove a destroyed volume"),
        });
    }

    fn trash_volume(&self, volume: OwnedVolume, disposal: Disposal) {
        let (trash, events) = (
            self.housekeeper.trash(),
            self.launches.launcher.events.clone(),
        );
        tokio::task::spawn_blocking(move || {
            let terms = &volume.terms;
            // The master repeats the request until it is confirmed.
            let is_done = trash.discard(&volume, disposal).unwrap_or_else(|error| {
                tracing::error!(%terms, %error, "cannot move a volume to the trash");
                false
            });
            if is_done && let Some(key) = terms.volume().map(VolumeKey::of) {
                let _stopped = events.blocking_send(Input::VolumeTrashed(key));
            }
        });
    }

    fn read_file(
        &self,
        connection: shoal_agent::ConnectionId,
        read: shoal_api::session::FileRead,
        complete: bool,
    ) {
        let (sandboxes, events) = (
            self.launches.launcher.sandboxes.clone(),
            self.launches.launcher.events.clone(),
        );
        let agent = self.agent.id();
        tokio::task::spawn_blocking(move || {
            let piece = sandboxes.read(agent, &read, complete);
            // A new task may not have its sandbox yet. One that never ran will never have it.
            let piece = match piece {
                Err(FileError::NoSuchTask(task)) if !complete => {
                    tracing::debug!(%task, "a sandbox was requested before it was created");
                    Err(FileError::NoSuchFile(Arc::clone(&read.file)))
                }
                other => other,
            };
            let _stopped = events.blocking_send(Input::FileRead {
                connection,
                request: read.request,
                piece,
            });
        });
    }

    /// Tells the machine what tasks use, measured away from this loop.
    fn measure(&self) {
        oversubscription::measure(self.pids.clone(), self.launches.launcher.events.clone());
    }

    fn sweep(&self) {
        let known: BTreeSet<ContainerId> = self.agent.tasks().map(|(_, _, c)| c).collect();
        let (view, tasks) = (self.agent.site(), self.agent.running_tasks());
        // These may have to start without a registry, and have no root file system between two processes.
        let tasks = tasks.map(|(task, ..)| &**task);
        let local =
            tasks.filter(|task| task.spec.is_standby() || task.spec.restart_policy().is_some());
        let kept = site::kept_images(view.as_deref(), local);
        self.report_live();
        self.housekeeper.sweep(known, kept);
        self.release_terminated();
    }

    fn monitor_tasks(&self) {
        let running = self.agent.running_tasks();
        let running = running.map(|(task, container, holds)| Running {
            task: Arc::clone(task),
            container,
            holds,
            pid: self.pids.get(&task.key).copied(),
        });
        self.housekeeper.monitor(running.collect());
    }

    /// Publishes the agent's status and views, if they have changed.
    fn show(&self) {
        if self.launches.launcher.context.images.awaits_live() {
            self.report_live();
        }
        self.lanes.show(&self.agent);
        self.site.publish(self.agent.site());
        let status = Status {
            agent: self.agent.id(),
            connected: self.agent.is_connected(),
            keeper: self.epoch.is_some(),
            room: self.agent.room(),
            is_shutting_down: self.agent.is_shutting_down(),
            is_ready_for_power_off: self.agent.is_ready_for_power_off(),
            doubts_clock: !self.agent.trusts_clock(),
            tasks: self.agent.tasks().len(),
            running: self.agent.running(),
            counters: self.agent.counters(),
        };
        self.status.send_if_modified(|old| {
            let changed = *old != status;
            match (old.doubts_clock, status.doubts_clock) {
                (false, true) => tracing::warn!(
                    hint = "synchronize the clock with chrony or systemd-timesyncd; `shoal \
                        doctor` compares it with other members",
                    "the clock is behind the last time that this agent recorded, or far from the \
                     clocks of other members"
                ),
                (true, false) => tracing::info!("the clock is trusted again"),
                (true, true) | (false, false) => {}
            }
            *old = status;
            changed
        });
    }
}

/// What runs no more after what a keeper said.
enum Over {
    Nothing,
    Task(TaskKey),
    /// Whatever it did not name as running.
    Others,
}

fn over(event: &KeeperEvent) -> Over {
    match event {
        KeeperEvent::Lost => Over::Nothing,
        KeeperEvent::Listed(_) => Over::Others,
        KeeperEvent::Task(task) => match task.process {
            Process::Running { .. } => Over::Nothing,
            Process::Ended { .. } | Process::NotStarted { .. } => Over::Task(task.task.clone()),
        },
    }
}

/// Sleeps until `at`. With `None`, it never completes.
async fn until(at: Option<tokio::time::Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

fn log_session(change: &SessionChange) {
    match change {
        SessionChange::Opened { master, agent, .. } => {
            tracing::info!(%master, %agent, "the session with a master is open");
        }
        SessionChange::Closed { why } => tracing::info!(why = &**why, "the session is closed"),
        SessionChange::Refused(refusal @ SessionRefusal::NotFinalized) => {
            tracing::warn!(%refusal, "cannot open a session with a master");
        }
        SessionChange::Refused(refusal) => {
            tracing::info!(%refusal, "cannot open a session with a master");
        }
    }
}
