//! The world of lanes: real placers and agents under crashes, power cuts, broken streams and killed pins.
//!
//! Masters only launch and kill pins, so a stand-in replaces them. [`model`] measures placement without faults.

pub mod checks;
mod host;
mod master;
pub mod model;
mod pin;
mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::task::Exit;
use shoal_api::{Bugs, Instant, NodeId, Prng, TaskKey};
use shoal_lanes::message::{BatchId, Work};
use shoal_lanes::placer::{Batch, Input, Output};
use shoal_lanes::worker::is_lane_task;
use shoal_lanes::{Placer, StreamId, limits};

use self::checks::Checks;
use self::host::{Host, HostEvent, Outage};
use self::streams::{Side, Stream};
use crate::bug::Bug;
use crate::invariants::{CONVERGENCE, NO_FAILED_ASSERTION};
use crate::queue::Queue;
use crate::report::{Report, unwound};
use crate::trace::Trace;

const AGENTS: usize = 5;
const PLACERS: usize = 3;
/// The time after the last fault in which everything restarts and every batch ends.
const RECOVERY: Duration = Duration::from_secs(240);

#[derive(Debug)]
enum Event {
    /// On this host, in this generation of its agent.
    Host(usize, u64, HostEvent),
    Exit(usize, TaskKey, u64, Exit),
    Arrive(usize, Side),
    WakePlacer(usize),
    Submit,
    Fault,
    Outage(usize),
    LaunchPin(usize),
}

#[derive(Debug)]
struct PlacerNode {
    machine: Placer,
    generation: u64,
    /// Its open streams, as positions in [`Lanes::streams`].
    streams: BTreeMap<StreamId, usize>,
    batches: BTreeSet<BatchId>,
    wake: Option<Instant>,
}

impl PlacerNode {
    fn new(now: Instant, generation: u64, seed: u64) -> PlacerNode {
        let mut machine = Placer::new(now, seed);
        machine.step(
            now,
            Input::Workers((0..AGENTS as u128).map(NodeId).collect()),
        );
        PlacerNode {
            machine,
            generation,
            streams: BTreeMap::new(),
            batches: BTreeSet::new(),
            wake: None,
        }
    }
}

/// One run.
#[derive(Debug)]
pub struct Lanes {
    seed: u64,
    rng: Prng,
    bugs: Bugs,
    queue: Queue<Event>,
    trace: Trace,
    checks: Checks,
    faulty_until: Instant,
    masters_down_until: Instant,
    hosts: Vec<Host>,
    placers: Vec<PlacerNode>,
    streams: Vec<Stream>,
}

impl Lanes {
    /// The world of a seed, with or without an injected bug.
    pub fn new(seed: u64, bug: Option<Bug>) -> Lanes {
        let mut rng = Prng::new(seed).child("lanes");
        let placer = |_| PlacerNode::new(Instant::ZERO, 0, rng.next_u64());
        Lanes {
            seed,
            placers: (0..PLACERS).map(placer).collect(),
            rng,
            bugs: Bug::machine(bug),
            queue: Queue::default(),
            trace: Trace::default(),
            checks: Checks::default(),
            faulty_until: Instant::ZERO,
            masters_down_until: Instant::ZERO,
            hosts: (0..AGENTS).map(|_| Host::new()).collect(),
            streams: Vec::new(),
        }
    }

    /// Runs with faults for that long, and then checks that the lane recovers.
    pub fn run(mut self, faulty: Duration) -> Report {
        self.faulty_until = Instant::ZERO + faulty;
        for host in 0..AGENTS {
            self.launch_pin(host);
            self.later(host, Duration::ZERO, HostEvent::Start);
        }
        self.queue.push(Instant::ZERO, Event::Submit);
        self.queue.push(Instant::ZERO, Event::Fault);
        if let Err(panic) = unwound(|| self.run_phases()) {
            (self.checks).require(false, NO_FAILED_ASSERTION, || panic.clone());
        }
        Report {
            seed: self.seed,
            trace: self.trace,
            coverage: crate::coverage::Coverage::default(),
            simulated: self.checks.now.since(Instant::ZERO),
            counts: self.checks.counts.into_iter().collect(),
            violation: self.checks.violation,
        }
    }

    fn run_phases(&mut self) {
        self.run_until(self.faulty_until + RECOVERY);
        let succeeded = |checks: &Checks| checks.counts.get("succeeded").copied().unwrap_or(0);
        let before = succeeded(&self.checks);
        let batch = self.batch(50, Duration::from_millis(10), 0);
        self.submit(0, batch);
        self.run_until(self.faulty_until + RECOVERY + limits::RESULT_AGE);
        let (count, open) = (succeeded(&self.checks) - before, self.checks.open.len());
        let agents = self.hosts.iter().filter_map(|host| host.agent.as_ref());
        let tasks = agents.flat_map(|agent| agent.tasks());
        let left = tasks.filter(|(task, ..)| is_lane_task(task)).count();
        let pins: usize = self.hosts.iter().map(|host| host.ledger.pins.len()).sum();
        let is_idle = self.placers.iter().all(|placer| placer.machine.is_idle());
        let found = (count, open, left, pins, is_idle);
        (self.checks).require(found == (50, 0, 0, AGENTS, true), CONVERGENCE, || {
            format!("(successes of 50, open batches, kept tasks, pins, placers idle) is {found:?}")
        });
    }

    fn run_until(&mut self, end: Instant) {
        while self.checks.violation.is_none()
            && let Some(event) = self.queue.pop(end)
        {
            self.checks.now = self.queue.now();
            self.trace.event(&[self.queue.now().as_nanos()]);
            match event {
                Event::Host(host, generation, _) if self.hosts[host].generation != generation => {}
                Event::Host(host, _, event) => self.host_event(host, event),
                Event::Exit(host, task, run, exit) => self.exit(host, &task, run, exit),
                Event::Arrive(stream, to) => self.arrive(stream, to),
                Event::WakePlacer(at) if self.placers[at].wake != Some(self.queue.now()) => {}
                Event::WakePlacer(at) => {
                    self.placers[at].wake = None;
                    self.step_placer(at, Input::Wake);
                }
                Event::Submit => self.submit_any(),
                Event::Fault => self.fault(),
                Event::Outage(host) => self.outage(host),
                Event::LaunchPin(host) => {
                    self.kill_pins(host);
                    self.launch_pin(host);
                }
            }
        }
    }

    fn is_faulty(&self) -> bool {
        self.queue.now() < self.faulty_until
    }

    fn up_to_millis(&mut self, most: u64) -> Duration {
        Duration::from_micros(self.rng.below(most * 1_000))
    }

    fn any(&mut self, count: usize) -> usize {
        self.rng.below(count as u64) as usize
    }

    /// A batch whose command is a [`Script`](crate::cluster::processes::Script).
    fn batch(&mut self, count: u32, runs: Duration, code: u8) -> Batch {
        let ignores_term = u8::from(self.rng.chance(200));
        Batch {
            id: self.rng.next_u128().into(),
            count,
            work: Work {
                arguments: vec![format!("{} {code} {ignores_term}", runs.as_millis())],
                is_shell: true,
                ..Work::default()
            },
            key: (self.rng.chance(200)).then(|| format!("key-{}", self.rng.below(4))),
            retries: 0,
            wait: limits::WAIT,
        }
    }

    fn submit_any(&mut self) {
        let (count, longest) = match self.rng.below(100) {
            0 => (1, 60_000),
            1..=5 => (2, 5_000),
            _ => (1 + self.any(8) as u32, 300),
        };
        let (runs, code) = (self.up_to_millis(longest), u8::from(self.rng.chance(100)));
        let mut batch = self.batch(count, runs, code);
        batch.retries = [0, 0, 0, 2][self.any(4)];
        batch.wait = [Duration::from_millis(300), limits::WAIT][self.any(2)];
        let placer = self.any(PLACERS);
        self.submit(placer, batch);
        if self.is_faulty() {
            let at = self.queue.now() + self.up_to_millis(800);
            self.queue.push(at, Event::Submit);
        }
    }

    fn submit(&mut self, placer: usize, batch: Batch) {
        self.checks
            .open
            .insert(batch.id, (0..batch.count).collect());
        self.placers[placer].batches.insert(batch.id);
        self.step_placer(placer, Input::Submit(batch));
    }

    fn fault(&mut self) {
        let (now, host, placer) = (self.queue.now(), self.any(AGENTS), self.any(PLACERS));
        let streams: Vec<usize> = self.placers[placer].streams.values().copied().collect();
        let stream = streams.get(self.any(streams.len().max(1))).copied();
        match (self.rng.below(12), stream) {
            (0 | 1, _) => self.outage(host),
            (2, _) => self.queue.push(now, Event::LaunchPin(host)),
            (3, _) => {
                self.kill_pins(host);
                let at = now + self.up_to_millis(10_000);
                self.queue.push(at, Event::LaunchPin(host));
            }
            (4, _) => self.kill_placer(placer),
            (5, _) => self.masters_down_until = now + self.up_to_millis(40_000),
            (6 | 7, _) => {
                if let Some(&batch) = self.placers[placer].batches.first() {
                    self.step_placer(placer, Input::Cancel(batch));
                }
            }
            (8, Some(stream)) => self.stall(stream, Side::Placer, 15_000),
            (9, Some(stream)) => self.stall(stream, Side::Worker, 15_000),
            (_, Some(stream)) => self.break_stream(stream),
            (_, None) => {}
        }
        let at = now + self.up_to_millis(3_000);
        if at < self.faulty_until {
            self.queue.push(at, Event::Fault);
        }
    }

    fn outage(&mut self, host: usize) {
        let outage = [Outage::Crash, Outage::PowerCut][self.any(2)];
        self.stop_agent(host, outage);
    }

    /// Kills and restarts a placer. Half of the time, its streams go silent instead of closing.
    fn kill_placer(&mut self, at: usize) {
        let generation = self.placers[at].generation + 1;
        let new = PlacerNode::new(self.queue.now(), generation, self.rng.next_u64());
        let old = std::mem::replace(&mut self.placers[at], new);
        self.checks
            .open
            .retain(|batch, _| !old.batches.contains(batch));
        self.checks.count("dead placers");
        if self.rng.chance(500) {
            for stream in old.streams.into_values() {
                self.close_stream(stream, Side::Worker);
            }
        }
    }

    fn step_placer(&mut self, at: usize, input: Input) {
        let (now, placer) = (self.queue.now(), &mut self.placers[at]);
        placer.machine.step(now, input);
        let deadline = placer.machine.next_deadline().map(|at| at.max(now));
        if deadline != std::mem::replace(&mut placer.wake, deadline)
            && let Some(deadline) = deadline
        {
            self.queue.push(deadline, Event::WakePlacer(at));
        }
        while let Some(output) = self.placers[at].machine.poll_output() {
            match output {
                Output::Dial { stream, to } => self.dial(at, stream, to.0 as usize),
                Output::Send { stream, message } => {
                    self.send_request(self.placers[at].streams[&stream], message);
                }
                Output::Close { stream } => {
                    if let Some(stream) = self.placers[at].streams.remove(&stream) {
                        self.close_stream(stream, Side::Worker);
                    }
                }
                Output::Refused { refusal, .. } => panic!("a batch was refused: {refusal:?}"),
                Output::Started { .. } => {}
                Output::Retrying(result) => self.checks.reported(&result),
                Output::Result(result) => {
                    self.checks.reported(&result);
                    self.checks.concluded(result.attempt);
                    if result.outcome.is_success() {
                        self.checks.count("succeeded");
                    }
                }
                Output::Done(batch) => {
                    self.placers[at].batches.remove(&batch);
                    self.checks.done(batch);
                }
            }
        }
    }
}
