//! An operator's requests at this agent: a run of a site job, and a pause of the tasks whose volumes are restored.
//!
//! A pause is not stored. After a restart the agent finds that the processes have ended, and starts them again.

use shoal_api::local::manual_due;
use shoal_api::{Plant, Source, TaskKey, TaskState};

use crate::agent::Agent;
use crate::agent::lifecycle::{Kill, Stage};
use crate::io::{Manual, Timer};
use crate::status::Minted;

const PAUSED: &str = "the task is stopped while its volumes are restored";

impl Agent {
    pub(crate) fn manual(&mut self, request: Manual) {
        match request {
            Manual::RunJob(pin) => self.run_manually(&pin),
            Manual::Volumes(input) => self.step_site(shoal_site::Input::Volumes(input)),
            Manual::Pause(tasks) => self.paused.extend(tasks),
            Manual::Unpause(tasks) => {
                for task in tasks {
                    // This also ends the backoff of a task that kept failing on the previous data.
                    let waits = self
                        .runtime
                        .get(&task)
                        .is_some_and(|it| it.held.as_ref().is_some_and(|held| !held.is_done));
                    if self.paused.remove(&task) && waits && !self.is_parked(&task) {
                        self.io.timers.set(Timer::Held(task), self.io.now);
                    }
                }
                self.look_at_jobs();
            }
        }
    }

    fn run_manually(&mut self, pin: &TaskKey) {
        let job = self.store.get(pin).and_then(|it| it.spec().local_job());
        let Some(job) = job.filter(|_| self.may_begin(pin) && !self.pins.runs.contains_key(pin))
        else {
            return;
        };
        let (mut progress, now) = (self.progress(pin), self.clock.best(self.io.now));
        progress.again = None;
        if self.config.plants.has(Plant::ManualRunTakesTime) {
            progress.taken = (self.config.calendar)(job, &progress, now).next;
        }
        self.begin_run(pin, (manual_due(now), 0), progress);
    }

    /// Stops the processes that paused tasks still have.
    pub(crate) fn advance_pause(&mut self) {
        self.paused.retain(|key| self.store.live(key).is_some());
        let waiting = self
            .paused
            .iter()
            .filter(|it| self.awaits_lease(it) && self.store[*it].state() == TaskState::Running);
        for task in Vec::from_iter(waiting.cloned()) {
            self.hold_paused(&task);
        }
        let running = self.paused.iter().filter(|task| {
            let runtime = &self.runtime[*task];
            runtime.stage == Stage::Running
                && runtime.kill.is_none()
                && !self.lacks_process(task)
                && !self.is_stopping()
        });
        let running = Vec::from_iter(running.cloned());
        for task in &running {
            self.release(task);
            self.end_watch(task);
            let kill = Kill::quiet(self.io.now + self.store[task].grace(None));
            self.runtime
                .get_mut(task)
                .expect("each task has a runtime")
                .kill = Some(kill);
        }
        running.iter().for_each(|task| self.advance_process(task));
    }

    /// A task's process has ended or is about to start. Returns whether a pause keeps the task without one.
    pub(crate) fn hold_paused(&mut self, task: &TaskKey) -> bool {
        if !self.paused.contains(task) || self.store[task].is_killed() {
            return false;
        }
        self.release(task);
        self.end_watch(task);
        let findings = self.store[task].initial_findings();
        let now = self.timestamp();
        self.mint(
            task,
            Minted::of(TaskState::Running, Source::Checked(findings), now).saying(PAUSED),
        );
        self.hold_down(
            task,
            Minted::of(TaskState::Killed, Source::Agent, now).saying(PAUSED),
        );
        true
    }

    /// The paused tasks that have no process.
    pub(crate) fn at_rest(&self) -> Vec<TaskKey> {
        self.paused
            .iter()
            .filter(|task| self.lacks_process(task))
            .cloned()
            .collect()
    }

    fn lacks_process(&self, task: &TaskKey) -> bool {
        matches!(self.runtime[task].stage, Stage::Down | Stage::Dormant)
            || self.store.is_pin(task)
            || self.store.is_stand_in(task)
    }
}
