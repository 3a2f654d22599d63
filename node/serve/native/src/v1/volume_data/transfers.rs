//! Starts, lists and cancels moves and restores.

use std::collections::BTreeSet;

use http::StatusCode;
use shoal_api::AgentId;
use shoal_builtin::services::ServicesCommand;
use shoal_builtin::services::transfers::{self, Restore, Start, Subject, Transfer};
use shoal_consequences::of_move;
use shoal_controllers::limits::{INVENTORY_TICK, INVENTORY_WAIT};
use shoal_controllers::snapshots::inventory::{self, InventoryRecord};
use shoal_http::reply::{self, Reply};
use shoal_master::{Request, State};
use shoal_master_shell::records::read;
use shoal_serve_core::review::with_context;
use shoal_v1::volumes::{
    MoveVolumes, RestoreVolumes, VolumeRestore, VolumeSelector, VolumeTransfer, VolumeTransferList,
};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::super::copy::Copier;
use super::super::names::agent_named;
use super::super::{Call, Outcome, done, listing, unexpected};
use super::records::SnapshotRecord;
use super::select::{self, agent_name, full_name};
use super::{conflict, not_found};

impl Call<'_> {
    pub(super) async fn list_transfers(&self) -> Outcome {
        let (view, sight) = (self.view().await?, self.sight());
        let state = &view.state;
        let mut all = Vec::from_iter(state.services.volumes.transfers.all());
        all.retain(|it| select::is_visible(state, &sight, &it.name));
        if let Some(name) = self.parameter("name").as_deref().map(full_name) {
            let subjects = select::subjects(state, &name);
            all.retain(|it| it.name == name || it.subjects().any(|own| subjects.contains(&own)));
        }
        all.sort_by_key(|it| it.id);
        let transfers = all.into_iter().map(|it| describe(state, it)).collect();
        Ok(listing(&view, &VolumeTransferList { transfers }))
    }

    pub(super) async fn move_volumes(&self) -> Outcome {
        let wanted: MoveVolumes = self.json()?;
        let view = self.volume_view().await?;
        let state = &view.state;
        let subject = self.select_group(state, &wanted.name, wanted.index)?;
        let to = agent_named(state, &wanted.to)?;
        let users = state.services.services_using(state.moves_with(&subject));
        let split = with_context(self.api, &view, &self.sight(), |it| of_move(it, &users, to));
        let command = transfers::start(Start {
            subject: subject.clone(),
            to,
            ignore_constraints: wanted.ignore_constraints,
            restore: None,
        });
        let mut transfer = self.change_transfer(&subject, command).await?;
        transfer.findings.extend(split);
        Ok(reply::json(StatusCode::OK, &transfer))
    }

    pub(super) async fn cancel_transfer(&self) -> Outcome {
        let VolumeSelector { name, index } = self.json()?;
        let state = self.volume_view().await?.state;
        let subject = self.select_group(&state, &name, index)?;
        let Some(active) = state.services.volumes.transfers.running(&subject) else {
            let why = format!("no move or restore of {} is in progress", full_name(&name));
            return Err(conflict(why, "`shoal volumes moves` lists them"));
        };
        let transfer = self
            .change_transfer(&subject, transfers::cancel(active.id))
            .await?;
        Ok(reply::json(StatusCode::OK, &transfer))
    }

    pub(super) async fn restore_volumes(&self) -> Outcome {
        let wanted: RestoreVolumes = self.json()?;
        let state = self.volume_view().await?.state;
        let subject = self.select_group(&state, &wanted.name, wanted.index)?;
        let agent = state.services.volumes.agent_of(&subject);
        if let Some(agent) = agent.filter(|it| state.has_session(*it)) {
            let why = format!(
                "the volumes are not lost: agent {} is connected",
                agent_name(&state, agent)
            );
            let hint = "to return to a snapshot, scale the service to 0, and pipe `shoal volumes export --snapshot` \
                        into `shoal volumes import`";
            return Err(conflict(why, hint));
        }
        if wanted.snapshot.is_none() {
            self.await_inventories(&state, &subject).await?;
        }
        let state = self.volume_view().await?.state;
        let snapshot = choose_snapshot(&state, &subject, &wanted)?;
        let active = state.services.volumes.transfers.running(&subject);
        let to = match (&wanted.to, active) {
            (Some(name), _) => agent_named(&state, name)?,
            (None, Some(active)) => active.to(),
            (None, None) => state
                .choose_target(&subject)
                .map_err(|why| conflict(why, "choose an agent with --to"))?,
        };
        let mut restore = VolumeRestore {
            snapshot: super::records::describe(&snapshot, &state),
            must_be_off: agent.and_then(|it| select::known_agent(&state, it)),
            transfer: None,
        };
        if !wanted.dry_run {
            let command = transfers::start(Start {
                subject: subject.clone(),
                to,
                ignore_constraints: wanted.ignore_constraints,
                restore: Some(Restore {
                    is_machine_off: wanted.machine_is_off,
                    ..Restore::of_lost(snapshot.id.clone(), snapshot.agent())
                }),
            });
            restore.transfer = Some(self.change_transfer(&subject, command).await?);
        }
        Ok(reply::json(StatusCode::OK, &restore))
    }

    /// Waits until the ledger has the newest snapshots on the connected agents that may hold some. A session can
    /// outlast a cut of the uplink, so it does not prove that an agent's last report is current.
    async fn await_inventories(&self, state: &State, subject: &Subject) -> Result<(), Box<Reply>> {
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
                reported(self.copier(), *agent, subject.key()),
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
        let why =
            format!("agent {late} has not reported its snapshots yet, and may have a newer one");
        Err(conflict(why, "try again, or select one with --snapshot"))
    }

    async fn change_transfer(
        &self,
        subject: &Subject,
        command: ServicesCommand,
    ) -> Result<VolumeTransfer, Box<Reply>> {
        done(&self.master.ask(Request::ChangeServices(command)).await)?;
        let state = self.volume_view().await?.state;
        let latest = state.services.volumes.transfers.latest(subject);
        Ok(describe(&state, latest.ok_or_else(unexpected)?))
    }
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
    let group = state.moves_with(subject);
    let missing = Vec::from_iter(group.iter().flat_map(|it| missing(state, it, &found)));
    if !missing.is_empty() && !wanted.allow_empty {
        let why = format!(
            "snapshot {} lacks these volumes: {}",
            found.id,
            missing.join(", ")
        );
        return Err(conflict(
            why,
            "--allow-empty restores the others, and starts these empty",
        ));
    }
    Ok(found)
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

fn describe(state: &State, transfer: &Transfer) -> VolumeTransfer {
    let stopped = transfer.stopped().zip(transfer.ended());
    VolumeTransfer {
        findings: Vec::new(),
        id: transfer.id,
        name: transfer.name.clone(),
        index: transfer.index,
        from: agent_name(state, transfer.from()),
        to: agent_name(state, transfer.to()),
        snapshot: transfer.snapshot.clone(),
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
