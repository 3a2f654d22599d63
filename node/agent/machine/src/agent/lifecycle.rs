//! Tasks as processes: launching, observing and killing them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::network::Joined;
use shoal_api::task::{Assignment, Exit};
use shoal_api::usage::Used;
use shoal_api::{
    ContainerId, Fence, Instant, Plant, Reason, Source, TaskKey, TaskState, Timestamp,
};

use crate::agent::health::Watch;
use crate::agent::offline::restart::{Held, Tries};
use crate::agent::post_start::PostStart;
use crate::agent::pre_stop::PreStop;
use crate::agent::{Agent, TaskView};
use crate::checkpoint::{Record, Standing, Ticket};
use crate::io::{End, Failure, KeeperTask, Output, Process, Signal, Spawn, Start, Timer};
use crate::limits;
use crate::status::{Minted, exit_message};

/// The state of a task that is not checkpointed.
#[derive(Clone, Debug)]
pub(crate) struct Runtime {
    pub stage: Stage,
    /// The record that must be on disk before the task starts.
    pub launched: Ticket,
    pub kill: Option<Kill>,
    pub post_start: Option<PostStart>,
    /// It runs and is looked at.
    pub watch: Option<Watch>,

    /// See [`StoredTask::is_hosted`].
    pub hosted: bool,
    /// The container networks that it has joined.
    pub networks: Vec<Joined>,
    pub advice: Option<Arc<str>>,
    /// The total usage of its last process, if that has exited and was measured.
    pub used: Option<Box<Used>>,
    pub held: Option<Box<Held>>,
    /// Set by the first exit that leads to a restart.
    pub tries: Option<Box<Tries>>,
    /// It is a standby that becomes idle when its process has stopped.
    pub is_standing_down: bool,
}

/// The state of a task's process. A hosted task is `Asked` until it is delivered to its executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Its launch is not on disk.
    Writing,
    /// It was recovered from the log, and the keeper has not reported it yet.
    Recovered,
    /// The keeper was asked to start it.
    Asked,
    Running,
    /// The task is held without a process, and may get another.
    Down,
    /// It is a standby without a process.
    Dormant,
    /// It does not run and never will.
    Ended,
}

/// A stop in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kill {
    /// The record that must be on disk before the first signal.
    pub recorded: Ticket,
    pub saying: Saying,
    /// The request's explicit grace period. It is not checkpointed.
    pub given: Option<Duration>,
    /// When KILL follows.
    pub deadline: Instant,
    /// The steps before TERM.
    pub pre_stop: PreStop,
    /// TERM was sent.
    pub asked: bool,
    /// KILL was sent.
    pub forced: bool,
}

impl Kill {
    /// A stop that waits for no record and reports no TASK_KILLING.
    pub fn quiet(deadline: Instant) -> Kill {
        Kill {
            recorded: Ticket(0),
            saying: Saying::Nothing,
            given: None,
            deadline,
            pre_stop: PreStop::Pending,
            asked: false,
            forced: false,
        }
    }
}

/// The updates that a framework gets for a kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Saying {
    /// Only the terminal one.
    Nothing,
    /// TASK_KILLING, too.
    Killing,
}

impl Runtime {
    pub fn recovered(standing: &Standing) -> Runtime {
        let stage = match standing.is_ended() {
            true => Stage::Ended,
            false => Stage::Recovered,
        };
        Runtime {
            hosted: standing.is_hosted(),
            ..Runtime::new(stage)
        }
    }

    /// For a task of a custom executor.
    pub fn hosted(launched: Ticket) -> Runtime {
        Runtime {
            launched,
            hosted: true,
            ..Runtime::new(Stage::Writing)
        }
    }

    pub fn new(stage: Stage) -> Runtime {
        Runtime {
            stage,
            launched: Ticket(0),
            kill: None,
            post_start: None,
            watch: None,

            hosted: false,
            networks: Vec::new(),
            advice: None,
            used: None,
            held: None,
            tries: None,
            is_standing_down: false,
        }
    }
}

impl Agent {
    /// Launches or rejects a task. The fence has been checked.
    pub(crate) fn launch(&mut self, fence: Fence, assignment: Arc<Assignment>) {
        let key = assignment.key.clone();
        if self.store.tasks.contains_key(&key) || self.status.has_tombstone(&key) {
            self.io.counters.ignored += 1;
            return;
        }
        if let Some(refusal) = self.no_room() {
            self.turn_away(fence, &key, refusal);
            self.lacks(&assignment);
            return;
        }
        let refusal = self
            .host_refusal(&assignment)
            .or_else(|| self.refusal(&assignment));
        if assignment.spec.command.is_none() && assignment.spec.host().is_some() {
            self.launch_hosted(fence, assignment, refusal);
            return;
        }
        let container = ContainerId::of(assignment.agent, key.launch);
        self.record(Record::Launched {
            fence,
            assignment: Arc::clone(&assignment),
            container,
        });
        self.runtime
            .insert(key.clone(), Runtime::new(Stage::Writing));
        match refusal {
            Some(minted) => {
                self.io.counters.refused += 1;
                self.end(&key, minted);
            }
            None => {
                self.io.counters.launched += 1;
                self.running += 1;
                self.allocated
                    .add(&assignment.spec.resources.taken())
                    .expect("what fits does not overlap");
                self.executors.add(&key, &assignment);
                self.site_tasks.add(&key, &assignment.spec);
                self.add_follower(&assignment);
                // A task stays STAGING until its image is pulled. The ledger only notes that the agent has the task.
                let state = match assignment.spec.image() {
                    None if !assignment.spec.is_standby() => TaskState::Starting,
                    Some(_) | None => TaskState::Staging,
                };
                let minted = Minted::of(state, Source::Executor, self.timestamp());
                let ticket = self.mint(&key, minted);
                let runtime = self.runtime.get_mut(&key).expect("each task has a runtime");
                runtime.launched = ticket;
                if self.config.plants.has(Plant::SpawnBeforeCheckpoint) {
                    runtime.launched = Ticket(0);
                    self.advance_process(&key);
                } else if self.is_expected(&key) {
                    self.io.emit(Output::Expect(self.order(&key, Start::First)));
                }
            }
        }
    }

    /// The terminal update for a task that cannot run here.
    pub(crate) fn refusal(&self, assignment: &Assignment) -> Option<Minted> {
        let minted = |state, reason, message: &str| {
            Some(
                Minted::of(state, Source::Agent, self.timestamp())
                    .because(reason)
                    .saying(message),
            )
        };
        let spec = &assignment.spec;
        if let Some(unsupported) = &spec.unsupported {
            return minted(
                TaskState::Failed,
                Reason::ContainerLaunchFailed,
                &format!("this agent cannot run the task: {unsupported}"),
            );
        }
        let needs_command = spec.host().is_none() && !assignment.key.task.is_executor();
        if spec.command.is_none() && needs_command {
            return minted(
                TaskState::Failed,
                Reason::ContainerLaunchFailed,
                "this agent cannot run the task: it has no command",
            );
        }
        if self.store.tasks.len() >= limits::TASKS {
            return minted(
                TaskState::Dropped,
                Reason::ResourcesUnknown,
                &format!("the agent has reached its limit of {} tasks", limits::TASKS),
            );
        }
        let mut sum = self.allocated.clone();
        let wanted = spec.resources.taken();
        let fits = sum.add(&wanted).is_ok()
            && self.config.info.resources.contains(&sum.lasting())
            && (wanted.revocable().is_empty() || self.lending.covers(&sum.revocable()));
        if !fits {
            return minted(
                TaskState::Dropped,
                Reason::ResourcesUnknown,
                &format!("the agent does not have {} free", spec.resources),
            );
        }
        None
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
        self.end_watch(task);
        let deadline = self.io.now + grace;
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        match &mut runtime.kill {
            Some(kill) => {
                kill.deadline = kill.deadline.min(deadline);
                kill.given = given;
                // Every kill is forwarded to a custom executor.
                kill.asked &= !runtime.hosted;
                // A recovered kill has lost this setting.
                kill.saying = saying;
            }
            None => {
                runtime.kill = Some(Kill {
                    recorded,
                    saying,
                    given,
                    ..Kill::quiet(deadline)
                });
            }
        }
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
        let minted = Minted::of(TaskState::Killed, Source::Agent, self.timestamp())
            .because(Reason::TaskKilledDuringLaunch)
            .saying("the task was killed before its process was started");
        self.end(task, minted);
    }

    /// Continues a launch or a kill whose record may have reached the disk.
    pub(crate) fn advance_process(&mut self, task: &TaskKey) {
        let Some(runtime) = self.runtime.get_mut(task) else {
            return;
        };
        if runtime.hosted {
            self.advance_hosted(task);
            return;
        }
        match runtime.stage {
            Stage::Writing if self.store.is_written(runtime.launched) => {
                runtime.stage = Stage::Asked;
                self.spawn(task, Start::First);
            }
            Stage::Running => self.terminate(task),
            Stage::Asked => self.give_up(task),
            Stage::Down => self.end_down(task),
            Stage::Dormant => self.end_dormant(task),
            Stage::Writing | Stage::Recovered | Stage::Ended => {}
        }
    }

    pub(crate) fn spawn(&mut self, task: &TaskKey, start: Start) {
        let Some(start) = self.admit_start(task, start) else {
            return;
        };
        self.begin_executor(task);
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
            _ if self.is_exclusive(task) => self.defer_for_lease(task, start),
            Start::First | Start::Again => self.io.emit(Output::Spawn(self.order(task, start))),
        }
    }

    /// Whether the shell may prepare a task while its launch is being written.
    fn is_expected(&self, task: &TaskKey) -> bool {
        let has_image = self.store[task].spec().image().is_some();
        // An executor's resources change meanwhile, with each of its tasks.
        let is_own = !self.runtime[task].hosted && !task.task.is_executor();
        has_image
            && is_own
            && !self.followers.contains_key(task)
            && !self.is_standby(task)
            && !self.is_exclusive(task)
            && !self.store.is_stand_in(task)
            && !self.store.is_pin(task)
    }

    pub(crate) fn order(&self, task: &TaskKey, start: Start) -> Spawn {
        let standing = &self.store[task];
        Spawn {
            task: task.clone(),
            container: standing.container,
            assignment: Arc::clone(&standing.assignment),
            holds: self.granted(task),
            limits: self.limits(task),
            host_volumes: self.store.host_volumes(task),
            start,
        }
    }

    /// Cancels the preparation of a task that has been killed.
    fn give_up(&mut self, task: &TaskKey) {
        let kill = self.runtime[task].kill;
        let own = &self.store[task].assignment;
        let fetches = !own.spec.uris().is_empty()
            || own.spec.image().is_some()
            || own.needs_network_namespace();
        if fetches && kill.is_some_and(|kill| self.store.is_written(kill.recorded)) {
            self.io.cancel(task);
        }
    }

    /// Once a running task's kill is on disk: reports KILLING, runs the pre-stop steps, sends TERM and schedules KILL.
    fn terminate(&mut self, task: &TaskKey) {
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        let Some(kill) = &mut runtime.kill else {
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
        let saying = self.kill_mut(task).saying;
        if saying == Saying::Killing && self.store[task].state() == TaskState::Running {
            let minted = Minted::of(TaskState::Killing, Source::Executor, self.timestamp());
            self.mint(task, minted);
        }
        if !self.advance_pre_stop(task) || self.awaits_main(task) {
            return;
        }
        let kill = self.kill_mut(task);
        let (deadline, asked) = (kill.deadline, std::mem::replace(&mut kill.asked, true));
        if !asked && !self.dismiss(task) {
            self.io.signal(task, Signal::Term);
        }
        self.io.timers.set(Timer::Kill(task.clone()), deadline);
    }

    /// Sends KILL after the grace period, and again until the process exits.
    pub(crate) fn kill_due(&mut self, task: &TaskKey) {
        if self.store.is_pin(task) {
            self.end_run_of(task);
            return;
        }
        let runtime = self.runtime.get_mut(task);
        let Some(runtime) = runtime.filter(|r| r.stage == Stage::Running) else {
            return;
        };
        let Some(kill) = &mut runtime.kill else {
            return;
        };
        kill.forced = true;
        self.io.signal(task, Signal::Kill);
        self.io
            .schedule(Timer::Kill(task.clone()), limits::KILL_AGAIN);
    }

    /// Reconciles the stored tasks with the keeper's list of processes.
    pub(crate) fn listed(&mut self, tasks: Vec<KeeperTask>) {
        let rebooted = self.store.is_rebooted();
        let mut seen: BTreeMap<TaskKey, Process> =
            tasks.into_iter().map(|t| (t.task, t.process)).collect();
        let keys: Vec<TaskKey> = self.store.tasks.keys().cloned().collect();
        let mut pins = Vec::new();
        for key in keys {
            match seen.remove(&key) {
                process if self.standby_listed(&key, process.as_ref()) => {}
                Some(Process::Ended {
                    end: End::Unknown, ..
                }) if rebooted => self.lost_in_reboot(&key),
                // A shutdown of the machine signals every process, and some then exit with status 0.
                Some(Process::Ended { .. }) if rebooted && self.store.outlives_machine(&key) => {
                    self.lost_in_reboot(&key);
                }
                Some(process) => {
                    // Signals that were asked for may have been lost with the connection.
                    let runtime = self.runtime.get_mut(&key).expect("each task has a runtime");
                    if let Some(kill) = &mut runtime.kill {
                        (kill.asked, kill.forced) = (false, false);
                    }
                    self.observe(&key, process);
                }
                None if self.store.is_pin(&key) => pins.push(key),
                None if rebooted => self.lost_in_reboot(&key),
                // A hosted task follows its executor's process.
                None if self.runtime[&key].hosted => {}
                None if self.store.is_stand_in(&key) => {
                    if self.runtime[&key].stage == Stage::Recovered {
                        self.stand_in(&key);
                    }
                }
                None => self.unseen(&key),
            }
        }
        for (key, process) in seen {
            self.stray(&key, &process);
        }
        if self.store.boot != Some(self.config.boot) {
            self.record(Record::Booted(self.config.boot));
        }
        self.shed_excess();
        // Pins come last, because they need the outcomes of their runs.
        for pin in pins {
            if self.runtime[&pin].stage == Stage::Recovered {
                self.begin_pin(&pin);
            }
        }
    }

    /// The keeper does not know a task.
    fn unseen(&mut self, task: &TaskKey) {
        let ran = match self.store[task].state() {
            TaskState::Staging | TaskState::Starting => false,
            TaskState::Running
            | TaskState::Killing
            | TaskState::Finished
            | TaskState::Failed
            | TaskState::Killed
            | TaskState::Error
            | TaskState::Lost
            | TaskState::Dropped
            | TaskState::Unreachable
            | TaskState::Gone
            | TaskState::GoneByOperator
            | TaskState::Unknown => true,
        };
        let killed = self.store[task].is_killed();
        let (now, overcommitted) = (self.timestamp(), self.is_overcommitted());
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        match runtime.stage {
            Stage::Writing | Stage::Down | Stage::Dormant | Stage::Ended => {}
            Stage::Recovered | Stage::Asked | Stage::Running if ran => {
                let end = End::Unknown;
                self.observe(task, Process::Ended { end, at: now });
            }
            Stage::Recovered | Stage::Asked | Stage::Running if killed => {
                self.end_unlaunched(task);
            }
            Stage::Recovered if overcommitted => self.shed(task),
            Stage::Recovered | Stage::Asked | Stage::Running => {
                runtime.stage = Stage::Asked;
                self.spawn(task, Start::First);
            }
        }
    }

    /// The keeper knows a task that the agent does not.
    fn stray(&mut self, task: &TaskKey, process: &Process) {
        match process {
            // Only an explicit kill may stop a process. The counter alerts the operator.
            Process::Running { .. } => self.io.counters.strays += 1,
            Process::Ended { .. } | Process::NotStarted { .. } => {
                self.io.emit(Output::Forget { task: task.clone() });
            }
        }
    }

    fn lost_in_reboot(&mut self, task: &TaskKey) {
        let standing = &self.store[task];
        if standing.is_ended() {
            return;
        }
        // It has no process, and ends with the last of its tasks.
        if self.store.is_stand_in(task) && self.store.restart_policy(task).is_some() {
            self.stand_in(task);
            return;
        }
        let state = if standing.kill.is_some() {
            TaskState::Killed
        } else {
            TaskState::Failed
        };
        let minted = Minted::of(state, Source::Agent, self.timestamp())
            .because(Reason::AgentRestarted)
            .saying("the machine restarted, which ended the task");
        self.end_or_hold(task, minted);
    }

    /// Handles the keeper's report about one process.
    pub(crate) fn observe(&mut self, task: &TaskKey, process: Process) {
        let Some(runtime) = self.runtime.get_mut(task) else {
            self.stray(task, &process);
            return;
        };
        if runtime.stage == Stage::Ended {
            match process {
                // The task has a terminal state, so it must not run.
                Process::Running { .. } => self.io.signal(task, Signal::Kill),
                Process::Ended { .. } | Process::NotStarted { .. } => {}
            }
            return;
        }
        match process {
            Process::Running { since } => self.observe_running(task, since),
            Process::Ended { .. } | Process::NotStarted { .. }
                if matches!(runtime.stage, Stage::Down | Stage::Dormant) => {}
            Process::Ended { end, at } => match self.end_post_start(task, at) {
                Some(failure) => self.end_or_hold(task, failure),
                None => self.observe_end(task, &end, at),
            },
            Process::NotStarted { failure, at } => self.observe_failure(task, failure, at),
        }
    }

    fn observe_running(&mut self, task: &TaskKey, since: Timestamp) {
        let resumed = self
            .is_interrupted(task)
            .then(|| self.store[task].grace(None));
        let grace = self.store[task].kill.or(resumed);
        let (now, was_parked) = (self.io.now, self.is_resumed(task));
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        let before = std::mem::replace(&mut runtime.stage, Stage::Running);
        runtime.used = None;
        if runtime.kill.is_none() {
            // The grace period of a recovered kill starts again.
            runtime.kill = grace.map(|grace| Kill::quiet(now + grace));
        }
        let is_again = (runtime.tries.is_some() || was_parked) && before != Stage::Running;
        if is_again || (before == Stage::Recovered && self.is_reported_down(task)) {
            self.release(task);
            self.say_restarted(task, since);
        }
        self.begin_post_start(task, since, before);
        self.expect_executor(task, before);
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
        if self.is_interrupted(task) {
            return self.end_interrupted(task, at);
        }
        self.say_running(task, at);
        let killed = self.store[task].is_killed() || self.runtime[task].kill.is_some();
        let minted = match end {
            _ if self.store[task].preempted => {
                let minted = Minted::of(TaskState::Gone, Source::Agent, at)
                    .because(Reason::ContainerPreempted)
                    .saying("the agent reclaimed the task's revocable resources");
                match end {
                    End::Exit(exit) | End::OutOfProcesses { exit, .. } => minted.exiting(*exit),
                    End::OutOfMemory { .. } | End::Unknown => minted,
                }
            }
            _ if self.store[task].exceeded.is_some() => self.over_quota(task, end, at),
            End::Exit(exit) | End::OutOfProcesses { exit, .. } if self.store[task].overdue => {
                Minted::of(TaskState::Failed, Source::Executor, at)
                    .because(Reason::MaxCompletionTimeReached)
                    .saying(&exit_message::describe(*exit))
                    .exiting(*exit)
            }
            End::OutOfProcesses { limit, exit } if !killed => {
                Minted::of(TaskState::Failed, Source::Executor, at)
                    .saying(&exit_message::out_of_processes(*limit, *exit))
                    .exiting(*exit)
            }
            End::Exit(exit) | End::OutOfProcesses { exit, .. } => {
                let state = match exit {
                    Exit::Code(_) | Exit::Signal(_) if killed => TaskState::Killed,
                    Exit::Code(0) => TaskState::Finished,
                    Exit::Code(_) | Exit::Signal(_) => TaskState::Failed,
                };
                Minted::of(state, Source::Executor, at)
                    .saying(&self.describe_exit(task, state, *exit))
                    .exiting(*exit)
            }
            // A task with a pending kill ends as KILLED, whatever stopped its process.
            End::OutOfMemory { .. } if killed => {
                let exit = Exit::Signal(9);
                Minted::of(TaskState::Killed, Source::Executor, at)
                    .saying(&exit_message::describe(exit))
                    .exiting(exit)
            }
            End::OutOfMemory { limit, used } => Minted::of(TaskState::Failed, Source::Agent, at)
                .because(Reason::ContainerLimitationMemory(exit_message::megabytes(
                    *used,
                )))
                .saying(&exit_message::out_of_memory(*limit, *used)),
            End::Unknown => {
                let state = if killed {
                    TaskState::Killed
                } else {
                    TaskState::Failed
                };
                Minted::of(state, Source::Agent, at)
                    .because(Reason::ExecutorTerminated)
                    .saying("the keeper that started the task's process is gone: its exit status is unknown")
            }
        };
        self.end_or_hold(task, minted);
    }

    fn observe_failure(&mut self, task: &TaskKey, failure: Failure, at: Timestamp) {
        match failure {
            Failure::Exec(_) => {
                let end = End::Exit(Exit::Code(1));
                self.observe_end(task, &end, at);
            }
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
        let is_unborn = matches!(self.runtime[task].stage, Stage::Writing | Stage::Asked);
        if (is_unborn && self.is_expected(task)) || self.runtime[task].stage == Stage::Dormant {
            self.io.cancel(task);
        }
        let standing = &self.store[task];
        if standing.latest().is_some() || standing.is_hosted() {
            self.running -= 1;
            self.allocated
                .subtract(&standing.spec().resources.taken())
                .expect("a task that has not ended holds its resources");
        }
        self.cancel_pre_stop(task);
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        runtime.stage = Stage::Ended;
        runtime.kill = None;
        self.io.timers.stop(&Timer::Kill(task.clone()));
        self.release(task);
        self.end_watch(task);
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
        let view = TaskView::of(standing, true);
        self.remember(view);
        self.record(Record::Forgotten {
            fence,
            task: task.clone(),
        });
        self.discard(task);
    }

    /// Removes a task that is leaving the store from the other parts, and from the keeper.
    pub(crate) fn discard(&mut self, task: &TaskKey) {
        self.runtime.remove(task);
        self.status.remove(&mut self.io, task);
        self.io.emit(Output::Forget { task: task.clone() });
    }
}
