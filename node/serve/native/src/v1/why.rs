//! `/shoal/v1/why`: why a service, a job or a run's task is pending, or why a framework gets no offers.

use http::StatusCode;
use shoal_api::{FrameworkId, Role, SlotState, TaskId};
use shoal_builtin::placement::{ANY_INSTANCE, Needs};
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, Request, State, is_built_in, runs_framework};
use shoal_offers::allocator::{Explanation, Reasons, RoleExplanation};
use shoal_serve_core::visibility::Seen;
use shoal_status::Inspector;
use shoal_v1::why::{
    FrameworkDiagnosis, OfferObstacles, QuotaDiagnosis, RoleDiagnosis, TaskDiagnosis,
};

use super::names::framework_named;
use super::status::of_ledger;
use super::tasks::slot_named;
use super::{Call, Outcome, allowed, listing, refusal, unexpected, why_service};

pub(super) async fn why(call: &Call<'_>, name: &str) -> Outcome {
    let view = call.view().await?;
    let state = &view.state;
    let sight = call.sight();
    let seen = Seen::new(state, &sight);
    let inspector = of_ledger(&view, &sight);
    if let Some(service) = why_service::diagnose(&view, &seen, &inspector, name) {
        return Ok(listing(&view, &service));
    }
    let task = waiting(state, &seen, &inspector, name);
    let framework = match &task {
        Some(_) => Ok(runs_framework()),
        None => framework_named(state, &sight, name),
    };
    let framework = match (framework, inspector.job(name)) {
        (Ok(framework), _) => framework,
        (Err(_), Some(job)) => return Ok(listing(&view, &job)),
        (Err(refusal), None) => return Err(placed(state, &seen, name, refusal)),
    };
    let action = "explain a framework";
    allowed(call.caller.check_prefix(action, |_| task.is_some()))?;
    let explained = explanation(call, framework.clone()).await?;
    Ok(listing(
        &view,
        &describe(state, &framework, &explained, task),
    ))
}

async fn explanation(call: &Call<'_>, framework: FrameworkId) -> Result<Explanation, Box<Reply>> {
    match call.master.ask(Request::Explain(framework)).await {
        Answer::Explained(explained) => Ok(*explained),
        Answer::Refused(refused) => Err(Box::new(refusal(&refused))),
        Answer::Done
        | Answer::State(_)
        | Answer::RunCreated(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::File(_) => Err(Box::new(unexpected())),
    }
}

/// The error for a name that is not pending: 409 for a known task, 404 for an unknown service path,
/// and else `otherwise`.
fn placed(state: &State, seen: &Seen<'_>, name: &str, otherwise: Box<Reply>) -> Box<Reply> {
    let slot = TaskId::new(name).ok().and_then(|id| slot_named(state, &id));
    let tasks = state.offers.tasks().map(|task| &*task.row.assignment);
    let ended = state.offers.completed_tasks().map(|task| &*task.assignment);
    let is_known = slot.is_some_and(|slot| seen.run(slot.run))
        || tasks
            .chain(ended)
            .any(|task| task.key.task.as_str() == name && seen.assigned(task));
    if !is_known && name.starts_with('/') {
        let name: String = name.chars().take(200).collect();
        return Box::new(reply::problem(
            StatusCode::NOT_FOUND,
            format!("service '{name}' does not exist"),
            "",
            "`shoal status` lists the services and jobs",
        ));
    }
    if !is_known {
        return otherwise;
    }
    Box::new(reply::problem(
        StatusCode::CONFLICT,
        format!("task '{name}' is not pending: it was placed, or has ended"),
        "",
        format!("`shoal explain {name}` shows its history"),
    ))
}

/// The pending task of a run with this name, and the agents that could hold it.
fn waiting(
    state: &State,
    seen: &Seen<'_>,
    inspector: &Inspector<'_>,
    name: &str,
) -> Option<TaskDiagnosis> {
    let task = TaskId::new(name).ok()?;
    let slot = slot_named(state, &task)?;
    let row = state.runs.slot(slot)?;
    if !matches!(row.state, SlotState::Waiting) || !seen.run(slot.run) {
        return None;
    }
    let spec = &state.runs.run(slot.run)?.spec;
    let needs = Needs::run(spec, state.runs.demands_of(slot.run));
    let fits = |resources| needs.fit(resources, ANY_INSTANCE).is_some();
    let connected = || state.offers.agents().filter(|(_, row)| row.is_connected());
    let large = connected().filter(|(_, row)| fits(&row.info.resources));
    let free = connected().filter(|(_, row)| fits(&row.free));
    Some(TaskDiagnosis {
        id: name.to_owned(),
        resources: spec.resources.to_string(),
        agents: connected().count() as u32,
        large_enough: large.count() as u32,
        free_enough: free.count() as u32,
        placement: inspector.placement_of_run(slot.run),
    })
}

fn describe(
    state: &State,
    framework: &FrameworkId,
    explained: &Explanation,
    task: Option<TaskDiagnosis>,
) -> FrameworkDiagnosis {
    let offers = &state.offers;
    let row = offers.framework(framework);
    let tasks = offers.tasks_of_framework(framework);
    let others = offers
        .offers()
        .filter(|row| row.offer.framework != *framework);
    let roles = explained.roles.iter();
    FrameworkDiagnosis {
        framework: framework.as_str().to_owned(),
        name: row.map(|row| row.info.name.to_string()),
        connected: row.is_some_and(|row| row.stream().is_some()),
        tasks: tasks.filter(|task| task.row.holds()).count() as u32,
        offers: offers.offers_of(framework).count() as u32,
        offers_of_others: others.count() as u32,
        hoarded_for_seconds: explained.hoarded_for.map(|left| left.as_secs_f64()),
        roles: Vec::from_iter(roles.map(|role| describe_role(state, framework, role))),
        task,
    }
}

fn describe_role(
    state: &State,
    framework: &FrameworkId,
    explained: &RoleExplanation,
) -> RoleDiagnosis {
    let RoleExplanation {
        role,
        wants,
        share,
        ahead,
        agents,
        filtered_for,
    } = explained;
    let row = state.offers.framework(framework);
    RoleDiagnosis {
        role: role.as_str().to_owned(),
        wants_offers: *wants,
        suppressed: row.is_some_and(|row| row.suppressed.contains(role)),
        share: *share as f64 / 1e6,
        ahead: *ahead,
        quota: quota(state, &role.top()),
        own_minimum: own_minimum(state, framework, role),
        agents: counts(agents, confined(state, framework)),
        filtered_for_seconds: filtered_for.map(|left| left.as_secs_f64()),
    }
}

/// The minimum offers that the framework has set for a role.
fn own_minimum(state: &State, framework: &FrameworkId, role: &Role) -> Option<Vec<String>> {
    let mut constraints = state.offers.constraints_of(framework).iter();
    let own = constraints.find(|own| own.role == *role);
    let least = own?.least.as_ref()?;
    Some(least.iter().map(ToString::to_string).collect())
}

/// The quota of a top-level role, and its consumption.
fn quota(state: &State, top: &Role) -> Option<QuotaDiagnosis> {
    let (_, quota) = state.offers.quotas().find(|(role, _)| *role == top)?;
    let consumption = state.offers.consumption();
    Some(QuotaDiagnosis {
        role: top.as_str().to_owned(),
        guarantees: quota.guarantees.to_string(),
        limits: quota.limits.to_string(),
        consumed: consumption.get(top).map(ToString::to_string),
    })
}

/// The number of agents whose confinement excludes a framework. The allocator counts them under its constraints.
fn confined(state: &State, framework: &FrameworkId) -> u32 {
    if is_built_in(framework) {
        return 0;
    }
    let agents = state.offers.agents();
    agents.filter(|(_, row)| row.info.is_confined()).count() as u32
}

fn counts(reasons: &Reasons, confined: u32) -> OfferObstacles {
    let Reasons {
        offerable,
        not_connected,
        unsettled,
        too_small,
        constraints,
        gpus,
        region,
        reserved,
        below_own_minimum,
        limit,
        guarantees,
        filtered,
    } = *reasons;
    OfferObstacles {
        offerable,
        not_connected,
        being_offered: unsettled,
        nothing_free: too_small,
        confined_to_site: confined,
        excluded_by_constraints: constraints.saturating_sub(confined),
        gpus_not_asked_for: gpus,
        other_region: region,
        reserved_for_others: reserved,
        below_own_minimum,
        quota_limit: limit,
        held_for_guarantees: guarantees,
        filtered,
    }
}
