//! Tracks executors and their tasks, and delivers events to custom executors.

mod groups;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use shoal_api::executor::{ExecutorUpdate, Words};
use shoal_api::isolation::ResourceLimits;
use shoal_api::task::Assignment;
use shoal_api::{LaunchIndex, Reason, Resources, TaskId, TaskKey, UpdateId};

use crate::checkpoint::{StoredState, StoredTask, Ticket};
use crate::executors::groups::Missing;
use crate::io::{ExecutorEvent, Io, Output, RequestNumber, Timer};
use crate::limits;
use crate::store::Store;
use crate::tasks::{Stage, Tasks};

/// All executors that have not ended.
///
/// # Invariants
/// - Each live task with an executor is listed under that executor.
#[derive(Clone, Debug, Default)]
pub(crate) struct Executors {
    all: BTreeMap<TaskKey, Executor>,
    /// In order of ticket.
    receipts: VecDeque<Acknowledgement>,
    /// The executors whose update was refused. They resend it only when they resubscribe.
    refused: BTreeSet<TaskKey>,
}

/// An executor that has not ended.
#[derive(Clone, Debug, Default)]
struct Executor {
    stream: Option<RequestNumber>,
    /// Whether it has subscribed since the agent started.
    has_subscribed: bool,
    /// Whether a previous generation of the agent started it.
    inherited: bool,
    /// Its tasks that have not ended, in the order of their launches.
    tasks: BTreeMap<LaunchIndex, TaskKey>,
    /// The incomplete task groups, by the first launch of each.
    missing: BTreeMap<LaunchIndex, Missing>,
    /// Why the agent is killing it.
    fault: Option<Reason>,
}

/// An acknowledgement that waits for its update to be on disk.
#[derive(Clone, Debug)]
struct Acknowledgement {
    ticket: Ticket,
    executor: TaskKey,
    task: TaskId,
    update: UpdateId,
}

impl Executors {
    /// Whether the acknowledgement of an update waits for the disk.
    pub fn has_receipts(&self) -> bool {
        !self.receipts.is_empty()
    }

    pub fn recovered(state: &StoredState) -> Executors {
        let mut executors = Executors::default();
        let live = state.tasks.iter().filter(|(_, task)| !task.is_ended());
        for (key, stored) in live {
            executors.add(key, &stored.assignment);
        }
        for executor in executors.all.values_mut() {
            executor.inherited = true;
        }
        executors
    }

    /// Registers a task if it is an executor or has one.
    pub fn add(&mut self, key: &TaskKey, assignment: &Assignment) {
        if key.task.is_executor() {
            self.all.entry(key.clone()).or_default();
        }
        if let Some(host) = assignment.host() {
            let tasks = &mut self.all.entry(host).or_default().tasks;
            tasks.insert(key.launch, key.clone());
        }
    }

    pub fn stream_of(&self, executor: &TaskKey) -> Option<RequestNumber> {
        self.all.get(executor)?.stream
    }

    /// An executor's live tasks, in the order of their launches.
    pub fn tasks_of(&self, executor: &TaskKey) -> impl Iterator<Item = &TaskKey> + Clone {
        let own = self.all.get(executor);
        own.into_iter().flat_map(|it| it.tasks.values())
    }

    /// Removes an executor, and closes its stream. Returns its live tasks, and why the agent killed it.
    pub fn remove(&mut self, io: &mut Io, key: &TaskKey) -> Option<(Vec<TaskKey>, Option<Reason>)> {
        let own = self.all.remove(key)?;
        io.timers.stop(&Timer::Executor(key.clone()));
        if let Some(stream) = own.stream {
            io.emit(Output::CloseStream { stream });
        }
        Some((own.tasks.into_values().collect(), own.fault))
    }

    /// Removes a task. If its executor is live, returns whether that has no tasks left and has never subscribed.
    pub fn remove_task(&mut self, executor: &TaskKey, task: &TaskKey) -> Option<bool> {
        let own = self.all.get_mut(executor)?;
        own.tasks.remove(&task.launch);
        Some(own.tasks.is_empty() && !own.has_subscribed && !own.inherited)
    }

    /// Accepts a subscription. If the executor is stopping, answers with SHUTDOWN and returns `false`.
    pub fn subscribe(&mut self, io: &mut Io, executor: &StoredTask, stream: RequestNumber) -> bool {
        let key = &executor.assignment.key;
        let Some(own) = self.all.get_mut(key).filter(|_| !executor.is_killed()) else {
            io.notify(stream, ExecutorEvent::Shutdown);
            io.emit(Output::CloseStream { stream });
            return false;
        };
        own.has_subscribed = true;
        io.timers.stop(&Timer::Executor(key.clone()));
        if let Some(stream) = own.stream.replace(stream) {
            io.emit(Output::CloseStream { stream });
        }
        let assignment = Arc::clone(&executor.assignment);
        io.notify(stream, ExecutorEvent::Subscribed(assignment));
        true
    }

    /// Handles the subscription timeout. Returns whether the executor must be killed.
    pub fn time_out(&mut self, executor: &TaskKey) -> bool {
        let own = self.all.get_mut(executor);
        let Some(own) = own.filter(|it| it.stream.is_none() && it.fault.is_none()) else {
            return false;
        };
        own.fault = Some(match own.inherited {
            true => Reason::ExecutorReregistrationTimeout,
            false => Reason::ExecutorRegistrationTimeout,
        });
        true
    }

    /// Whether there is room for another unacknowledged update. If not, the executor is later made to resubscribe.
    pub fn admit_update(&mut self, executor: &TaskKey) -> bool {
        let is_full = self.receipts.len() >= limits::PENDING_ACKNOWLEDGEMENTS;
        self.refused.extend(is_full.then(|| executor.clone()));
        !is_full
    }

    /// Queues an acknowledgement behind all records so far.
    pub fn add_receipt(&mut self, store: &Store, executor: &TaskKey, update: ExecutorUpdate) {
        let ticket = store.last_ticket();
        debug_assert!(self.receipts.back().is_none_or(|it| it.ticket <= ticket));
        self.receipts.push_back(Acknowledgement {
            ticket,
            executor: executor.clone(),
            task: update.task,
            update: update.id,
        });
    }

    /// The resources of an executor and its tasks together.
    pub fn resources(&self, store: &Store, task: &TaskKey) -> Resources {
        let mut sum = store[task].spec().resources.clone();
        for hosted in self.tasks_of(task) {
            let held = &store[hosted].spec().resources;
            sum.add(&held.taken())
                .expect("what is allocated does not overlap");
        }
        sum
    }

    /// A task's hard limits. An executor's include those of its tasks.
    pub fn limits(&self, store: &Store, task: &TaskKey) -> ResourceLimits {
        let spec = |task: &TaskKey| &*store[task].assignment.spec;
        let hosted = self.tasks_of(task);
        ResourceLimits::together(std::iter::once(task).chain(hosted).map(spec))
    }

    /// See [`crate::Spawn::holds`].
    pub fn granted(&self, store: &Store, task: &TaskKey) -> Option<Resources> {
        if let Some(run) = store[task].spec().local_run() {
            let pin = store.get(&run.pin)?;
            return Some(pin.spec().resources.clone());
        }
        let holds = task.task.is_executor().then(|| self.resources(store, task));
        holds.or_else(|| store.slot_of(task))
    }

    /// Updates the limits of a task's executor, if that is running.
    pub fn resize(&mut self, store: &Store, tasks: &Tasks, io: &mut Io, task: &TaskKey) {
        let executor = store[task].assignment.process();
        if tasks.is_in(&executor, Stage::Running) {
            let (resources, limits) = (
                self.resources(store, &executor),
                self.limits(store, &executor),
            );
            io.emit(Output::Resize {
                executor,
                resources,
                limits,
            });
        }
    }

    /// Marks the recovered tasks of an executor that is about to start as undelivered.
    pub fn reset(&mut self, tasks: &mut Tasks, executor: &TaskKey) {
        let Some(own) = self.all.get_mut(executor) else {
            return;
        };
        own.inherited = false;
        for task in own.tasks.values() {
            let runtime = &mut tasks[task];
            if runtime.hosted && runtime.stage == Stage::Recovered {
                runtime.stage = Stage::Requested;
            }
        }
    }

    /// Starts the subscription timeout of an executor whose process runs.
    pub fn await_subscription(
        &mut self,
        store: &Store,
        tasks: &Tasks,
        io: &mut Io,
        executor: &TaskKey,
        before: Stage,
    ) {
        if !executor.task.is_executor() {
            return;
        }
        let wait = match before {
            Stage::Recovered => limits::EXECUTOR_RESUBSCRIBE,
            Stage::Writing | Stage::Requested => limits::EXECUTOR_SUBSCRIBE,
            Stage::Running | Stage::Down | Stage::Dormant | Stage::Ended => return,
        };
        // More tasks may have arrived while it started.
        self.resize(store, tasks, io, executor);
        if self.stream_of(executor).is_none() {
            io.schedule(Timer::Executor(executor.clone()), wait);
        }
    }

    /// Delivers a task if its executor is subscribed. A group is delivered only when it is complete.
    pub fn deliver(&mut self, store: &Store, tasks: &mut Tasks, io: &mut Io, task: &TaskKey) {
        let assignment = Arc::clone(&store[task].assignment);
        let host = assignment.host().expect("a task without a process has one");
        let Some(stream) = self.stream_of(&host) else {
            return;
        };
        let Some(group) = assignment.spec.host().and_then(|host| host.group) else {
            tasks[task].stage = Stage::Running;
            io.notify(stream, ExecutorEvent::Launch(assignment));
            return;
        };
        let members = self.members(&host, Some(group));
        let waits = |task: &TaskKey| tasks[task].stage == Stage::Requested;
        if members.len() == group.tasks as usize && members.iter().all(waits) {
            for task in &members {
                tasks[task].stage = Stage::Running;
            }
            let assignment = |task: &TaskKey| Arc::clone(&store[task].assignment);
            let event = ExecutorEvent::LaunchGroup {
                own: assignment(&host),
                tasks: members.iter().map(assignment).collect(),
            };
            io.notify(stream, event);
        }
    }

    pub fn forward_kill(&mut self, store: &Store, tasks: &mut Tasks, io: &mut Io, task: &TaskKey) {
        let host = store[task].assignment.host();
        let stream = host.and_then(|host| self.stream_of(&host));
        let Some(stream) = stream else {
            return;
        };
        let runtime = &mut tasks[task];
        if let Some(kill) = &mut runtime.kill {
            kill.sent_term = true;
        }
        let (grace, task) = (
            tasks[task].kill.and_then(|it| it.requested),
            task.task.clone(),
        );
        io.notify(stream, ExecutorEvent::Kill { task, grace });
    }

    /// Forwards a framework's message. It is dropped if the executor is not subscribed.
    pub fn forward_message(&mut self, io: &mut Io, words: Words) {
        let of = |key: &TaskKey| {
            key.framework == words.framework && key.task.executor() == words.executor
        };
        let mut all = self.all.iter();
        let stream = all.find(|(key, _)| of(key)).and_then(|(_, own)| own.stream);
        match stream {
            Some(stream) => {
                io.counters.words += 1;
                io.notify(stream, ExecutorEvent::Message(words.data));
            }
            None => io.counters.ignored += 1,
        }
    }

    /// The connection of a request is gone.
    pub fn disconnected(&mut self, number: RequestNumber) {
        let mut all = self.all.values_mut();
        if let Some(own) = all.find(|own| own.stream == Some(number)) {
            own.stream = None;
        }
    }

    /// Acknowledges the updates that are on disk. Once none is left, disconnects the refused executors so that they
    /// resend.
    pub fn acknowledge(&mut self, store: &Store, io: &mut Io) {
        let is_written = |it: &Acknowledgement| store.is_written(it.ticket);
        while self.receipts.front().is_some_and(is_written)
            && let Some(receipt) = self.receipts.pop_front()
        {
            if let Some(stream) = self.stream_of(&receipt.executor) {
                let Acknowledgement { task, update, .. } = receipt;
                io.notify(stream, ExecutorEvent::Acknowledged { task, update });
            }
        }
        while self.receipts.is_empty()
            && let Some(executor) = self.refused.pop_first()
        {
            let own = self.all.get_mut(&executor);
            if let Some(stream) = own.and_then(|own| own.stream.take()) {
                io.emit(Output::CloseStream { stream });
            }
        }
    }

    /// Sends SHUTDOWN. Returns `false` unless the task is a subscribed executor.
    pub fn shut_down(&mut self, io: &mut Io, executor: &TaskKey) -> bool {
        let stream = self.stream_of(executor);
        if let Some(stream) = stream {
            io.notify(stream, ExecutorEvent::Shutdown);
        }
        stream.is_some()
    }
}
