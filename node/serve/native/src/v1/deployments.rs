//! `/shoal/v1/deployments`: lists, pauses and resumes the deployments of services.

use std::collections::BTreeSet;

use http::StatusCode;
use shoal_api::service::DeploymentId;
use shoal_builtin::Services;
use shoal_builtin::services::{
    Action, ActionKind, DeploymentRow, Done, Fate, Placed, ServiceRow, ServicesCommand, Steer,
};
use shoal_controllers::health::Assessor;
use shoal_http::reply::{self, Reply};
use shoal_master::{Request, State};
use shoal_serve_core::authorization;
use shoal_serve_core::visibility::Seen;
use shoal_v1::deployments::{Deployment, DeploymentList, StepProgress};

use super::paging::Paging;
use super::{Call, Outcome, allowed, done, listing};

pub(super) async fn deployments(call: &Call<'_>) -> Outcome {
    let paging = Paging::of(call.query)?;
    let (view, sight) = (call.view().await?, call.sight());
    let with_ended = call.parameter("ended").as_deref() == Some("true");
    call.written(view, move |view| {
        let services = &view.state.services;
        let seen = Seen::new(&view.state, &sight);
        let all = services.deployments.all();
        let all = all.filter(|(_, row)| (with_ended || row.runs()) && seen.deployment_row(row));
        let (page, total) = paging.page(all.filter(|(id, row)| {
            let id = id.to_string();
            paging.matches(&Vec::from_iter(service_ids(row).chain([id.as_str()])))
        }));
        let assessor = Assessor::new(view);
        let rows = page
            .into_iter()
            .map(|(id, row)| describe(&view.state, &assessor, id, row));
        DeploymentList {
            deployments: rows.collect(),
            total,
        }
    })
    .await
}

pub(super) async fn deployment(call: &Call<'_>, id: &str) -> Outcome {
    let view = call.view().await?;
    let (services, sight) = (&view.state.services, call.sight());
    let seen = Seen::new(&view.state, &sight);
    let id = DeploymentId::parse(id).ok_or_else(|| unknown(id))?;
    let row = services
        .deployment(id)
        .filter(|row| seen.deployment_row(row));
    let row = row.ok_or_else(|| unknown(&id.to_string()))?;
    Ok(listing(
        &view,
        &describe(&view.state, &Assessor::new(&view), id, row),
    ))
}

pub(super) async fn steer(call: &Call<'_>, id: &str, how: Steer) -> Outcome {
    let view = call.view().await?;
    let services = &view.state.services;
    let deployment = DeploymentId::parse(id).ok_or_else(|| unknown(id))?;
    services.deployment(deployment).ok_or_else(|| unknown(id))?;
    let policy = &call.api.policy;
    allowed(authorization::deployment(
        policy,
        call.caller,
        services,
        deployment,
    ))?;
    let command = ServicesCommand::Steer { deployment, how };
    done(&call.master.ask(Request::ChangeServices(command)).await)
}

/// The service of each action. A service can have several.
fn service_ids(row: &DeploymentRow) -> impl Iterator<Item = &str> {
    let actions = row.steps.iter().flatten();
    actions.map(|action| action.service.as_str())
}

pub(super) fn describe(
    state: &State,
    assessor: &Assessor<'_>,
    id: DeploymentId,
    row: &DeploymentRow,
) -> Deployment {
    let (services, fleet) = (&state.services, state.fleet());
    let wait = |it: &Action| services.deployment_wait(it.number, state.level(), &fleet);
    let gate = row.step().iter().find_map(wait);
    let (state, why) = match &row.done {
        Done::Not if row.paused.is_some() => ("paused", row.paused.as_deref()),
        Done::Not if services.awaits_promotion(id) => ("stopped", None),
        Done::Not => ("running", gate.as_deref()),
        Done::Now | Done::All => ("succeeded", None),
        Done::Failed(why) => ("failed", Some(&**why)),
    };
    let touched: BTreeSet<&str> = service_ids(row).collect();
    let under_way = row
        .step()
        .iter()
        .map(|action| progress(services, assessor, action));
    Deployment {
        id: id.to_string(),
        version: row.version.to_string(),
        state: state.to_owned(),
        why: why.map(str::to_owned),
        undoes: row.undoes.as_deref().map(str::to_owned),
        step: (row.current as usize + 1).min(row.steps.len()),
        steps: row.steps.len(),
        services: touched.into_iter().map(str::to_owned).collect(),
        under_way: under_way.collect(),
    }
}

/// The progress of one service in the current step.
fn progress(services: &Services, assessor: &Assessor<'_>, action: &Action) -> StepProgress {
    let row = services.service(&action.service);
    let row = row.filter(|row| row.number == action.number);
    let (mut new, mut old, mut ending) = (0, 0, 0);
    let configured = row.map(|row: &ServiceRow| row.configured);
    for (_, one) in services.instances_of(action.number) {
        let serves = row
            .zip(one.placed())
            .is_some_and(|(row, placed)| assessor.is_healthy(row, placed));
        let ends = |placed: &Placed| placed.fate == Fate::Ends;
        match configured == Some(one.configured) {
            true if one.placed().is_some_and(ends) => ending += 1,
            true => new += u32::from(serves),
            false => old += 1,
        }
    }
    let kind = match action.kind {
        ActionKind::Start => "start",
        ActionKind::Stop => "stop",
        ActionKind::Scale => "scale",
        ActionKind::Restart => "replace",
    };
    let stop_at = row.map(|row| row.goal.newest());
    StepProgress {
        service: action.service.to_string(),
        action: kind.to_owned(),
        instances: row.map_or(0, |row| match services.gate(row.number) {
            Some(_) => row.spec.instances,
            None => row.goal.instances,
        }),
        serving: new,
        old,
        ending,
        stop_at: stop_at.filter(|_| services.is_at_canary_step(action.number)),
        failures: row.map_or(0, |row| row.goal.failures),
    }
}

pub(super) fn unknown(id: &str) -> Box<Reply> {
    let id: String = id.chars().take(100).collect();
    Box::new(reply::problem(
        StatusCode::NOT_FOUND,
        format!("deployment '{id}' does not exist"),
        "",
        "`shoal deployments --ended` lists recent deployments",
    ))
}
