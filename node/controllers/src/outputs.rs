//! Collects the end of the output of finished job runs from their agents, and stores it in the ledger.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::job::JobRunId;
use shoal_api::{Instant, TaskId, Timestamp};
use shoal_builtin::jobs::{OutputRow, RunOrder};
use shoal_builtin::{Jobs, JobsCommand};
use shoal_master::{Answer, Request, View};

use crate::limits::{OUTPUT_KEEP, OUTPUT_TICK, OUTPUTS_AT_ONCE};
use crate::{Controller, Inputs, Round};

/// The controller. It gives up on a run after trying for [`OUTPUT_KEEP`] on the monotonic clock.
#[derive(Debug, Default)]
pub struct Outputs {
    /// When the first and the latest fetch of each unread run began.
    tried: BTreeMap<JobRunId, (Instant, Instant)>,
    /// Results that the ledger does not have yet.
    found: BTreeMap<JobRunId, Option<OutputRow>>,
    /// When the next fetch may begin.
    next: Option<Instant>,
    is_fetching: bool,
}

impl Outputs {
    /// New runs come first, so that an unreachable agent delays no others.
    fn next_batch(&mut self, jobs: &Jobs, now: Instant) -> Vec<(JobRunId, TaskId)> {
        let mut unread: Vec<JobRunId> = jobs.unread().collect();
        unread.sort_by_key(|id| self.tried.get(id).map(|(_, latest)| *latest));
        let tasks = unread.into_iter().filter_map(|id| {
            let ((name, _), run) = jobs.numbered(id.job).zip(jobs.ended(id))?;
            let task = run.task_id(id, name)?;
            self.tried.entry(id).or_insert((now, now)).1 = now;
            Some((id, task))
        });
        tasks.take(OUTPUTS_AT_ONCE).collect()
    }
}

impl Controller for Outputs {
    const INTERVAL: Duration = OUTPUT_TICK;
    type Purpose = ();
    /// Fetch the output of these runs.
    type Effect = Vec<(JobRunId, TaskId)>;
    /// The output of each run, or `None` if its agent did not answer.
    type Report = Vec<(JobRunId, Option<OutputRow>)>;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let jobs = &view.state.jobs;
        (self.is_fetching || jobs.unread().next().is_some()).then(|| Inputs::default().module(jobs))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let jobs = &round.view.state.jobs;
        self.tried.retain(|id, _| jobs.is_unread(*id));
        self.found.retain(|id, _| jobs.is_unread(*id));
        if !self.found.is_empty() {
            let order = RunOrder::Wrote(self.found.clone().into_iter().collect());
            round
                .requests
                .push_back((Request::ChangeJobs(JobsCommand::Runs(order)), ()));
        } else if let Some(next) = self.next.filter(|at| round.now < *at) {
            round.wake.at(next);
        } else if !self.is_fetching {
            let batch = self.next_batch(jobs, round.now);
            if !batch.is_empty() {
                (self.is_fetching, self.next) = (true, Some(round.now + OUTPUT_TICK));
                round.effects.push(batch);
            }
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reported(&mut self, report: Self::Report) {
        self.is_fetching = false;
        for (id, output) in report {
            let tried = self.tried.get(&id);
            if output.is_some()
                || tried.is_some_and(|(first, latest)| latest.since(*first) >= OUTPUT_KEEP)
            {
                self.found
                    .insert(id, output.filter(|it| *it != OutputRow::default()));
            }
        }
    }

    fn reset(&mut self) -> Vec<Self::Effect> {
        *self = Outputs::default();
        Vec::new()
    }
}
