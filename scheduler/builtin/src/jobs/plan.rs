//! Answers offers for waiting runs: the urgent first, then in order, each where it fits first. Writes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::call::{AgentName, Launch};
use shoal_api::job::{JobName, JobRunId, JobSpec};
use shoal_api::offer::Offer;
use shoal_api::task::Demand;
use shoal_api::{AgentId, AgentInfo, FormatLevel, Resources, TaskSpec};

use super::{Jobs, RunRow, arguments};
use crate::extension::parameters;
use crate::limits::PLACEMENTS_PER_PLAN;
use crate::plan::{Excess, Placement, Plan};
use crate::spread::Spread;

/// An offer on its way through a plan, with what is left of it.
type Open<'a> = (&'a Offer, &'a AgentInfo, Resources, Placement<JobRunId>);

/// Plans for `offers` as the ledger stands, which knows agents by `agent`. Every offer whose agent is known is in
/// the plan exactly once. `level_of` gives the newest format level that an agent can decode.
pub fn place<'a>(
    jobs: &Jobs,
    offers: impl IntoIterator<Item = &'a Offer>,
    agent: impl Fn(AgentId) -> Option<&'a AgentInfo>,
    level_of: impl Fn(&AgentInfo) -> FormatLevel,
    home_region: Option<&str>,
) -> Plan<JobRunId> {
    let (mut plan, mut excess) = (Plan::default(), Excess::default());
    let open = offers.into_iter().filter_map(|offer| {
        let (agent, free) = (agent(offer.agent)?, offer.resources.clone());
        Some((offer, agent, free, Placement::new(offer.id)))
    });
    let mut open: Vec<Open<'a>> = open.collect();
    let of_agents = offers_by_agent(jobs, &open);
    let mut placed = 0;
    for ((_, id), _) in jobs.queue.iter() {
        if placed == PLACEMENTS_PER_PLAN {
            plan.deferred += 1;
            break;
        }
        let Some(((name, job), run)) = jobs.numbered(id.job).zip(jobs.runs.get(id)) else {
            continue;
        };
        let wanted = &job.spec.task.resources;
        let spread = Spread::new(&job.spec.task.constraints, []).in_region(home_region);
        let level = task_level(&job.spec, jobs.demands_of(id.job));
        let fits = |at: &usize| {
            let (_, agent, free, _) = &open[*at];
            free.contains(wanted) && spread.allows(agent) && level_of(agent) >= level
        };
        let fit = match run.pin {
            Some(pin) => {
                let own = of_agents.get(&pin.agent);
                own.into_iter().flatten().copied().find(fits)
            }
            None if excess.covers(wanted) => None,
            None => (0..open.len()).find(fits),
        };
        let Some(at) = fit else {
            let has_room = |(_, _, free, _): &Open<'_>| free.contains(wanted);
            if run.pin.is_none() && !excess.covers(wanted) && !open.iter().any(has_room) {
                excess.add(wanted);
            }
            plan.unplaced += 1;
            continue;
        };
        let (offer, agent, free, placement) = &mut open[at];
        let Some(mut spec) = task_spec(name, &job.spec, *id, run, &agent.http.host) else {
            continue;
        };
        spec.demands.extend_from_slice(jobs.demands_of(id.job));
        let local = jobs.local_job(*id, level_of(agent));
        spec.demands.extend(local.map(Demand::Pin));
        if free.subtract(wanted).is_err() {
            continue;
        }
        placement.launches.push(Launch::Task {
            agent: AgentName::Id(offer.agent),
            spec: Arc::new(spec),
        });
        placement.claims.push(*id);
        placed += 1;
    }
    for (_, _, _, placement) in open {
        plan.push(placement);
    }
    plan
}

/// The lowest format level at which an agent can decode the tasks of a job.
pub(super) fn task_level(spec: &JobSpec, demands: &[Demand]) -> FormatLevel {
    let secrets = Demand::Secrets(spec.secrets.clone());
    let levels = demands.iter().chain([&secrets]).map(Demand::required_level);
    levels.max().unwrap_or_default()
}

/// The positions in `open` of each agent's offers, so that a pin looks at no other offers. Empty without local jobs.
fn offers_by_agent(jobs: &Jobs, open: &[Open<'_>]) -> BTreeMap<AgentId, Vec<usize>> {
    let mut of_agents: BTreeMap<AgentId, Vec<usize>> = BTreeMap::new();
    if jobs.locals().next().is_some() {
        for (at, (offer, ..)) in open.iter().enumerate() {
            of_agents.entry(offer.agent).or_default().push(at);
        }
    }
    of_agents
}

pub(super) fn task_spec(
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
    // Source: Chronos, facts 8: nobody overrides what it says.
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
