//! An operator's requests at this agent: a run of a site job, and a pause of the tasks whose volumes are restored.
//!
//! A pause is not stored. After a restart the agent finds that the processes have ended, and starts them again.

use shoal_api::local::manual_due;
use shoal_api::{Bug, Source, TaskKey, TaskState};

use crate::agent::Agent;
use crate::io::{Manual, Timer};
use crate::status::Draft;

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
                    let held = self.tasks.get(&task).and_then(|it| it.held.as_ref());
                    let waits = held.is_some_and(|it| !it.is_done);
                    if self.paused.remove(&task)
                        && waits
                        && !self.followers.is_parked(&self.tasks, &task)
                    {
                        self.io.timers.set(Timer::Held(task), self.io.now);
                    }
                }
                self.evaluate_jobs();
            }
        }
    }

    fn run_manually(&mut self, pin: &TaskKey) {
        let job = self.store.get(pin).and_then(|it| it.spec().local_job());
        let Some(job) = job.filter(|_| self.may_begin(pin) && self.jobs.run_of(pin).is_none())
        else {
            return;
        };
        let mut progress = self.site_jobs.progress(&self.store, &self.jobs, pin);
        let now = self.clock.best(self.io.now);
        progress.again = None;
        if self.config.bugs.has(Bug::ManualRunTakesTime) {
            progress.taken = (self.config.calendar)(job, &progress, now).next;
        }
        self.begin_run(pin, (manual_due(now), 0), progress);
    }

    /// Stops the processes that paused tasks still have.
    pub(crate) fn advance_pause(&mut self) {
        self.paused.retain(|key| self.store.live(key).is_some());
        let waiting = self.paused.iter().filter(|it| {
            self.exclusive.is_waiting(&self.tasks, it)
                && self.store[*it].state() == TaskState::Running
        });
        for task in Vec::from_iter(waiting.cloned()) {
            self.hold_paused(&task);
        }
        let running = self.paused.iter().filter(|task| {
            self.tasks.is_up(task) && !self.tasks.lacks_process(&self.store, task) && !self.stopping
        });
        let running = Vec::from_iter(running.cloned());
        for task in &running {
            self.begin_stop(task);
        }
        running.iter().for_each(|task| self.advance_process(task));
    }

    /// A task's process has ended or is about to start. Returns whether a pause keeps the task without one.
    pub(crate) fn hold_paused(&mut self, task: &TaskKey) -> bool {
        if !self.paused.contains(task) || self.store[task].is_killed() {
            return false;
        }
        self.tasks.release(&mut self.io, task);
        self.checks.stop(&mut self.io, task);
        let findings = self.store[task].initial_findings();
        let now = self.timestamp();
        let draft =
            Draft::new(TaskState::Running, Source::Checked(findings), now).with_message(PAUSED);
        self.report(task, draft);
        let end = Draft::new(TaskState::Killed, Source::Agent, now).with_message(PAUSED);
        self.tasks.hold_down(&mut self.io, task, end);
        true
    }
}
