//! [`Agent`] dispatches each input to the parts that own the state. Its submodules hold the steps that span several
//! parts.

mod advice;
mod boot_order;
mod executors;
mod groups;
mod health;
mod lending;
mod lifecycle;
mod networks;
mod offline;
mod post_start;
mod pre_stop;
mod quota;
mod session;
mod shrink;
mod shutdown;
mod sidecars;
mod stop_order;
mod updates;
mod usage;
mod view;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::session::SessionRefusal;
use shoal_api::task::Assignment;
use shoal_api::{
    ContainerId, Dice, Instant, Plant, Resources, Room, TaskKey, TaskState, Timestamp,
};

use crate::agent::boot_order::BootOrder;
use crate::agent::executors::Executors;
use crate::agent::lending::Lending;
use crate::agent::lifecycle::Runtime;
use crate::agent::offline::follow::Follower;
use crate::agent::offline::interim::Interim;
use crate::agent::offline::jobs::Pins;
use crate::agent::offline::lanes::Lanes;
use crate::agent::offline::leases::Exclusive;
use crate::agent::offline::site::SiteTasks;
use crate::agent::offline::site_plan::PlanFeed;
use crate::agent::offline::volumes::VolumeGate;
use crate::agent::session::Session;
use crate::agent::shutdown::Shutdown;
use crate::agent::stop_order::StopOrder;
use crate::agent::updates::Tombstone;
use crate::checkpoint::{Book, Excess, Record, Ticket};
use crate::config::{Config, Recovered};
use crate::io::{ExecutorAnswer, ExecutorRequest, Input, KeeperEvent, Output, Timer, Timers};
use crate::limits;
use crate::offline::clock::{Clock, Company};

pub use health::explains_checks;
pub use view::{AgentView, TaskView};

/// Monotonic counters, which the shell exports as metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Launches accepted.
    pub launched: u64,
    /// Launches rejected with a terminal update.
    pub refused: u64,
    /// Commands with a fence that was too low.
    pub stale: u64,
    /// Updates sent, repetitions included.
    pub updates_sent: u64,
    /// Updates sent again.
    pub updates_resent: u64,
    /// Connection attempts.
    pub dials: u64,
    /// Sessions opened.
    pub sessions: u64,
    /// Processes that the keeper knows and this agent does not.
    pub strays: u64,
    /// Unexpected messages.
    pub ignored: u64,
    /// Tasks preempted from revocable resources.
    pub preempted: u64,
    /// Messages forwarded between frameworks and executors.
    pub words: u64,
    /// Processes that were restarted within their task.
    pub restarted: u64,
    /// Processes that were stopped because their exclusive lease expired.
    pub leases_expired: u64,
}

/// The state machine of one agent.
///
/// # Invariants
/// - `tasks` has an entry for exactly the tasks in `store`.
/// - No [`Output::Spawn`] precedes the write of the task's launch and first update.
#[derive(Debug)]
pub struct Agent {
    pub(crate) config: Config,
    pub(crate) now: Instant,
    pub(crate) clock: Clock,
    pub(crate) update_dice: Dice,
    pub(crate) dial_dice: Dice,
    pub(crate) run_dice: Dice,
    pub(crate) book: Book,
    pub(crate) allocated: Resources,
    pub(crate) running: usize,
    pub(crate) runtime: BTreeMap<TaskKey, Runtime>,
    pub(crate) executors: Executors,
    pub(crate) tombstones: BTreeMap<TaskKey, Tombstone>,
    pub(crate) forgotten: VecDeque<TaskView>,
    pub(crate) session: Session,
    pub(crate) keeper: Keeper,
    pub(crate) timers: Timers,
    pub(crate) counters: Counters,
    pub(crate) reads: usize,
    /// Set once the agent is marked gone or evicted. It then kills its tasks and exits.
    pub(crate) gone: Option<SessionRefusal>,
    /// The cluster revoked this node.
    pub(crate) evicted: bool,
    /// Set once the machine shuts down.
    pub(crate) shutdown: Option<Shutdown>,
    pub(crate) stop_order: StopOrder,
    pub(crate) boot_order: BootOrder,
    /// Whether it can write to its disk.
    pub(crate) room: Room,
    pub(crate) lanes: Lanes,
    pub(crate) lending: Lending,
    pub(crate) pins: Pins,
    pub(crate) paused: BTreeSet<TaskKey>,
    pub(crate) written: Ticket,
    pub(crate) site: shoal_site::Site,
    pub(crate) site_tasks: SiteTasks,
    pub(crate) plan_feed: PlanFeed,
    /// The tasks that can follow local overrides.
    pub(crate) followers: BTreeMap<TaskKey, Follower>,
    /// The numbers of the local commands that wait for a record.
    pub(crate) unanswered: VecDeque<(Ticket, u64)>,
    pub(crate) exclusive: Exclusive,
    pub(crate) interim: Interim,
    pub(crate) volumes: VolumeGate,
    /// Sidecars whose TERM waits for their main process. A subset of the book's tasks.
    pub(crate) waiting_sidecars: BTreeSet<TaskKey>,
    last: Ticket,
    waiting: BTreeMap<Ticket, TaskKey>,
    stopping: bool,
    stopped: bool,
    given_up: bool,
    outputs: VecDeque<Output>,
}

/// The state of the connection to the keeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keeper {
    /// The keeper has not listed its processes since the agent started. The agent contacts no other node until it has.
    Unheard,
    /// The connection broke, and no new list has arrived.
    Lost,
    /// The keeper has listed its processes, and reports every change.
    Known,
}

impl Agent {
    /// Recovers an agent from its checkpoint log. It dials no master before [`KeeperEvent::Listed`].
    pub fn new(now: Instant, config: Config, recovered: &Recovered) -> Agent {
        let mut book = Book::replay(&recovered.records);
        if config.plants.has(Plant::ForgetTimes) {
            book.forget_times();
        }
        let allocated = book.allocated();
        let runtime = book
            .tasks
            .iter()
            .map(|(key, standing)| (key.clone(), Runtime::recovered(standing)))
            .collect();
        let running = book.tasks.values().filter(|s| !s.is_ended()).count();
        let dice = Dice::new(config.seed);
        let (executors, pins) = (Executors::recovered(&book), Pins::recovered(&book));
        Agent {
            now,
            clock: Clock::new(now, book.last_time()),
            update_dice: dice.child("update"),
            dial_dice: dice.child("dial"),
            lanes: Lanes::recovered(now, &book, dice.child("lanes"), config.plants),
            run_dice: dice.child("run"),
            site: offline::site::recover(now, &config, &book),
            site_tasks: SiteTasks::recovered(&book),
            plan_feed: PlanFeed::recovered(&book),
            followers: Follower::recovered(&book),
            unanswered: VecDeque::new(),
            interim: Interim::recovered(now, &book),
            volumes: Default::default(),
            exclusive: Exclusive::recovered(now, &config, &book),
            boot_order: BootOrder::recovered(&book, config.boot),
            stop_order: Default::default(),
            book,
            allocated,
            running,
            runtime,
            executors,
            tombstones: BTreeMap::new(),
            forgotten: VecDeque::new(),
            session: Session::default(),
            keeper: Keeper::Unheard,
            timers: Timers::default(),
            counters: Counters::default(),
            reads: 0,
            gone: None,
            evicted: false,
            shutdown: None,
            room: Room::Free,
            lending: Lending::default(),
            pins,
            paused: Default::default(),
            written: Ticket(0),
            waiting_sidecars: Default::default(),
            last: Ticket(0),
            waiting: BTreeMap::new(),
            stopping: false,
            stopped: false,
            given_up: false,
            outputs: VecDeque::new(),
            config,
        }
    }

    /// Handles one input. `now` must not decrease.
    pub fn step(&mut self, now: Instant, input: Input) {
        assert!(now >= self.now, "agent: time went back to {now}");
        self.now = now;
        // The clock is updated before timers fire, because it decides whether a job is due.
        if let Input::Calendar(time) = input {
            self.set_clock(|clock, company| clock.read(now, time, company));
        }
        self.expire();
        match input {
            Input::Wake | Input::Calendar(_) => {}
            Input::Witness { node, time } => {
                self.set_clock(|clock, company| clock.hear(now, node, time, company));
            }
            Input::Masters(masters) => self.masters_known(masters),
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
                self.output(Output::Answer { number, answer });
            }
            Input::ExecutorGone(number) => self.executor_gone(number),
            Input::Checkpointed { ticket } => self.checkpointed(ticket),
            Input::Room(room) => self.room_changed(room),
            Input::Measured(tasks) => self.measured(&tasks),
            Input::DiskExceeded { task, quota, why } => {
                self.exceeded(&task, Excess::Disk(quota), why);
            }
            Input::PortTaken { task, port, why } => self.exceeded(&task, Excess::Port(port), why),
            Input::Advice { task, text } => self.advise(&task, text),
            Input::Joined { task, networks } => self.joined(&task, networks),
            Input::Used { task, used } => self.used(&task, used),
            Input::Probed {
                task,
                kind,
                found,
                why,
            } => self.probed(&task, kind, found, &why),
            Input::NotProbed { task, kind } => self.not_probed(&task, kind),
            Input::ImageHealth { task, kind, timing } => self.adopt_timing(&task, kind, timing),
            Input::PostStarted(task, since, result) => self.post_started(&task, since, result),
            Input::PreStopped { task } => self.pre_stopped(&task),
            Input::PortFaults(faults) => self.site_tasks.port_faults = faults,
            Input::Prepared { task, result } if self.pins.downloads.contains_key(&task) => {
                self.job_prepared(&task, result)
            }
            Input::Prepared { task, result } => self.prepared(&task, result),
            Input::Note { from, bytes } => self.take_datagram(from, bytes),
            Input::Alive(nodes) => self.step_site(shoal_site::Input::Alive(nodes)),
            Input::FileRead {
                connection,
                request,
                piece,
            } => self.file_read(connection, request, piece),
            Input::VolumeTrashed(volume) => self.volume_trashed(volume),
            Input::Lane(input) => self.lane_input(input),
            Input::Manual(request) => self.manual(request),
            Input::Override(input) => self.override_input(input),
            Input::Evicted => self.evicted = true,
            Input::MachineShutdown => self.begin_shutdown(),
            Input::Shutdown { restarting } => self.shut_down(restarting),
        }
        self.finish_step();
    }

    /// Advances everything that any input may have unblocked.
    fn finish_step(&mut self) {
        self.leave_if_evicted();
        self.advance_boot();
        self.advance_shutdown();
        self.advance_pause();
        self.stop_waiting_sidecars();
        self.settle_lanes();
        self.settle_interim();
        self.report_to_site();
        self.follow_generations();
        self.follow_overrides();
        self.settle_leases();
        self.end_if_over();
    }

    fn shut_down(&mut self, restarting: Option<Duration>) {
        let restarting = restarting.filter(|_| !self.is_shutting_down());
        if let Some(back_within) = restarting {
            self.step_site(shoal_site::Input::Restarting { back_within });
        }
        self.stopping = true;
        self.leave(restarting);
    }

    /// Emits [`Output::Stopped`] or [`Output::Fatal`] once the remaining work is done.
    fn end_if_over(&mut self) {
        let all_written = self.written == self.last;
        if self.stopping && !self.stopped && all_written {
            self.stopped = true;
            self.output(Output::Stopped);
        }
        if let Some(gone) = &self.gone
            && !self.stopping
            && !self.given_up
            && all_written
            && self.running == 0
        {
            let gone = gone.clone();
            self.given_up = true;
            self.output(Output::Fatal(gone));
        }
    }

    /// The next action for the shell.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// The latest time for the next [`Input::Wake`], which an [`Input::Calendar`] should precede.
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.stopping {
            return None;
        }
        self.timers.next()
    }

    /// A snapshot that can replace the checkpoint log. Records that have not been polled may follow it, because replay
    /// is idempotent.
    pub fn image(&self) -> Vec<Record> {
        self.book.image()
    }

    /// The counts since the agent started.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// The agent's id, once the ledger gave it one.
    pub fn id(&self) -> Option<shoal_api::AgentId> {
        self.book.bound.map(|(_, agent)| agent)
    }

    /// Whether a session is open.
    pub fn is_connected(&self) -> bool {
        self.session.open().is_some()
    }

    /// Every task that is not forgotten, with its latest state and its sandbox, in order of key.
    pub fn tasks(&self) -> impl ExactSizeIterator<Item = (&TaskKey, TaskState, ContainerId)> {
        self.book
            .tasks
            .iter()
            .map(|(key, standing)| (key, standing.state(), standing.container))
    }

    /// A task that is not forgotten, and its sandbox.
    pub fn find_task(&self, task: &TaskKey) -> Option<(&Arc<Assignment>, ContainerId)> {
        let standing = self.book.tasks.get(task)?;
        Some((&standing.assignment, standing.container))
    }

    /// The message of a task's latest status update.
    pub fn last_message(&self, task: &TaskKey) -> Option<&str> {
        Some(&self.book.tasks.get(task)?.latest()?.message)
    }

    /// The sandbox of a task that is not forgotten, if it has an image.
    pub fn find_with_image(&self, task: &TaskKey) -> Option<ContainerId> {
        let standing = self.book.tasks.get(task)?;
        let has_image = standing.assignment.spec.image().is_some();
        has_image.then_some(standing.container)
    }

    /// The live tasks with a sandbox of their own, in order of key. The third item is as in
    /// [`Spawn::holds`](crate::Spawn::holds).
    pub fn running_tasks(
        &self,
    ) -> impl Iterator<Item = (&Arc<Assignment>, ContainerId, Option<Resources>)> {
        let all = self.book.tasks.iter();
        let all = all.filter(|(_, task)| !task.is_ended() && !task.is_hosted());
        let all = all.filter(|(key, _)| !self.is_pin(key));
        all.map(|(key, task)| {
            let holds = match self.is_stand_in(key) {
                true => None,
                false => self.granted(key),
            };
            (&task.assignment, task.container, holds)
        })
    }

    /// Whether the disk is writable. If it is not, launches are rejected.
    pub fn room(&self) -> Room {
        self.room
    }

    /// Whether the wall clock is neither before the last known time nor far from the clocks of other members.
    pub fn trusts_clock(&self) -> bool {
        self.clock.is_trusted()
    }

    /// How many tasks have not ended.
    pub fn running(&self) -> usize {
        self.running
    }

    /// The resources of the tasks that have not ended.
    pub fn allocated(&self) -> &Resources {
        &self.allocated
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping
    }

    pub(crate) fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    /// The wall-clock time of this step.
    pub(crate) fn timestamp(&self) -> Timestamp {
        self.clock.own(self.now)
    }

    /// Applies a clock sample. Reschedules local jobs if the time jumped or the trust in it changed.
    fn set_clock(&mut self, learn: impl FnOnce(&mut Clock, Company)) {
        let company = match self.is_connected() {
            true => Company::Masters,
            false => Company::CutOff,
        };
        let now = self.now;
        let standing = |clock: &Clock| (clock.is_trusted(), clock.is_witnessed());
        let (time, was) = (self.clock.best(now), standing(&self.clock));
        learn(&mut self.clock, company);
        let off = time.as_nanos().abs_diff(self.clock.best(now).as_nanos());
        if u128::from(off) >= limits::CLOCK_SET.as_nanos() || was != standing(&self.clock) {
            self.look_at_jobs();
        }
    }

    /// Applies a record, and requests its write.
    pub(crate) fn record(&mut self, record: Record) -> Ticket {
        self.book.apply(&record);
        self.last = Ticket(self.last.0 + 1);
        self.output(Output::Checkpoint {
            ticket: self.last,
            record,
        });
        self.last
    }

    /// Queues a task to be advanced once this ticket is written.
    pub(crate) fn wait_for(&mut self, ticket: Ticket, task: &TaskKey) {
        self.waiting.insert(ticket, task.clone());
    }

    fn checkpointed(&mut self, ticket: Ticket) {
        assert!(
            ticket <= self.last,
            "agent: a record is on disk that was never written, {ticket:?}"
        );
        self.written = self.written.max(ticket);
        while let Some(first) = self.waiting.first_entry() {
            if *first.key() > self.written {
                break;
            }
            let task = first.remove();
            self.advance(&task);
        }
        self.acknowledge_executors();
    }

    /// Whether something may wait for all records so far, including those that are not urgent.
    pub fn awaits_all_records(&self) -> bool {
        self.is_stopping()
            || self.is_shutting_down()
            || self.gone.is_some()
            || !self.unanswered.is_empty()
            || self.executors.has_receipts()
    }

    /// The newest record.
    pub(crate) fn last_ticket(&self) -> Ticket {
        self.last
    }

    /// Continues a task's work that waited for a write.
    pub(crate) fn advance(&mut self, task: &TaskKey) {
        if self.is_stopping() {
            return;
        }
        self.advance_process(task);
        self.send_head(task);
        self.send_tombstone(task);
        self.settle_run(task);
        self.settle_lane_task(task);
    }

    fn expire(&mut self) {
        while !self.stopping {
            let Some(timer) = self.timers.expired(self.now) else {
                break;
            };
            match timer {
                // The end of the step handles these.
                Timer::Lanes | Timer::BootOrder | Timer::StopOrder => {}
                Timer::Shutdown => self.shutdown = Some(Shutdown::Done),
                Timer::Dial => self.dial(),
                Timer::Attempt => self.attempt_timed_out(),
                Timer::Silence => self.master_silent(),
                Timer::Resend(task) => self.resend(&task),
                Timer::Kill(task) => self.kill_due(&task),
                Timer::PreStop(task) => self.advance_process(&task),
                Timer::Check(task, kind) => self.check_due(&task, kind),
                Timer::Completion(task) => self.completion_due(&task),
                Timer::Executor(executor) => self.executor_late(&executor),
                Timer::JobDownload(pin) => self.download_for_job(&pin),
                Timer::Job(pin) => self.look_at_job(&pin),
                Timer::Held(task) => self.held_too_long(&task),
                Timer::Leases => self.step_leases(shoal_site::lease::Input::Wake),
                Timer::Site => self.step_site(shoal_site::Input::Wake),
            }
        }
    }

    /// Dials a master after recovery, unless the running tasks need more resources than the agent has.
    fn begin(&mut self) {
        let (total, held) = (&self.config.info.resources, self.held_by_live_tasks());
        if total.contains(&held) {
            self.dial_soon();
            return;
        }
        let why = format!("it has {total}, but its tasks use {held}");
        let refusal = SessionRefusal::ResourcesShrunk(Arc::from(why));
        self.output(Output::Fatal(refusal));
    }

    fn keeper_event(&mut self, event: KeeperEvent) {
        if self.stopping {
            return;
        }
        match event {
            KeeperEvent::Lost => {
                if self.keeper == Keeper::Known {
                    self.keeper = Keeper::Lost;
                }
            }
            KeeperEvent::Listed(tasks) => {
                let first = self.keeper == Keeper::Unheard;
                self.keeper = Keeper::Known;
                self.listed(tasks);
                if first {
                    self.begin();
                }
            }
            KeeperEvent::Task(task) => {
                if self.keeper == Keeper::Known {
                    self.observe(&task.task, task.process);
                }
            }
        }
    }
}
