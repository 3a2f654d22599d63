//! Serves the executor API, and ends an executor's tasks with it.
//!
//! A custom executor is a task with a process, and the tasks that it *hosts* have none. It may report only on its own
//! live tasks. Its updates are checkpointed, and then acknowledged and forwarded. Source: Mesos.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::executor::{ExecutorUpdate, Words};
use shoal_api::session::AgentMessage;
use shoal_api::task::Assignment;
use shoal_api::{
    ContainerId, ExecutorId, Fence, FrameworkId, Reason, Source, TaskId, TaskKey, TaskState,
};

use crate::agent::{Agent, Keeper};
use crate::io::{ExecutorAnswer, ExecutorCall, ExecutorRequest, Output, RequestNumber};
use crate::status::Draft;
use crate::tasks::{Notice, Stage};

impl Agent {
    /// Launches or rejects a task of a custom executor. The fence has been checked.
    pub(crate) fn launch_hosted(
        &mut self,
        fence: Fence,
        assignment: Arc<Assignment>,
        refusal: Option<Draft>,
    ) {
        let key = assignment.key.clone();
        if let Some(draft) = refusal {
            self.reject(fence, &key, draft);
            self.end_group(&assignment);
            return;
        }
        self.executors.add(&key, &assignment);
        self.tasks
            .insert(&mut self.store, &mut self.io, fence, &assignment);
        self.tasks.allocate(&mut self.io, &assignment.spec);
        self.store.wait_for(self.tasks[&key].launched, &key);
        self.executors
            .resize(&self.store, &self.tasks, &mut self.io, &key);
    }

    /// Counts a task's arrival. Returns its terminal update if its executor is stopping or its group has failed.
    pub(crate) fn host_refusal(&mut self, assignment: &Assignment) -> Option<Draft> {
        let host = assignment.host()?;
        let group = assignment.spec.host().and_then(|host| host.group);
        let stored = self.store.get(&host);
        if !stored.is_some_and(|host| !host.is_ended() && host.kill.is_none()) {
            let draft = self.draft(TaskState::Dropped, Source::Agent);
            let why = "Executor terminated before the task reached it";
            return Some(
                draft
                    .with_reason(Reason::ExecutorTerminated)
                    .with_message(why),
            );
        }
        self.executors
            .arrive(&self.store, &mut self.io, &host, group)
            .then(|| {
                self.draft(TaskState::Killed, Source::Agent)
                    .with_reason(Reason::TaskKilledDuringLaunch)
                    .with_message("another task of its group ended before this one started")
            })
    }

    /// Delivers a hosted task's launch or kill once it is on disk.
    pub(crate) fn advance_hosted(&mut self, task: &TaskKey) {
        let runtime = &mut self.tasks[task];
        let (store, io) = (&self.store, &mut self.io);
        let killed = runtime.kill.filter(|it| store.is_written(it.recorded));
        match runtime.stage {
            Stage::Writing if self.store.is_written(runtime.launched) => {
                runtime.stage = Stage::Requested;
                self.executors.deliver(store, &mut self.tasks, io, task);
            }
            Stage::Requested if killed.is_some() => self.end_undelivered(task),
            Stage::Running if killed.is_some_and(|it| !it.sent_term) => {
                self.executors
                    .forward_kill(store, &mut self.tasks, io, task);
            }
            Stage::Running
            | Stage::Writing
            | Stage::Requested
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
        for task in self.executors.fail_group(&host, group) {
            self.end_unlaunched(&task);
        }
    }

    /// An executor did not subscribe in time.
    pub(crate) fn executor_timed_out(&mut self, executor: &TaskKey) {
        if self.store.is_default_executor(executor) {
            self.executors.abandon_missing(executor);
            self.end_if_drained(executor);
        } else if self.executors.time_out(executor) {
            let grace = Some(Duration::ZERO);
            self.kill(self.store.fence, executor, grace, Notice::Terminal);
        }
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
        let (number, framework, call) = (request.number, request.framework, request.call);
        let answer = |answer| Output::Answer { number, answer };
        if self.id().is_none() || self.keeper == Keeper::Unlisted {
            return self.io.emit(answer(ExecutorAnswer::Recovering));
        }
        let found = self.find_executor(&framework, &request.executor);
        let Some(executor) = found.map(|(key, _)| key.clone()) else {
            let known = self.store.keys().any(|key| key.framework == framework);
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
            return self.io.emit(answer(ExecutorAnswer::NotSubscribed));
        }
        if matches!(call, ExecutorCall::Update(_)) && !self.executors.admit_update(&executor) {
            return self.io.emit(answer(ExecutorAnswer::Recovering));
        }
        self.io.emit(answer(ExecutorAnswer::Accepted));
        match call {
            ExecutorCall::Subscribe { .. } | ExecutorCall::Heartbeat => {}
            ExecutorCall::Update(update) => self.executor_update(&executor, update),
            ExecutorCall::Message(data) => {
                let words = Words {
                    framework,
                    executor: executor.task.executor(),
                    data,
                };
                self.io.counters.words += u64::from(self.is_connected());
                self.session.send(&mut self.io, AgentMessage::Words(words));
            }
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
        let stored = &self.store[executor];
        if !self.executors.subscribe(&mut self.io, stored, stream) {
            return;
        }
        for update in updates {
            self.executor_update(executor, update);
        }
        // Partition first, because delivering one task marks its whole group as delivered.
        let is_new = |task: &TaskKey| self.tasks[task].stage == Stage::Requested;
        let (new, delivered): (Vec<TaskKey>, Vec<TaskKey>) =
            self.executors.tasks_of(executor).cloned().partition(is_new);
        for task in delivered {
            self.resume(&task, known);
        }
        for task in new {
            self.executors
                .deliver(&self.store, &mut self.tasks, &mut self.io, &task);
        }
    }

    /// Reconciles a delivered task with an executor that has resubscribed.
    fn resume(&mut self, task: &TaskKey, known: &BTreeSet<TaskId>) {
        let runtime = &mut self.tasks[task];
        match runtime.stage {
            Stage::Recovered | Stage::Running => {
                runtime.stage = Stage::Running;
                if let Some(kill) = &mut runtime.kill {
                    kill.sent_term = false;
                }
                let silent = self.store[task].state() == TaskState::Staging;
                if silent && !known.contains(&task.task) {
                    // It may have reached the executor, and must not run twice.
                    let draft = self
                        .draft(TaskState::Dropped, Source::Agent)
                        .with_reason(Reason::AgentRestarted)
                        .with_message("Task was lost on its way to the executor");
                    self.end(task, draft);
                } else if self.tasks.is_kill_written(&self.store, task) {
                    // This includes a recovered kill.
                    self.executors
                        .forward_kill(&self.store, &mut self.tasks, &mut self.io, task);
                }
            }
            Stage::Writing | Stage::Requested | Stage::Down | Stage::Dormant | Stage::Ended => {}
        }
    }

    /// Handles an executor's status update. One about a foreign or terminal task is acknowledged and dropped.
    fn executor_update(&mut self, executor: &TaskKey, update: ExecutorUpdate) {
        let found = self.store.latest_launch(&executor.framework, &update.task);
        let own = found.filter(|stored| {
            let runs_it = stored.spec().command.is_none();
            runs_it && stored.assignment.host().as_ref() == Some(executor)
        });
        let fresh = own.filter(|task| !task.is_ended() && !task.received.contains(&update.id));
        if let Some(task) = &fresh.map(|it| it.assignment.key.clone()) {
            let at = update.timestamp.unwrap_or_else(|| self.timestamp());
            let source = Source::Told(Arc::clone(&update.told));
            let draft = Draft::new(update.state, source, at)
                .with_message(&update.message)
                .with_id(update.id);
            self.tasks[task].stage = Stage::Running;
            match update.state.is_terminal() {
                true => self.end(task, draft),
                false => _ = self.report(task, draft),
            }
        } else {
            self.io.counters.ignored += u64::from(own.is_none());
        }
        self.executors.add_receipt(&self.store, executor, update);
        self.executors.acknowledge(&self.store, &mut self.io);
    }

    /// Ends an executor's tasks before the executor itself, so that a crash cannot orphan them.
    pub(crate) fn end_tasks_of(&mut self, executor: &TaskKey, end: &Draft) {
        let Some((tasks, fault)) = self.executors.remove(&mut self.io, executor) else {
            return;
        };
        let draft = end.of_executor(fault, self.timestamp());
        for task in &tasks {
            let undelivered = self.tasks[task].stage == Stage::Requested;
            if undelivered && self.store[task].is_killed() {
                self.end_unlaunched(task);
            } else {
                self.end(task, draft.clone());
            }
        }
    }

    /// A task with an executor has ended.
    pub(crate) fn left_executor(&mut self, task: &TaskKey) {
        let Some(host) = self.store[task].assignment.host() else {
            return;
        };
        let Some(is_unused) = self.executors.remove_task(&host, task) else {
            return;
        };
        if self.store.is_default_executor(&host) {
            return self.left_default_executor(task, &host);
        }
        self.executors
            .resize(&self.store, &self.tasks, &mut self.io, task);
        // An executor is not needed if all its tasks were killed before it subscribed.
        if is_unused && !self.store[&host].is_killed() {
            self.kill(self.store.fence, &host, None, Notice::Terminal);
        }
    }
}
