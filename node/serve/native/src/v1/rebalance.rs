//! Plans and starts a rebalance.

use std::sync::Arc;

use http::StatusCode;
use shoal_api::ServiceId;
use shoal_api::service::ServiceKind;
use shoal_builtin::services::{Move, ServiceRow};
use shoal_http::reply::{self, Reply};
use shoal_master::drains::{DrainCommand, rebalance};
use shoal_master::{Request, State};
use shoal_serve_core::authorization;
use shoal_serve_core::visibility::Seen;
use shoal_v1::drain::{MoveStatus, RebalancePlan, RebalanceRequest, Skipped};

use super::drains::{agent_name, check_level};
use super::{Call, Outcome, allowed, done, listing, unexpected};

pub(super) async fn spread_evenly(call: &Call<'_>) -> Outcome {
    let request: RebalanceRequest = call.json()?;
    let view = call.view().await?;
    check_level(&view.state, &DrainCommand::Rebalance(Vec::new()))?;
    let (mut services, mut skipped) = (Vec::new(), Vec::new());
    for (id, row) in selected(call, &view.state, request.service.as_deref())? {
        match skip_reason(&view.state, row) {
            None => services.push(row.number),
            Some(reason) => skipped.push(Skipped {
                service: id.to_string(),
                reason: reason.to_owned(),
            }),
        }
    }
    let (state, now) = (Arc::clone(&view.state), view.time);
    let moves = tokio::task::spawn_blocking(move || rebalance(&state, now, &services)).await;
    let moves = moves.map_err(|_| Box::new(unexpected()))?;
    if !moves.is_empty() && !request.dry_run {
        let command = DrainCommand::Rebalance(moves.clone());
        done(&call.master.ask(Request::Drain(command)).await)?;
    }
    let sight = call.sight();
    let moves = describe(&view.state, &Seen::new(&view.state, &sight), moves);
    Ok(listing(&view, &RebalancePlan { moves, skipped }))
}

/// The named service, or all that the caller may change.
fn selected<'a>(
    call: &Call<'_>,
    state: &'a State,
    name: Option<&str>,
) -> Result<Vec<(&'a ServiceId, &'a ServiceRow)>, Box<Reply>> {
    let sight = call.sight();
    let seen = Seen::new(state, &sight);
    let may =
        |id, row: &ServiceRow| authorization::serve(&call.api.policy, call.caller, id, &row.spec);
    let mut all = state.services.services().filter(|(id, _)| seen.service(id));
    let Some(name) = name else {
        return Ok(all.filter(|(id, row)| may(*id, row).is_ok()).collect());
    };
    let path = format!("/{}", name.trim_matches('/'));
    let Some((id, row)) = all.find(|(id, _)| id.as_str() == path) else {
        let path: String = path.chars().take(200).collect();
        let error = format!("service '{path}' does not exist");
        let hint = "`shoal services` lists the services";
        return Err(Box::new(reply::problem(
            StatusCode::NOT_FOUND,
            error,
            "",
            hint,
        )));
    };
    allowed(may(id, row))?;
    Ok(vec![(id, row)])
}

fn skip_reason(state: &State, row: &ServiceRow) -> Option<&'static str> {
    let services = &state.services;
    let deployments = services.deployments().filter(|(_, one)| one.runs());
    let mut actions = deployments.flat_map(|(_, one)| one.steps.iter().flatten());
    let mut instances = services.instances_of(row.number);
    if row.spec.kind == ServiceKind::Everywhere {
        Some("it is a system service")
    } else if row.spec.has_volumes() {
        Some("its instances have persistent volumes")
    } else if row.spec.upgrade.is_strict() {
        Some("its upgrade strategy allows no extra instance")
    } else if actions.any(|action| action.number == row.number) {
        Some("a deployment is in progress")
    } else if instances.any(|(id, _)| services.instances.is_migrating(id)) {
        Some("instances are migrating already")
    } else {
        None
    }
}

/// The moves that the caller may see.
pub(super) fn describe(
    state: &State,
    seen: &Seen<'_>,
    moves: impl IntoIterator<Item = Move>,
) -> Vec<MoveStatus> {
    let moves = moves.into_iter().filter_map(|Move { instance, to }| {
        let (service, _) = state.services.service_of(instance)?;
        let from = state.services.instance(instance)?.placed()?.agent;
        seen.service(service).then(|| MoveStatus {
            service: service.to_string(),
            instance: instance.name(service),
            from: agent_name(state, from),
            to: agent_name(state, to),
        })
    });
    moves.collect()
}
