//! [`Agent`] dispatches each input to the parts that own the state. Its submodules hold the steps that span several
//! parts.

mod boot_order;
mod executors;
mod groups;
mod kill;
mod launch;
mod lifecycle;
mod offline;
mod post_start;
mod recovery;
mod session;
mod shutdown;
mod supervision;
mod updates;
mod view;

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::session::AgentMessage;
use shoal_api::{Instant, Prng, Room, TaskKey, Timestamp};
use shoal_site::Site;

use crate::agent::boot_order::BootOrder;
use crate::agent::offline::site::SiteTasks;
use crate::agent::shutdown::Shutdown;
use crate::checkpoint::{Record, Ticket, Violation};
use crate::checks::Checks;
use crate::config::{Config, Recovered};
use crate::executors::Executors;
use crate::io::{ExecutorAnswer, ExecutorRequest, Input, Io, Output, Timer};
use crate::limits;
use crate::offline::clock::{Clock, Link};
use crate::offline::downloads::Downloads;
use crate::offline::followers::Followers;
use crate::offline::interim::Interim;
use crate::offline::jobs::LocalJobs;
use crate::offline::lanes::Lanes;
use crate::offline::leases::Exclusive;
use crate::offline::master_leases::MasterLeases;
use crate::offline::overrides::Commands;
use crate::offline::plan_feed::PlanFeed;
use crate::offline::site_jobs::SiteJobs;
use crate::offline::stop_order::StopOrder;
use crate::offline::volumes::VolumeGate;
use crate::oversubscription::Oversubscription;
use crate::session::Session;
use crate::status::StatusUpdates;
use crate::store::Store;
use crate::tasks::{Stage, Tasks};

pub use view::AgentView;

/// The state machine of one agent.
///
/// # Invariants
/// - `tasks` has an entry for exactly the tasks in `store`.
/// - No [`Output::Spawn`] precedes the write of the task's launch and first update.
#[derive(Debug)]
pub struct Agent {
    config: Config,
    io: Io,
    store: Store,
    clock: Clock,
    keeper: Keeper,
    /// Whether the disk is writable.
    room: Room,

    session: Session,
    status: StatusUpdates,
    /// Whether a master has refused a session since the last one, because the machine was down for maintenance.
    was_taken_down: bool,

    tasks: Tasks,
    executors: Executors,
    checks: Checks,
    revocable: Oversubscription,
    /// Sidecars whose TERM waits for their main process. A subset of the stored tasks.
    waiting_sidecars: BTreeSet<TaskKey>,

    jobs: LocalJobs,
    site_jobs: SiteJobs,
    downloads: Downloads,
    lanes: Lanes,
    /// For the launch numbers of runs and interim tasks.
    launch_rng: Prng,

    site: Site,
    site_tasks: SiteTasks,
    plan_feed: PlanFeed,
    followers: Followers,
    commands: Commands,
    exclusive: Exclusive,
    master_leases: MasterLeases,
    interim: Interim,
    volumes: VolumeGate,
    /// The tasks that are stopped while their volumes are restored.
    paused: BTreeSet<TaskKey>,

    boot_order: BootOrder,
    stop_order: StopOrder,
    /// Set once the machine shuts down.
    shutdown: Option<Shutdown>,
    /// The cluster revoked this node.
    evicted: bool,
    /// [`Input::Shutdown`] has arrived.
    stopping: bool,
    /// [`Output::Stopped`] was emitted.
    stopped: bool,
    /// [`Output::Fatal`] was emitted because the agent is gone.
    has_exited: bool,
}

/// The state of the connection to the keeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keeper {
    /// The keeper has not listed its processes since the agent started. The agent contacts no other node until it has.
    Unlisted,
    /// The connection broke, and no new list has arrived.
    Lost,
    /// The keeper has listed its processes, and reports every change.
    Known,
}

impl Agent {
    /// Recovers an agent from its checkpoint log. It dials no master before [`crate::KeeperEvent::Listed`].
    pub fn new(now: Instant, config: Config, recovered: &Recovered) -> Agent {
        let store = Store::recovered(&config, &recovered.records);
        let rng = Prng::new(config.seed);
        Agent {
            io: Io::new(now),
            clock: Clock::new(now, store.last_time()),
            status: StatusUpdates::new(rng.child("update"), config.bugs),
            lanes: Lanes::recovered(now, &store, rng.child("lanes"), config.bugs),
            launch_rng: rng.child("run"),
            site: offline::site::recover(now, &config, &store),
            site_tasks: SiteTasks::recovered(&store),
            plan_feed: PlanFeed::recovered(&store),
            followers: Followers::recovered(&store),
            commands: Commands::default(),
            interim: Interim::recovered(now, &store),
            volumes: Default::default(),
            exclusive: Exclusive::recovered(now, &config, &store),
            master_leases: MasterLeases::recovered(&store),
            boot_order: BootOrder::recovered(&store, config.boot),
            stop_order: Default::default(),
            tasks: Tasks::recovered(&store),
            checks: Checks::default(),
            executors: Executors::recovered(&store),
            jobs: LocalJobs::recovered(&store),
            store,
            session: Session::new(&config, rng.child("dial")),
            keeper: Keeper::Unlisted,
            was_taken_down: false,
            evicted: false,
            shutdown: None,
            room: Room::Free,
            revocable: Oversubscription::default(),
            site_jobs: SiteJobs::default(),
            downloads: Downloads::default(),
            paused: Default::default(),
            waiting_sidecars: Default::default(),
            stopping: false,
            stopped: false,
            has_exited: false,
            config,
        }
    }

    /// Handles one input. `now` must not decrease.
    pub fn step(&mut self, now: Instant, input: Input) {
        assert!(now >= self.io.now, "agent: time went back to {now}");
        self.io.now = now;
        // The clock is updated before timers fire, because it decides whether a job is due.
        if let Input::Calendar(time) = input {
            self.set_clock(|clock, link| clock.read(now, time, link));
        }
        self.expire();
        self.handle(now, input);
        self.finish_step();
    }

    fn handle(&mut self, now: Instant, input: Input) {
        let io = &mut self.io;
        match input {
            Input::Wake | Input::Calendar(_) => {}
            Input::Witness { node, time } => {
                self.set_clock(|clock, link| clock.add_sample(now, node, time, link));
            }
            Input::Masters(masters) => self.set_masters(masters),
            Input::Connected { connection } => self.connected(connection),
            Input::Disconnected { connection, why } => self.disconnected(connection, &why),
            Input::Message {
                connection,
                message,
            } => self.message(connection, message),
            Input::Keeper(event) => self.keeper_event(event),
            Input::Executor(request) if !self.stopping => self.executor_request(request),
            Input::Executor(ExecutorRequest { number, .. }) => {
                let answer = ExecutorAnswer::Recovering;
                self.io.emit(Output::Answer { number, answer });
            }
            Input::ExecutorGone(number) => self.executors.disconnected(number),
            Input::Checkpointed { ticket } => self.checkpointed(ticket),
            Input::Room(room) => self.room_changed(room),
            Input::Measured(tasks) => self.measured(&tasks),
            Input::DiskExceeded { task, quota, why } => {
                self.exceeded(&task, Violation::Disk(quota), why);
            }
            Input::PortTaken { task, port, why } => {
                self.exceeded(&task, Violation::Port(port), why)
            }
            Input::Advice { task, text } => self.tasks.update(&task, |it| it.advice = Some(text)),
            Input::Joined { task, networks } => {
                self.tasks.update(&task, |it| it.networks = networks)
            }
            Input::Used { task, used } => self.tasks.update(&task, |it| it.used = Some(used)),
            Input::Probed {
                task,
                kind,
                found,
                why,
            } => self.probed(&task, kind, found, &why),
            Input::NotProbed { task, kind } => self.checks.retry(io, &task, kind),
            Input::ImageHealth { task, kind, timing } => self.checks.adopt(&task, kind, timing),
            Input::PostStarted(task, since, result) => self.post_started(&task, since, result),
            Input::PreStopped { task } => self.pre_stopped(&task),
            Input::PortFaults(faults) => self.site_tasks.port_faults = faults,
            Input::Prepared { task, result } if self.downloads.is_pending(&task) => {
                self.downloads.finished(io, &task, result)
            }
            Input::Prepared { task, result } => self.prepared(&task, result),
            Input::Note { from, bytes } => self.take_datagram(from, bytes),
            Input::Alive(nodes) => self.step_site(shoal_site::Input::Alive(nodes)),
            Input::FileRead {
                connection,
                request,
                piece,
            } => self.session.file_read(io, connection, request, piece),
            // Without a session, the next one repeats the request.
            Input::VolumeTrashed(key) => self.session.send(io, AgentMessage::VolumeTrashed(key)),
            Input::VolumeWritten(it) => self.session.send(io, AgentMessage::VolumeWritten(it)),
            Input::Lane(_) if self.stopping => {}
            Input::Lane(input) => self.lanes.step(now, input),
            Input::Manual(request) => self.manual(request),
            Input::Override(input) => self.override_input(input),
            Input::Evicted => self.evicted = true,
            Input::MachineShutdown => self.begin_shutdown(),
            Input::Shutdown { restarting } => self.shut_down(restarting),
        }
    }

    /// Advances everything that any input may have unblocked.
    fn finish_step(&mut self) {
        self.leave_if_evicted();
        self.advance_boot();
        self.advance_shutdown();
        self.advance_pause();
        self.stop_waiting_sidecars();
        self.reconcile_lanes();
        self.reconcile_interim();
        self.report_to_site();
        self.follow_generations();
        self.follow_overrides();
        self.reconcile_leases();
        self.exit_if_done();
    }

    fn shut_down(&mut self, restarting: Option<Duration>) {
        let restarting = restarting.filter(|_| !self.is_shutting_down());
        if let Some(back_within) = restarting {
            self.step_site(shoal_site::Input::Restarting { back_within });
        }
        self.stopping = true;
        self.status.pause(&mut self.io);
        self.session.leave(&mut self.io, restarting);
    }

    /// Emits [`Output::Stopped`] or [`Output::Fatal`] once the remaining work is done.
    fn exit_if_done(&mut self) {
        let all_written = self.store.is_synced();
        if self.stopping && !self.stopped && all_written {
            self.stopped = true;
            self.io.emit(Output::Stopped);
        }
        if let Some(gone) = self.session.gone()
            && !self.stopping
            && !self.has_exited
            && all_written
            && self.tasks.live() == 0
        {
            let gone = gone.clone();
            self.has_exited = true;
            self.io.emit(Output::Fatal(gone));
        }
    }

    /// The next action for the shell.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.io.poll()
    }

    /// The latest time for the next [`Input::Wake`], which an [`Input::Calendar`] should precede.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.io.timers.next().filter(|_| !self.stopping)
    }

    /// A snapshot that can replace the checkpoint log. Records that have not been polled may follow it, because replay
    /// is idempotent.
    pub fn image(&self) -> Vec<Record> {
        self.store.snapshot()
    }

    /// Whether its cluster was ever restored or recovered by force.
    pub fn was_restored(&self) -> bool {
        self.store.fence.incarnation.0 > 1
    }

    /// The wall-clock time of this step.
    pub(crate) fn timestamp(&self) -> Timestamp {
        self.clock.own(self.io.now)
    }

    /// Applies a clock sample. Reschedules local jobs if the time jumped or the trust in it changed.
    fn set_clock(&mut self, learn: impl FnOnce(&mut Clock, Link)) {
        let link = match self.is_connected() {
            true => Link::Connected,
            false => Link::Disconnected,
        };
        let now = self.io.now;
        let trust = |it: &Clock| (it.is_trusted(), it.is_witnessed(), it.is_contradicted());
        let (time, was) = (self.clock.best(now), trust(&self.clock));
        learn(&mut self.clock, link);
        let off = time.as_nanos().abs_diff(self.clock.best(now).as_nanos());
        if u128::from(off) >= limits::CLOCK_JUMP.as_nanos() || was != trust(&self.clock) {
            self.evaluate_jobs();
        }
    }

    /// Applies a record, and requests its write.
    pub(crate) fn record(&mut self, record: Record) -> Ticket {
        self.store.record(&mut self.io, record)
    }

    fn checkpointed(&mut self, ticket: Ticket) {
        self.store.confirm(ticket);
        while let Some(task) = self.store.pop_ready() {
            self.advance(&task);
        }
        self.executors.acknowledge(&self.store, &mut self.io);
    }

    /// Whether something may wait for all records so far, including those that are not urgent.
    pub fn awaits_all_records(&self) -> bool {
        self.stopping
            || self.is_shutting_down()
            || self.session.gone().is_some()
            || self.commands.pending() > 0
            || self.executors.has_receipts()
    }

    /// Continues a task's work that waited for a write.
    pub(crate) fn advance(&mut self, task: &TaskKey) {
        if self.stopping {
            return;
        }
        self.advance_process(task);
        self.status.flush(&self.store, &mut self.io, task);
        self.status.send_tombstone(&self.store, &mut self.io, task);
        self.finish_run(task);
        self.sync_lane_task(task);
    }

    fn expire(&mut self) {
        while !self.stopping
            && let Some(timer) = self.io.timers.expired(self.io.now)
        {
            match timer {
                // The end of the step handles these.
                Timer::Lanes | Timer::BootOrder | Timer::StopOrder | Timer::MasterLeases => {}
                Timer::Shutdown => self.shutdown = Some(Shutdown::Done),
                Timer::Dial => self.session.dial(&mut self.io),
                Timer::Attempt => self.session.abort_attempt(&mut self.io),
                Timer::Silence => self.abandon_session("the master did not respond in time"),
                Timer::Resend(task) => self.status.resend(&self.store, &mut self.io, &task),
                Timer::Kill(pin) if self.store.is_pin(&pin) => self.end_run_of(&pin),
                Timer::Kill(task) => self.tasks.force_kill(&mut self.io, &task),
                Timer::PreStop(task) => self.advance_process(&task),
                Timer::Check(task, _) if !self.tasks.is_in(&task, Stage::Running) => {}
                Timer::Check(key, kind) => self.checks.probe(&mut self.io, &self.store[&key], kind),
                Timer::Completion(task) => self.completion_due(&task),
                Timer::Executor(executor) => self.executor_timed_out(&executor),
                Timer::JobDownload(pin) => self.download_for_job(&pin),
                Timer::Job(pin) => self.evaluate_job(&pin),
                Timer::Held(task) => self.hold_expired(&task),
                Timer::Leases => {
                    let input = shoal_site::lease::Input::Wake;
                    self.exclusive
                        .step(&mut self.store, &self.site, &mut self.io, input);
                }
                Timer::Site => self.step_site(shoal_site::Input::Wake),
            }
        }
    }
}
