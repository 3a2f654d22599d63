//! `/shoal/v1/offsite`: backups of the ledger, the volumes and the loaded images outside the cluster.
//!
//! Only the leader writes to the target, one job at a time. Other masters request a job through the ledger.

pub(super) mod backups;
pub mod leader;
mod restore;
pub(super) mod session;
mod target;
mod upload;

use std::io;

use http::StatusCode;
use shoal_api::Feature;
use shoal_consequences::external;
use shoal_controllers::offsite::{Job, TargetRecord};
use shoal_http::reply::{self, Reply};
use shoal_lanes::LaneRecord;
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Refused, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records::{AppliedRecords, read, update};
use shoal_serve_core::route::security::OffsiteRoute;
use shoal_status::offsite::{item_name, items};
use shoal_v1::offsite::{OffsiteRestore, OffsiteStatus};
use tokio::task::spawn_blocking;

use self::session::Session;
use super::trash::patiently;
use super::volume_data::records::now;
use super::{Call, Outcome, refusal};

const NO_TARGET: &str = "no backup target is set; run `shoal backup set`";
const PAUSED: &str =
    "off-site backups are paused; run `shoal backup resume` if no other cluster uses the target";

pub(super) async fn offsite(call: &Call<'_>, route: OffsiteRoute) -> Outcome {
    let state = read(call.master).await.map_err(|it| refusal(&it))?;
    if route != OffsiteRoute::Show && !state.level().supports(Feature::OffsiteBackups) {
        return Err(Box::new(refusal(&Refused::NeedsLevel(
            Feature::OffsiteBackups.level(),
        ))));
    }
    let incarnation = state.incarnation().0;
    let changed = match route {
        OffsiteRoute::Show => Ok(()),
        OffsiteRoute::Pause => change(call.master, |it, _, _| it.writer = 0).await,
        OffsiteRoute::Resume => change(call.master, |it, _, _| it.writer = incarnation).await,
        OffsiteRoute::Unset => unset(call.master).await,
        OffsiteRoute::Set => {
            let key = call
                .api
                .trust
                .get()
                .and_then(|it| it.cluster_key())
                .cloned();
            let key = key.ok_or_else(|| {
                conflict("off-site backups need the recovery key of a cluster with TLS")
            })?;
            return patiently(target::set(call.master.clone(), key, call.json()?, state)).await;
        }
        OffsiteRoute::Run => return request_offsite_job(call, &state, Job::Run).await,
        OffsiteRoute::Verify => return request_offsite_job(call, &state, Job::Verify).await,
        OffsiteRoute::Repair => return request_offsite_job(call, &state, Job::Repair).await,
        OffsiteRoute::Restore => {
            let wanted: OffsiteRestore = call.json()?;
            let session = Session::new(call.api, call.master)
                .await
                .map_err(conflict)?;
            return patiently(async move {
                let restored = blocking(move || restore::run(&session, &wanted)).await;
                Ok(reply::json(StatusCode::OK, &restored.map_err(conflict)?))
            })
            .await;
        }
    };
    changed.map_err(conflict)?;
    show(call.master).await
}

/// Returns when a leader has done the job.
async fn request_offsite_job(call: &Call<'_>, state: &State, job: Job) -> Outcome {
    let incarnation = state.incarnation();
    let is_blocked = move |it: &TargetRecord| job != Job::Verify && it.is_paused(incarnation);
    let (master, mut applied) = (call.master.clone(), call.api.board.watch_records());
    let mut basis = 0;
    let requesting = change(&master, |it, records, _| {
        basis = records.revision();
        if !is_blocked(it) {
            it.requested.insert(job.name().to_owned(), basis);
        }
    });
    requesting.await.map_err(conflict)?;
    let end = move |applied: &AppliedRecords| match TargetRecord::of(&applied.records) {
        _ if applied.records.revision() <= basis => None,
        None => Some(Err(NO_TARGET)),
        Some(it) if is_blocked(&it) => Some(Err(PAUSED)),
        Some(it) => (!it.requested.contains_key(job.name())).then_some(Ok(())),
    };
    patiently(async move {
        loop {
            let ended = end(&applied.borrow_and_update());
            if let Some(ended) = ended {
                ended.map_err(conflict)?;
                return show(&master).await;
            }
            applied.changed().await.map_err(conflict)?;
        }
    })
    .await
}

/// The records of items stay, because they locate the backups if the target is set again.
async fn unset(master: &Mailbox) -> io::Result<()> {
    let updating = update(master, |_, writes| {
        writes.delete::<TargetRecord>("");
        Ok(())
    });
    updating.await.map_err(failure)?
}

pub(super) async fn change(
    master: &Mailbox,
    mut edit: impl FnMut(&mut TargetRecord, &Records, &mut Transaction),
) -> io::Result<()> {
    let updating = update(master, |records, writes| -> io::Result<()> {
        let mut target = TargetRecord::of(records).ok_or_else(|| failure(NO_TARGET))?;
        edit(&mut target, records, writes);
        writes.put("", &target);
        Ok(())
    });
    updating.await.map_err(failure)?
}

async fn show(master: &Mailbox) -> Outcome {
    let state = read(master).await.map_err(|it| refusal(&it))?;
    Ok(reply::json(StatusCode::OK, &describe(&state)))
}

/// The state of the backups. A new volume appears with the next run.
pub(super) fn describe(state: &State) -> OffsiteStatus {
    let Some(target) = TargetRecord::of(&state.records) else {
        return OffsiteStatus::default();
    };
    let items = Vec::from_iter(items(state, &target, now()).into_iter().map(|(_, it)| it));
    let services = state.services.services();
    let omitted = services.filter(|(_, row)| {
        let sidecars = row.spec.containers().iter().map(|it| &it.demands[..]);
        !external(&Vec::from_iter(sidecars.chain([&row.spec.demands[..]]))).is_empty()
    });
    let jobs = state
        .jobs
        .jobs()
        .filter(|(_, row)| !external(&[state.jobs.demands_of(row.number)]).is_empty())
        .map(|(name, _)| format!("job:{name}"));
    let lanes = state.records.list::<LaneRecord>().filter_map(|(name, it)| {
        (!external(&[&it.spec()?.demands]).is_empty()).then(|| format!("lane:{name}"))
    });
    OffsiteStatus {
        paused: target.is_paused(state.incarnation()),
        keep_periods: target.periods().map(Some).into(),
        full: target.is_full,
        write_error: None,
        location: Some(target.location),
        every_seconds: target.every_seconds,
        keep: target.keep,
        items,
        prune_error: target.prune_error,
        verified: target.verified,
        damage: target.damage,
        omitted_mounts: omitted
            .map(|(id, _)| id.to_string())
            .chain(jobs)
            .chain(lanes)
            .collect(),
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(failure)?
}

fn failure(why: impl ToString) -> io::Error {
    io::Error::other(why.to_string())
}

fn conflict(why: impl ToString) -> Box<Reply> {
    Box::new(reply::problem(
        StatusCode::CONFLICT,
        why.to_string(),
        "",
        "",
    ))
}
