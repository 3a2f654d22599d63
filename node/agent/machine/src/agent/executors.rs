//! Serves the executor API, and ends an executor's tasks with it.
//!
//! A custom executor is a task with a process, and the tasks that it *hosts* have none. It may report only on its own
//! live tasks. Its updates are checkpointed, and then acknowledged and forwarded. Source: Mesos.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::executor::{ExecutorUpdate, Words};
use shoal_api::isolation::ResourceLimits;
use shoal_api::session::AgentMessage;
use shoal_api::task::Assignment;
use shoal_api::{
    ContainerId, ExecutorId, Fence, FrameworkId, LaunchIndex, Reason, Resources, Source, TaskId,
    TaskKey, TaskState, UpdateId,
};

use crate::agent::groups::Missing;
use crate::agent::{Agent, Keeper};
use crate::checkpoint::{Book, Ticket};
use crate::io::{
    ExecutorAnswer, ExecutorCall, ExecutorEvent, ExecutorRequest, Output, RequestNumber, Timer,
};
use crate::limits;
use crate::status::Minted;
use crate::tasks::{Saying, Stage};

/// An executor that has not ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Executor {
    stream: Option<RequestNumber>,
    /// Whether it has subscribed since the agent started.
    was_here: bool,
    /// Whether a previous generation of the agent started it.
    inherited: bool,
    /// Its tasks that have not ended, in the order of their launches.
    pub tasks: BTreeMap<LaunchIndex, TaskKey>,
    /// The incomplete task groups, by the first launch of each.
    pub missing: BTreeMap<LaunchIndex, Missing>,
    /// Why the agent is killing it.
    fault: Option<Reason>,
}

/// An acknowledgement that waits for its update to be on disk.
#[derive(Clone, Debug)]
struct Receipt {
    ticket: Ticket,
    executor: TaskKey,
    task: TaskId,
    update: UpdateId,
}

/// All executors that have not ended.
///
/// # Invariants
/// - Each live task with an executor is listed under that executor.
#[derive(Clone, Debug, Default)]
pub(crate) struct Executors {
    all: BTreeMap<TaskKey, Executor>,
    /// In order of ticket.
    receipts: VecDeque<Receipt>,
    /// The executors whose update was refused. They resend it only when they resubscribe.
    refused: BTreeSet<TaskKey>,
}

impl Executors {
    /// Whether the acknowledgement of an update waits for the disk.
    pub fn has_receipts(&self) -> bool {
        !self.receipts.is_empty()
    }

    pub fn recovered(book: &Book) -> Executors {
        let mut executors = Executors::default();
        let live = book.tasks.iter().filter(|(_, task)| !task.is_ended());
        for (key, standing) in live {
            executors.add(key, &standing.assignment);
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

    /// One of them.
    pub fn of(&self, executor: &TaskKey) -> Option<&Executor> {
        self.all.get(executor)
    }

    /// One of them, to change it.
    pub fn of_mut(&mut self, executor: &TaskKey) -> Option<&mut Executor> {
        self.all.get_mut(executor)
    }

    fn stream_of(&self, executor: &TaskKey) -> Option<RequestNumber> {
        self.all.get(executor)?.stream
    }
}

impl Agent {
    /// Launches or rejects a task of a custom executor. The fence has been checked.
    pub(crate) fn launch_hosted(
        &mut self,
        fence: Fence,
        assignment: Arc<Assignment>,
        refusal: Option<Minted>,
    ) {
        let key = assignment.key.clone();
        if let Some(minted) = refusal {
            self.turn_away(fence, &key, minted);
            self.end_group(&assignment);
            return;
        }
        self.executors.add(&key, &assignment);
        self.tasks
            .insert(&mut self.store, &mut self.io, fence, &assignment);
        self.tasks.allocate(&mut self.io, &assignment.spec);
        self.store.wait_for(self.tasks[&key].launched, &key);
        self.hold(&key);
    }

    /// The resources of an executor and its tasks together.
    pub(crate) fn holds(&self, task: &TaskKey) -> Resources {
        let mut sum = self.store[task].spec().resources.clone();
        let own = self.executors.all.get(task);
        for hosted in own.into_iter().flat_map(|own| own.tasks.values()) {
            let held = &self.store[hosted].spec().resources;
            sum.add(&held.taken())
                .expect("what is allocated does not overlap");
        }
        sum
    }

    /// A task's hard limits. An executor's include those of its tasks.
    pub(crate) fn limits(&self, task: &TaskKey) -> ResourceLimits {
        let spec = |task: &TaskKey| &*self.store[task].assignment.spec;
        let own = self.executors.all.get(task);
        let hosted = own.into_iter().flat_map(|own| own.tasks.values());
        ResourceLimits::together(std::iter::once(task).chain(hosted).map(spec))
    }

    /// Updates the limits of a task's executor, if that is running.
    fn hold(&mut self, task: &TaskKey) {
        let executor = self.store[task].assignment.process();
        if self.tasks.is_in(&executor, Stage::Running) {
            let (resources, limits) = (self.holds(&executor), self.limits(&executor));
            self.io.emit(Output::Hold {
                executor,
                resources,
                limits,
            });
        }
    }

    /// Counts a task's arrival. Returns its terminal update if its executor is stopping or its group has failed.
    pub(crate) fn host_refusal(&mut self, assignment: &Assignment) -> Option<Minted> {
        let host = assignment.host()?;
        let group = assignment.spec.host().and_then(|host| host.group);
        let standing = self.store.get(&host);
        if !standing.is_some_and(|host| !host.is_ended() && host.kill.is_none()) {
            let minted = Minted::of(TaskState::Dropped, Source::Agent, self.timestamp());
            let why = "Executor terminated before the task reached it";
            return Some(minted.because(Reason::ExecutorTerminated).saying(why));
        }
        self.joins_broken(&host, group).then(|| {
            Minted::of(TaskState::Killed, Source::Agent, self.timestamp())
                .because(Reason::TaskKilledDuringLaunch)
                .saying("another task of its group ended before this one started")
        })
    }

    /// Delivers a hosted task's launch or kill once it is on disk.
    pub(crate) fn advance_hosted(&mut self, task: &TaskKey) {
        let runtime = &mut self.tasks[task];
        let killed = runtime
            .kill
            .filter(|kill| self.store.is_written(kill.recorded));
        match runtime.stage {
            Stage::Writing if self.store.is_written(runtime.launched) => {
                runtime.stage = Stage::Asked;
                self.hand_over(task);
            }
            Stage::Asked if killed.is_some() => self.end_undelivered(task),
            Stage::Running => {
                if let Some(kill) = killed.filter(|kill| !kill.asked) {
                    self.pass_kill_on(task, kill.given);
                }
            }
            Stage::Writing
            | Stage::Asked
            | Stage::Recovered
            | Stage::Down
            | Stage::Dormant
            | Stage::Ended => {}
        }
    }

    /// Ends a task that never reached its executor, and the rest of its group.
    pub(crate) fn end_undelivered(&mut self, task: &TaskKey) {
        let assignment = Arc::clone(&self.store[task].assignment);
        self.end_unlaunched(task);
        self.end_group(&assignment);
    }

    /// Ends the received tasks of a group that cannot be delivered.
    fn end_group(&mut self, assignment: &Assignment) {
        let Some(host) = assignment.host() else {
            return;
        };
        let group = assignment.spec.host().and_then(|host| host.group);
        self.break_group(&host, group);
        for task in self.members(&host, group) {
            self.end_unlaunched(&task);
        }
    }

    fn pass_kill_on(&mut self, task: &TaskKey, grace: Option<Duration>) {
        let host = self.store[task].assignment.host();
        let stream = host.and_then(|host| self.executors.stream_of(&host));
        let Some(stream) = stream else {
            return;
        };
        let runtime = &mut self.tasks[task];
        if let Some(kill) = &mut runtime.kill {
            kill.asked = true;
        }
        let task = task.task.clone();
        self.tell_executor(stream, ExecutorEvent::Kill { task, grace });
    }

    fn tell_executor(&mut self, stream: RequestNumber, event: ExecutorEvent) {
        self.io.emit(Output::ToExecutor { stream, event });
    }

    /// Delivers a task if its executor is subscribed. A group is delivered only when it is complete.
    fn hand_over(&mut self, task: &TaskKey) {
        let assignment = Arc::clone(&self.store[task].assignment);
        let host = assignment.host().expect("a task without a process has one");
        let Some(stream) = self.executors.stream_of(&host) else {
            return;
        };
        let Some(group) = assignment.spec.host().and_then(|host| host.group) else {
            self.tasks[task].stage = Stage::Running;
            self.tell_executor(stream, ExecutorEvent::Launch(assignment));
            return;
        };
        let tasks = self.members(&host, Some(group));
        let waits = |task: &TaskKey| self.tasks[task].stage == Stage::Asked;
        if tasks.len() == group.tasks as usize && tasks.iter().all(waits) {
            tasks
                .iter()
                .for_each(|task| self.tasks[task].stage = Stage::Running);
            let assignment = |task: &TaskKey| Arc::clone(&self.store[task].assignment);
            let event = ExecutorEvent::LaunchGroup {
                own: assignment(&host),
                tasks: tasks.iter().map(assignment).collect(),
            };
            self.tell_executor(stream, event);
        }
    }

    /// Marks the recovered tasks of an executor that is about to start as undelivered.
    pub(crate) fn begin_executor(&mut self, executor: &TaskKey) {
        let Some(own) = self.executors.all.get_mut(executor) else {
            return;
        };
        own.inherited = false;
        for task in own.tasks.values() {
            let runtime = &mut self.tasks[task];
            if runtime.hosted && runtime.stage == Stage::Recovered {
                runtime.stage = Stage::Asked;
            }
        }
    }

    /// Starts the subscription timeout of an executor whose process runs.
    pub(crate) fn expect_executor(&mut self, executor: &TaskKey, before: Stage) {
        if !executor.task.is_executor() {
            return;
        }
        let wait = match before {
            Stage::Recovered => limits::EXECUTOR_BACK,
            Stage::Writing | Stage::Asked => limits::EXECUTOR_THERE,
            Stage::Running | Stage::Down | Stage::Dormant | Stage::Ended => return,
        };
        // More tasks may have arrived while it started.
        self.hold(executor);
        if self.executors.stream_of(executor).is_none() {
            self.io.schedule(Timer::Executor(executor.clone()), wait);
        }
    }

    /// An executor did not subscribe in time.
    pub(crate) fn executor_late(&mut self, executor: &TaskKey) {
        let is_stand_in = self.store.is_stand_in(executor);
        let Some(own) = self.executors.all.get_mut(executor) else {
            return;
        };
        if is_stand_in {
            // The missing tasks will not arrive.
            own.missing.clear();
            self.settle_stand_in(executor);
            return;
        }
        if own.stream.is_some() || own.fault.is_some() {
            return;
        }
        own.fault = Some(match own.inherited {
            true => Reason::ExecutorReregistrationTimeout,
            false => Reason::ExecutorRegistrationTimeout,
        });
        let now = Some(Duration::ZERO);
        self.kill(self.store.fence, executor, now, Saying::Nothing);
    }

    /// The latest launch of an executor here that is not forgotten, with its sandbox.
    pub fn find_executor(
        &self,
        framework: &FrameworkId,
        executor: &ExecutorId,
    ) -> Option<(&TaskKey, ContainerId)> {
        let id = TaskId::of_executor(executor, self.id()?);
        let found = self.store.latest_launch(framework, &id)?;
        Some((&found.assignment.key, found.container))
    }

    pub(crate) fn executor_request(&mut self, request: ExecutorRequest) {
        let ExecutorRequest {
            number,
            framework,
            executor,
            call,
        } = request;
        let answer = |answer| Output::Answer { number, answer };
        if self.id().is_none() || self.keeper == Keeper::Unheard {
            self.io.emit(answer(ExecutorAnswer::Recovering));
            return;
        }
        let found = self.find_executor(&framework, &executor);
        let Some(executor) = found.map(|(key, _)| key.clone()) else {
            let known = self
                .store
                .tasks
                .keys()
                .any(|key| key.framework == framework);
            self.io.emit(answer(match known {
                true => ExecutorAnswer::UnknownExecutor,
                false => ExecutorAnswer::UnknownFramework,
            }));
            return;
        };
        if let ExecutorCall::Subscribe { tasks, updates } = call {
            self.io.emit(answer(ExecutorAnswer::Subscribed));
            self.subscribed(&executor, number, &tasks, updates);
            return;
        }
        if self.executors.stream_of(&executor).is_none() {
            self.io.emit(answer(ExecutorAnswer::NotSubscribed));
            return;
        }
        let is_late = self.executors.receipts.len() >= limits::RECEIPTS;
        if is_late && matches!(call, ExecutorCall::Update(_)) {
            self.executors.refused.insert(executor);
            self.io.emit(answer(ExecutorAnswer::Recovering));
            return;
        }
        self.io.emit(answer(ExecutorAnswer::Accepted));
        match call {
            ExecutorCall::Subscribe { .. } | ExecutorCall::Heartbeat => {}
            ExecutorCall::Update(update) => self.told(&executor, update),
            ExecutorCall::Say(data) => {
                let words = Words {
                    framework,
                    executor: executor.task.executor(),
                    data,
                };
                self.say(words);
            }
        }
    }

    /// An executor says something to its framework; without a master that is lost.
    fn say(&mut self, words: Words) {
        if let Some(connection) = self.session.open() {
            self.io.counters.words += 1;
            let message = AgentMessage::Words(words);
            self.io.send(connection, message);
        }
    }

    /// Forwards a framework's message. It is dropped if the executor is not subscribed.
    pub(crate) fn framework_says(&mut self, words: Words) {
        let of = |key: &TaskKey| {
            key.framework == words.framework && key.task.executor() == words.executor
        };
        let mut all = self.executors.all.iter();
        let stream = all.find(|(key, _)| of(key)).and_then(|(_, own)| own.stream);
        match stream {
            Some(stream) => {
                self.io.counters.words += 1;
                self.tell_executor(stream, ExecutorEvent::Words(words.data));
            }
            None => self.io.counters.ignored += 1,
        }
    }

    /// Opens an executor's event stream, which replaces any older one.
    fn subscribed(
        &mut self,
        executor: &TaskKey,
        stream: RequestNumber,
        known: &BTreeSet<TaskId>,
        updates: Vec<ExecutorUpdate>,
    ) {
        let standing = &self.store[executor];
        let (assignment, ends) = (Arc::clone(&standing.assignment), standing.kill.is_some());
        let own = self.executors.all.get_mut(executor);
        let Some(own) = own.filter(|_| !ends) else {
            self.tell_executor(stream, ExecutorEvent::Shutdown);
            self.io.emit(Output::HangUp { stream });
            return;
        };
        let older = own.stream.replace(stream);
        own.was_here = true;
        self.io.timers.stop(&Timer::Executor(executor.clone()));
        if let Some(stream) = older {
            self.io.emit(Output::HangUp { stream });
        }
        self.tell_executor(stream, ExecutorEvent::Subscribed(assignment));
        for update in updates {
            self.told(executor, update);
        }
        let Some(own) = self.executors.all.get(executor) else {
            return;
        };
        // Partition first, because delivering one task marks its whole group as delivered.
        let is_new = |task: &TaskKey| self.tasks[task].stage == Stage::Asked;
        let (new, told): (Vec<TaskKey>, Vec<TaskKey>) =
            own.tasks.values().cloned().partition(is_new);
        for task in told {
            self.resume(&task, known);
        }
        for task in new {
            self.hand_over(&task);
        }
    }

    /// Reconciles a delivered task with an executor that has resubscribed.
    fn resume(&mut self, task: &TaskKey, known: &BTreeSet<TaskId>) {
        let runtime = &mut self.tasks[task];
        match runtime.stage {
            Stage::Recovered | Stage::Running => {
                runtime.stage = Stage::Running;
                if let Some(kill) = &mut runtime.kill {
                    kill.asked = false;
                }
                let silent = self.store[task].state() == TaskState::Staging;
                if silent && !known.contains(&task.task) {
                    // It may have reached the executor, and must not run twice.
                    let minted = Minted::of(TaskState::Dropped, Source::Agent, self.timestamp())
                        .because(Reason::AgentRestarted)
                        .saying("Task was lost on its way to the executor");
                    self.end(task, minted);
                } else {
                    self.kill_again(task);
                }
            }
            Stage::Writing | Stage::Asked | Stage::Down | Stage::Dormant | Stage::Ended => {}
        }
    }

    /// Repeats a kill that is on disk, including a recovered one.
    fn kill_again(&mut self, task: &TaskKey) {
        let standing = self.store[task].kill;
        let kill = self.tasks[task].kill;
        if kill.is_none_or(|kill| self.store.is_written(kill.recorded)) && standing.is_some() {
            self.pass_kill_on(task, kill.and_then(|kill| kill.given));
        }
    }

    /// The connection of a request is gone.
    pub(crate) fn executor_gone(&mut self, number: RequestNumber) {
        let mut all = self.executors.all.values_mut();
        if let Some(own) = all.find(|own| own.stream == Some(number)) {
            own.stream = None;
        }
    }

    /// Handles an executor's status update. One about a foreign or terminal task is acknowledged and dropped.
    fn told(&mut self, executor: &TaskKey, update: ExecutorUpdate) {
        let found = self.store.latest_launch(&executor.framework, &update.task);
        let own = found.filter(|standing| {
            let runs_it = standing.spec().command.is_none();
            runs_it && standing.assignment.host().as_ref() == Some(executor)
        });
        let news = own.filter(|task| !task.is_ended() && !task.heard.contains(&update.id));
        if let Some(task) = news.map(|it| it.assignment.key.clone()) {
            self.take_told(&task, &update);
        } else {
            self.io.counters.ignored += u64::from(own.is_none());
        }
        self.executors.receipts.push_back(Receipt {
            ticket: self.store.last_ticket(),
            executor: executor.clone(),
            task: update.task,
            update: update.id,
        });
        self.acknowledge_executors();
    }

    fn take_told(&mut self, task: &TaskKey, update: &ExecutorUpdate) {
        let at = update.timestamp.unwrap_or_else(|| self.timestamp());
        let source = Source::Told(Arc::clone(&update.told));
        let minted = Minted::of(update.state, source, at)
            .saying(&update.message)
            .known_as(update.id);
        self.tasks[task].stage = Stage::Running;
        match update.state.is_terminal() {
            true => self.end(task, minted),
            false => {
                self.mint(task, minted);
            }
        }
    }

    /// Acknowledges the updates that are on disk. Once none is left, disconnects the refused executors so that they
    /// resend.
    pub(crate) fn acknowledge_executors(&mut self) {
        while let Some(receipt) = self.executors.receipts.front() {
            if !self.store.is_written(receipt.ticket) {
                break;
            }
            let receipt = self.executors.receipts.pop_front().expect("it was seen");
            if let Some(stream) = self.executors.stream_of(&receipt.executor) {
                let Receipt { task, update, .. } = receipt;
                self.tell_executor(stream, ExecutorEvent::Acknowledged { task, update });
            }
        }
        while self.executors.receipts.is_empty()
            && let Some(executor) = self.executors.refused.pop_first()
        {
            let own = self.executors.all.get_mut(&executor);
            if let Some(stream) = own.and_then(|own| own.stream.take()) {
                self.io.emit(Output::HangUp { stream });
            }
        }
    }

    /// Sends SHUTDOWN. Returns `false` unless the task is a subscribed executor.
    pub(crate) fn dismiss(&mut self, executor: &TaskKey) -> bool {
        let stream = self.executors.stream_of(executor);
        if let Some(stream) = stream {
            self.tell_executor(stream, ExecutorEvent::Shutdown);
        }
        stream.is_some()
    }

    /// Ends an executor's tasks before the executor itself, so that a crash cannot orphan them.
    pub(crate) fn end_tasks_of(&mut self, executor: &TaskKey, end: &Minted) {
        let Some(own) = self.executors.all.remove(executor) else {
            return;
        };
        self.io.timers.stop(&Timer::Executor(executor.clone()));
        if let Some(stream) = own.stream {
            self.io.emit(Output::HangUp { stream });
        }
        let minted = end.of_executor(own.fault, self.timestamp());
        for task in own.tasks.values() {
            let undelivered = self.tasks[task].stage == Stage::Asked;
            if undelivered && self.store[task].is_killed() {
                self.end_unlaunched(task);
            } else {
                self.end(task, minted.clone());
            }
        }
    }

    /// A task with an executor has ended.
    pub(crate) fn left_executor(&mut self, task: &TaskKey) {
        let Some(host) = self.store[task].assignment.host() else {
            return;
        };
        let Some(own) = self.executors.all.get_mut(&host) else {
            return;
        };
        own.tasks.remove(&task.launch);
        let needless = own.tasks.is_empty() && !own.was_here && !own.inherited;
        if self.store.is_stand_in(&host) {
            self.left_stand_in(task, &host);
            return;
        }
        self.hold(task);
        // An executor is not needed if all its tasks were killed before it subscribed.
        if needless && !self.store[&host].is_killed() {
            self.kill(self.store.fence, &host, None, Saying::Nothing);
        }
    }
}
