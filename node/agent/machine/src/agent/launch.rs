//! Accepts or rejects launches, and asks the keeper for processes.

use std::sync::Arc;

use shoal_api::task::Assignment;
use shoal_api::{Bug, Fence, Reason, Room, Source, TaskKey, TaskState, Timestamp};

use crate::agent::Agent;
use crate::checkpoint::Ticket;
use crate::io::{Output, Spawn, Start};
use crate::limits;
use crate::status::Draft;

impl Agent {
    /// Launches or rejects a task. The fence has been checked.
    pub(crate) fn launch(&mut self, fence: Fence, assignment: Arc<Assignment>) {
        let key = assignment.key.clone();
        if self.store.tasks.contains_key(&key) || self.status.has_tombstone(&key) {
            self.io.counters.ignored += 1;
            return;
        }
        if let Some(refusal) = admission_refusal(self.admission(), self.timestamp()) {
            self.reject(fence, &key, refusal);
            self.abort_group(&assignment);
            return;
        }
        let refusal = self.host_refusal(&assignment);
        let refusal = refusal.or_else(|| self.refusal(&assignment));
        if assignment.spec.command.is_none() && assignment.spec.host().is_some() {
            return self.launch_hosted(fence, assignment, refusal);
        }
        self.tasks
            .insert(&mut self.store, &mut self.io, fence, &assignment);
        if let Some(draft) = refusal {
            self.io.counters.refused += 1;
            return self.end(&key, draft);
        }
        self.tasks.allocate(&mut self.io, &assignment.spec);
        self.executors.add(&key, &assignment);
        self.site_tasks.add(&key, &assignment.spec);
        if let Some(known) = self.followers.add(self.io.now, &assignment) {
            self.step_site(shoal_site::Input::Override(known));
        }
        // A task stays STAGING until its image is pulled. The ledger only notes that the agent has the task.
        let state = match assignment.spec.image() {
            None if !assignment.spec.is_standby() => TaskState::Starting,
            Some(_) | None => TaskState::Staging,
        };
        let draft = self.draft(state, Source::Executor);
        self.tasks[&key].launched = self.report(&key, draft);
        if self.config.bugs.has(Bug::SpawnBeforeCheckpoint) {
            self.tasks[&key].launched = Ticket(0);
            self.advance_process(&key);
        } else if self.prepares_early(&key) {
            self.io
                .emit(Output::Expect(self.spawn_request(&key, Start::First)));
        }
    }

    /// The terminal update for a task that cannot run here.
    pub(crate) fn refusal(&self, assignment: &Assignment) -> Option<Draft> {
        let reject = |state, reason, message: &str| {
            let draft = self.draft(state, Source::Agent);
            Some(draft.with_reason(reason).with_message(message))
        };
        let fail = |why: &str| {
            let message = format!("this agent cannot run the task: {why}");
            reject(TaskState::Failed, Reason::ContainerLaunchFailed, &message)
        };
        let spec = &assignment.spec;
        if let Some(unsupported) = &spec.unsupported {
            return fail(unsupported);
        }
        if spec.command.is_none() && spec.host().is_none() && !assignment.key.task.is_executor() {
            return fail("it has no command");
        }
        let mut sum = self.tasks.allocated().clone();
        let wanted = spec.resources.taken();
        let fits = sum.add(&wanted).is_ok()
            && self.config.info.resources.contains(&sum.non_revocable())
            && (wanted.revocable().is_empty() || self.revocable.covers(&sum.revocable()));
        let message = if self.store.tasks.len() >= limits::TASKS {
            format!("the agent has reached its limit of {} tasks", limits::TASKS)
        } else if !fits {
            format!("the agent does not have {} free", spec.resources)
        } else {
            return None;
        };
        reject(TaskState::Dropped, Reason::ResourcesUnknown, &message)
    }

    pub(crate) fn spawn(&mut self, task: &TaskKey, start: Start) {
        let start = self.start_or_park(task, start);
        let Some(start) = start.filter(|it| !self.hold_for_dependencies(task, *it)) else {
            return;
        };
        self.executors.reset(&mut self.tasks, task);
        if self.store.is_default_executor(task) {
            return self.start_default_executor(task);
        }
        if self.store.is_pin(task) {
            return self.begin_pin(task);
        }
        if start == Start::Again && self.hold_paused(task) {
            return;
        }
        match start {
            Start::First if self.is_standby(task) => self.prepare_standby(task),
            _ if self.exclusive.needs_lease(&self.store, &self.site, task) => {
                let spawn = self.spawn_request(task, start);
                self.exclusive.defer(&mut self.io, spawn);
                self.master_leases.add(&self.store, task);
            }
            Start::First | Start::Again => {
                self.io.emit(Output::Spawn(self.spawn_request(task, start)))
            }
        }
    }

    /// Whether the shell may prepare a task while its launch is being written.
    pub(crate) fn prepares_early(&self, task: &TaskKey) -> bool {
        let has_image = self.store[task].spec().image().is_some();
        // An executor's resources change meanwhile, with each of its tasks.
        let is_own = !self.tasks[task].hosted && !task.task.is_executor();
        has_image
            && is_own
            && !self.followers.contains(task)
            && !self.is_standby(task)
            && !self.exclusive.needs_lease(&self.store, &self.site, task)
            && !self.store.is_pin(task)
    }

    pub(crate) fn spawn_request(&self, task: &TaskKey, start: Start) -> Spawn {
        let stored = &self.store[task];
        Spawn {
            task: task.clone(),
            container: stored.container,
            assignment: Arc::clone(&stored.assignment),
            holds: self.executors.granted(&self.store, task),
            limits: self.executors.limits(&self.store, task),
            host_volumes: self.store.host_volumes(task),
            start,
        }
    }
}

/// The update that rejects a launch, if the agent cannot start tasks.
fn admission_refusal(room: Room, at: Timestamp) -> Option<Draft> {
    let why = match room {
        Room::Free => return None,
        Room::ShuttingDown => "the agent's machine is shutting down",
        Room::Full => "the agent's disk is full: it starts no tasks until space is freed",
        Room::ReadOnly => {
            "the agent's disk is not writable: it starts no tasks until that is fixed"
        }
    };
    let draft = Draft::new(TaskState::Dropped, Source::Agent, at)
        .with_reason(Reason::ContainerLaunchFailed)
        .with_message(why);
    Some(draft)
}
