//! Delays the stop of sidecars until the main process of their pod has exited.
//!
//! Nothing here is checkpointed. After a restart of the agent, the keeper reports each process again.

use shoal_api::TaskKey;

use crate::agent::Agent;
use crate::io::Timer;

impl Agent {
    /// Whether TERM for a task must wait for the main process of its pod.
    pub(crate) fn awaits_main(&mut self, task: &TaskKey) -> bool {
        let kill = *self.tasks.kill_mut(task);
        let main = self.executors.stops_after(&self.store, &self.tasks, task);
        let Some(main) = main.filter(|_| !kill.asked).cloned() else {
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
        let main = |it| self.executors.stops_after(&self.store, &self.tasks, it);
        let due = self.waiting_sidecars.iter().filter(|it| main(it).is_none());
        for task in due.cloned().collect::<Vec<_>>() {
            self.advance(&task);
            self.waiting_sidecars.remove(&task);
        }
    }
}
