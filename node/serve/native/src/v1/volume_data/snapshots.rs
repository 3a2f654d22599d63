//! Takes, lists and deletes snapshots.

use std::sync::Arc;

use http::StatusCode;
use shoal_api::AgentId;
use shoal_builtin::services::transfers::Subject;
use shoal_client::copy::{FREEZE, Snapshot};
use shoal_controllers::limits::SNAPSHOT_CLEANUP;
use shoal_controllers::snapshots::retention::{self, Listing, is_removable};
use shoal_controllers::snapshots::{Effect, Plan, Report, Snapshots, inventory};
use shoal_host::telemetry::metrics::{catalogue, gauge};
use shoal_http::reply::{self, Reply};
use shoal_master::State;
use shoal_master_shell::controllers::Driver;
use shoal_master_shell::records::read;
use shoal_serve_core::state::Api;
use shoal_v1::responses::Empty;
use shoal_v1::volumes::{VolumeSelector, VolumeSnapshot, VolumeSnapshotList};
use tokio::time::timeout;

use super::super::copy::Copier;
use super::super::trash::patiently;
use super::super::{Call, Outcome, listing, refusal};
use super::leader::count;
use super::records::{self, Part, SnapshotRecord};
use super::{conflict, not_found, select};

pub(super) async fn list_snapshots(call: &Call<'_>) -> Outcome {
    let (view, sight) = (call.view().await?, call.sight());
    let mut all = SnapshotRecord::all(&view.state);
    all.retain(|it| records::is_visible(it, &sight));
    if let Some(name) = call.parameter("name").as_deref().map(select::full_name) {
        let subjects = select::subjects(&view.state, &name);
        all.retain(|it| {
            it.parts.iter().any(|part| part.name == name)
                || subjects.iter().any(|own| it.covers(own))
        });
    }
    let snapshots = all
        .iter()
        .map(|it| records::describe(it, &view.state))
        .collect();
    Ok(listing(&view, &VolumeSnapshotList { snapshots }))
}

pub(super) async fn take_snapshots(call: &Call<'_>) -> Outcome {
    let VolumeSelector { name, index } = call.json()?;
    let (state, copier) = (super::volume_view(call).await?.state, super::copier(call));
    let subjects = select::one_per_group(
        &state,
        super::select::select_volumes(call, &state, &name, index)?,
    );
    patiently(async move {
        let mut snapshots = Vec::new();
        for subject in &subjects {
            let failed = |why| {
                count::<(), ()>("snapshot", &Err(()));
                conflict(format!("cannot take a snapshot of {name}: {why}"), "")
            };
            snapshots.push(take(&copier, subject).await.map_err(failed)?);
        }
        Ok(reply::json(
            StatusCode::OK,
            &VolumeSnapshotList { snapshots },
        ))
    })
    .await
}

pub(super) fn find_snapshot(
    call: &Call<'_>,
    state: &State,
    id: &str,
) -> Result<SnapshotRecord, Box<Reply>> {
    let found = state.records.get::<SnapshotRecord>(id);
    let hint = "`shoal volumes snapshots` lists the snapshots";
    found
        .filter(|it| records::is_visible(it, &call.sight()))
        .ok_or_else(|| not_found(format!("snapshot {id:.200} does not exist"), hint))
}

pub(super) async fn delete_snapshot(call: &Call<'_>, id: &str) -> Outcome {
    let state = super::volume_view(call).await?.state;
    let record = find_snapshot(call, &state, id)?;
    record
        .parts
        .iter()
        .try_for_each(|it| super::select::may_change_data(call, &it.name, &it.users))?;
    let discards = super::typed_parameter(call, "discard_data")? == Some(true);
    let check = |state: &State| {
        if !is_removable(state, &record) {
            let why = format!("snapshot {id} is being restored, or its agent is not connected");
            return Err(conflict(why, "try again later"));
        }
        if !discards && is_only_copy(state, &record) {
            let why = format!("snapshot {id} may be the only copy of its data");
            let hint =
                "`shoal volumes export --snapshot` saves it; --discard-data deletes it permanently";
            return Err(conflict(why, hint));
        }
        Ok(record.clone())
    };
    check(&state)?;
    let removed = records::commit(call.master, None, |state| Vec::from_iter(check(state))).await;
    if removed.map_err(|it| refusal(&it))?.is_empty() {
        return Err(Box::new(refusal(&shoal_master::Refused::Conflict)));
    }
    if state.has_session(record.agent()) {
        delete(&super::copier(call), record.agent(), id).await;
    }
    Ok(reply::json(StatusCode::OK, &Empty {}))
}

/// Whether the snapshot has a volume whose original and other snapshots are all unavailable on
/// connected agents.
fn is_only_copy(state: &State, record: &SnapshotRecord) -> bool {
    let all = SnapshotRecord::all(state);
    record
        .parts
        .iter()
        .zip(record.subjects())
        .any(|(part, subject)| {
            let others = all
                .iter()
                .filter(|it| it.id != record.id && !it.is_missing && it.has_copy_of(part));
            let original =
                select::name_of(state, &subject).and(state.services.volumes.agent_of(&subject));
            !others
                .map(SnapshotRecord::agent)
                .chain(
                    original.filter(|_| {
                        state.services.volumes.named.origin(&part.subject) == part.origin
                    }),
                )
                .any(|it| state.has_session(it))
        })
}

/// Takes and records a snapshot on request, and deletes those that it replaces.
pub(in crate::v1) async fn take(
    copier: &Copier,
    subject: &Subject,
) -> Result<VolumeSnapshot, String> {
    let state = read(&copier.master).await.map_err(|it| it.to_string())?;
    let plan = Plan::of(&state, subject)?;
    let new = copy(copier, &plan).await?;
    let removed = records::commit(&copier.master, Some(&new), |state| {
        retention::replaced(state, &new, plan.retention)
    });
    for old in removed.await.map_err(|it| it.to_string())? {
        if state.has_session(old.agent()) {
            delete(copier, old.agent(), &old.id).await;
        }
    }
    let stored = list(copier, &plan).await;
    if let Ok(state) = read(&copier.master).await
        && !inventory::is_reported_by(&state, plan.holder)
    {
        for id in retention::orphans(&state.records, stored, plan.retention.newest) {
            delete(copier, plan.holder, &id).await;
        }
    }
    announce(&new);
    Ok(records::describe(&new, &state))
}

/// Runs the controller of scheduled snapshots until it is dropped.
pub async fn run(driver: Driver, api: Arc<Api>) {
    let driving = driver.run(Snapshots::default, |effect, tasks| {
        let copier = Copier {
            tunnels: api.tunnels.clone(),
            master: tasks.master.clone(),
        };
        match effect {
            Effect::Copy(subject, plan) => {
                tasks.spawn(async move { Report::Copied(subject, copy(&copier, &plan).await) });
            }
            Effect::List(subject, plan) => {
                tasks.spawn(async move { Report::Listed(subject, list(&copier, &plan).await) });
            }
            Effect::Delete(holder, id) => {
                tasks.spawn(async move {
                    delete(&copier, holder, &id).await;
                    Report::Deleted
                });
            }
            Effect::Taken(new) => announce(&new),
            Effect::Failed(service, error) => {
                count::<(), ()>("snapshot", &Err(()));
                tracing::warn!(%service, error, "a scheduled snapshot failed");
            }
        }
    });
    driving.await;
}

async fn copy(copier: &Copier, plan: &Plan) -> Result<SnapshotRecord, String> {
    let (generation, serial) = plan.position.unwrap_or_default();
    let about = Snapshot {
        generation,
        serial,
        origins: plan.parts.iter().map(|it| it.origin.unwrap_or(0)).collect(),
        owner: plan.volumes[0].owner.clone(),
        series: plan.series().to_owned(),
        paths: plan.parts.iter().map(Part::label).collect(),
        source: plan.source_name.clone(),
        keep_at_least: plan.retention.thins.then_some(plan.retention.newest),
        ..Snapshot::default()
    };
    // The agent keeps everything, because only a recorded snapshot may replace an older one.
    let from = (plan.source, &plan.volumes[..]);
    let copying = copier.snapshot(from, plan.holder, about, u32::MAX, FREEZE, drop);
    let stored = copying.await.map_err(|it| it.to_string())?;
    Ok(SnapshotRecord {
        id: stored.id,
        taken: stored.taken,
        size_bytes: stored.size_bytes,
        frozen_ms: stored.frozen_ms,
        ..plan.record()
    })
}

fn announce(new: &SnapshotRecord) {
    let (id, name, frozen_ms) = (&new.id, &new.parts[0].name, new.frozen_ms);
    count::<(), ()>("snapshot", &Ok(()));
    gauge(&catalogue::VOLUME_FROZEN, &[]).set(frozen_ms as f64 / 1000.0);
    tracing::info!(id, name, frozen_ms, "took a snapshot of volumes");
}

async fn delete(copier: &Copier, holder: AgentId, id: &str) {
    let result = timeout(SNAPSHOT_CLEANUP, copier.delete_snapshot(holder, id)).await;
    if !matches!(result, Ok(Ok(()))) {
        tracing::warn!(id, %holder, ?result, "cannot delete the data of a snapshot");
    }
}

/// Empty if the holder does not answer.
async fn list(copier: &Copier, plan: &Plan) -> Listing {
    let listed = timeout(SNAPSHOT_CLEANUP, copier.snapshots(plan.holder)).await;
    let stored = listed.into_iter().flatten().flatten();
    stored
        .filter(|it| it.series == plan.series())
        .map(|it| (it.id, it.taken))
        .collect()
}
