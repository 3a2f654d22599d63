//! Local jobs run each scheduled time once, with and without masters, across crashes and reboots.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_agent::{
    Agent, BootId, Config, ConnectionId, End, Input, KeeperEvent, KeeperTask, Output, Process,
    Record, Recovered, Signal, Spawn, Ticket, limits,
};
use shoal_api::job::{
    CatchUp, Clocks, Completion, Delivery, Failure, JobName, JobRunId, JobSpec, Overlap, Schedule,
    Step, Switch, Trigger, UntrustedClock, Urgency,
};
use shoal_api::local::{Coming, LocalJob, LocalReport, LocalResult, LocalRun, Progress, Times};
use shoal_api::service::{Backoff, TaskTemplate};
use shoal_api::session::{AgentMessage, MasterMessage, SessionRefusal};
use shoal_api::task::{Assignment, Demand};
use shoal_api::{
    AgentId, AgentInfo, Bugs, ClusterId, Command, Epoch, Exit, Fence, FrameworkId, Generation,
    HostPort, Incarnation, Index, Instant, LaunchIndex, Name, NodeId, Origin, Resources, Role,
    Source, StatusUpdate, TaskKey, TaskSpec, TaskState, Timestamp,
};

mod site;

/// The wall-clock time at the start of a test, in seconds.
const BEGIN: i64 = 1_000_000;
const SECOND: i64 = 1_000_000_000;
/// Seconds between two scheduled times of a job.
const STEP: i64 = 10;

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_nanos((BEGIN + seconds) * SECOND)
}

fn seconds(at: Timestamp) -> i64 {
    at.as_nanos() / SECOND - BEGIN
}

/// A schedule with a period of ten seconds. Only the latest due time may start.
fn calendar(_: &LocalJob, progress: &Progress, now: Timestamp) -> Coming {
    let next = progress.taken.map_or(STEP, |taken| seconds(taken) + STEP);
    if at(next) > now {
        return Coming {
            next: Some(at(next)),
            ..Coming::default()
        };
    }
    let over = (seconds(now) - next) / STEP;
    let last = next + over * STEP;
    let missed = Times {
        first: at(next),
        last: at(last - STEP),
        count: u32::try_from(over).unwrap(),
    };
    Coming {
        over: (over > 0)
            .then_some((missed, LocalResult::Missed))
            .into_iter()
            .collect(),
        at: Some(at(last)),
        next: Some(at(last + STEP)),
    }
}

pub(super) fn config(generation: u64, boot: u128) -> Config {
    Config {
        info: AgentInfo {
            node: NodeId(5),
            name: Name::new("n5").unwrap(),
            http: HostPort::new("n5", 5051),
            resources: Resources::parse("cpus:4;mem:1024").unwrap(),
            attributes: vec![site::attribute()],
            version: Arc::from("0.1.0"),
        },
        generation: Generation(generation),
        boot: BootId(boot),
        seed: generation,
        lends: None,
        bugs: Bugs::NONE,
        calendar,
    }
}

fn machine(now: Instant, generation: u64, boot: u128, records: Vec<Record>) -> Agent {
    Agent::new(now, config(generation, boot), &Recovered { records })
}

fn job(retries: u32) -> JobSpec {
    JobSpec {
        task: TaskTemplate {
            command: Command::Shell(Arc::from("true")),
            context: Vec::new(),
            environment: Vec::new(),
            user: None,
            resources: Resources::parse("cpus:1").unwrap(),
            uris: Vec::new(),
            constraints: Vec::new(),
            kill_grace: None,
            image: None,
        },
        trigger: Trigger::Schedule(Schedule {
            first: at(STEP),
            times: None,
            zone: Arc::from(""),
            step: Step::Period {
                months: 0,
                days: 0,
                nanos: (STEP * SECOND).unsigned_abs(),
            },
            clocks: Clocks::default(),
        }),
        retries,
        retry_wait: Backoff {
            first: Duration::from_secs(5),
            factor: 1000,
            most: Duration::from_secs(5),
        },
        lateness: None,
        catch_up: CatchUp::Last,
        overlap: Overlap::Skip,
        delivery: Delivery::Local,
        limit: None,
        failure: Failure::Hard,
        urgency: Urgency::Normal,
        switch: Switch::On,
        news: Vec::new(),
        definition: Bytes::new(),
        decoded: Default::default(),
        completion: Completion::Task,
        untrusted_clock: UntrustedClock::Run,
        kept_uris: Vec::new(),
        secrets: Vec::new(),
    }
}

const AGENT: AgentId = AgentId {
    origin: Origin(1),
    number: 0,
};

fn pin() -> TaskKey {
    TaskKey {
        framework: FrameworkId::new("shoal-jobs").unwrap(),
        task: shoal_api::TaskId::new("ct:0:0:tidy:3.1").unwrap(),
        launch: LaunchIndex(1),
    }
}

fn assignment(spec: JobSpec) -> Assignment {
    let job = LocalJob {
        name: JobName::new("tidy").unwrap(),
        pin: JobRunId { job: 3, number: 1 },
        written: at(0),
        spec,
        progress: Progress::default(),
    };
    Assignment {
        key: pin(),
        agent: AGENT,
        role: Role::any(),
        spec: Arc::new(TaskSpec {
            id: pin().task,
            name: Arc::from("tidy"),
            resources: Resources::parse("cpus:1").unwrap(),
            command: Some(Command::Shell(Arc::from("true"))),
            environment: shoal_api::Environment::default(),
            user: None,
            kill_grace: None,
            unsupported: None,
            raw: Bytes::new(),
            demands: vec![Demand::Pin(Arc::new(job))].into(),
        }),
        framework_user: Arc::from(""),
        framework_name: Arc::from(""),
    }
}

/// The agent with its disk, its keeper and a master.
struct World {
    agent: Agent,
    now: Instant,
    /// Seconds that the clock was set ahead.
    ahead: i64,
    generation: u64,
    boot: u128,
    disk: Vec<Record>,
    writing: Vec<(Ticket, Record)>,
    /// Whether writes are stalled.
    is_stuck: bool,
    keeper: BTreeMap<TaskKey, Process>,
    events: Vec<KeeperTask>,
    connection: ConnectionId,
    epoch: u64,
    sent: Vec<AgentMessage>,
    /// The sequence number of the newest update in the ledger.
    confirmed: u64,
    /// Runs whose processes were started, by the seconds at which they were due and their attempts.
    started: Vec<(i64, u32)>,
    signals: Vec<Signal>,
}

impl World {
    fn new() -> World {
        let mut world = World {
            agent: machine(Instant::ZERO, 1, 1, Vec::new()),
            now: Instant::ZERO,
            ahead: 0,
            generation: 1,
            boot: 1,
            disk: Vec::new(),
            writing: Vec::new(),
            is_stuck: false,
            keeper: BTreeMap::new(),
            events: Vec::new(),
            connection: ConnectionId(0),
            epoch: 0,
            sent: Vec::new(),
            confirmed: 0,
            started: Vec::new(),
            signals: Vec::new(),
        };
        world.recover();
        world
    }

    /// A disconnected agent that holds the pin of this job.
    fn with(spec: JobSpec) -> World {
        let mut world = World::new();
        world.connect();
        world.command(|fence| MasterMessage::Launch {
            fence,
            assignment: Arc::new(assignment(spec)),
        });
        world.confirm_updates();
        let (connection, why) = (world.connection, Arc::from("it broke"));
        world.step(Input::Disconnected { connection, why });
        world
    }

    /// Restarts the agent from its disk, and loses pending writes.
    fn crash(&mut self) {
        (self.writing, self.events) = (Vec::new(), Vec::new());
        self.is_stuck = false;
        self.generation += 1;
        self.agent = machine(self.now, self.generation, self.boot, self.disk.clone());
        self.recover();
    }

    fn reboot(&mut self) {
        self.boot += 1;
        self.keeper.clear();
        self.crash();
    }

    fn recover(&mut self) {
        self.step(Input::Calendar(self.wall()));
        let tasks = self.keeper.iter().map(|(task, process)| KeeperTask {
            task: task.clone(),
            process: process.clone(),
        });
        let tasks: Vec<KeeperTask> = tasks.collect();
        self.step(Input::Keeper(KeeperEvent::Listed(tasks)));
        self.run_until_idle();
    }

    fn wall(&self) -> Timestamp {
        let nanos = i64::try_from(self.now.as_nanos()).unwrap();
        Timestamp::from_nanos((BEGIN + self.ahead) * SECOND + nanos)
    }

    fn step(&mut self, input: Input) {
        self.agent.step(self.now, input);
        while let Some(output) = self.agent.poll_output() {
            match output {
                Output::Checkpoint { ticket, record } => self.writing.push((ticket, record)),
                Output::Spawn(spawn) => self.spawn(&spawn),
                Output::Signal { signal, .. } => self.signals.push(signal),
                Output::Forget { task } => drop(self.keeper.remove(&task)),
                Output::Dial { connection, .. } => self.connection = connection,
                Output::Send { message, .. } => self.sent.push(message),
                _ => {}
            }
        }
    }

    fn spawn(&mut self, spawn: &Spawn) {
        let run: &LocalRun = spawn.assignment.spec.local_run().expect("only runs spawn");
        assert_eq!(spawn.holds, Some(Resources::parse("cpus:1").unwrap()));
        self.started.push((seconds(run.due), run.attempt));
        let since = self.wall();
        self.process(&spawn.task, Process::Running { since });
    }

    fn process(&mut self, task: &TaskKey, process: Process) {
        self.keeper.insert(task.clone(), process.clone());
        let task = task.clone();
        self.events.push(KeeperTask { task, process });
    }

    /// Runs until the agent is idle, without advancing time.
    fn run_until_idle(&mut self) {
        loop {
            let due = self.agent.next_deadline();
            if let Some(task) = self.events.pop() {
                self.step(Input::Keeper(KeeperEvent::Task(task)));
            } else if let Some((ticket, _)) = self.writing.last().filter(|_| !self.is_stuck) {
                let ticket = *ticket;
                let written = self.writing.drain(..).map(|(_, record)| record);
                self.disk.extend(written);
                self.step(Input::Checkpointed { ticket });
            } else if due.is_some_and(|due| due <= self.now) {
                self.step(Input::Wake);
            } else {
                return;
            }
        }
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = self.now + Duration::from_secs(1);
            self.step(Input::Calendar(self.wall()));
            self.step(Input::Wake);
            self.run_until_idle();
        }
    }

    /// Delivers another member's sample of the correct time.
    fn witness(&mut self) {
        self.sample(9, 0);
    }

    /// Delivers the sample of a member whose clock is `ahead` seconds ahead.
    fn sample(&mut self, node: u128, ahead: i64) {
        let time = Timestamp::from_nanos(self.wall().as_nanos() + (ahead - self.ahead) * SECOND);
        let node = NodeId(node);
        self.step(Input::Witness { node, time });
        self.run_until_idle();
    }

    /// All processes end.
    fn end(&mut self, exit: Exit) {
        let (end, at) = (End::Exit(exit), self.wall());
        let running: Vec<TaskKey> = self.keeper.keys().cloned().collect();
        for task in running {
            let end = end.clone();
            self.process(&task, Process::Ended { end, at });
        }
        self.run_until_idle();
    }

    /// Opens a session, whatever the agent's backoff.
    fn connect(&mut self) {
        self.epoch += 1;
        let host = format!("m{}", self.epoch);
        self.step(Input::Masters(vec![HostPort::new(&host, 7947)]));
        let connection = self.connection;
        self.step(Input::Connected { connection });
        self.command(|fence| MasterMessage::Welcome {
            cluster: ClusterId(1),
            agent: AGENT,
            fence,
        });
    }

    fn command(&mut self, message: impl FnOnce(Fence) -> MasterMessage) {
        let message = message(Fence {
            incarnation: Incarnation(1),
            epoch: Epoch(self.epoch),
            index: Index(self.epoch),
        });
        let connection = self.connection;
        self.step(Input::Message {
            connection,
            message,
        });
        self.run_until_idle();
    }

    /// Confirms all updates, and returns the result of each scheduled time.
    fn confirm_updates(&mut self) -> Vec<(i64, LocalResult)> {
        let mut reports: Vec<Arc<LocalReport>> = Vec::new();
        while !self.sent.is_empty() {
            for message in std::mem::take(&mut self.sent) {
                let updates: Vec<StatusUpdate> = match message {
                    AgentMessage::Hello(hello) => {
                        assert!(hello.tasks.iter().all(|task| task.assignment.key == pin()));
                        hello
                            .tasks
                            .into_iter()
                            .flat_map(|task| task.updates)
                            .collect()
                    }
                    other => other.updates().to_vec(),
                };
                for update in updates {
                    let (task, sequence) = (update.task, update.sequence);
                    if let Source::Ran(report) = update.source
                        && sequence > self.confirmed
                    {
                        reports.push(report);
                    }
                    self.confirmed = self.confirmed.max(sequence);
                    self.command(|_| MasterMessage::UpdateDurable { task, sequence });
                }
            }
        }
        let times = reports.iter();
        times
            .map(|report| (seconds(report.times.first), report.result))
            .collect()
    }

    fn state(&self) -> TaskState {
        let mut tasks = self.agent.tasks();
        let found = tasks.find(|(task, ..)| **task == pin());
        found.expect("the pin is there").1
    }
}

const DONE: Exit = Exit::Code(0);

#[test]
fn each_time_has_one_run_without_masters_and_through_crashes() {
    let mut world = World::with(job(0));
    world.pass(10);
    world.end(DONE);
    world.pass(10);
    world.crash();
    world.end(DONE);
    // The launch of the next one is not on disk when the process dies.
    world.is_stuck = true;
    world.pass(10);
    assert_eq!(world.started, [(10, 0), (20, 0)]);
    world.crash();
    world.end(DONE);
    // The crash loses only the run's terminal update.
    world.pass(10);
    world.is_stuck = true;
    world.end(DONE);
    world.crash();
    assert_eq!(world.started, [(10, 0), (20, 0), (30, 0), (40, 0)]);

    world.connect();
    let all = [10, 20, 30, 40].map(|due| (due, LocalResult::Succeeded));
    assert_eq!(world.confirm_updates(), all);
    world.crash();
    world.connect();
    assert!(
        world.confirm_updates().is_empty(),
        "all reports were confirmed"
    );
    assert_eq!(world.state(), TaskState::Running);

    // A restored ledger learns the job's progress from the last report, which is the only one that the agent repeats.
    world.confirmed = 0;
    world.crash();
    world.connect();
    assert_eq!(world.confirm_updates(), [(40, LocalResult::Succeeded)]);
}

#[test]
fn after_maintenance_the_hello_reports_the_end_of_a_pin_with_many_runs() {
    let mut world = World::with(job(0));
    for _ in 0..=limits::UPDATES_PER_TASK {
        world.pass(10);
        world.end(DONE);
    }
    let states = ["first", "second"].map(|host| {
        world.step(Input::Masters(vec![HostPort::new(host, 7947)]));
        let connection = world.connection;
        world.step(Input::Connected { connection });
        let Some(AgentMessage::Hello(hello)) = world.sent.pop() else {
            panic!("the agent sent no hello");
        };
        world.command(|_| MasterMessage::Refused(SessionRefusal::MachineDown));
        hello.tasks[0].state
    });
    assert_eq!(states, [TaskState::Running, TaskState::Killed]);
}

#[test]
fn a_reboot_ends_the_run_but_not_the_job() {
    let mut world = World::with(job(1));
    world.pass(10);
    world.reboot();
    world.pass(5);
    world.end(DONE);
    world.reboot();
    // The host is off for 30 s.
    world.now = world.now + Duration::from_secs(30);
    world.reboot();
    world.end(DONE);
    assert_eq!(world.started, [(10, 0), (10, 1), (40, 0)]);
    world.connect();
    let reports = [
        (10, LocalResult::Failed),
        (10, LocalResult::Succeeded),
        (20, LocalResult::Missed),
        (40, LocalResult::Succeeded),
    ];
    assert_eq!(world.confirm_updates(), reports);
}

#[test]
fn times_during_a_run_are_skipped() {
    let mut world = World::with(job(0));
    world.pass(35);
    world.end(DONE);
    world.pass(5);
    // Times that pass while the agent is down are also skipped if the run is still active.
    world.now = world.now + Duration::from_secs(30);
    world.crash();
    world.end(DONE);
    assert_eq!(world.started, [(10, 0), (40, 0)]);
    world.connect();
    let reports = [
        (20, LocalResult::Skipped),
        (30, LocalResult::Skipped),
        (10, LocalResult::Succeeded),
        (50, LocalResult::Skipped),
        (70, LocalResult::Skipped),
        (40, LocalResult::Succeeded),
    ];
    assert_eq!(world.confirm_updates(), reports);
}

#[test]
fn the_schedule_follows_clock_changes() {
    let mut world = World::with(job(0));
    world.pass(9);
    world.ahead = -5;
    world.pass(5);
    assert!(world.started.is_empty(), "it is not due by that clock");
    world.pass(1);
    assert_eq!(world.started, [(10, 0)]);
    world.end(DONE);
    world.ahead = 20;
    world.pass(1);
    assert_eq!(world.started, [(10, 0), (30, 0)], "the last of two");
    world.end(DONE);

    // No event announces a clock change, so an idle agent must poll.
    world.step(Input::Masters(Vec::new()));
    world.ahead = -100;
    world.pass(20);
    let look = world.now + limits::CLOCK_POLL;
    let deadline = world.agent.next_deadline();
    assert!(
        deadline.is_some_and(|deadline| deadline <= look),
        "{deadline:?}"
    );
}

const YEAR: i64 = 365 * 24 * 3600;

#[test]
fn a_job_runs_by_the_best_time_that_is_known() {
    let mut world = World::with(job(0));
    world.pass(10);
    world.end(DONE);
    // The machine has no clock battery and no witness.
    world.ahead = -BEGIN;
    world.reboot();
    assert!(!world.agent.trusts_clock());
    world.pass(10);
    world.end(DONE);
    // It boots far in the future, and a witness soon corrects it.
    world.ahead = 10 * YEAR;
    world.reboot();
    world.pass(2);
    world.witness();
    world.pass(8);
    world.end(DONE);
    assert!(!world.agent.trusts_clock());
    world.ahead = 0;
    world.pass(10);
    assert!(world.agent.trusts_clock());
    assert_eq!(world.started, [(10, 0), (20, 0), (30, 0), (40, 0)]);
}

/// A connected agent that receives a job just after its clock was set back by two hours.
fn with_job_after_correction() -> World {
    let mut world = World::new();
    world.connect();
    world.ahead = 7_200;
    world.pass(12);
    (1..=3).for_each(|node| world.sample(node, 7_200));
    world.ahead = 0;
    world.pass(1);
    assert!(!world.agent.trusts_clock());
    world.command(|fence| MasterMessage::Launch {
        fence,
        assignment: Arc::new(assignment(job(0))),
    });
    world.confirm_updates();
    world
}

#[test]
fn a_new_job_does_not_follow_samples_from_before_a_correction() {
    let mut world = with_job_after_correction();
    world.sample(1, 0);
    world.pass(1);
    assert_eq!(world.started, []);
    (2..=3).for_each(|node| world.sample(node, 0));
    world.end(DONE);
    world.pass(6);
    assert_eq!(world.started, [(10, 0), (20, 0)]);
}

#[test]
fn a_new_job_does_not_follow_a_time_that_was_saved_before_a_correction() {
    let mut world = with_job_after_correction();
    world.disk.push(Record::Time(at(7_212)));
    world.crash();
    world.connect();
    world.pass(9);
    assert_eq!(world.started, []);
    world.pass(2);
    assert_eq!(world.started, [(20, 0)]);
}

#[test]
fn a_new_job_follows_the_other_members_once_a_sample_confirms_their_time() {
    let mut world = with_job_after_correction();
    world.sample(1, 7_200);
    assert_eq!(world.started, [(7_210, 0)]);
}

#[test]
fn a_job_can_wait_for_a_trusted_clock() {
    let mut world = World::with(JobSpec {
        untrusted_clock: UntrustedClock::Hold,
        ..job(0)
    });
    world.witness();
    world.pass(10);
    world.end(DONE);
    world.ahead = YEAR;
    world.pass(25);
    assert_eq!(world.started, [(10, 0)]);
    world.ahead = 0;
    world.pass(1);
    world.end(DONE);
    world.connect();
    let reports = [
        (10, LocalResult::Succeeded),
        (20, LocalResult::Missed),
        (30, LocalResult::Succeeded),
    ];
    assert_eq!(world.confirm_updates(), reports);
}

#[test]
fn a_killed_pin_gives_its_run_the_grace_period() {
    let kill = |seconds| {
        move |fence| MasterMessage::Kill {
            fence,
            task: pin(),
            grace: Some(Duration::from_secs(seconds)),
        }
    };
    let mut world = World::with(job(0));
    world.pass(10);
    world.connect();
    world.command(kill(60));
    world.pass(20);
    assert_eq!(
        (world.signals.len(), world.state()),
        (0, TaskState::Running)
    );
    world.end(DONE);
    assert_eq!(world.state(), TaskState::Killed);
    world.pass(20);
    assert_eq!(world.started, [(10, 0)]);

    let mut world = World::with(job(0));
    world.pass(10);
    world.connect();
    world.command(kill(0));
    assert_eq!(world.signals, [Signal::Term]);
    world.end(Exit::Signal(15));
    assert_eq!(world.state(), TaskState::Killed);
    assert_eq!(world.confirm_updates(), [(10, LocalResult::Killed)]);
}

#[test]
fn a_manual_run_neither_overlaps_nor_takes_a_scheduled_time() {
    let mut world = World::with(job(0));
    for _ in 0..2 {
        world.pass(3);
        world.step(Input::Manual(shoal_agent::Manual::RunJob(pin())));
        world.run_until_idle();
    }
    world.crash();
    world.end(DONE);
    world.pass(5);
    // A manual run is due in the millisecond before its start.
    assert_eq!(world.started, [(2, 0), (10, 0)]);
    world.connect();
    assert_eq!(world.confirm_updates(), [(2, LocalResult::Succeeded)]);
}
