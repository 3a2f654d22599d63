//! Starts moves, and lists and cancels moves and restores.

use http::StatusCode;
use shoal_builtin::services::ServicesCommand;
use shoal_builtin::services::transfers::{self, Start, Subject, Transfer};
use shoal_consequences::{Change, of_move};
use shoal_http::reply::{self, Reply};
use shoal_master::{Request, State};
use shoal_serve_core::review::with_context;
use shoal_v1::volumes::{
    AcknowledgedLosses, LostWrites, MoveVolumes, VolumeSelector, VolumeTransfer, VolumeTransferList,
};

use super::super::names::agent_named;
use super::super::{Call, Outcome, done, listing, unexpected};
use super::conflict;
use super::select::{self, agent_name, full_name};

pub(super) async fn list_transfers(call: &Call<'_>) -> Outcome {
    let (view, sight) = (call.view().await?, call.sight());
    let state = &view.state;
    let mut all = Vec::from_iter(state.services.volumes.transfers.all());
    all.retain(|it| select::is_visible(state, &sight, &it.name));
    if let Some(name) = call.parameter("name").as_deref().map(full_name) {
        let subjects = select::subjects(state, &name);
        all.retain(|it| it.name == name || it.subjects().any(|own| subjects.contains(&own)));
    }
    all.sort_by_key(|it| it.id);
    let transfers = all.into_iter().map(|it| describe(state, it)).collect();
    Ok(listing(&view, &VolumeTransferList { transfers }))
}

pub(super) async fn move_volumes(call: &Call<'_>) -> Outcome {
    let wanted: MoveVolumes = call.json()?;
    let view = super::volume_view(call).await?;
    let state = &view.state;
    let subject = super::select::select_group(call, state, &wanted.name, wanted.index)?;
    let to = agent_named(state, &wanted.to)?;
    let users = state.services.services_using(state.moves_with(&subject));
    let split = with_context(call.api, &view, &call.sight(), |it| of_move(it, &users, to));
    let moving = state.services.services();
    let moving = moving.filter(|(_, row)| users.contains(&row.number));
    let change = Change {
        moves: moving.map(|(id, _)| id.clone()).collect(),
        ..Change::default()
    };
    let findings = call.check(&view, change).await?;
    let command = transfers::start(Start {
        subject: subject.clone(),
        to,
        ignore_constraints: wanted.ignore_constraints,
        restore: None,
    });
    let mut transfer = change_transfer(call, &subject, command).await?;
    transfer.findings.extend(findings.into_iter().chain(split));
    Ok(reply::json(StatusCode::OK, &transfer))
}

pub(super) async fn cancel_transfer(call: &Call<'_>) -> Outcome {
    let VolumeSelector { name, index } = call.json()?;
    let state = super::volume_view(call).await?.state;
    let subject = super::select::select_group(call, &state, &name, index)?;
    let Some(active) = state.services.volumes.transfers.running(&subject) else {
        let why = format!("no move or restore of {} is in progress", full_name(&name));
        return Err(conflict(why, "`shoal volumes moves` lists them"));
    };
    let transfer = change_transfer(call, &subject, transfers::cancel(active.id)).await?;
    Ok(reply::json(StatusCode::OK, &transfer))
}

/// Acknowledges the known lost writes. A loss that is recorded meanwhile stays unacknowledged.
pub(super) async fn acknowledge_losses(call: &Call<'_>) -> Outcome {
    let VolumeSelector { name, index } = call.json()?;
    let state = super::view_with(call, shoal_api::Feature::LostWrites)
        .await?
        .state;
    let subjects =
        Vec::from_iter(state.moves_with(&super::select::select_group(call, &state, &name, index)?));
    let generations = Vec::from_iter(subjects.iter().filter_map(|it| state.volume_generation(it)));
    let acknowledged = LostWrites::unacknowledged(&generations);
    if let Some(last) = acknowledged.last() {
        let command = transfers::acknowledge(&subjects, last.until);
        done(&call.master.ask(Request::ChangeServices(command)).await)?;
    }
    Ok(reply::json(
        StatusCode::OK,
        &AcknowledgedLosses { acknowledged },
    ))
}

pub(super) async fn change_transfer(
    call: &Call<'_>,
    subject: &Subject,
    command: ServicesCommand,
) -> Result<VolumeTransfer, Box<Reply>> {
    done(&call.master.ask(Request::ChangeServices(command)).await)?;
    let state = super::volume_view(call).await?.state;
    let latest = state.services.volumes.transfers.latest(subject);
    Ok(describe(&state, latest.ok_or_else(unexpected)?))
}

pub(super) fn describe(state: &State, transfer: &Transfer) -> VolumeTransfer {
    let stopped = transfer.stopped().zip(transfer.ended());
    VolumeTransfer {
        findings: Vec::new(),
        id: transfer.id,
        name: transfer.name.clone(),
        index: transfer.index,
        from: agent_name(state, transfer.from()),
        to: agent_name(state, transfer.to()),
        snapshot: transfer.snapshot.clone(),
        backup: transfer.backup.clone(),
        phase: transfer.phase().as_str().to_owned(),
        copied_bytes: transfer.copied_bytes,
        total_bytes: transfer.total_bytes,
        error: transfer.error.clone(),
        started: transfer.started().as_seconds() as u64,
        ended: transfer.ended().map(|it| it.as_seconds() as u64),
        stopped_ms: stopped
            .map(|(from, to)| ((to.as_seconds() - from.as_seconds()) * 1000.0) as u64),
    }
}
