//! Takes, lists and deletes snapshots.

use std::collections::BTreeSet;

use http::StatusCode;
use shoal_api::trash::OwnedVolume;
use shoal_api::{AgentId, FormatLevel};
use shoal_builtin::services::transfers::Subject;
use shoal_client::copy::{FREEZE, Snapshot};
use shoal_host::telemetry::metrics::{catalogue, gauge};
use shoal_http::reply::{self, Reply};
use shoal_master::State;
use shoal_master_shell::records::read;
use shoal_v1::responses::Empty;
use shoal_v1::volumes::{VolumeSelector, VolumeSnapshot, VolumeSnapshotList};
use shoal_workload::defaults::SNAPSHOTS_KEPT;
use tokio::time::timeout;

use super::super::copy::Copier;
use super::super::trash::patiently;
use super::super::{Call, Outcome, listing, refusal};
use super::leader::count;
use super::records::{self, Part, SnapshotRecord};
use super::select::{self, agent_name, known_agent};
use super::{LEVEL, conflict, not_found, schedule};
use crate::limits::{SNAPSHOT_CLEANUP, VOLUME_SNAPSHOTS};

impl Call<'_> {
    pub(super) async fn list_snapshots(&self) -> Outcome {
        let (view, sight) = (self.view().await?, self.sight());
        let mut all = SnapshotRecord::all(&view.state);
        all.retain(|it| it.is_visible(&sight));
        if let Some(name) = self.parameter("name").as_deref().map(select::full_name) {
            let subjects = select::subjects(&view.state, &name);
            all.retain(|it| {
                it.parts.iter().any(|part| part.name == name)
                    || subjects.iter().any(|own| it.covers(own))
            });
        }
        let snapshots = all.iter().map(|it| it.describe(&view.state)).collect();
        Ok(listing(&view, &VolumeSnapshotList { snapshots }))
    }

    pub(super) async fn take_snapshots(&self) -> Outcome {
        let VolumeSelector { name, index } = self.json()?;
        let (state, copier) = (self.volume_view().await?.state, self.copier());
        let subjects = select::one_per_group(&state, self.select_volumes(&state, &name, index)?);
        patiently(async move {
            let mut snapshots = Vec::new();
            for subject in &subjects {
                let failed = |why| conflict(format!("cannot take a snapshot of {name}: {why}"), "");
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
        &self,
        state: &State,
        id: &str,
    ) -> Result<SnapshotRecord, Box<Reply>> {
        let found = state.records.get::<SnapshotRecord>(id);
        let hint = "`shoal volumes snapshots` lists the snapshots";
        found
            .filter(|it| it.is_visible(&self.sight()))
            .ok_or_else(|| not_found(format!("snapshot {id:.200} does not exist"), hint))
    }

    pub(super) async fn delete_snapshot(&self, id: &str) -> Outcome {
        let state = self.volume_view().await?.state;
        let record = self.find_snapshot(&state, id)?;
        record
            .parts
            .iter()
            .try_for_each(|it| self.may_change_data(&it.name, &it.users))?;
        let discards = self.typed_parameter("discard_data")? == Some(true);
        let check = |state: &State| {
            if !is_removable(state, &record) {
                let why = format!("snapshot {id} is being restored, or its agent is not connected");
                return Err(conflict(why, "try again later"));
            }
            if !discards && is_only_copy(state, &record) {
                let why = format!("snapshot {id} may be the only copy of its data");
                let hint = "`shoal volumes export --snapshot` saves it; --discard-data deletes it permanently";
                return Err(conflict(why, hint));
            }
            Ok(record.clone())
        };
        check(&state)?;
        let removed =
            records::commit(self.master, None, |state| Vec::from_iter(check(state))).await;
        if removed.map_err(|it| refusal(&it))?.is_empty() {
            return Err(Box::new(refusal(&shoal_master::Refused::Conflict)));
        }
        delete(&self.copier(), &state, record.agent(), id).await;
        Ok(reply::json(StatusCode::OK, &Empty {}))
    }
}

/// A record stays while its agent is away, so that the data is deleted with it.
fn is_removable(state: &State, record: &SnapshotRecord) -> bool {
    let agent = record.agent();
    !record.is_being_restored(state)
        && (state.has_session(agent) || known_agent(state, agent).is_none())
}

/// Whether one of its volumes has neither its original nor another snapshot on a connected agent.
fn is_only_copy(state: &State, record: &SnapshotRecord) -> bool {
    let all = SnapshotRecord::all(state);
    record
        .parts
        .iter()
        .zip(record.subjects())
        .any(|(part, subject)| {
            let others = all
                .iter()
                .filter(|it| it.id != record.id && it.has_copy_of(part));
            let original = select::name_of(state, &subject).and(state.services.agent_of(&subject));
            !others
                .map(SnapshotRecord::agent)
                .chain(
                    original.filter(|_| state.services.named.origin(&part.subject) == part.origin),
                )
                .any(|it| state.has_session(it))
        })
}

/// Takes and records a snapshot of a subject and of all that move with it, and deletes those that it replaces.
pub(super) async fn take(copier: &Copier, subject: &Subject) -> Result<VolumeSnapshot, String> {
    let result = take_uncounted(copier, subject).await;
    count("snapshot", &result);
    result
}

async fn take_uncounted(copier: &Copier, subject: &Subject) -> Result<VolumeSnapshot, String> {
    let state = read(&copier.master).await.map_err(|it| it.to_string())?;
    let (source, group) = (
        select::settled_agent(&state, subject)?,
        state.moves_with(subject),
    );
    let (parts, volumes) = contents(&state, &group);
    let (keep, all) = (kept(&state, &group), SnapshotRecord::all(&state));
    let own = Vec::from_iter(all.iter().filter(|it| it.covers(subject)));
    if all.len() >= VOLUME_SNAPSHOTS && own.len() < keep as usize {
        return Err(format!(
            "the cluster has {VOLUME_SNAPSHOTS} snapshots; delete some, or lower `snapshots.keep`"
        ));
    }
    let holder = choose_holder(&state, source, own.last().map(|it| it.agent()))?;
    let about = Snapshot {
        owner: volumes
            .first()
            .ok_or("the volumes do not exist yet")?
            .owner
            .clone(),
        series: parts[0].subject.clone(),
        paths: parts.iter().map(Part::label).collect(),
        source: agent_name(&state, source),
        ..Snapshot::default()
    };
    // The agent keeps everything, because only a recorded snapshot may replace an older one.
    let copying = copier.snapshot((source, &volumes), holder, about, u32::MAX, FREEZE, drop);
    let stored = copying.await.map_err(|it| it.to_string())?;
    let Snapshot {
        id,
        taken,
        size_bytes,
        frozen_ms,
        ..
    } = stored.clone();
    let new = SnapshotRecord {
        id,
        revision: 0,
        holder: holder.to_string(),
        taken,
        size_bytes,
        frozen_ms,
        parts,
    };
    let removed = records::commit(&copier.master, Some(&new), |state| {
        let mut expired = records::expired(SnapshotRecord::all(state), &new, keep);
        expired.retain(|it| is_removable(state, it));
        expired
    });
    for old in removed.await.map_err(|it| it.to_string())? {
        delete(copier, &state, old.agent(), &old.id).await;
    }
    sweep(copier, holder, &stored.series).await;
    gauge(&catalogue::VOLUME_FROZEN, &[]).set(frozen_ms as f64 / 1000.0);
    tracing::info!(
        id = new.id,
        name = new.parts[0].name,
        frozen_ms,
        "took a snapshot of volumes"
    );
    Ok(new.describe(&state))
}

/// The volumes of a group, and their descriptions in a snapshot.
fn contents(state: &State, group: &BTreeSet<Subject>) -> (Vec<Part>, Vec<OwnedVolume>) {
    let (mut parts, mut volumes) = (Vec::new(), Vec::new());
    for one in group {
        for volume in state.services.volumes_of(one, &state.fleet()) {
            let origin = state.services.named.origin(&one.key());
            parts.push(Part {
                origin,
                ..Part::of(one, &volume)
            });
            volumes.push(volume);
        }
    }
    (parts, volumes)
}

/// The highest `snapshots.keep` of the services that mount these volumes.
fn kept(state: &State, group: &BTreeSet<Subject>) -> u32 {
    let services = group.iter().flat_map(|it| select::services_of(state, it));
    let policies = services.filter_map(|id| schedule::policy(&state.services.service(&id)?.spec));
    policies
        .map(|it| it.keep.unwrap_or(SNAPSHOTS_KEPT))
        .max()
        .unwrap_or(SNAPSHOTS_KEPT)
}

/// Another agent in the site of `source`, or outside all sites like it. The `previous` one needs only the difference.
fn choose_holder(
    state: &State,
    source: AgentId,
    previous: Option<AgentId>,
) -> Result<AgentId, String> {
    let own = &state.offers.agent(source).ok_or("the agent is gone")?.info;
    let others = state.offers.agents().filter(|(id, row)| {
        *id != source
            && row.has_room()
            && row.info.site() == own.site()
            && FormatLevel::of_agent(&row.info.version) >= LEVEL
    });
    let best = others.max_by_key(|(id, row)| {
        // Spreads the snapshots of different agents over equal candidates.
        let spread = (id.number > source.number, std::cmp::Reverse(id.number));
        let is_elsewhere = row.info.http.host != own.http.host;
        (
            is_elsewhere,
            Some(*id) == previous,
            row.info.resources.scalar("disk").0.max(1).ilog2(),
            spread,
        )
    });
    best.map(|(id, _)| id).ok_or_else(|| {
        let place = own.site().map(|site| format!(" in site {site}")).unwrap_or_default();
        format!("no other agent{place} can store it; connect or upgrade one, or use `shoal volumes export`")
    })
}

async fn delete(copier: &Copier, state: &State, holder: AgentId, id: &str) {
    if state.has_session(holder) {
        let result = timeout(SNAPSHOT_CLEANUP, copier.delete_snapshot(holder, id)).await;
        if !matches!(result, Ok(Ok(()))) {
            tracing::warn!(id, %holder, ?result, "cannot delete the data of a snapshot");
        }
    }
}

/// Deletes the snapshots of a series that a failed master left unrecorded, once they are older than all recorded ones.
async fn sweep(copier: &Copier, holder: AgentId, series: &str) -> Option<()> {
    let mut stored = timeout(SNAPSHOT_CLEANUP, copier.snapshots(holder))
        .await
        .ok()?
        .ok()?;
    stored.retain(|it| it.series == series);
    let state = read(&copier.master).await.ok()?;
    let oldest = stored
        .iter()
        .position(|it| state.records.get::<SnapshotRecord>(&it.id).is_some())?;
    // Another master may be about to record a recent one.
    let is_old = |it: &&Snapshot| it.taken + SNAPSHOT_CLEANUP.as_secs() < stored[oldest].taken;
    for orphan in stored[..oldest].iter().filter(is_old) {
        delete(copier, &state, holder, &orphan.id).await;
    }
    Some(())
}
