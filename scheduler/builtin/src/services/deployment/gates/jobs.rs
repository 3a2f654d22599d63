//! Runs the jobs that services name in `depends_on`, once for each deployment.
//!
//! One command starts a run and records it, so a change of the leader neither repeats nor loses it.

use std::collections::BTreeMap;

use shoal_api::job::{JobName, Trigger};

use crate::jobs::{Fate, JobRow};
use crate::services::row::Count;
use crate::services::{Consequence, Context, Gates, Moment, Services};
use crate::{Jobs, JobsCommand};

/// A job and its ancestors. `None` if it does not exist, or if one of them has a schedule.
fn chain(jobs: &Jobs, name: &JobName) -> Option<BTreeMap<JobName, JobRow>> {
    let (mut chain, mut next) = (BTreeMap::new(), vec![name]);
    while let Some(name) = next.pop() {
        let row = jobs.job(name)?;
        if matches!(&row.spec.trigger, Trigger::Schedule(it) if it.times != Some(0)) {
            return None;
        }
        if chain.insert(name.clone(), row.clone()).is_none() {
            next.extend(row.parents());
        }
    }
    Some(chain)
}

impl Gates {
    /// Returns whether the job has succeeded, or is none to wait for. After an error, the next call runs it again.
    fn run_job(
        &mut self,
        deployment: u64,
        name: &JobName,
        jobs: &mut Jobs,
        now: Moment,
    ) -> Result<bool, String> {
        let Some(chain) = chain(jobs, name) else {
            let started = self.runs.remove(&(deployment, name.clone()));
            return started.map_or(Ok(true), |_| {
                Err(format!("the job {name} was removed or given a schedule"))
            });
        };
        let is_busy = chain
            .values()
            .any(|it| jobs.runs_of(it.number).next().is_some());
        let mut first = u64::MAX;
        for (job, row) in chain.iter().filter(|(_, row)| row.parents().is_empty()) {
            let key = (deployment, job.clone());
            if !self.runs.contains(&key) {
                // An earlier run may have an earlier definition. It ends first, so the start has nothing to kill.
                if is_busy {
                    return Ok(false);
                }
                let start = JobsCommand::Start {
                    job: job.clone(),
                    arguments: None,
                };
                jobs.apply(now, start, &mut Vec::new())
                    .map_err(|why| why.to_string())?;
                if let Some((run, _)) = jobs.runs_of(row.number).next() {
                    self.runs.insert(key.clone(), Count(run.number));
                }
            }
            first = self.runs.get(&key).map_or(first, |run| first.min(run.0));
        }
        self.runs.insert((deployment, name.clone()), Count(first));
        let ended = |job: &JobRow| {
            jobs.ended_of(job.number)
                .filter(|(run, _)| run.number >= first)
        };
        let has_succeeded = |job: &JobRow| ended(job).any(|(_, run)| run.fate == Fate::Succeeded);
        let is_done = has_succeeded(&chain[name]);
        if is_done
            || chain
                .values()
                .any(|it| jobs.runs_of(it.number).next().is_some())
        {
            return Ok(is_done);
        }
        for job in chain.keys() {
            self.runs.remove(&(deployment, job.clone()));
        }
        let failure = chain
            .iter()
            .filter(|(_, row)| !has_succeeded(row))
            .find_map(|(job, row)| {
                let (_, run) = ended(row)
                    .filter(|(_, run)| run.fate != Fate::Skipped)
                    .last()?;
                Some(format!("the job {job} failed: {}", run.message))
            });
        Err(failure.unwrap_or_else(|| format!("the job {name} did not run")))
    }
}

impl Services {
    /// Starts the jobs that gates wait for, and acts on their results. Returns whether a gate has opened or failed.
    pub fn run_gate_jobs(
        &mut self,
        jobs: &mut Jobs,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) -> bool {
        let due = self.gates.closed.iter().filter(|(_, gate)| {
            let is_next = gate.0.blocked.is_none() && gate.0.awaited.is_empty();
            is_next && !gate.0.is_prefetching && !self.recovery.is_on_hold(*now)
        });
        let mut has_acted = false;
        for service in Vec::from_iter(due.map(|(service, _)| *service)) {
            let Some(((deployment, _), row)) =
                self.gated_action(service).zip(self.numbered(service))
            else {
                continue;
            };
            // A migration must not run for a step that may yet fail to get an image.
            if (self.gates.of_deployment(deployment)).any(|(_, it)| it.0.is_prefetching) {
                continue;
            }
            let names = self.definitions.job_dependencies(&row.spec);
            let awaited = names.iter().try_fold(None, |first, name| {
                let is_done = self.gates.run_job(deployment, name, jobs, *now)?;
                Ok::<_, String>(first.or((!is_done).then(|| name.to_string())))
            });
            has_acted |= !matches!(awaited, Ok(Some(_)));
            match awaited {
                Ok(None) => self.open_gate(service, now, out),
                Ok(job) => self.gates.update(service, |it| it.job = job),
                Err(why) => self.fail_gate(service, &why, now, out),
            }
        }
        has_acted
    }
}
