//! Sidecars that restart within their task, and sidecars that stop after the main process of their pod.
//!
//! Nothing here is checkpointed. After a restart of the agent, the keeper reports each process again.

use shoal_api::standing::{RestartPolicy, Restarts};
use shoal_api::{TaskKey, TaskState};

use crate::agent::Agent;
use crate::io::Timer;
use crate::tasks::Stage;

impl Agent {
    /// The main task of a sidecar's pod, unless it has ended.
    fn main_of(&self, sidecar: &TaskKey) -> Option<&TaskKey> {
        let own = &self.store.get(sidecar)?.assignment;
        let first = own.spec.host()?.group?.first;
        let main = self.executors.of(&own.host()?)?.tasks.get(&first);
        main.filter(|main| *main != sidecar)
    }

    /// The policy of a sidecar that restarts whether or not a master is reachable.
    pub(crate) fn sidecar_policy(&self, task: &TaskKey) -> Option<RestartPolicy> {
        let standing = &self.store[task];
        let backoff = standing.spec().supervision().restart_sidecars?;
        let is_wanted = standing.kill.is_none()
            && standing.state() == TaskState::Running
            && self.main_of(task).is_some()
            && !self.store.is_rebooted();
        let restarts = Restarts::default();
        is_wanted.then_some(RestartPolicy { restarts, backoff })
    }

    /// The main task, if this sidecar stops after it and it has a process or is about to get one.
    pub(crate) fn stops_after(&self, task: &TaskKey) -> Option<&TaskKey> {
        let main = self.main_of(task)?;
        let rules = self.store[task].spec().supervision();
        match self.tasks[main].stage {
            Stage::Recovered | Stage::Asked | Stage::Running => {
                rules.stop_sidecars_last.then_some(main)
            }
            Stage::Writing | Stage::Down | Stage::Dormant | Stage::Ended => None,
        }
    }

    /// Whether TERM for a task must wait for the main process of its pod.
    pub(crate) fn awaits_main(&mut self, task: &TaskKey) -> bool {
        let kill = *self.tasks.kill_mut(task);
        let Some(main) = self.stops_after(task).filter(|_| !kill.asked).cloned() else {
            if self.waiting_sidecars.remove(task) && kill.given.is_none() {
                self.tasks.kill_mut(task).deadline =
                    self.io.now + self.store[task].grace(self.store[task].kill);
            }
            return false;
        };
        let is_killed = self.store[task].is_killed();
        // The sidecar's end would kill the main task anyway.
        if is_killed && !self.store[&main].is_killed() {
            self.kill(self.store.fence, &main, kill.given, kill.saying);
        }
        let waits = is_killed
            || self.tasks.is_interrupted(&self.store, task)
            || self.tasks[&main].kill.is_some();
        if waits {
            self.waiting_sidecars.insert(task.clone());
            // An explicit grace period includes the wait.
            if kill.given.is_some() {
                self.io.timers.set(Timer::Kill(task.clone()), kill.deadline);
            }
        }
        waits
    }

    /// Continues the kills of the sidecars whose main process has exited.
    pub(crate) fn stop_waiting_sidecars(&mut self) {
        let due = self
            .waiting_sidecars
            .iter()
            .filter(|task| self.stops_after(task).is_none());
        for task in due.cloned().collect::<Vec<_>>() {
            self.advance(&task);
            self.waiting_sidecars.remove(&task);
        }
    }
}
