//! Tasks as processes: launching, observing and killing them.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::task::{Assignment, Exit};
use shoal_api::{Fence, Plant, Reason, Room, Source, TaskKey, TaskState, Timestamp};

use crate::agent::Agent;
use crate::checkpoint::{Record, Ticket};
use crate::io::{End, Failure, Output, Process, Signal, Spawn, Start, Timer};
use crate::limits;
use crate::status::Minted;
use crate::tasks::{Kill, Saying, Stage};

impl Agent {
    /// Launches or rejects a task. The fence has been checked.
    pub(crate) fn launch(&mut self, fence: Fence, assignment: Arc<Assignment>) {
        let key = assignment.key.clone();
        if self.store.tasks.contains_key(&key) || self.status.has_tombstone(&key) {
            self.io.counters.ignored += 1;
            return;
        }
        if let Some(refusal) = no_room(self.admission(), self.timestamp()) {
            self.turn_away(fence, &key, refusal);
            self.lacks(&assignment);
            return;
        }
        let refusal = self.host_refusal(&assignment);
        let refusal = refusal.or_else(|| self.refusal(&assignment));
        if assignment.spec.command.is_none() && assignment.spec.host().is_some() {
            self.launch_hosted(fence, assignment, refusal);
            return;
        }
        self.tasks
            .insert(&mut self.store, &mut self.io, fence, &assignment);
        if let Some(minted) = refusal {
            self.io.counters.refused += 1;
            return self.end(&key, minted);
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
        let minted = self.draft(state, Source::Executor);
        self.tasks[&key].launched = self.mint(&key, minted);
        if self.config.plants.has(Plant::SpawnBeforeCheckpoint) {
            self.tasks[&key].launched = Ticket(0);
            self.advance_process(&key);
        } else if self.is_expected(&key) {
            self.io.emit(Output::Expect(self.order(&key, Start::First)));
        }
    }

    /// The terminal update for a task that cannot run here.
    pub(crate) fn refusal(&self, assignment: &Assignment) -> Option<Minted> {
        let reject = |state, reason, message: &str| {
            let minted = self.draft(state, Source::Agent);
            Some(minted.because(reason).saying(message))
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
            && self.config.info.resources.contains(&sum.lasting())
            && (wanted.revocable().is_empty() || self.lending.covers(&sum.revocable()));
        let message = if self.store.tasks.len() >= limits::TASKS {
            format!("the agent has reached its limit of {} tasks", limits::TASKS)
        } else if !fits {
            format!("the agent does not have {} free", spec.resources)
        } else {
            return None;
        };
        reject(TaskState::Dropped, Reason::ResourcesUnknown, &message)
    }

    /// Records a kill, which proceeds once it is on disk. The fence has been checked.
    pub(crate) fn kill(
        &mut self,
        fence: Fence,
        task: &TaskKey,
        grace: Option<Duration>,
        saying: Saying,
    ) {
        let Some(standing) = self.store.get(task) else {
            self.interim.cancel(task);
            self.bury(fence, task);
            return;
        };
        if standing.is_ended() {
            self.record(Record::Fenced(fence));
            return;
        }
        let given = grace;
        let grace = self.store[task].grace(given);
        let recorded = self.record(Record::Killed {
            fence,
            task: task.clone(),
            grace,
        });
        self.checks.stop(&mut self.io, task);
        let deadline = self.io.now + grace;
        let runtime = &mut self.tasks[task];
        let kill = runtime.kill.get_or_insert(Kill {
            recorded,
            ..Kill::quiet(deadline)
        });
        kill.deadline = kill.deadline.min(deadline);
        // The latest request decides, because a recovered kill has lost these settings.
        (kill.given, kill.saying) = (given, saying);
        // Every kill is forwarded to a custom executor.
        kill.asked &= !runtime.hosted;
        if runtime.stage == Stage::Writing && runtime.hosted {
            self.end_undelivered(task);
        } else if runtime.stage == Stage::Writing {
            self.end_unlaunched(task);
        } else {
            self.store.wait_for(recorded, task);
        }
    }

    /// Ends a task that was killed before its process started.
    pub(crate) fn end_unlaunched(&mut self, task: &TaskKey) {
        let minted = self
            .draft(TaskState::Killed, Source::Agent)
            .because(Reason::TaskKilledDuringLaunch)
            .saying("the task was killed before its process was started");
        self.end(task, minted);
    }

    /// Continues a launch or a kill whose record may have reached the disk.
    pub(crate) fn advance_process(&mut self, task: &TaskKey) {
        let Some(runtime) = self.tasks.get(task) else {
            return;
        };
        if runtime.hosted {
            self.advance_hosted(task);
            return;
        }
        match runtime.stage {
            Stage::Writing if self.store.is_written(runtime.launched) => {
                self.tasks[task].stage = Stage::Asked;
                self.spawn(task, Start::First);
            }
            Stage::Running => self.terminate(task),
            Stage::Asked => self
                .tasks
                .cancel_preparation(&self.store, &mut self.io, task),
            Stage::Down => self.end_down(task),
            Stage::Dormant => self.end_dormant(task),
            Stage::Writing | Stage::Recovered | Stage::Ended => {}
        }
    }

    pub(crate) fn spawn(&mut self, task: &TaskKey, start: Start) {
        let start = self.start_or_park(task, start);
        let Some(start) = start.filter(|it| !self.hold_for_dependencies(task, *it)) else {
            return;
        };
        self.executors.reset(&mut self.tasks, task);
        if self.store.is_stand_in(task) {
            self.stand_in(task);
            return;
        }
        if self.store.is_pin(task) {
            self.begin_pin(task);
            return;
        }
        if start == Start::Again && self.hold_paused(task) {
            return;
        }
        match start {
            Start::First if self.is_standby(task) => self.prepare_standby(task),
            _ if self.exclusive.covers(&self.store, &self.site, task) => {
                let spawn = self.order(task, start);
                self.exclusive.defer(&mut self.io, spawn);
            }
            Start::First | Start::Again => self.io.emit(Output::Spawn(self.order(task, start))),
        }
    }

    /// Whether the shell may prepare a task while its launch is being written.
    fn is_expected(&self, task: &TaskKey) -> bool {
        let has_image = self.store[task].spec().image().is_some();
        // An executor's resources change meanwhile, with each of its tasks.
        let is_own = !self.tasks[task].hosted && !task.task.is_executor();
        has_image
            && is_own
            && !self.followers.contains(task)
            && !self.is_standby(task)
            && !self.exclusive.covers(&self.store, &self.site, task)
            && !self.store.is_pin(task)
    }

    pub(crate) fn order(&self, task: &TaskKey, start: Start) -> Spawn {
        let standing = &self.store[task];
        Spawn {
            task: task.clone(),
            container: standing.container,
            assignment: Arc::clone(&standing.assignment),
            holds: self.executors.granted(&self.store, task),
            limits: self.executors.limits(&self.store, task),
            host_volumes: self.store.host_volumes(task),
            start,
        }
    }

    /// Once a running task's kill is on disk: reports KILLING, runs the pre-stop steps, sends TERM and schedules KILL.
    fn terminate(&mut self, task: &TaskKey) {
        let Some(kill) = self.tasks[task].kill else {
            return;
        };
        if !self.store.is_written(kill.recorded) || kill.forced {
            return;
        }
        if self.store.is_stand_in(task) {
            self.end_stand_in(task);
            return;
        }
        if self.store.is_pin(task) {
            self.end_pin(task);
            return;
        }
        if kill.saying == Saying::Killing && self.store[task].state() == TaskState::Running {
            self.mint(task, self.draft(TaskState::Killing, Source::Executor));
        }
        if !self.tasks.advance_pre_stop(&self.store, &mut self.io, task) || self.awaits_main(task) {
            return;
        }
        let kill = self.tasks.kill_mut(task);
        let (deadline, asked) = (kill.deadline, std::mem::replace(&mut kill.asked, true));
        if !asked && !self.executors.shut_down(&mut self.io, task) {
            self.io.signal(task, Signal::Term);
        }
        self.io.timers.set(Timer::Kill(task.clone()), deadline);
    }

    /// Handles the keeper's report about one process.
    pub(crate) fn observe(&mut self, task: &TaskKey, process: Process) {
        let Some(runtime) = self.tasks.get(task) else {
            self.stray(task, &process);
            return;
        };
        match process {
            // The task has a terminal state, so it must not run.
            Process::Running { .. } if runtime.stage == Stage::Ended => {
                self.io.signal(task, Signal::Kill)
            }
            Process::Running { since } => self.observe_running(task, since),
            Process::Ended { .. } | Process::NotStarted { .. }
                if matches!(runtime.stage, Stage::Down | Stage::Dormant | Stage::Ended) => {}
            Process::Ended { end, at } => {
                let (store, io) = (&self.store, &mut self.io);
                match self.tasks.end_post_start(store, io, task, at) {
                    Some(failure) => self.end_or_hold(task, failure),
                    None => self.observe_end(task, &end, at),
                }
            }
            Process::NotStarted { failure, at } => self.observe_failure(task, failure, at),
        }
    }

    fn observe_running(&mut self, task: &TaskKey, since: Timestamp) {
        let is_interrupted = self.tasks.is_interrupted(&self.store, task);
        let resumed = is_interrupted.then(|| self.store[task].grace(None));
        let grace = self.store[task].kill.or(resumed);
        let (now, was_parked) = (self.io.now, self.is_resumed(task));
        let runtime = &mut self.tasks[task];
        let before = std::mem::replace(&mut runtime.stage, Stage::Running);
        runtime.used = None;
        if runtime.kill.is_none() {
            // The grace period of a recovered kill starts again.
            runtime.kill = grace.map(|grace| Kill::quiet(now + grace));
        }
        let is_again = (runtime.tries.is_some() || was_parked) && before != Stage::Running;
        if is_again || (before == Stage::Recovered && self.is_reported_down(task)) {
            self.tasks.release(&mut self.io, task);
            self.say_restarted(task, since);
        }
        self.begin_post_start(task, since, before);
        self.executors
            .await_subscription(&self.store, &self.tasks, &mut self.io, task, before);
        self.terminate(task);
    }

    /// Reports RUNNING, unless the task is RUNNING or KILLING already.
    pub(crate) fn say_running(&mut self, task: &TaskKey, since: Timestamp) {
        let state = self.store[task].state();
        if state != TaskState::Running && state != TaskState::Killing {
            let findings = self.store[task].initial_findings();
            let source = findings
                .check
                .map_or(Source::Executor, |_| Source::Checked(findings));
            self.mint(task, Minted::of(TaskState::Running, source, since));
        }
    }

    fn observe_end(&mut self, task: &TaskKey, end: &End, at: Timestamp) {
        if self.tasks.is_interrupted(&self.store, task) {
            return self.end_interrupted(task, at);
        }
        self.say_running(task, at);
        let minted = self.tasks[task].exit_status(&self.store[task], end, at);
        self.end_or_hold(task, minted);
    }

    fn observe_failure(&mut self, task: &TaskKey, failure: Failure, at: Timestamp) {
        match failure {
            Failure::Exec(_) => self.observe_end(task, &End::Exit(Exit::Code(1)), at),
            Failure::Setup(_) if self.store[task].is_killed() => self.end_unlaunched(task),
            Failure::Setup(_) if self.is_shutting_down() => self.end_interrupted(task, at),
            Failure::Setup(why) => {
                let minted = Minted::of(TaskState::Failed, Source::Agent, at)
                    .because(Reason::ContainerLaunchFailed)
                    .saying(&why);
                self.end_or_hold(task, minted);
            }
        }
    }

    /// Reports a task's terminal state, and frees its resources.
    pub(crate) fn end(&mut self, task: &TaskKey, minted: Minted) {
        self.end_tasks_of(task, &minted);
        let is_unborn = matches!(self.tasks[task].stage, Stage::Writing | Stage::Asked);
        if (is_unborn && self.is_expected(task)) || self.tasks[task].stage == Stage::Dormant {
            self.io.cancel(task);
        }
        self.tasks.free(&self.store[task]);
        self.tasks.finish_kill(&mut self.io, task, Stage::Ended);
        self.tasks.release(&mut self.io, task);
        self.checks.stop(&mut self.io, task);
        self.mint(task, minted);
        self.left_executor(task);
    }

    /// Removes a task that has ended. The fence has been checked.
    pub(crate) fn forget(&mut self, fence: Fence, task: &TaskKey) {
        self.status.drop_tombstone(&mut self.io, task);
        let Some(standing) = self.store.get(task) else {
            return;
        };
        if !standing.is_ended() {
            // Only a kill may end a task.
            self.io.counters.ignored += 1;
            return;
        }
        self.tasks.archive(standing);
        self.record(Record::Forgotten {
            fence,
            task: task.clone(),
        });
        self.discard(task);
    }

    /// Removes a task that is leaving the store from the other parts, and from the keeper.
    pub(crate) fn discard(&mut self, task: &TaskKey) {
        self.tasks.remove(task);
        self.status.remove(&mut self.io, task);
        self.io.emit(Output::Forget { task: task.clone() });
    }

    /// Prepares the graceful stop of a process whose task continues. [`Agent::advance_process`] carries it out.
    pub(crate) fn begin_stop(&mut self, task: &TaskKey) {
        self.tasks.release(&mut self.io, task);
        self.checks.stop(&mut self.io, task);
        let kill = Kill::quiet(self.io.now + self.store[task].grace(None));
        self.tasks[task].kill.get_or_insert(kill);
    }

    /// The hook of a task has exited.
    pub(crate) fn pre_stopped(&mut self, task: &TaskKey) {
        if self.tasks.end_hook(self.io.now, task) {
            self.advance(task);
        }
    }

    /// Kills a task with its own grace period, unless it has ended or is being killed.
    pub(crate) fn kill_once(&mut self, task: &TaskKey) {
        let standing = &self.store[task];
        if standing.kill.is_none() && !standing.is_ended() {
            self.kill(self.store.fence, task, None, Saying::Nothing);
        }
    }
}

/// The update that rejects a launch, if the agent cannot start tasks.
fn no_room(room: Room, at: Timestamp) -> Option<Minted> {
    let why = match room {
        Room::Free => return None,
        Room::ShuttingDown => "the agent's machine is shutting down",
        Room::Full => "the agent's disk is full: it starts no tasks until space is freed",
        Room::ReadOnly => {
            "the agent's disk is not writable: it starts no tasks until that is fixed"
        }
    };
    let minted = Minted::of(TaskState::Dropped, Source::Agent, at)
        .because(Reason::ContainerLaunchFailed)
        .saying(why);
    Some(minted)
}
