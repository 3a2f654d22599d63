//! Places queued runs on offers by first fit, high priority first. Writes nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::job::{JobName, JobRunId, JobSpec};
use shoal_api::offer::Offer;
use shoal_api::task::Demand;
use shoal_api::{AgentInfo, FormatLevel, Role, TaskSpec};
use shoal_ledger::StateHash;

use crate::extension::parameters;
use crate::fleet::Fleet;
use crate::jobs::{Jobs, RunRow, arguments};
use crate::limits::PLACEMENTS_PER_PLAN;
use crate::placement::{ANY_INSTANCE, Affinity, Filter, Needs, Search, role_in};
use crate::plan::{Open, Plan};

/// Plans for `offers` as the ledger stands. `level_of` gives the newest format level that an agent can decode.
pub fn place<'a>(
    jobs: &Jobs,
    fleet: &'a dyn Fleet,
    offers: impl IntoIterator<Item = &'a Offer>,
    level_of: impl Fn(&AgentInfo) -> FormatLevel,
) -> Plan<JobRunId> {
    let (mut plan, mut open) = (Plan::default(), Open::all(offers, fleet));
    let (mut placed, mut search) = (0, Search::new(&open));
    // The runs of a job are adjacent in the queue, and share a filter.
    let mut last: Option<(u64, Filter<'_>)> = None;
    for id in jobs.runs.queue() {
        if placed == PLACEMENTS_PER_PLAN {
            plan.deferred += 1;
            break;
        }
        let Some(((name, job), run)) = jobs.numbered(id.job).zip(jobs.runs.get(id)) else {
            continue;
        };
        let demands = jobs.demands_of(id.job);
        let needs = Needs::job(&job.spec, demands);
        if search.is_exhausted(&needs) {
            plan.unplaced += 1;
            continue;
        }
        last.take_if(|(job, _)| *job != id.job);
        let (_, filter) = last.get_or_insert_with(|| (id.job, Filter::new(needs, fleet, [])));
        let pin = run.pin.map(|pin| (ANY_INSTANCE, Affinity::Only(pin.agent)));
        filter.affinities = pin.into_iter().collect();
        let found = search.find(&open, filter, ANY_INSTANCE, |filter, one| {
            let level = filter.needs.level;
            level == FormatLevel::FIRST || level_of(one.target.info) >= level
        });
        let Some((at, fit)) = found else {
            plan.unplaced += 1;
            continue;
        };
        let agent = open[at].target.info;
        let Some(mut spec) = task_spec(name, &job.spec, *id, run, &agent.http.host) else {
            continue;
        };
        open[at].target.take(&fit, filter);
        spec.resources = fit.resources;
        let for_agent = demands.iter().filter(|it| !matches!(it, Demand::Role(_)));
        spec.demands.extend(for_agent.cloned());
        let local = jobs.local_job(*id, level_of(agent));
        spec.demands.extend(local.map(Demand::Pin));
        open[at].launch(*id, spec);
        placed += 1;
    }
    plan.finish(open)
}

impl Jobs {
    /// The roles of the jobs that have waiting runs.
    pub fn roles_waiting(&self) -> BTreeSet<Role> {
        // Without demands, all jobs have the same role.
        let limit = self.demands.is_empty().then_some(1);
        let queue = self.runs.queue().take(limit.unwrap_or(usize::MAX));
        let roles = queue.map(|id| role_in(self.demands_of(id.job)));
        roles.collect()
    }

    /// Changes with the demands of any job.
    pub fn demands_hash(&self) -> StateHash {
        self.demands.hash()
    }
}

pub(crate) fn task_spec(
    name: &JobName,
    spec: &JobSpec,
    id: JobRunId,
    run: &RunRow,
    host: &Arc<str>,
) -> Option<TaskSpec> {
    let task = &spec.task;
    let id = id.task_id(name, run.due, run.attempt).ok()?;
    let mut demands = Vec::new();
    if !task.uris.is_empty() {
        demands.push(Demand::Uris(task.uris.clone()));
    }
    if !spec.kept_uris.is_empty() {
        demands.push(Demand::Kept(spec.kept_uris.clone()));
    }
    if !spec.secrets.is_empty() {
        demands.push(Demand::Secrets(spec.secrets.clone()));
    }
    demands.extend(spec.limit.map(Demand::CompletionTime));
    demands.extend(task.image.clone().map(Demand::Image));
    let variable = |name: &str, value: String| (Arc::from(name), Arc::from(value));
    // As in Chronos, the scheduler's variables override the user's.
    let mut environment = task.environment.clone();
    environment.extend(task.context.iter().cloned());
    let (values, extra) = arguments::split(run.arguments.as_deref());
    for (name, value) in values {
        environment.push(variable(&parameters::variable(&name), value));
    }
    let millis = run.due.as_nanos().div_euclid(1_000_000);
    environment.push(variable("CHRONOS_JOB_NAME", name.to_string()));
    environment.push(variable("CHRONOS_JOB_RUN_TIME", millis.to_string()));
    environment.push(variable("CHRONOS_JOB_RUN_ATTEMPT", run.attempt.to_string()));
    environment.push(variable("mesos_task_id", id.to_string()));
    environment.push(variable("MESOS_TASK_ID", id.to_string()));
    environment.push((Arc::from("HOST"), Arc::clone(host)));
    Some(TaskSpec {
        id,
        name: Arc::from(format!("ChronosTask:{name}")),
        resources: task.resources.clone(),
        command: Some(arguments::append(&task.command, extra)),
        environment: environment.into(),
        user: task.user.clone(),
        kill_grace: task.kill_grace,
        unsupported: None,
        raw: bytes::Bytes::new(),
        demands: demands.into(),
    })
}
