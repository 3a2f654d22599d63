//! The worker: queues the reservations of placers, offers them free slots, and keeps results until they are
//! acknowledged.
//!
//! The agent that contains it writes tasks to disk and runs them. It reports pins and processes through methods, and
//! takes [`Order`]s.

mod pin;
mod port;
mod queue;
mod task;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use shoal_api::task::Assignment;
use shoal_api::{Bug, Bugs, Instant, Prng, TaskKey};

pub use self::port::{Input, LaneView, Order, Output};
pub use self::task::is_lane_task;

use self::pin::{Phase, Pin, Ticket};
use self::queue::Queued;
use self::task::Scope;
use crate::message::{
    Ask, Attempt, Bind, Busy, Finished, Invalid, Outcome, Query, Reply, Request, Reserve,
};
use crate::{StreamId, limits};

#[derive(Debug)]
struct Stream {
    scope: Scope,
    /// The pin that its caller is authorized for.
    pin: TaskKey,
    heard: Instant,
}

#[derive(Debug)]
enum Progress {
    Accepted,
    Running,
    Ended { outcome: Outcome, at: Instant },
}

#[derive(Debug)]
struct Task {
    id: (Scope, Attempt),
    pin: TaskKey,
    progress: Progress,
    /// The streams that bound or queried it. A delayed query must not take the result from a newer stream.
    streams: BTreeSet<StreamId>,
}

/// Whether the agent can start tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It can.
    Ready,
    /// Its disk is full, or its keeper is not connected. Reservations wait.
    Paused,
}

/// The lanes of one agent.
///
/// # Invariants
/// - A pin never has more unfinished tasks than slots, and is released only when it has none.
/// - A task is launched only for a valid ticket. After [`Reply::Declined`], the attempt's ticket is not valid.
/// - `attempts` indexes `tasks`, and `results` indexes the tasks that have ended.
#[derive(Debug)]
pub struct Worker {
    now: Instant,
    rng: Prng,
    bugs: Bugs,
    readiness: Readiness,
    pins: BTreeMap<TaskKey, Pin>,
    streams: BTreeMap<StreamId, Stream>,
    /// No stream has been silent for too long before this time.
    check_streams: Option<Instant>,
    tasks: BTreeMap<TaskKey, Task>,
    attempts: BTreeMap<(Scope, Attempt), TaskKey>,
    results: BTreeSet<(Instant, TaskKey)>,
    outputs: VecDeque<Output>,
    orders: VecDeque<Order>,
}

impl Worker {
    /// A paused worker without pins. `rng` must differ between two starts of an agent.
    pub fn new(now: Instant, rng: Prng, bugs: Bugs) -> Worker {
        Worker {
            now,
            rng,
            bugs,
            readiness: Readiness::Paused,
            pins: BTreeMap::new(),
            streams: BTreeMap::new(),
            check_streams: None,
            tasks: BTreeMap::new(),
            attempts: BTreeMap::new(),
            results: BTreeSet::new(),
            outputs: VecDeque::new(),
            orders: VecDeque::new(),
        }
    }

    /// Handles an event on a stream.
    pub fn step(&mut self, now: Instant, input: Input) {
        self.now = now;
        match input {
            Input::Opened {
                stream,
                pin,
                caller,
            } => self.open(stream, &pin, caller),
            Input::Message { stream, message } => self.receive(stream, message),
            Input::Closed { stream } => self.remove_stream(stream),
        }
        self.offer_slots();
    }

    /// Handles expired deadlines, and offers the slots that have become free.
    pub fn wake(&mut self, now: Instant, readiness: Readiness) {
        (self.now, self.readiness) = (now, readiness);
        for pin in self.pins.values_mut() {
            pin.release_holds(now);
        }
        while let Some((at, task)) = self.results.first()
            && *at + limits::RESULT_AGE <= now
        {
            self.forget(&task.clone());
        }
        if self.check_streams.is_some_and(|at| at <= now) {
            self.close_streams(|stream| stream.heard + limits::PLACER_SILENCE <= now);
            let oldest = self.streams.values().map(|stream| stream.heard).min();
            self.check_streams = oldest.map(|heard| heard + limits::PLACER_SILENCE);
        }
        self.offer_slots();
    }

    /// When to call [`Worker::wake`] at the latest.
    pub fn next_deadline(&self) -> Option<Instant> {
        let holds = self.pins.values().flat_map(Pin::holds);
        let result = self.results.first().map(|(at, _)| *at + limits::RESULT_AGE);
        holds.chain(result).chain(self.check_streams).min()
    }

    /// The next action for the shell.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// The next action for the agent.
    pub fn poll_order(&mut self) -> Option<Order> {
        self.orders.pop_front()
    }

    /// The state of each pin.
    pub fn view(&self) -> Vec<LaneView> {
        self.pins.values().map(|pin| pin.view(self.now)).collect()
    }

    /// Serves a pin from now on. The tasks that it already has must be adopted first.
    ///
    /// # Panics
    /// If the task is not the pin of a lane.
    pub fn add_pin(&mut self, assignment: Arc<Assignment>) {
        let key = assignment.key.clone();
        let busy = self.tasks.values().filter(|task| task.pin == key);
        let busy = busy.filter(|task| !matches!(task.progress, Progress::Ended { .. }));
        let busy = u32::try_from(busy.count()).unwrap_or(u32::MAX);
        (self.pins.entry(key)).or_insert_with(|| Pin::new(assignment, busy));
        self.close_outdated_streams();
    }

    /// Starts no more tasks in a pin. [`Order::Release`] follows after its last task.
    pub fn retire_pin(&mut self, key: &TaskKey) {
        let Some(pin) = self.pins.get_mut(key) else {
            return;
        };
        pin.phase = Phase::Retired;
        pin.tickets.clear();
        for (stream, batch) in pin.queue.take() {
            self.send(stream, Reply::Retired(batch));
        }
        self.close_outdated_streams();
        self.release_if_unused(key);
    }

    /// Tracks a lane task from the agent's disk. Ignores any other task.
    pub fn adopt(&mut self, assignment: &Assignment) {
        let spec = &assignment.spec;
        let (Some(id), Some(lane_task)) = (task::identify(spec), spec.lane_task()) else {
            return;
        };
        self.attempts.insert(id.clone(), assignment.key.clone());
        let task = Task {
            id,
            pin: lane_task.pin.clone(),
            progress: Progress::Accepted,
            streams: BTreeSet::new(),
        };
        self.tasks.insert(assignment.key.clone(), task);
    }

    /// A task's process is running. Repeating it has no effect.
    pub fn started(&mut self, key: &TaskKey) {
        if let Some(task) = self.tasks.get_mut(key)
            && matches!(task.progress, Progress::Accepted)
        {
            task.progress = Progress::Running;
            self.report_to_all(key);
        }
    }

    /// A task has ended. Repeating it has no effect. The next [`Worker::wake`] offers its slot.
    pub fn ended(&mut self, now: Instant, key: &TaskKey, outcome: Outcome) {
        let task = self.tasks.get_mut(key);
        let Some(task) = task.filter(|task| !matches!(task.progress, Progress::Ended { .. }))
        else {
            return;
        };
        if let Some(pin) = self.pins.get_mut(&task.pin) {
            pin.busy -= 1;
            match outcome.is_success() {
                true => pin.succeeded += 1,
                false => pin.failed += 1,
            }
        }
        task.progress = Progress::Ended { outcome, at: now };
        let pin = task.pin.clone();
        self.results.insert((now, key.clone()));
        self.report_to_all(key);
        self.release_if_unused(&pin);
    }

    fn release_if_unused(&mut self, key: &TaskKey) {
        let is_early = self.bugs.has(Bug::PinFreedBeforeTasks);
        let is_unused = |pin: &Pin| pin.phase == Phase::Retired && (pin.busy == 0 || is_early);
        if self.pins.get(key).is_some_and(is_unused) {
            self.pins.remove(key);
            self.orders.push_back(Order::Release(key.clone()));
        }
    }

    fn open(&mut self, stream: StreamId, pin: &Assignment, caller: Arc<str>) {
        let lane = pin.spec.lane_pin();
        let Some(lane) = lane.filter(|_| self.streams.len() < limits::STREAMS) else {
            self.outputs.push_back(Output::Close { stream });
            return;
        };
        let lane = Arc::clone(&lane.lane);
        let opened = Stream {
            scope: Scope { lane, caller },
            pin: pin.key.clone(),
            heard: self.now,
        };
        self.streams.insert(stream, opened);
        (self.check_streams).get_or_insert(self.now + limits::PLACER_SILENCE);
        self.send(stream, Reply::Welcome(pin.agent.to_string()));
        self.close_outdated_streams();
    }

    /// Closes the streams of replaced pins. The new pin may have another user, so callers must be authorized again.
    fn close_outdated_streams(&mut self) {
        let serving = self
            .pins
            .iter()
            .filter(|(_, pin)| pin.phase == Phase::Serving);
        let (pins, lanes): (BTreeSet<TaskKey>, BTreeSet<Arc<str>>) = serving
            .map(|(key, pin)| (key.clone(), Arc::clone(&pin.lane.lane)))
            .unzip();
        self.close_streams(|one| !pins.contains(&one.pin) && lanes.contains(&one.scope.lane));
    }

    fn close_streams(&mut self, is_selected: impl Fn(&Stream) -> bool) {
        let selected = self.streams.iter().filter(|(_, one)| is_selected(one));
        for stream in selected.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.remove_stream(stream);
            self.outputs.push_back(Output::Close { stream });
        }
    }

    fn remove_stream(&mut self, stream: StreamId) {
        let removed = self.streams.remove(&stream);
        if let Some(pin) = removed.and_then(|removed| self.pins.get_mut(&removed.pin)) {
            pin.queue.remove(stream, |_| true);
            pin.tickets.retain(|_, ticket| ticket.stream != stream);
        }
    }

    fn receive(&mut self, stream: StreamId, message: Request) {
        let Some(from) = self.streams.get_mut(&stream) else {
            return;
        };
        from.heard = self.now;
        let (scope, pin) = (from.scope.clone(), from.pin.clone());
        match message {
            Request::Reserve(reserve) => self.reserve(stream, &pin, reserve),
            Request::Withdraw(batch) => {
                if let Some(pin) = self.pins.get_mut(&pin) {
                    pin.queue.remove(stream, |other| other == batch);
                }
            }
            Request::Bind(bind) => self.bind(stream, scope, &pin, &bind),
            Request::Nothing(ticket) => drop(self.redeem(stream, &pin, ticket)),
            Request::Query(query) => self.query(stream, scope, query),
            Request::Cancel(attempt) => {
                if let Some(key) = self.attempts.get(&(scope, attempt))
                    && !matches!(self.tasks[key].progress, Progress::Ended { .. })
                {
                    self.orders.push_back(Order::Kill(key.clone()));
                }
            }
            Request::Acknowledge(attempt) => {
                if let Some(key) = self.attempts.get(&(scope, attempt)).cloned() {
                    self.forget(&key);
                }
            }
            Request::Ping(()) => self.send(stream, Reply::Pong(())),
        }
    }

    fn reserve(&mut self, stream: StreamId, key: &TaskKey, reserve: Reserve) {
        let (pin, batch) = (self.pins.get_mut(key), reserve.batch);
        let Some(pin) = pin.filter(|pin| pin.phase == Phase::Serving) else {
            return self.send(stream, Reply::Retired(batch));
        };
        if pin.queue.is_empty() {
            pin.moved = self.now;
        }
        match pin.queue.push(stream, reserve) {
            Queued::Full => self.send(stream, Reply::Full(batch)),
            Queued::Extended => {}
            Queued::New => {
                self.offer_slots();
                let pin = &self.pins[key];
                if pin.queue.contains(stream, batch) {
                    let is_stuck = pin.is_stuck(self.now);
                    self.send(stream, Reply::Busy(Busy { batch, is_stuck }));
                }
            }
        }
    }

    fn can_start(&self) -> bool {
        self.readiness == Readiness::Ready && self.results.len() < limits::RESULTS
    }

    fn offer_slots(&mut self) {
        if !self.can_start() {
            return;
        }
        for pin in self.pins.values_mut() {
            while !pin.queue.is_empty() && pin.has_free_slot() {
                let is_responsive = |stream| {
                    let mut late = pin.tickets.values().filter(|one| one.holds_until.is_none());
                    late.all(|ticket| ticket.stream != stream)
                };
                let Some((stream, batch)) = pin.queue.pop(is_responsive) else {
                    break;
                };
                let (ticket, holds_until) =
                    (self.rng.next_u64(), Some(self.now + limits::SLOT_HOLD));
                pin.tickets.insert(
                    ticket,
                    Ticket {
                        stream,
                        holds_until,
                    },
                );
                pin.moved = self.now;
                self.outputs.push_back(Output::Send {
                    stream,
                    message: Reply::Ask(Ask { batch, ticket }),
                    output_of: None,
                });
            }
        }
    }

    /// Uses up a ticket. Returns its pin if it was valid on this stream.
    fn redeem(&mut self, stream: StreamId, pin: &TaskKey, ticket: u64) -> Option<&mut Pin> {
        let pin = self.pins.get_mut(pin)?;
        pin.tickets
            .get(&ticket)
            .filter(|one| one.stream == stream)?;
        pin.tickets.remove(&ticket);
        Some(pin)
    }

    fn bind(&mut self, stream: StreamId, scope: Scope, pin: &TaskKey, bind: &Bind) {
        let (attempt, random) = (bind.attempt, self.rng.next_u64());
        let id = (scope, attempt);
        let is_possible = self.can_start() && !self.attempts.contains_key(&id);
        let pin = self.redeem(stream, pin, bind.ticket);
        let Some(pin) = pin.filter(|pin| is_possible && pin.has_free_slot()) else {
            return self.follow(stream, &id);
        };
        match task::assign(&pin.assignment, &id.0.caller, attempt, &bind.work, random) {
            Ok(assignment) => {
                pin.busy += 1;
                pin.accepted += 1;
                self.adopt(&assignment);
                let task = self.tasks.get_mut(&assignment.key);
                task.expect("it was adopted").streams.insert(stream);
                self.orders.push_back(Order::Launch(Arc::new(assignment)));
            }
            Err(message) => self.send(stream, Reply::Invalid(Invalid { attempt, message })),
        }
    }

    fn query(&mut self, stream: StreamId, scope: Scope, Query { ticket, attempt }: Query) {
        if !self.bugs.has(Bug::TicketOutlivesStream) {
            for pin in self.pins.values_mut() {
                pin.tickets.remove(&ticket);
            }
        }
        self.follow(stream, &(scope, attempt));
    }

    /// Reports an attempt's progress on a stream, now and whenever it changes. Declines an unknown attempt.
    fn follow(&mut self, stream: StreamId, id: &(Scope, Attempt)) {
        let Some(key) = self.attempts.get(id).cloned() else {
            return self.send(stream, Reply::Declined(id.1));
        };
        let task = self.tasks.get_mut(&key).expect("the index is complete");
        task.streams.retain(|old| self.streams.contains_key(old));
        task.streams.insert(stream);
        self.report(stream, &key);
    }

    fn report_to_all(&mut self, key: &TaskKey) {
        for stream in self.tasks[key].streams.clone() {
            if self.streams.contains_key(&stream) {
                self.report(stream, key);
            }
        }
    }

    fn report(&mut self, stream: StreamId, key: &TaskKey) {
        let task = &self.tasks[key];
        let attempt = task.id.1;
        let (message, output_of) = match &task.progress {
            Progress::Accepted => (Reply::Accepted(attempt), None),
            Progress::Running => (Reply::Started(attempt), None),
            Progress::Ended { outcome, .. } => {
                let outcome = outcome.clone();
                (
                    Reply::Finished(Finished { attempt, outcome }),
                    Some(key.clone()),
                )
            }
        };
        self.outputs.push_back(Output::Send {
            stream,
            message,
            output_of,
        });
    }

    /// Drops a task if it has ended.
    fn forget(&mut self, key: &TaskKey) {
        let task = &self.tasks[key];
        if let Progress::Ended { at, .. } = task.progress {
            self.results.remove(&(at, key.clone()));
            if self.attempts.get(&task.id) == Some(key) {
                self.attempts.remove(&task.id);
            }
            self.tasks.remove(key);
            self.orders.push_back(Order::Forget(key.clone()));
        }
    }

    fn send(&mut self, stream: StreamId, message: Reply) {
        self.outputs.push_back(Output::Send {
            stream,
            message,
            output_of: None,
        });
    }
}
