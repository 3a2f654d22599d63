//! Starts a restore: onto another agent if the volumes' own is lost, and otherwise in place.

use std::collections::BTreeSet;

use http::StatusCode;
use shoal_api::{AgentId, Feature, ServiceId, ServiceSpec};
use shoal_builtin::services::transfers::{self, Restore, RestoreKind, Start, Subject};
use shoal_consequences::stale_copy;
use shoal_controllers::limits::{INVENTORY_TICK, INVENTORY_WAIT};
use shoal_controllers::offsite::latest_backup;
use shoal_controllers::snapshots::inventory::{self, InventoryRecord};
use shoal_http::reply::{self, Reply};
use shoal_master::State;
use shoal_master_shell::records::read;
use shoal_v1::volumes::{RestoreVolumes, VolumeRestore, VolumeTransfer};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::super::copy::Copier;
use super::super::names::agent_named;
use super::super::offsite::session::Session;
use super::super::offsite::{backups, blocking};
use super::super::{Call, Outcome};
use super::contents;
use super::points;
use super::points::{Among, At, Point, Scope};
use super::records::{SnapshotRecord, now};
use super::select::{self, agent_name, full_name};
use super::transfers::describe;
use super::{conflict, invalid, not_found};

/// Whether a request names its point in a way that only the catalog of all points answers.
fn names_point(wanted: &RestoreVolumes) -> bool {
    wanted.at.is_some() || Among::of(wanted) != Among::All
}

pub(super) async fn restore_volumes(call: &Call<'_>) -> Outcome {
    let wanted: RestoreVolumes = call.json()?;
    if wanted.at.is_some() && wanted.snapshot.is_some() {
        return Err(invalid(
            "`at` and `snapshot` both name a point".to_owned(),
            "omit one",
        ));
    }
    // Clients of earlier releases expect every error in the status code.
    match wanted.replace || wanted.into.is_some() || names_point(&wanted) {
        true => super::slowly(call, super::Slow::Restore).await,
        false => restore(call).await,
    }
}

pub(super) async fn restore(call: &Call<'_>) -> Outcome {
    let wanted: RestoreVolumes = call.json()?;
    if let Some(name) = wanted.into.as_deref().map(full_name) {
        let state = super::view_with(call, Feature::RestorePoints).await?.state;
        return contents::restore_into(call, &state, &wanted, name).await;
    }
    let state = super::volume_view(call).await?.state;
    let subject = super::select::select_group(call, &state, &wanted.name, wanted.index)?;
    let agent = state.services.volumes.agent_of(&subject);
    let living = agent.filter(|it| state.has_session(*it));
    if let Some(agent) = living {
        check_in_place(&state, agent, &wanted)?;
        super::view_with(call, Feature::RestorePoints).await?;
    } else if wanted.snapshot.is_none() && !names_point(&wanted) {
        await_inventories(call, &state, &subject).await?;
    }
    let state = super::volume_view(call).await?.state;
    let point = match living.is_some() || names_point(&wanted) {
        true => permitted_point(call, &state, &subject, &wanted).await?,
        false => Point::of_snapshot(choose_snapshot(&state, &subject, &wanted)?),
    };
    check_complete(&state, &subject, &point, &wanted)?;
    let to = living.map_or_else(|| choose_target(&state, &subject, &point, &wanted), Ok)?;
    let users = state
        .moves_with(&subject)
        .into_iter()
        .flat_map(|it| select::services_of(&state, &it));
    let mut restore = VolumeRestore {
        must_be_off: agent
            .filter(|_| living.is_none())
            .and_then(|it| select::known_agent(&state, it)),
        in_place: living.is_some(),
        services: BTreeSet::from_iter(users.map(|it| it.to_string()))
            .into_iter()
            .collect(),
        ..VolumeRestore::of_point(
            point.describe(&state),
            point.as_snapshot(&state),
            agent_name(&state, to),
        )
    };
    let is_user = |id: &ServiceId, _: &ServiceSpec| restore.services.contains(&id.to_string());
    restore.findings = Vec::from_iter(agent.and_then(|it| stale_copy(&state, it, is_user)));
    if !wanted.dry_run {
        let start = Start {
            ignore_constraints: wanted.ignore_constraints,
            ..Start::of_move(subject, to)
        };
        restore.transfer =
            Some(start_restore(call, &state, start, point, (&wanted, &restore)).await?);
    }
    Ok(reply::json(StatusCode::OK, &restore))
}

/// The point that a request names, if the caller may read all that the restore takes from it.
async fn permitted_point(
    call: &Call<'_>,
    state: &State,
    subject: &Subject,
    wanted: &RestoreVolumes,
) -> Result<Point, Box<Reply>> {
    let scope = Scope::of(state, &full_name(&wanted.name), wanted.index);
    let at = At::parse(wanted.at.as_deref().or(wanted.snapshot.as_deref()), now())?;
    let mut point = points::choose_point(call, state, &scope, &at, Among::of(wanted)).await?;
    let group = state.moves_with(subject);
    point
        .record
        .parts
        .retain(|it| group.contains(&Subject::parse(&it.subject)));
    if point.record.parts.is_empty() {
        let why = format!(
            "{} {} is of a removed service with the same name",
            point.kind(),
            point.record.id
        );
        return Err(conflict(
            why,
            "restore it with --into, or pipe `shoal volumes export --at` into `shoal volumes import`",
        ));
    }
    point
        .record
        .parts
        .iter()
        .try_for_each(|it| contents::may_read_part(call, it))?;
    Ok(point)
}

/// A backup first becomes a temporary snapshot on the target, while the service keeps running.
async fn start_restore(
    call: &Call<'_>,
    state: &State,
    mut start: Start,
    point: Point,
    (wanted, plan): (&RestoreVolumes, &VolumeRestore),
) -> Result<VolumeTransfer, Box<Reply>> {
    let source = match point.repository {
        None => Restore::of_lost(point.record.id.clone(), point.record.agent()),
        Some(name) => {
            if let Some(running) = state.services.volumes.transfers.running(&start.subject) {
                let why = || {
                    conflict(
                        "a move or a restore is in progress".to_owned(),
                        "see `shoal volumes moves`",
                    )
                };
                return (running.backup == Some(point.record.id))
                    .then(|| describe(state, running))
                    .ok_or_else(why);
            }
            if let Some(agent) = plan.must_be_off.as_ref().filter(|_| !wanted.machine_is_off) {
                let hint = format!("run `shoal gone {agent}`, or pass --machine-is-off");
                return Err(conflict(
                    format!("agent {agent} may still run the service"),
                    &hint,
                ));
            }
            let failed = |error| {
                conflict(
                    format!("cannot download the backup: {error}"),
                    "nothing was changed; --at selects another",
                )
            };
            let (session, to) = (
                Session::new(call.api, call.master).await.map_err(failed)?,
                start.to,
            );
            blocking(move || backups::stage(&session, &name, &point.record, to))
                .await
                .map_err(failed)?
        }
    };
    start.restore = Some(Restore {
        is_machine_off: wanted.machine_is_off,
        kind: if plan.in_place {
            RestoreKind::InPlace
        } else {
            RestoreKind::Lost
        },
        ..source
    });
    super::transfers::change_transfer(call, &start.subject.clone(), transfers::start(start)).await
}

/// Waits until the ledger has the newest snapshots on the connected agents that may hold some. A session can
/// outlast a cut of the uplink, so it does not prove that an agent's last report is current.
async fn await_inventories(
    call: &Call<'_>,
    state: &State,
    subject: &Subject,
) -> Result<(), Box<Reply>> {
    let all = SnapshotRecord::all(state);
    let mut agents = BTreeSet::from_iter(
        all.iter()
            .filter(|it| it.covers(subject))
            .map(SnapshotRecord::agent),
    );
    agents.extend(inventory::connected_members(state, subject).unwrap_or_default());
    agents.retain(|it| state.has_session(*it) && inventory::is_reported_by(state, *it));
    let mut checks = JoinSet::new();
    for agent in &agents {
        checks.spawn(timeout(
            INVENTORY_WAIT,
            reported(super::copier(call), *agent, subject.key()),
        ));
    }
    while let Some(result) = checks.join_next().await {
        if let Ok(Ok(Some(agent))) = result {
            agents.remove(&agent);
        }
    }
    let Some(late) = agents.first().map(|it| agent_name(state, *it)) else {
        return Ok(());
    };
    let why = format!("agent {late} has not reported its snapshots yet, and may have a newer one");
    Err(conflict(why, "try again, or select one with --snapshot"))
}

fn check_in_place(
    state: &State,
    agent: AgentId,
    wanted: &RestoreVolumes,
) -> Result<(), Box<Reply>> {
    let why = format!(
        "the volumes are not lost: agent {} is connected",
        agent_name(state, agent)
    );
    if !wanted.replace {
        Err(conflict(
            why,
            "to replace their data, set `replace`, as `shoal volumes restore --yes` does",
        ))
    } else if wanted.machine_is_off {
        Err(conflict(
            why,
            "to replace their data, omit --machine-is-off",
        ))
    } else if (wanted
        .to
        .as_ref()
        .map(|it| agent_named(state, it))
        .transpose()?)
    .is_some_and(|it| it != agent)
    {
        Err(conflict(
            why,
            "to replace their data, omit --to; `shoal volumes move` moves them",
        ))
    } else {
        Ok(())
    }
}

fn choose_target(
    state: &State,
    subject: &Subject,
    point: &Point,
    wanted: &RestoreVolumes,
) -> Result<AgentId, Box<Reply>> {
    let chosen = match (
        &wanted.to,
        state.services.volumes.transfers.running(subject),
        &point.repository,
    ) {
        (Some(name), _, _) => return agent_named(state, name),
        (None, Some(active), _) => Ok(active.to()),
        (None, None, Some(name)) => {
            backups::choose_agent(state, subject, name).map_err(|it| it.to_string())
        }
        (None, None, None) => state.choose_target(subject),
    };
    chosen.map_err(|why| conflict(why, "choose an agent with --to"))
}

/// Returns the agent once masters know its latest snapshot of the subject with this key.
async fn reported(copier: Copier, agent: AgentId, key: String) -> Option<AgentId> {
    let (held, prefix) = (copier.snapshots(agent).await.ok()?, format!("{key}:"));
    let Some(latest) = held
        .iter()
        .rfind(|it| it.paths.iter().any(|path| path.starts_with(&prefix)))
    else {
        return Some(agent);
    };
    loop {
        let state = read(&copier.master).await.ok()?;
        let record = state.records.get::<SnapshotRecord>(&latest.id);
        if record.is_some_and(|it| !it.is_lost(&state))
            || InventoryRecord::of(&state, agent)
                .deleted
                .contains(&latest.id)
        {
            return Some(agent);
        }
        sleep(INVENTORY_TICK / 4).await;
    }
}

/// Never falls back to an older snapshot by itself while the agent of a newer one can return.
fn choose_snapshot(
    state: &State,
    subject: &Subject,
    wanted: &RestoreVolumes,
) -> Result<SnapshotRecord, Box<Reply>> {
    let name = full_name(&wanted.name);
    let hint =
        format!("`shoal volumes snapshots {name}` lists the snapshots, and --snapshot selects one");
    let is_wanted = |it: &SnapshotRecord| match &wanted.snapshot {
        Some(id) => it.id == *id,
        None => !it.is_lost(state) && state.services.volumes.agent_of(subject) != Some(it.agent()),
    };
    let mut all = SnapshotRecord::all(state);
    all.retain(|it| it.covers(subject) && is_wanted(it));
    // The generations of an earlier volume of the same name are not comparable.
    all.sort_by_key(|it| it.is_of_present(state, subject));
    let Some(found) = all.pop() else {
        let which = wanted.snapshot.as_deref().unwrap_or("on another agent");
        let hint = match latest_backup(state, subject).filter(|_| wanted.snapshot.is_none()) {
            Some(_) => format!("`shoal backup restore {name}` restores their off-site backup"),
            None => hint,
        };
        return Err(not_found(
            format!("the volumes of {name} have no snapshot {which:.200}"),
            &hint,
        ));
    };
    if !found.is_available(state) {
        let holder = agent_name(state, found.agent());
        let why = format!(
            "snapshot {} is on agent {holder}, which is not connected or has lost it",
            found.id
        );
        return Err(conflict(why, &hint));
    }
    Ok(found)
}

fn check_complete(
    state: &State,
    subject: &Subject,
    point: &Point,
    wanted: &RestoreVolumes,
) -> Result<(), Box<Reply>> {
    let group = state.moves_with(subject);
    let missing = Vec::from_iter(
        group
            .iter()
            .flat_map(|it| missing(state, it, &point.record)),
    );
    if missing.is_empty() || wanted.allow_empty {
        return Ok(());
    }
    let why = format!(
        "{} {} lacks these volumes: {}",
        point.kind(),
        point.record.id,
        missing.join(", ")
    );
    Err(conflict(
        why,
        "--allow-empty restores the others; these start empty if they were lost, and otherwise stay as they are",
    ))
}

/// The volumes of a subject that a snapshot lacks.
fn missing(state: &State, subject: &Subject, snapshot: &SnapshotRecord) -> Vec<String> {
    match subject {
        Subject::Named(name) => Vec::from_iter((!snapshot.covers(subject)).then(|| name.clone())),
        Subject::Home(home) => {
            let has = |path: &String| {
                snapshot
                    .parts
                    .iter()
                    .any(|it| it.subject == subject.key() && it.path == *path)
            };
            let service = state.services.service_of(*home).into_iter();
            let volumes = service.flat_map(|(_, row)| &row.spec.holding.volumes);
            volumes
                .map(|it| it.path.to_string())
                .filter(|it| !has(it))
                .collect()
        }
    }
}
