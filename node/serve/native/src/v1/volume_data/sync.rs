//! Compares a local directory with its named volume, and relays its edits to the volume's agent.

use bytes::Bytes;
use http::StatusCode;
use http_body_util::Full;
use hyper::body::Incoming;
use prost::Message as _;
use shoal_api::trash::OwnedVolume;
use shoal_api::{AgentId, Feature};
use shoal_auth::authorize::{List, Object};
use shoal_builtin::services::transfers::Subject;
use shoal_client::copy::{CopyError, Failure, Order};
use shoal_client::sync::Found;
use shoal_controllers::images::record::Baseline;
use shoal_controllers::projects::FileEdits;
use shoal_controllers::projects::record::Operation;
use shoal_http::reply::{self, Reply};
use shoal_master::{Refused, State};
use shoal_master_shell::drive::tunnels::RequestBody;
use shoal_master_shell::records::{read, update};
use shoal_serve_core::lease::{Lease, lapsed};
use shoal_serve_core::route::Door;
use shoal_spec::operations;
use shoal_v1::volumes::{CompareFiles, FileComparison, FilesWritten};
use tokio::time::sleep;

use super::super::copy::Copier;
use super::super::trash::patiently;
use super::super::{Call, Outcome, allowed, refusal};
use super::archives;
use super::baseline::{Merger, fits};
use super::leader::count;
use super::{conflict, invalid, select};
use crate::limits::{BASELINE_BYTES, EDITS_RETRY, FILES_NAME_BYTES, OVERWRITE_PATHS};

pub(super) async fn compare_files(call: &Call<'_>) -> Outcome {
    let mut request: CompareFiles = call.json()?;
    request.name = select::full_name(&request.name);
    if request.name.len() > FILES_NAME_BYTES
        || !fits(request.files.keys())
        || request.overwrite.len() > OVERWRITE_PATHS
    {
        return Err(invalid(
            "the name is too long, or there are too many paths".to_owned(),
            "",
        ));
    }
    let (state, copier) = (super::volume_view(call).await?.state, super::copier(call));
    may_edit(call, &state, &request.name)?;
    patiently(async move {
        Ok(reply::json(
            StatusCode::OK,
            &compare(&copier, &state, &request).await?,
        ))
    })
    .await
}

pub(super) async fn write_files(call: &Call<'_>, files: Incoming) -> Outcome {
    let (name, state) = (
        archives::archive_name(call)?,
        super::volume_view(call).await?.state,
    );
    let generation = may_write_files(
        call,
        &state,
        &name,
        super::typed_parameter(call, "generation")?,
    )?;
    let (copier, lease) = (
        super::copier(call),
        Lease::of(call.api, Door::Node, call.caller),
    );
    patiently(async move {
        let written = lease
            .during(write(&copier, &state, &name, generation, files))
            .await;
        written.ok_or_else(lapsed)?.map_err(|it| it.reply(&name))?;
        Ok(reply::json(StatusCode::OK, &FilesWritten { generation }))
    })
    .await
}

/// Checks that the caller may write files to a volume, and that `generation` is that of the last comparison.
pub(in crate::v1) fn may_write_files(
    call: &Call<'_>,
    state: &State,
    name: &str,
    generation: Option<u64>,
) -> Result<u64, Box<Reply>> {
    may_edit(call, state, name)?;
    let generation = generation
        .filter(|it| is_current(state, name, *it))
        .ok_or_else(|| changed(name))?;
    locate(state, name).map_err(|why| conflict(why, ""))?;
    Ok(generation)
}

/// A comparison reveals contents, so it needs the permissions of an export too.
fn may_edit(call: &Call<'_>, state: &State, name: &str) -> Result<(), Box<Reply>> {
    allowed(call.caller.may_change(name))?;
    let Some(volume) = state.services.volumes.named.owned(name) else {
        return Ok(());
    };
    super::select::may_manage_volumes(call, state, &Subject::Named(name.to_owned()))?;
    (volume.owner.users.iter())
        .try_for_each(|it| call.may(List::AccessSandboxes, Object::Named(it)))
}

/// Why edits were not written.
enum Unwritten {
    /// Another request has changed or moved the volume.
    Changed,
    /// The volume cannot be edited now.
    Busy(String),
    Agent(CopyError),
    Ledger(Refused),
}

impl Unwritten {
    fn reply(self, name: &str) -> Box<Reply> {
        match self {
            Unwritten::Changed => changed(name),
            Unwritten::Busy(why) => conflict(why, ""),
            Unwritten::Agent(error) => error.reply().into(),
            Unwritten::Ledger(refused) => refusal(&refused).into(),
        }
    }
}

fn is_current(state: &State, name: &str, generation: u64) -> bool {
    state
        .records
        .get::<Baseline>(name)
        .is_some_and(|it| it.generation == generation)
}

async fn write(
    copier: &Copier,
    state: &State,
    name: &str,
    generation: u64,
    files: impl RequestBody,
) -> Result<(), Unwritten> {
    if !is_current(state, name, generation) {
        return Err(Unwritten::Changed);
    }
    let (agent, volume) = locate(state, name).map_err(Unwritten::Busy)?;
    let written = copier
        .send::<()>(agent, Order::WriteFiles(volume.clone(), generation), files)
        .await;
    count("edit", &written);
    written.map_err(Unwritten::Agent)?;
    let state = read(&copier.master).await.map_err(Unwritten::Ledger)?;
    (locate(&state, name) == Ok((agent, volume)))
        .then_some(())
        .ok_or(Unwritten::Changed)
}

/// Writes the edits of a project operation, for as long as that is running. After a change of leader, the volume's agent
/// needs a moment to connect again.
///
/// # Errors
/// Why they cannot be written.
pub async fn write_edits(
    copier: &Copier,
    FileEdits {
        task: (id, name),
        generation,
        stream,
    }: &FileEdits,
) -> Result<(), String> {
    let why = loop {
        let Ok(state) = read(&copier.master).await else {
            sleep(EDITS_RETRY).await;
            continue;
        };
        let operation = state.records.get::<Operation>(&Operation::key(*id));
        if operation.is_none_or(|it| it.state() != operations::State::Running) {
            break "the operation has ended".to_owned();
        }
        match write(copier, &state, name, *generation, Full::new(stream.clone())).await {
            Ok(()) => return Ok(()),
            Err(Unwritten::Changed) => break "another request has changed or moved it".to_owned(),
            Err(Unwritten::Agent(error)) if error.kind != Failure::Unavailable => {
                break error.message;
            }
            Err(Unwritten::Agent(_) | Unwritten::Busy(_) | Unwritten::Ledger(_)) => {
                sleep(EDITS_RETRY).await
            }
        }
    };
    Err(format!("cannot update the volume {name}: {why}"))
}

fn changed(name: &str) -> Box<Reply> {
    conflict(
        format!("another request has changed or moved the volume {name}"),
        "apply the project again",
    )
}

/// A volume whose files can be edited now, with its agent.
fn locate(state: &State, name: &str) -> Result<(AgentId, OwnedVolume), String> {
    let volume = state
        .services
        .volumes
        .named
        .owned(name)
        .ok_or("the volume does not exist")?;
    let agent = select::settled_agent(state, &Subject::Named(name.to_owned()))?;
    match state
        .offers
        .agent(agent)
        .is_some_and(|it| it.info.supports(Feature::VolumeBaselines))
    {
        true => Ok((agent, volume)),
        false => Err(format!(
            "the volume's agent {} needs an upgrade",
            select::agent_name(state, agent)
        )),
    }
}

async fn compare(
    copier: &Copier,
    state: &State,
    request: &CompareFiles,
) -> Result<FileComparison, Box<Reply>> {
    let skipped = |why: &str| FileComparison {
        skipped: Some(why.to_owned()),
        ..FileComparison::default()
    };
    let stored = state.records.get::<Baseline>(&request.name);
    if !state.level().supports(Feature::VolumeBaselines) || stored.is_none() && !request.start {
        return Ok(skipped(
            "the cluster has no record of the files that the volume started with",
        ));
    }
    let mut baseline = Merger(stored.clone().unwrap_or_default());
    let result = match locate(state, &request.name) {
        Ok((agent, volume)) => {
            let find = |paths: &[String]| {
                let body = Bytes::from(serde_json::to_vec(paths).expect("paths are strings"));
                copier.send::<Found>(agent, Order::Fingerprints(volume.clone()), Full::new(body))
            };
            let own = find(&[]).await.map_err(|it| it.reply())?.generation;
            let is_seeded = own == Some(Found::SEEDED);
            // A higher generation is from another baseline, such as one that a restore of the cluster has discarded.
            let since = Some(own.filter(|_| !is_seeded).unwrap_or(baseline.0.generation))
                .filter(|it| *it <= baseline.0.generation)
                .unwrap_or(0);
            let paths = Vec::from_iter(
                baseline
                    .edited(request, since)
                    .chain(baseline.removed(&request.files))
                    .chain(baseline.revised(request).filter(|_| is_seeded))
                    .cloned(),
            );
            let found = find(&paths).await.map_err(|it| it.reply())?.files;
            let found = paths.into_iter().zip(found).collect();
            match is_seeded {
                true => baseline.merge_seeded(request, found),
                false => baseline.merge(request, since, found),
            }
        }
        Err(why) => {
            if let Some(path) = baseline
                .edited(request, baseline.0.generation)
                .next()
                .filter(|_| !request.start)
            {
                return Err(conflict(
                    format!("{path} has changed, but {why}"),
                    "`shoal volumes` shows the volume's state",
                ));
            }
            baseline.record(&request.files);
            skipped(&why)
        }
    };
    if request.record && result.conflicts.is_empty() && stored.as_ref() != Some(&baseline.0) {
        store(copier, &request.name, stored.as_ref(), &baseline.0).await?;
    }
    Ok(result)
}

async fn store(
    copier: &Copier,
    name: &str,
    old: Option<&Baseline>,
    new: &Baseline,
) -> Result<(), Box<Reply>> {
    let stored = update(&copier.master, |records, writes| {
        if records.get::<Baseline>(name).as_ref() != old {
            return Err(changed(name));
        }
        let others = records.list::<Baseline>().filter(|it| it.0 != name);
        let bytes: usize = others
            .map(|(_, it)| FILES_NAME_BYTES + it.encoded_len())
            .sum();
        if bytes + new.encoded_len() > BASELINE_BYTES {
            let why = format!(
                "the cluster's lists of mounted files exceed {} MiB",
                BASELINE_BYTES >> 20
            );
            return Err(conflict(
                why,
                "set the directory to `empty` in `x-shoal.mounts`",
            ));
        }
        writes.put(name, new);
        Ok(())
    });
    stored.await.map_err(|it| refusal(&it))?
}
