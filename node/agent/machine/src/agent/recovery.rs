//! Reconciles the stored tasks with the keeper's processes, after a restart, a reboot or a lost connection.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::session::SessionRefusal;
use shoal_api::{Reason, Source, TaskKey, TaskState};

use crate::agent::{Agent, Keeper};
use crate::checkpoint::Record;
use crate::io::{End, KeeperEvent, KeeperTask, Output, Process, Start};
use crate::tasks::{Notice, Stage, lost_state};

impl Agent {
    pub(crate) fn keeper_event(&mut self, event: KeeperEvent) {
        if self.stopping {
            return;
        }
        match event {
            KeeperEvent::Lost | KeeperEvent::Task(_) if self.keeper != Keeper::Known => {}
            KeeperEvent::Lost => self.keeper = Keeper::Lost,
            KeeperEvent::Listed(tasks) => {
                let first = self.keeper == Keeper::Unlisted;
                self.keeper = Keeper::Known;
                self.session.activate();
                self.reconcile_processes(tasks);
                if first {
                    self.finish_recovery();
                }
            }
            KeeperEvent::Task(task) => self.observe(&task.task, task.process),
        }
    }

    /// Dials a master after recovery, unless the running tasks need more resources than the agent has.
    fn finish_recovery(&mut self) {
        let total = &self.config.info.resources;
        let (held, _) = self.tasks.holdings(&self.store);
        if total.contains(&held) {
            return self.session.dial(&mut self.io);
        }
        let why = format!("it has {total}, but its tasks use {held}");
        let refusal = SessionRefusal::ResourcesShrunk(Arc::from(why));
        self.io.emit(Output::Fatal(refusal));
    }

    /// Reconciles the stored tasks with the keeper's list of processes.
    pub(crate) fn reconcile_processes(&mut self, tasks: Vec<KeeperTask>) {
        let rebooted = self.store.is_rebooted();
        let mut seen: BTreeMap<TaskKey, Process> =
            tasks.into_iter().map(|t| (t.task, t.process)).collect();
        let keys: Vec<TaskKey> = self.store.keys().cloned().collect();
        let mut pins = Vec::new();
        for key in keys {
            match seen.remove(&key) {
                process if self.standby_listed(&key, process.as_ref()) => {}
                Some(Process::Ended {
                    end: End::Unknown, ..
                }) if rebooted => self.lost_in_reboot(&key),
                // A shutdown of the machine signals every process, and some then exit with status 0.
                Some(Process::Ended { .. })
                    if rebooted && self.store.restarts_after_reboot(&key) =>
                {
                    self.lost_in_reboot(&key);
                }
                Some(process) => {
                    // Signals that were asked for may have been lost with the connection.
                    if let Some(kill) = &mut self.tasks[&key].kill {
                        (kill.sent_term, kill.sent_kill) = (false, false);
                    }
                    self.observe(&key, process);
                }
                None if self.store.is_pin(&key) => pins.push(key),
                None if rebooted => self.lost_in_reboot(&key),
                // A hosted task follows its executor's process.
                None if self.tasks[&key].hosted => {}
                None if self.store.is_default_executor(&key) => {
                    if self.tasks[&key].stage == Stage::Recovered {
                        self.start_default_executor(&key);
                    }
                }
                None => self.process_missing(&key),
            }
        }
        for (key, process) in seen {
            self.stray(&key, &process);
        }
        if self.store.boot != Some(self.config.boot) {
            self.record(Record::Booted(self.config.boot));
        }
        for owner in self.tasks.excess(&self.config, &self.store) {
            self.shed(&owner);
        }
        // Pins come last, because they need the outcomes of their runs.
        for pin in pins {
            if self.tasks[&pin].stage == Stage::Recovered {
                self.begin_pin(&pin);
            }
        }
    }

    /// The keeper does not know a task.
    fn process_missing(&mut self, task: &TaskKey) {
        let state = self.store[task].state();
        let ran = !matches!(state, TaskState::Staging | TaskState::Starting);
        let killed = self.store[task].is_killed();
        let (now, overcommitted) = (self.timestamp(), self.tasks.is_overcommitted(&self.config));
        match self.tasks[task].stage {
            Stage::Writing | Stage::Down | Stage::Dormant | Stage::Ended => {}
            Stage::Recovered | Stage::Requested | Stage::Running if ran => {
                let end = End::Unknown;
                self.observe(task, Process::Ended { end, at: now });
            }
            Stage::Recovered | Stage::Requested | Stage::Running if killed => {
                self.end_unlaunched(task);
            }
            Stage::Recovered if overcommitted => self.shed(task),
            Stage::Recovered | Stage::Requested | Stage::Running => {
                self.tasks[task].stage = Stage::Requested;
                self.spawn(task, Start::First);
            }
        }
    }

    /// The keeper knows a task that the agent does not.
    pub(crate) fn stray(&mut self, task: &TaskKey, process: &Process) {
        match process {
            // Only an explicit kill may stop a process. The counter alerts the operator.
            Process::Running { .. } => self.io.counters.strays += 1,
            Process::Ended { .. } | Process::NotStarted { .. } => {
                self.io.emit(Output::Forget { task: task.clone() });
            }
        }
    }

    fn lost_in_reboot(&mut self, task: &TaskKey) {
        let stored = &self.store[task];
        if stored.is_ended() {
            return;
        }
        // It has no process, and ends with the last of its tasks.
        if self.store.is_default_executor(task) && self.store.restart_policy(task).is_some() {
            return self.start_default_executor(task);
        }
        let state = lost_state(stored.is_killed());
        let draft = self
            .draft(state, Source::Agent)
            .with_reason(Reason::AgentRestarted)
            .with_message("the machine restarted, which ended the task");
        self.end_or_hold(task, draft);
    }

    /// Ends a task without a process, together with the tasks that it owns.
    pub(crate) fn shed(&mut self, task: &TaskKey) {
        if self.store.live(task).is_none() {
            return;
        }
        if self.store.is_pin(task) {
            // A local job ends only after its last run is recorded.
            self.kill(self.store.fence, task, None, Notice::Terminal);
        } else if self.tasks[task].stage == Stage::Down {
            // Releases the update that says how its process ended.
            self.confirm_hold(task, u64::MAX);
        } else {
            let end = self
                .draft(TaskState::Failed, Source::Agent)
                .with_reason(Reason::AgentRestarted)
                .with_message("the agent restarted with fewer resources");
            self.end(task, end);
        }
    }
}
