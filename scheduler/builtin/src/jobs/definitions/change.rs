//! Creates, edits, disables and removes jobs.

use std::sync::Arc;

use shoal_api::job::{JobName, JobRefusal, JobRunId, JobSpec, News, Switch, Trigger};
use shoal_api::{TaskState, Timestamp};

use crate::jobs::{Consequence, Counter, Fate, JobRow, Jobs, Moment, Past, RunRow, Stage};
use crate::limits::JOBS;
use crate::reasons::reason;

impl Jobs {
    /// Replaces a job's definition and its counters, as Chronos does. An unchanged schedule keeps its position, so that
    /// no time runs twice.
    pub(crate) fn define(
        &mut self,
        name: JobName,
        spec: JobSpec,
        next: Option<Timestamp>,
        past: Past,
        now: Moment,
    ) -> Result<(), JobRefusal> {
        if let Trigger::Parents(parents) = &spec.trigger {
            self.catalog.check_parents(&name, parents)?;
        }
        self.check_local(&name, &spec)?;
        let old = self.catalog.get(&name);
        if old.is_none() && self.catalog.len() >= JOBS {
            return Err(JobRefusal::TooMany(JOBS as u64));
        }
        let taken = old.and_then(|row| row.taken);
        let beginning = self.beginning(old, &spec, now);
        let unchanged = old.filter(|row| row.spec.trigger == spec.trigger);
        // A new schedule has missed nothing while the job was suspended, so it may start immediately.
        let was_suspended = unchanged.is_some_and(|row| self.is_suspended(row));
        let unchanged = unchanged.map(|row| (row.next, row.left));
        let number = match old.map(|row| row.number) {
            Some(number) => number,
            None => self.next(Counter::LastJob),
        };
        let (next, left) = match (&spec.trigger, unchanged) {
            (Trigger::Schedule(_), Some(before)) => before,
            (Trigger::Schedule(schedule), None) => (next, schedule.times),
            (Trigger::Parents(_), _) => (None, None),
        };

        self.index_local(number, &spec);
        let urgency = spec.urgency;

        let row = JobRow {
            number,
            spec: Arc::new(spec),
            written: now.wall,
            next: next.filter(|_| left != Some(0)),
            left,
            successes: past.successes,
            errors: past.errors,
            errors_since: past.errors_since,
            last_success: past.last_success,
            last_error: past.last_error,
            taken,
            beginning,
        };
        self.history.reset_durations(number);
        self.demands.remove(&number);
        self.catalog.insert(name, row);
        self.graph.set_parents(number, &self.catalog);
        if was_suspended {
            self.end_suspension(number, now);
        }
        let waiting = self
            .runs_of(number)
            .filter(|(_, run)| run.stage == Stage::Waiting);
        for id in Vec::from_iter(waiting.map(|(id, _)| id)) {
            self.runs.enqueue(id, urgency);
        }
        self.unblock(number);
        Ok(())
    }

    /// Enables or disables a job.
    pub(crate) fn set_switch(
        &mut self,
        job: JobName,
        switch: Switch,
        now: Moment,
    ) -> Result<(), JobRefusal> {
        let row = self.catalog.require(&job)?;
        let (number, was_suspended) = (row.number, self.is_suspended(row));
        self.catalog.update(number, |row| row.set_switch(switch));
        if was_suspended {
            self.end_suspension(number, now);
        }
        Ok(())
    }

    /// Pauses all jobs with `Switch::On`, and resumes them with `Switch::Off`.
    pub(crate) fn pause(&mut self, switch: Switch, now: Moment) {
        let was_suspended = self.is_paused();
        self.set(Counter::Paused, u64::from(switch == Switch::On));
        if was_suspended && switch == Switch::Off {
            let jobs: Vec<u64> = self.locals().collect();
            jobs.into_iter()
                .for_each(|job| self.end_suspension(job, now));
        }
    }

    /// Removes a job. Its children inherit its parents, or its schedule if they are left without any. Source: Chronos.
    pub(crate) fn remove(
        &mut self,
        name: &JobName,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> Result<(), JobRefusal> {
        let row = self.catalog.require(name)?.clone();
        self.notify(row.number, News::Removed, None, "the job was removed", now);
        let runs: Vec<JobRunId> = self.runs_of(row.number).map(|(id, _)| id).collect();
        for id in runs {
            self.drop_run(id, out);
        }
        self.drop_pins(row.number, out);
        for child in self.graph.remove(row.number) {
            self.reparent(child, name, &row);
        }
        self.history.remove_job(row.number);
        self.demands.remove(&row.number);
        self.gaps.remove(&row.number);
        self.catalog.remove(name);
        Ok(())
    }

    /// Gives `child` the parents or the schedule of a removed parent.
    fn reparent(&mut self, child: u64, parent: &JobName, removed: &JobRow) {
        let Some((_, row)) = self.numbered(child) else {
            return;
        };
        let mut spec = JobSpec::clone(&row.spec);
        let mut parents = row.parents().to_vec();
        parents.retain(|own| own != parent);
        for grandparent in removed.parents() {
            if !parents.contains(grandparent) {
                parents.push(grandparent.clone());
            }
        }
        let mut next = None;
        spec.trigger = match &removed.spec.trigger {
            Trigger::Schedule(schedule) if parents.is_empty() => {
                next = removed.next;
                let mut schedule = schedule.clone();
                schedule.times = removed.left;
                Trigger::Schedule(schedule)
            }
            Trigger::Schedule(_) | Trigger::Parents(_) => Trigger::Parents(parents),
        };
        self.catalog.update(child, |row| {
            row.next = next;
            row.left = next.and(removed.left);
            row.spec = Arc::new(spec);
        });
        self.graph.add_missing_parents(child, &self.catalog);
    }

    /// Removes a run without a history entry, and kills its task.
    fn drop_run(&mut self, id: JobRunId, out: &mut Vec<Consequence>) {
        let task = self.task_of(id);
        let run = self.runs.remove(id);
        if run.is_some_and(|run| run.is_placed()) {
            out.extend(task.map(|task| Consequence::Kill(task, None)));
        }
    }

    /// The id of a run's task.
    pub(crate) fn task_of(&self, id: JobRunId) -> Option<Arc<str>> {
        let row = self.runs.get(&id)?;
        let (name, _) = self.numbered(id.job)?;
        let task = id.task_id(name, row.due, row.attempt).ok()?;
        Some(Arc::from(task.as_str()))
    }

    /// Kills all runs of a job.
    pub(crate) fn stop(&mut self, job: u64, now: Moment, out: &mut Vec<Consequence>) {
        let runs: Vec<JobRunId> = self.runs_of(job).map(|(id, _)| id).collect();
        for id in runs {
            self.kill_run(id, "killed before it was placed", now, out);
        }
        self.kill_pins(job, out);
    }

    /// Kills a run. A placed run enters the history once its task has terminated.
    pub(crate) fn kill_run(
        &mut self,
        id: JobRunId,
        why: &str,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        match self.runs.get(&id).and_then(RunRow::task_state) {
            // The task has exited, and only the completion callback is outstanding.
            Some(TaskState::Finished) => {
                let why = reason(
                    now.level,
                    "killed before its completion was reported",
                    "ended while nobody had said that it was over",
                );
                self.close(id, Fate::Killed, why, now);
            }
            Some(_) => {
                self.note_kill(id, now);
                out.extend(self.task_of(id).map(|task| Consequence::Kill(task, None)));
            }
            None => {
                self.close(id, Fate::Killed, why, now);
            }
        }
    }
}
