//! The event loop: feeds inputs to the agent state machine, and routes its outputs to the parts that execute them.

mod disk;
pub mod orders;

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use shoal_agent::{
    Agent, ConnectionId, Input, KeeperEvent, Output, OverrideOutput, Process, Record,
    SessionChange, Signal, Spawn, Start, Ticket,
};
use shoal_api::session::{AgentMessage, SessionRefusal};
use shoal_api::{ContainerId, HostPort, Protocol, TaskKey};
use shoal_failpoint::{Point, pass};
use shoal_host::clock;
use shoal_host::stop::Stop;
use tokio::sync::{mpsc, watch};
use tokio::time::MissedTickBehavior;

use super::api::handle::{AgentSnapshot, SnapshotRequests};
use super::cgroups::oversubscription;
use super::checkpoint::batch::Checkpointer;
use super::checkpoint::store::StoreEvent;
use super::containerizer::docker::DockerEvents;
use super::containerizer::launcher::Launcher;
use super::containerizer::queue::LaunchQueue;
use super::executors::callers::{Callers, ExecutorInput};
use super::health::checks::Checks;
use super::housekeeping::Housekeeper;
use super::keeper::KeeperUpdate;
use super::lanes::{self, LaneStreams};
use super::masters::Connections;
use super::pids::Pids;
use super::running::Running;
use super::site::{self, SiteChannels};
use super::{RuntimeError, Status};
use crate::limits;
use orders::KeeperOrders;

/// Connects the state machine to the parts that do its I/O. Each part owns its state.
pub struct Driver {
    pub agent: Agent,
    pub masters: Connections,
    pub checkpoints: Checkpointer,
    pub keeper: KeeperOrders,
    pub docker: DockerEvents,
    pub pids: Pids,
    pub launcher: Launcher,
    pub launches: LaunchQueue,
    pub checks: Checks,
    pub callers: Callers,
    pub lanes: LaneStreams,
    pub site: SiteChannels,
    pub housekeeper: Housekeeper,
    pub status: watch::Sender<Status>,
    /// Whether oversubscription needs the usage of tasks.
    pub measures: bool,
}

/// The channels from which the loop receives.
pub struct Receivers {
    pub events: mpsc::Receiver<Input>,
    pub keeper: mpsc::Receiver<KeeperUpdate>,
    pub store: mpsc::Receiver<StoreEvent>,
    pub masters: watch::Receiver<Vec<HostPort>>,
    pub snapshots: SnapshotRequests,
    pub executors: mpsc::Receiver<ExecutorInput>,
    pub stop: Stop,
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
    pub async fn run(mut self, mut inbox: Receivers) -> Result<(), RuntimeError> {
        let mut stopping = false;
        let mut sweep = tokio::time::interval(self.housekeeper.sweep_interval());
        let (mut logs, mut measure) = (aligned(limits::LOG_POLL), delaying(limits::MEASURE));
        self.recover_secrets();
        self.step(Input::Calendar(clock::calendar()));
        let masters = inbox.masters.borrow_and_update().clone();
        self.step(Input::Masters(masters));
        while self.perform()?.is_continue() {
            self.publish();
            let now = tokio::time::Instant::now();
            let deadline = self
                .agent
                .next_deadline()
                .map(|at| now + at.since(clock::now()).min(limits::SWEEP));
            let write_by = self.checkpoints.deadline();
            tokio::select! {
                event = inbox.events.recv() => {
                    self.step(Input::Calendar(clock::calendar()));
                    self.event(event.expect("the loop holds a sender itself"));
                    self.drain(&mut inbox);
                }
                Some(update) = inbox.keeper.recv() => {
                    self.step(Input::Calendar(clock::calendar()));
                    self.keeper_update(update);
                    self.drain(&mut inbox);
                }
                Some(event) = self.lanes.events.recv() => self.lane_event(event),
                Some(update) = self.docker.next_delayed() => {
                    // After a reconnection, the keeper's listing has reported this exit already.
                    if self.keeper.epoch() == Some(update.epoch) {
                        self.step(Input::Calendar(clock::calendar()));
                        self.apply_update(update);
                    }
                }
                Some(event) = inbox.store.recv() => self.stored(event)?,
                Ok(()) = inbox.masters.changed() => {
                    let masters = inbox.masters.borrow_and_update().clone();
                    self.step(Input::Masters(masters));
                }
                // The requester may have been cancelled.
                Some(reply) = inbox.snapshots.recv() => drop(reply.send(self.snapshot())),
                Some(visit) = inbox.executors.recv() => {
                    self.step(Input::Calendar(clock::calendar()));
                    self.executor_input(visit);
                }
                () = until(deadline) => {
                    self.step(Input::Calendar(clock::calendar()));
                    self.step(Input::Wake);
                }
                () = until(write_by) => self.checkpoints.flush(),
                _ = sweep.tick() => self.sweep(),
                _ = logs.tick(), if !self.pids.running().is_empty() || self.housekeeper.has_more() => {
                    self.monitor_tasks();
                }
                _ = measure.tick(), if self.measures => {
                    oversubscription::measure(self.pids.running().clone(), self.launcher.events.clone());
                }
                () = inbox.stop.wanted(), if !stopping => {
                    stopping = true;
                    self.checkpoints.flush();
                    let restarting = Some(shoal_agent::limits::RESTART_MAX);
                    self.step(Input::Shutdown { restarting });
                }
            }
        }
        self.masters.finish().await;
        Ok(())
    }

    fn step(&mut self, input: Input) {
        self.agent.step(clock::now(), input);
    }

    /// Processes the inputs that are already queued, so that they share one write and one sync.
    fn drain(&mut self, inbox: &mut Receivers) {
        for _ in 0..limits::EVENTS_AT_ONCE {
            if let Ok(event) = inbox.events.try_recv() {
                self.event(event);
            } else if let Ok(update) = inbox.keeper.try_recv() {
                self.keeper_update(update);
            } else {
                break;
            }
        }
    }

    fn event(&mut self, input: Input) {
        if let Input::Disconnected { connection, .. } = &input {
            self.masters.close(*connection);
        } else if let Input::Keeper(KeeperEvent::Task(one)) = &input
            && matches!(one.process, Process::Running { .. })
        {
            // Only a Docker container's start arrives on this channel. The container may have exited since.
            let Some(pid) = self.docker.pid(&self.agent, &one.task) else {
                return;
            };
            self.started(one.task.clone(), pid);
        }
        self.step(input);
    }

    /// Takes all waiting events of lanes, so that their launches share one sync.
    fn lane_event(&mut self, first: lanes::Event) {
        self.step(Input::Calendar(clock::calendar()));
        for input in self.lanes.admit(first) {
            self.step(input);
        }
    }

    /// Authenticates the call of an executor, and passes it or a disconnection to the state machine.
    fn executor_input(&mut self, input: ExecutorInput) {
        let tokens = &self.launcher.context.tokens;
        match input {
            ExecutorInput::Call(caller) if !caller.is_authentic(&self.agent, tokens) => {
                let (framework, executor) = (&caller.framework, &caller.executor);
                tracing::warn!(%framework, %executor, "a caller failed to authenticate as this executor");
                caller.refuse();
            }
            input => {
                let input = self.callers.admit(input);
                self.step(input);
            }
        }
    }

    fn keeper_update(&mut self, update: KeeperUpdate) {
        match self.docker.delay_kill(&self.agent, &update) {
            true => self.pids.invalidate(&update.event),
            false => self.apply_update(update),
        }
    }

    fn apply_update(&mut self, update: KeeperUpdate) {
        let Some(update) = self.docker.translate(&self.agent, update) else {
            return;
        };
        // The state machine must learn a task's addresses before it learns that the task runs.
        for (task, _) in &update.running {
            let networks = self.launcher.context.networks.joined(task);
            if !networks.is_empty() {
                let task = task.clone();
                self.step(Input::Joined { task, networks });
            }
        }
        self.keeper.observe(&update);
        self.pids.invalidate(&update.event);
        for (task, pid) in update.running {
            self.launcher.context.nfs.started(task.launch);
            self.started(task, pid);
        }
        match &update.event {
            KeeperEvent::Task(one) if !matches!(one.process, Process::Running { .. }) => {
                let task = one.task.clone();
                self.flush_logs(&task);
                self.report_last_writes(&task);
                if let Some(used) = update.used {
                    let task = task.clone();
                    self.step(Input::Used { task, used });
                }
                self.step(Input::Keeper(update.event));
                self.release(task);
            }
            KeeperEvent::Listed(_) => {
                self.step(Input::Keeper(update.event));
                self.release_terminated();
            }
            KeeperEvent::Task(_) | KeeperEvent::Lost => self.step(Input::Keeper(update.event)),
        }
    }

    fn started(&mut self, task: TaskKey, pid: u32) {
        if self.agent.borrows_cpus(&task) {
            oversubscription::deprioritize(pid);
        }
        self.pids.insert(&self.agent, task, pid);
    }

    /// Reports the writes to a task's provisional copies before its exit, so that its replacement mounts them. The copies
    /// are small, and only a task with seeds waits for the comparison.
    fn report_last_writes(&mut self, task: &TaskKey) {
        let found = self.agent.find_task(task);
        let found = found.filter(|it| shoal_api::seed::seeds(&it.0.spec.demands).next().is_some());
        let Some(container) = found.map(|it| it.1) else {
            return;
        };
        for copy in self.launcher.provisional.written(Some(container)) {
            self.step(Input::VolumeWritten(Box::new(copy)));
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

    /// Releases the root file system, the devices and the networks of an exited task. The sweep releases those that
    /// are left from before a restart.
    fn release(&self, task: TaskKey) {
        if let Some(container) = self.agent.find_with_image(&task) {
            let (launcher, key, epoch) = (self.launcher.clone(), task.clone(), self.keeper.epoch());
            let found = self.agent.find_task(&task);
            let source =
                found.and_then(|it| super::containerizer::oci::layer::possible_source(it.0));
            tokio::task::spawn_blocking(move || {
                if let Some((owner, instance)) = source {
                    (launcher.context.images).keep_unclaimed(container, owner, instance);
                }
                launcher.remove_rootfs(key, container, epoch);
            });
        }
        self.launcher.context.free(&task);
        let networks = Arc::clone(&self.launcher.context.networks);
        if networks.has(&task) {
            tokio::task::spawn_blocking(move || networks.leave(&task));
        }
    }

    /// Releases the networks, devices and other host resources of all terminated tasks.
    fn release_terminated(&self) {
        let networks = Arc::clone(&self.launcher.context.networks);
        let tasks = self.agent.tasks();
        let living = tasks.filter(|(_, state, _)| !state.is_terminal());
        let living: BTreeSet<&TaskKey> = living.map(|(task, ..)| task).collect();
        self.launcher.context.retain_tasks(&living);
        let over = networks.others(&living);
        tokio::task::spawn_blocking(move || networks.sweep(&over));
    }

    fn stored(&mut self, event: StoreEvent) -> Result<(), RuntimeError> {
        match event {
            StoreEvent::Written(ticket) => {
                self.checkpoints.written();
                self.step(Input::Checkpointed { ticket });
                Ok(())
            }
            StoreEvent::Room(room) => {
                self.step(Input::Room(room));
                Ok(())
            }
            StoreEvent::Failed(error) => Err(RuntimeError::Disk(error)),
        }
    }

    /// Executes all pending outputs of the state machine. Breaks once that has stopped.
    fn perform(&mut self) -> Result<ControlFlow<()>, RuntimeError> {
        let (mut round, mut spawns) = (ControlFlow::Continue(()), Vec::new());
        while let Some(output) = self.agent.poll_output() {
            let mut closed = None;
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
                Output::Lease { task, kill_at } => self.keeper.lease(task, kill_at),
                Output::Forget { task } => self.forget(task),
                Output::Lane(output) => closed = self.lanes.perform(output),
                Output::Answer { number, answer } => closed = self.callers.answer(number, answer),
                Output::ToExecutor { stream, event } => closed = self.callers.send(stream, event),
                Output::CloseStream { stream } => self.callers.hang_up(stream),
                Output::Resize {
                    executor,
                    resources,
                    limits,
                } => self.launcher.update_limits(&executor, &resources, limits),
                Output::Cancel { task } => self.cancel(&task),
                Output::Probe {
                    task,
                    container,
                    assignment,
                    kind,
                } => {
                    self.checks
                        .probe(&self.agent, &self.pids, (task, kind), container, assignment)
                }
                Output::PostStart(task, since) => self.checks.post_start(&self.pids, task, since),
                Output::PreStop {
                    task,
                    container,
                    assignment,
                } => self
                    .checks
                    .pre_stop(&self.pids, task, container, assignment),
                Output::TrashVolume(volume, disposal) => {
                    disk::trash_volume(&self.launcher, self.housekeeper.trash(), *volume, disposal)
                }
                Output::RemoveVolume { terms } => disk::remove_volume(&self.launcher, &terms),
                Output::ReadFile {
                    connection,
                    read,
                    complete,
                } => disk::read_file(&self.launcher, self.agent.id(), connection, read, complete),
                Output::OpenTunnel(tunnel) => self.masters.open_tunnel(tunnel),
                Output::Session(change) => self.session(&change),
                Output::Fatal(refusal) => return Err(RuntimeError::Refused(refusal)),
                Output::Stopped => round = ControlFlow::Break(()),
            }
            closed.into_iter().for_each(|input| self.step(input));
        }
        self.spawn(spawns);
        self.checkpoints.poll(&self.agent);
        Ok(round)
    }

    /// Sends a message in a form that the master can decode. Status updates gain their pids.
    fn send(&mut self, connection: ConnectionId, mut message: AgentMessage) {
        let protocol = self.masters.protocol(connection);
        let is_too_new = protocol < Some(message.protocol());
        if let AgentMessage::Updates(updates) = &mut message {
            if is_too_new {
                for update in std::mem::take(updates) {
                    self.send(connection, AgentMessage::Update(update));
                }
                return;
            }
            for update in updates {
                self.pids.add_to(&self.agent, update);
            }
        } else if let AgentMessage::Update(update) = &mut message
            && protocol > Some(Protocol::FIRST)
        {
            self.pids.add_to(&self.agent, update);
        }
        if let Some(broken) = self.masters.send(connection, &message) {
            self.step(broken);
        }
    }

    fn snapshot(&self) -> AgentSnapshot {
        let (mut view, pids) = (self.agent.view(), self.pids.running().clone());
        for update in view.tasks.iter_mut().flat_map(|task| &mut task.updates) {
            self.pids.add_to(&self.agent, update);
        }
        AgentSnapshot { view, pids }
    }

    fn signal(&self, task: TaskKey, signal: Signal) {
        let (epoch, grace) = (self.keeper.epoch(), self.agent.grace_left(&task));
        if !self.docker.signal(&self.agent, &task, signal, epoch) {
            self.keeper.signal(task, signal, grace);
        }
    }

    fn cancel(&mut self, task: &TaskKey) {
        self.launches.cancel(task);
        self.checks.cancel(task);
    }

    fn override_output(&mut self, output: OverrideOutput) {
        match output {
            OverrideOutput::Answer(number, result) => {
                self.site.publish(self.agent.site());
                self.site.answer(number, result);
            }
            OverrideOutput::Prefetch(spawn) => self.launches.prefetch(&self.agent, spawn),
        }
    }

    fn checkpoint(&mut self, ticket: Ticket, record: &Record) {
        if let Some(secrets) = &self.launcher.context.secrets {
            secrets.observe(record);
        }
        self.checkpoints.push(ticket, record);
    }

    fn recover_secrets(&self) {
        if let Some(secrets) = &self.launcher.context.secrets {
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
            self.housekeeper.report_all_writes();
        }
        log_session(change);
    }

    fn spawn(&mut self, spawns: Vec<Spawn>) {
        if spawns.is_empty() {
            return;
        }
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
        if let Some(epoch) = self.keeper.epoch() {
            self.launches.start(spawns, epoch);
        }
    }

    /// Reports to the image store which writable layers are in use.
    fn report_live(&self) {
        let live = self
            .agent
            .tasks()
            .filter(|(task, state, _)| !state.is_terminal() || self.pids.get(task).is_some());
        let images = &self.launcher.context.images;
        images.set_live(live.map(|(.., container)| container));
    }

    fn forget(&mut self, task: TaskKey) {
        self.lanes.forget(self.agent.id(), &task);
        self.keeper.forget(task);
    }

    fn sweep(&self) {
        let known: BTreeSet<ContainerId> = self.agent.tasks().map(|(_, _, c)| c).collect();
        let (view, tasks) = (self.agent.site(), self.agent.running_tasks());
        // Keeps the images of standbys and of tasks that restart locally. They may have to start
        // without a registry, and no root file system holds their image between two processes.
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
            pid: self.pids.get(&task.key),
        });
        self.housekeeper.monitor(running.collect());
    }

    /// Publishes the agent's status and views, if they have changed.
    fn publish(&self) {
        if self.launcher.context.images.awaits_live() {
            self.report_live();
        }
        self.lanes.show(&self.agent);
        self.site.publish(self.agent.site());
        let status = Status {
            agent: self.agent.id(),
            connected: self.agent.is_connected(),
            keeper: self.keeper.epoch().is_some(),
            room: self.agent.room(),
            is_shutting_down: self.agent.is_shutting_down(),
            was_restored: self.agent.was_restored(),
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
