//! Compares the batch times of real placers and workers with those of an ideal central scheduler.
//!
//! Batches arrive at random and load the slots to 80 %. The tasks of a batch have one duration, which is exponentially
//! distributed with a mean of 100 ms. A round trip takes 1 ms. The ideal scheduler sees every slot, has no delay, and
//! starts tasks in order of arrival. Disk writes and process starts cost both the same, and are left out.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::task::Assignment;
use shoal_api::{Bugs, Instant, NodeId, Prng, TaskKey};
use shoal_lanes::message::{Fate, Outcome, Work};
use shoal_lanes::placer::{self, Batch};
use shoal_lanes::worker::{self, Order, Readiness};
use shoal_lanes::{Placer, StreamId, Worker, limits};

use super::pin;
use crate::queue::Queue;

const SLOTS: u32 = 4;
const PLACERS: usize = 10;
const LOAD: f64 = 0.8;
const MEAN_TASK_SECONDS: f64 = 0.1;
const ONE_WAY: Duration = Duration::from_micros(500);
/// Batches that arrive before this time are not measured.
const WARM_UP: Duration = Duration::from_millis(500);
/// The largest allowed ratio of the median batch times.
pub const TARGET: f64 = 1.15;

/// Percentiles of the time from a batch's arrival until its last task ends.
#[derive(Clone, Copy, Debug)]
pub struct BatchTimes {
    /// The median.
    pub p50: Duration,
    /// The 95th percentile.
    pub p95: Duration,
}

/// The result of the model.
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    /// The number of batches.
    pub batches: usize,
    /// The tasks in each.
    pub tasks: u32,
    /// With placers and workers.
    pub lanes: BatchTimes,
    /// With the ideal scheduler.
    pub ideal: BatchTimes,
}

impl Comparison {
    /// The ratio of the medians.
    pub fn ratio(&self) -> f64 {
        self.lanes.p50.as_secs_f64() / self.ideal.p50.as_secs_f64()
    }
}

#[derive(Clone, Copy, Debug)]
struct Arrival {
    at: Instant,
    task: Duration,
}

/// Runs both schedulers on the same `batches`. A batch has one task per ten agents, and at most 100.
///
/// # Panics
/// If no batch arrives after the warm-up.
pub fn compare(seed: u64, agents: usize, batches: usize) -> Comparison {
    let (mut rng, slots) = (Prng::new(seed), agents * SLOTS as usize);
    let tasks = (agents / 10).clamp(1, 100) as u32;
    let mean_gap = f64::from(tasks) * MEAN_TASK_SECONDS / (LOAD * slots as f64);
    let mut exponential = |mean: f64| {
        let uniform = (rng.below(1 << 53) + 1) as f64 / (1_u64 << 53) as f64;
        Duration::from_secs_f64(-mean * uniform.ln())
    };
    let mut at = Instant::ZERO;
    let arrive = |_| {
        at = at + exponential(mean_gap);
        let task = exponential(MEAN_TASK_SECONDS);
        Arrival { at, task }
    };
    let arrivals: Vec<Arrival> = (0..batches).map(arrive).collect();
    let lanes = Model::new(&mut rng, agents, &arrivals).run(tasks);
    Comparison {
        batches,
        tasks,
        lanes: percentiles(&arrivals, &lanes),
        ideal: percentiles(&arrivals, &ideal(&arrivals, slots, tasks)),
    }
}

fn percentiles(arrivals: &[Arrival], ends: &[Instant]) -> BatchTimes {
    let all = arrivals.iter().zip(ends);
    let measured = all.filter(|(arrival, _)| arrival.at >= Instant::ZERO + WARM_UP);
    let mut times: Vec<Duration> = measured.map(|(one, end)| end.since(one.at)).collect();
    times.sort_unstable();
    BatchTimes {
        p50: times[times.len() / 2],
        p95: times[times.len() * 95 / 100],
    }
}

/// When each batch ends if every task takes the slot that is free first.
fn ideal(arrivals: &[Arrival], slots: usize, tasks: u32) -> Vec<Instant> {
    let mut free = BinaryHeap::from(vec![Reverse(Instant::ZERO); slots]);
    let mut run = |arrival: &Arrival| {
        let mut slot = free.peek_mut().expect("there are slots");
        slot.0 = slot.0.max(arrival.at) + arrival.task;
        slot.0
    };
    let end = |arrival| (0..tasks).fold(Instant::ZERO, |end, _| end.max(run(arrival)));
    arrivals.iter().map(end).collect()
}

#[derive(Debug)]
enum Event {
    Placer(usize, placer::Input),
    Worker(usize, worker::Input),
    Exit(usize, TaskKey),
}

struct Model<'a> {
    arrivals: &'a [Arrival],
    queue: Queue<Event>,
    /// Each placer, with its scheduled wake-up.
    placers: Vec<(Placer, Option<Instant>)>,
    workers: Vec<(Worker, Arc<Assignment>)>,
    /// The agent of each stream, by placer and stream id. A worker's id for the stream combines
    /// both.
    agents: BTreeMap<(usize, StreamId), usize>,
    ends: Vec<Instant>,
}

impl<'a> Model<'a> {
    fn new(rng: &mut Prng, agents: usize, arrivals: &'a [Arrival]) -> Model<'a> {
        let worker = |agent| {
            let mut worker = Worker::new(Instant::ZERO, Prng::new(rng.next_u64()), Bugs::NONE);
            let pin = pin::pin(agent, 1, SLOTS);
            worker.add_pin(Arc::clone(&pin));
            worker.wake(Instant::ZERO, Readiness::Ready);
            (worker, pin)
        };
        let workers = (0..agents).map(worker).collect();
        let placer = |_| {
            let mut placer = Placer::new(Instant::ZERO, rng.next_u64());
            let nodes = (0..agents as u128).map(NodeId).collect();
            placer.step(Instant::ZERO, placer::Input::Workers(nodes));
            (placer, None)
        };
        Model {
            arrivals,
            queue: Queue::default(),
            placers: (0..PLACERS).map(placer).collect(),
            workers,
            agents: BTreeMap::new(),
            ends: vec![Instant::ZERO; arrivals.len()],
        }
    }

    /// When each batch ends.
    fn run(mut self, count: u32) -> Vec<Instant> {
        for (number, arrival) in self.arrivals.iter().enumerate() {
            let batch = Batch {
                id: (number as u128).into(),
                count,
                work: Work {
                    arguments: vec!["true".to_owned()],
                    ..Work::default()
                },
                key: None,
                retries: 0,
                wait: limits::WAIT,
            };
            let submit = Event::Placer(number % PLACERS, placer::Input::Submit(batch));
            self.queue.push(arrival.at, submit);
        }
        let mut left = self.arrivals.len() * count as usize;
        while left > 0 {
            match self.queue.pop(Instant::NEVER).expect("every task runs") {
                Event::Placer(at, input) => self.step_placer(at, input),
                Event::Worker(at, input) => {
                    self.workers[at].0.step(self.queue.now(), input);
                    self.drain_worker(at);
                }
                Event::Exit(at, task) => {
                    let (worker, now) = (&mut self.workers[at].0, self.queue.now());
                    worker.ended(now, &task, Outcome::new(Fate::Ended, ""));
                    worker.wake(now, Readiness::Ready);
                    self.drain_worker(at);
                    left -= 1;
                }
            }
        }
        self.ends
    }

    fn step_placer(&mut self, at: usize, input: placer::Input) {
        let ((placer, wake), now) = (&mut self.placers[at], self.queue.now());
        placer.step(now, input);
        wake.take_if(|wake| *wake <= now);
        if let Some(deadline) = placer.next_deadline()
            && wake.is_none_or(|wake| deadline < wake)
        {
            *wake = Some(deadline);
            (self.queue).push(deadline, Event::Placer(at, placer::Input::Wake));
        }
        let number = |stream: StreamId| StreamId(stream.0 * PLACERS as u64 + at as u64);
        while let Some(output) = placer.poll_output() {
            let (stream, input) = if let placer::Output::Dial { stream, to } = output {
                self.agents.insert((at, stream), to.0 as usize);
                let opened = worker::Input::Opened {
                    stream: number(stream),
                    pin: Arc::clone(&self.workers[to.0 as usize].1),
                    caller: Arc::from("alice"),
                };
                (stream, opened)
            } else if let placer::Output::Send {
                stream: own,
                message,
            } = output
            {
                let stream = number(own);
                (own, worker::Input::Message { stream, message })
            } else {
                continue;
            };
            let event = Event::Worker(self.agents[&(at, stream)], input);
            self.queue.push(now + ONE_WAY, event);
        }
    }

    fn drain_worker(&mut self, at: usize) {
        let (worker, now) = (&mut self.workers[at].0, self.queue.now());
        while let Some(order) = worker.poll_order() {
            if let Order::Launch(task) = order {
                let batch = task.spec.lane_task().expect("it is a lane task").batch as usize;
                self.ends[batch] = now + self.arrivals[batch].task;
                (self.queue).push(self.ends[batch], Event::Exit(at, task.key.clone()));
            }
        }
        while let Some(output) = worker.poll_output() {
            if let worker::Output::Send {
                stream, message, ..
            } = output
            {
                let placer = stream.0 as usize % PLACERS;
                let stream = StreamId(stream.0 / PLACERS as u64);
                let input = placer::Input::Message { stream, message };
                self.queue.push(now + ONE_WAY, Event::Placer(placer, input));
            }
        }
    }
}
