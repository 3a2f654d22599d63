//! Runs the controller of moves and restores, and performs its passes.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_builtin::services::transfers;
use shoal_client::copy::{self, Fence, Progress, Source};
use shoal_controllers::transfers::{Effect, Pass, Report, Transfers};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::Request;
use shoal_master_shell::controllers::Driver;
use shoal_master_shell::records::read;
use shoal_serve_core::downloads;
use shoal_serve_core::state::Api;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::super::copy::Copier;
use super::records::{Part, SnapshotRecord};
use crate::limits::{VOLUME_PREFETCH, VOLUME_PROGRESS};

/// Runs until it is dropped.
pub async fn run_transfers(driver: Driver, api: Arc<Api>) {
    counter(&catalogue::VOLUME_COPY_BYTES, &["relayed"]).increment(0);
    for kind in [
        "transfer",
        "snapshot",
        "import",
        "edit",
        "rehearsal",
        "failover",
    ] {
        for result in ["ok", "failed"] {
            counter(&catalogue::VOLUME_COPIES, &[kind, result]).increment(0);
        }
    }
    let mut passes = BTreeMap::new();
    let driving = driver.run(Transfers::default, |effect, tasks| {
        let copier = Copier {
            tunnels: api.tunnels.clone(),
            master: tasks.master.clone(),
        };
        let superseded = match effect {
            Effect::Run(pass) => passes.insert(
                pass.transfer,
                tasks.spawn(perform(Arc::clone(&api), copier, *pass)),
            ),
            Effect::Abort(id) => passes.remove(&id),
            Effect::Ended(it) => {
                let phase = it.phase().as_str();
                if it.loss.is_some() {
                    count("failover", &it.error.as_ref().map_or(Ok(()), Err));
                }
                tracing::info!(
                    name = it.name,
                    phase,
                    error = it.error,
                    "a volume transfer ended"
                );
                passes.remove(&it.id)
            }
        };
        superseded.iter().for_each(|task| task.abort());
    });
    driving.await;
}

async fn perform(api: Arc<Api>, copier: Copier, pass: Pass) -> Report {
    let (transfer, attempt) = (pass.transfer, pass.attempt);
    let (progress, seen) = watch::channel(Progress::default());
    let publishing = async {
        let mut published = (0, 0);
        loop {
            sleep(VOLUME_PROGRESS).await;
            let Progress {
                scanned_bytes,
                total_bytes,
                ..
            } = *seen.borrow();
            if std::mem::replace(&mut published, (scanned_bytes, total_bytes)) != published {
                let command = transfers::progress(transfer, attempt, scanned_bytes, total_bytes);
                let _informational = copier.master.ask(Request::ChangeServices(command)).await;
            }
        }
    };
    let result = tokio::select! {
        result = copy(&api, &copier, &pass, &progress) => result,
        never = publishing => never,
    };
    count("transfer", &result);
    if let Err(error) = &result {
        tracing::warn!(
            transfer,
            attempt,
            error,
            "a pass of a volume transfer failed"
        );
    }
    Report {
        transfer,
        attempt,
        result,
    }
}

async fn copy(
    api: &Api,
    copier: &Copier,
    pass: &Pass,
    progress: &watch::Sender<Progress>,
) -> Result<(), String> {
    let state = read(&copier.master).await.map_err(|it| it.to_string())?;
    for row in pass
        .prefetch
        .iter()
        .filter_map(|id| state.services.service(id))
    {
        let (wanted, round) = (
            shoal_builtin::services::downloads(&row.goal.spec),
            (row.goal.version, 1),
        );
        let fetching = downloads::request(api, &copier.master, pass.to, &wanted, round);
        let fetched = timeout(VOLUME_PREFETCH, fetching)
            .await
            .or(Err("the download of the image timed out"))?;
        fetched.map_err(|it| it.to_string())?;
    }
    let mut pairs = Vec::from_iter(&pass.volumes);
    let source = match pass.snapshot.clone() {
        None => Source::Volumes(pairs.iter().filter_map(|it| it.source.clone()).collect()),
        Some(id) => {
            let record = state
                .records
                .get::<SnapshotRecord>(&id)
                .ok_or("the snapshot was deleted")?;
            let label = |it: &&transfers::VolumePair| Part::of(&it.subject, &it.target).label();
            // The request for the restore has accepted that volumes which the snapshot lacks start empty.
            pairs.retain(|it| record.parts.iter().any(|part| part.label() == label(it)));
            if pairs.is_empty() {
                return Err("the snapshot has none of the volumes".to_owned());
            }
            Source::Snapshot {
                id,
                paths: pairs.iter().map(label).collect(),
            }
        }
    };
    drop(state);
    let targets = Vec::from_iter(pairs.iter().map(|it| it.target.clone()));
    let (to, fence) = (
        (pass.to, &targets[..]),
        Fence {
            transfer: pass.transfer,
            attempt: pass.attempt,
        },
    );
    let kind = if pass.is_final {
        copy::Pass::Final
    } else {
        copy::Pass::Early
    };
    let copying = copier.pass(fence, (pass.from, &source), to, kind, |it| {
        _ = progress.send_replace(it)
    });
    copying.await.map_err(|it| it.to_string())?;
    if pass.is_final {
        copier
            .install(fence, to)
            .await
            .map_err(|it| it.to_string())?;
    }
    Ok(())
}

pub(super) fn count<T, E>(kind: &'static str, result: &Result<T, E>) {
    let result = if result.is_ok() { "ok" } else { "failed" };
    counter(&catalogue::VOLUME_COPIES, &[kind, result]).increment(1);
}
