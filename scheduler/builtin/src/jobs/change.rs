//! Creates, edits, disables and removes jobs.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::job::{JobName, JobRefusal, JobRunId, JobSpec, News, Switch, Trigger};
use shoal_api::{TaskState, Timestamp};

use super::row::{Named, Waves};
use super::{Consequence, Counter, Fate, JobRow, Jobs, Moment, Past, Stage};
use crate::limits::JOBS;
use crate::reasons::reason;

impl Jobs {
    /// Replaces a job's definition and its counters, as Chronos does. An unchanged schedule keeps its position, so that
    /// no time runs twice.
    pub(super) fn define(
        &mut self,
        name: JobName,
        spec: JobSpec,
        next: Option<Timestamp>,
        past: Past,
        now: Moment,
    ) -> Result<(), JobRefusal> {
        if let Trigger::Parents(parents) = &spec.trigger {
            self.check_parents(&name, parents)?;
        }
        self.check_local(&name, &spec)?;
        let old = self.jobs.get(&name);
        if old.is_none() && self.jobs.len() >= JOBS {
            return Err(JobRefusal::TooMany(JOBS as u64));
        }
        let taken = old.and_then(|row| row.taken);
        let beginning = self.beginning(old, &spec, now);
        let goes_on = old.filter(|row| row.spec.trigger == spec.trigger);
        // A new schedule has missed nothing while the job was suspended, so it may start immediately.
        let rested = goes_on.is_some_and(|row| self.rests(row));
        let goes_on = goes_on.map(|row| (row.next, row.left));
        let number = match old.map(|row| row.number) {
            Some(number) => number,
            None => self.next(Counter::LastJob),
        };
        let (next, left) = match (&spec.trigger, goes_on) {
            (Trigger::Schedule(_), Some(before)) => before,
            (Trigger::Schedule(schedule), None) => (next, schedule.times),
            (Trigger::Parents(_), _) => (None, None),
        };
        self.lead_from(number, &spec.trigger);
        self.list_local(number, &spec);
        self.set_time(&name, number, None);
        let row = JobRow {
            number,
            spec: Arc::new(spec),
            written: now.wall,
            next: None,
            left,
            successes: past.successes,
            errors: past.errors,
            errors_since: past.errors_since,
            last_success: past.last_success,
            last_error: past.last_error,
            taken,
            beginning,
        };
        self.took.remove(&number);
        self.demands.remove(&number);
        self.jobs.insert(name.clone(), row);
        self.names.insert(number, Named(name.clone()));
        self.set_time(&name, number, next.filter(|_| left != Some(0)));
        if rested {
            self.end_rest(number, now);
        }
        self.requeue(number);
        self.advance(number);
        Ok(())
    }

    /// Enables or disables a job.
    pub(super) fn turn(
        &mut self,
        job: JobName,
        switch: Switch,
        now: Moment,
    ) -> Result<(), JobRefusal> {
        let row = self.jobs.get(&job);
        let rested = row.is_some_and(|row| self.rests(row));
        let turned = self.jobs.update(&job, |row| {
            let mut spec = JobSpec::clone(&row.spec);
            spec.switch = switch;
            row.spec = Arc::new(spec);
            row.number
        });
        let number = turned.ok_or(JobRefusal::NotFound(job))?;
        if rested {
            self.end_rest(number, now);
        }
        Ok(())
    }

    /// Pauses all jobs with `Switch::On`, and resumes them with `Switch::Off`.
    pub(super) fn pause(&mut self, switch: Switch, now: Moment) {
        let rested = self.is_paused();
        self.set(Counter::Paused, u64::from(switch == Switch::On));
        if rested && switch == Switch::Off {
            let jobs: Vec<u64> = self.locals().collect();
            jobs.into_iter().for_each(|job| self.end_rest(job, now));
        }
    }

    /// Reorders a job's queued runs after a change of its priority.
    fn requeue(&mut self, job: u64) {
        let Some((_, row)) = self.numbered(job) else {
            return;
        };
        let urgency = row.spec.urgency;
        let waiting = self
            .runs_of(job)
            .filter(|(_, row)| row.stage == Stage::Waiting);
        let waiting: Vec<JobRunId> = waiting.map(|(id, _)| id).collect();
        for id in waiting {
            self.unqueue(id);
            self.queue.insert((urgency, id), super::Mark);
        }
    }

    pub(super) fn unqueue(&mut self, id: JobRunId) {
        for urgency in [super::Urgency::High, super::Urgency::Normal] {
            self.queue.remove(&(urgency, id));
        }
    }

    /// Replaces the parents of `child`. Their recorded waves are kept unless a parent is added.
    fn lead_from(&mut self, child: u64, trigger: &Trigger) {
        let parents = match trigger {
            Trigger::Schedule(_) => &[][..],
            Trigger::Parents(parents) => parents,
        };
        let parents = parents.iter().filter_map(|name| self.jobs.get(name));
        let edges: Vec<(u64, u64)> = parents.map(|row| (row.number, child)).collect();
        let known = edges
            .iter()
            .filter_map(|edge| self.edges.get(edge).cloned());
        let known: Vec<Waves> = match edges.iter().all(|edge| self.edges.contains(edge)) {
            true => known.collect(),
            false => vec![Waves::default(); edges.len()],
        };
        self.forget_parents(child);
        for (edge, waves) in edges.into_iter().zip(known) {
            self.edges.insert(edge, waves);
        }
    }

    fn forget_parents(&mut self, child: u64) {
        let edges = self.edges.iter().map(|(edge, _)| *edge);
        let old: Vec<(u64, u64)> = edges.filter(|(_, own)| *own == child).collect();
        for edge in old {
            self.edges.remove(&edge);
        }
    }

    fn check_parents(&self, job: &JobName, parents: &[JobName]) -> Result<(), JobRefusal> {
        // Pairs of a parent and its child.
        let mut above: Vec<(&JobName, &JobName)> = parents.iter().map(|name| (name, job)).collect();
        let mut below = BTreeMap::new();
        while let Some((parent, child)) = above.pop() {
            if parent == job {
                let mut path = vec![job.clone()];
                let mut next = child;
                while next != job {
                    path.push(next.clone());
                    next = below[next];
                }
                path.push(job.clone());
                return Err(JobRefusal::Cycle(path));
            }
            if below.contains_key(parent) {
                continue;
            }
            below.insert(parent, child);
            match self.jobs.get(parent) {
                Some(row) => above.extend(row.parents().iter().map(|name| (name, parent))),
                None => {
                    return Err(JobRefusal::NoParent {
                        job: job.clone(),
                        parent: parent.clone(),
                    });
                }
            }
        }
        Ok(())
    }

    /// Removes a job. Its children inherit its parents, or its schedule if they are left without any. Source: Chronos.
    pub(super) fn remove(
        &mut self,
        name: &JobName,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> Result<(), JobRefusal> {
        let row = self.jobs.get(name).cloned();
        let row = row.ok_or_else(|| JobRefusal::NotFound(name.clone()))?;
        self.write_letter(row.number, News::Removed, None, "the job was removed", now);
        let children = self.edges.range((row.number, 0)..=(row.number, u64::MAX));
        let children: Vec<u64> = children.map(|((_, child), _)| *child).collect();
        let runs: Vec<JobRunId> = self.runs_of(row.number).map(|(id, _)| id).collect();
        for id in runs {
            self.drop_run(id, out);
        }
        self.drop_pins(row.number, out);
        for child in children {
            self.edges.remove(&(row.number, child));
            self.adopt(child, name, &row);
        }
        self.forget_parents(row.number);
        self.set_time(name, row.number, None);
        let ended: Vec<JobRunId> = self.ended_of(row.number).map(|(id, _)| id).collect();
        for id in ended {
            self.forget(id);
        }
        self.took.remove(&row.number);
        self.demands.remove(&row.number);
        self.gaps.remove(&row.number);
        self.jobs.remove(name);
        self.names.remove(&row.number);
        Ok(())
    }

    fn adopt(&mut self, child: u64, parent: &JobName, gone: &JobRow) {
        let Some((name, row)) = self.numbered(child) else {
            return;
        };
        let (name, mut spec) = (name.clone(), JobSpec::clone(&row.spec));
        let mut parents = row.parents().to_vec();
        parents.retain(|own| own != parent);
        for above in gone.parents() {
            if !parents.contains(above) {
                parents.push(above.clone());
            }
        }
        let mut next = None;
        spec.trigger = match &gone.spec.trigger {
            Trigger::Schedule(schedule) if parents.is_empty() => {
                next = gone.next;
                let mut schedule = schedule.clone();
                schedule.times = gone.left;
                Trigger::Schedule(schedule)
            }
            Trigger::Schedule(_) | Trigger::Parents(_) => Trigger::Parents(parents.clone()),
        };
        for above in &parents {
            if let Some(row) = self.jobs.get(above) {
                let edge = (row.number, child);
                if !self.edges.contains(&edge) {
                    self.edges.insert(edge, Waves::default());
                }
            }
        }
        self.jobs.update(&name, |row| {
            row.left = next.and(gone.left);
            row.spec = Arc::new(spec);
        });
        self.set_time(&name, child, next);
    }

    /// Removes a run without a history entry, and kills its task.
    fn drop_run(&mut self, id: JobRunId, out: &mut Vec<Consequence>) {
        let task = self.task_of(id);
        let run = self.take_run(id);
        if run.is_some_and(|run| matches!(run.stage, Stage::Placed { .. })) {
            out.extend(task.map(|task| Consequence::Kill(task, None)));
        }
    }

    /// The id of a run's task.
    pub(super) fn task_of(&self, id: JobRunId) -> Option<Arc<str>> {
        let row = self.runs.get(&id)?;
        let (name, _) = self.numbered(id.job)?;
        let task = id.task_id(name, row.due, row.attempt).ok()?;
        Some(Arc::from(task.as_str()))
    }

    /// Kills all runs of a job.
    pub(super) fn stop(&mut self, job: u64, now: Moment, out: &mut Vec<Consequence>) {
        let runs: Vec<JobRunId> = self.runs_of(job).map(|(id, _)| id).collect();
        for id in runs {
            self.end_run(id, "killed before it was placed", now, out);
        }
        self.end_pins(job, out);
    }

    /// Kills a run. A placed run enters the history once its task has terminated.
    pub(super) fn end_run(
        &mut self,
        id: JobRunId,
        why: &str,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        match self.runs.get(&id).map(|row| &row.stage) {
            // The task has exited, and only the completion callback is outstanding.
            Some(Stage::Placed {
                state: TaskState::Finished,
                ..
            }) => {
                let why = reason(
                    now.level,
                    "killed before its completion was reported",
                    "ended while nobody had said that it was over",
                );
                self.close(id, Fate::Killed, why, now);
            }
            Some(Stage::Placed { .. }) => {
                self.note_kill(id, now);
                out.extend(self.task_of(id).map(|task| Consequence::Kill(task, None)));
            }
            Some(Stage::Paused | Stage::Behind | Stage::Waiting) | None => {
                self.close(id, Fate::Killed, why, now);
            }
        }
    }
}
