//! `/shoal/v1/overview`: the status as counts, with capacity and recent changes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use shoal_api::Resources;
use shoal_builtin::services::{ActionKind, Done};
use shoal_master::State;
use shoal_v1::overview::{Allocation, Capacity, ClusterSummary, RecentChange};
use shoal_v1::status::by_cause;

use super::{Call, Inspector, Outcome, observe};
use crate::limits::{SUMMARY_CHANGES, SUMMARY_PROBLEMS};

pub(super) async fn summary(call: &Call<'_>) -> Outcome {
    let (view, sight) = (super::best_view(call).await?, call.sight());
    let api = std::sync::Arc::clone(call.api);
    call.written(view, move |view| {
        let inspector = Inspector::new(view, &sight, observe(&api, view));
        let mut all = inspector.overview();
        let problem_count = all.problems.len();
        let cause_count = by_cause(&all.problems).len();
        // The effects of one cause must not displace the other causes.
        all.problems.sort_by_key(|it| it.id != it.cause);
        all.problems.truncate(SUMMARY_PROBLEMS);
        all.problems.sort_by_key(|it| it.severity);
        ClusterSummary {
            problems: all.problems,
            problem_count,
            cause_count,
            nodes: all.nodes,
            services: count(all.services.into_iter().map(|service| service.state)),
            jobs: count(all.jobs.into_iter().map(|job| job.state)),
            capacity: inspector.sees_nodes().then(|| capacity(&view.state)),
            changes: recent_changes(&inspector),
        }
    })
    .await
}

fn count(states: impl Iterator<Item = String>) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    states.for_each(|state| *counts.entry(state).or_default() += 1);
    counts
}

fn capacity(state: &State) -> Capacity {
    let mut sum = Capacity::default();
    let mut add = |resources: &Resources, field: fn(&mut Allocation) -> &mut f64| {
        *field(&mut sum.cpus) += resources.scalar("cpus").as_f64();
        *field(&mut sum.memory) += resources.scalar("mem").as_f64();
        *field(&mut sum.disk) += resources.scalar("disk").as_f64();
    };
    let (tasks, mut allocated) = state.offers.live_tasks();
    for (id, agent) in state.offers.agents() {
        if agent.is_connected() {
            add(&agent.info.resources, |it| &mut it.total);
            continue;
        }
        for task in state.offers.tasks_of_agent(id).filter(|it| it.row.holds()) {
            allocated.subtract(&task.row.assignment.spec.resources);
        }
    }
    add(&allocated.to_resources(), |it| &mut it.allocated);
    Capacity {
        tasks: tasks as usize,
        ..sum
    }
}

fn recent_changes(inspector: &Inspector<'_>) -> Vec<RecentChange> {
    let services = &inspector.view.state.services;
    let all = services.deployments.all();
    let mut all: Vec<_> = all
        .filter(|(_, row)| inspector.seen.deployment_row(row))
        .collect();
    all.sort_by_key(|(id, _)| Reverse(*id));
    let changes = all.into_iter().filter_map(|(id, row)| {
        let actions = || row.steps.iter().flatten();
        let first = actions().next()?;
        let mut others: Vec<u64> = actions().map(|action| action.number).collect();
        others.sort_unstable();
        others.dedup();
        let state = match &row.done {
            Done::Not if row.paused.is_some() => "paused",
            Done::Not if services.awaits_promotion(id) => "canary",
            Done::Not if row.undoes.is_some() => "rolling_back",
            Done::Not => "running",
            Done::Now | Done::All if row.undoes.is_some() => "rolled_back",
            Done::Now | Done::All => "succeeded",
            Done::Failed(_) => "failed",
        };
        let action = match first.kind {
            ActionKind::Start => "start",
            ActionKind::Stop => "stop",
            ActionKind::Scale => "scale",
            ActionKind::Restart => "restart",
        };
        Some(RecentChange {
            deployment: id.to_string(),
            time: row.version.as_seconds(),
            state: state.to_owned(),
            action: action.to_owned(),
            service: first.service.to_string(),
            others: others.len() - 1,
        })
    });
    changes.take(SUMMARY_CHANGES).collect()
}
