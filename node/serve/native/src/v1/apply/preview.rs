//! The plan for a caller that may read the cluster and may not deploy, such as a job that checks a pull request.

use std::slice;

use shoal_builtin::services::{ServiceChange, Wanted};
use shoal_chronos::Job;
use shoal_serve_core::visibility::sees;
use shoal_serve_core::{changes, lanes};
use shoal_spec::apply::{Apply, Outcome};
use shoal_spec::{export, store};
use shoal_workload::compile::CompiledService;

use super::draft::{Draft, Planner, invalid};
use super::refusal::Refusal;
use crate::v1::specs;

impl Planner {
    /// Compares a request with what the caller can see. There is no dry run, whose refusals could name hidden objects.
    pub(super) fn preview(&self, request: &Apply, jobs: Vec<Job>) -> Result<Draft, Refusal> {
        let (state, sight) = (&self.view.state, self.api.policy.sight(&self.caller));
        let (level, action) = (self.now.level, "plan these definitions");
        let mut draft = Draft {
            jobs,
            ..Draft::default()
        };
        for (name, service) in &request.service {
            let CompiledService { id, mut spec } =
                store::service(name, service, level).map_err(invalid("service", name))?;
            self.caller
                .check_prefix(action, |it| it.covers(id.as_str()))?;
            let old = self.visible(&id);
            if let Some(old) = old {
                export::keep_equivalent(&id, &old.spec, &mut spec);
            }
            let mut change = ServiceChange {
                service: id.clone(),
                known: old.map(|old| old.version),
                wanted: Wanted::Kept(Box::new(spec)),
            };
            let is_same = state.services.are_current(slice::from_ref(&change))
                || changes::is_in_progress(&state.services, &change, None);
            let outcome = Outcome::of(old.map(|_| is_same));
            draft.outcomes.services.insert(id.to_string(), outcome);
            if old.is_some() {
                state.services.count(slice::from_mut(&mut change));
            }
            draft.change.add(&change);
            draft.services.push(change);
        }
        for (name, job) in &request.job {
            let mut job =
                store::job(name, job, level, self.now.wall).map_err(invalid("job", name))?;
            self.caller
                .check_prefix(action, |it| it.covers_name(name))?;
            let old = state
                .jobs
                .job(&job.name)
                .filter(|row| sees(&sight, &job.name, row));
            if let Some(old) = old {
                store::keep_disabled(old, &mut job.spec);
            }
            let outcome = Outcome::of(old.map(|old| export::is_same_job(&old.spec, &job.spec)));
            draft.outcomes.jobs.insert(name.clone(), outcome);
            draft.jobs.push(job.into());
        }
        for (name, lane) in &request.lane {
            let spec = store::lane(name, lane, level).map_err(invalid("lane", name))?;
            lanes::may_name(&self.caller, name)?;
            let old = specs::lanes(&self.view, &sight, Some(name)).pop();
            let outcome = Outcome::of(old.map(|(_, old)| old.spec() == Some(spec)));
            draft.outcomes.lanes.insert(name.clone(), outcome);
        }
        Ok(draft)
    }
}
