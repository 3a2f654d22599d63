//! Returns volumes to a snapshot in place: copies it from its agent, pauses the volumes' tasks, and switches.

use std::collections::BTreeSet;

use http::StatusCode;
use shoal_agent::Manual;
use shoal_agent_shell::runtime::trash::{is_at_rest, users};
use shoal_api::TaskKey;
use shoal_api::trash::OwnedVolume;
use shoal_auth::audit;
use shoal_client::limits::COPY_STALL;
use shoal_http::reply;
use shoal_serve_core::blocking::{Received, view};
use shoal_v1::local::{LocalMount, LocalRestore, LocalSnapshot, LocalVolumes, RestoreLocally};
use shoal_v1::sites::OWN_PATH;
use shoal_v1::volumes::VolumeSnapshot;
use shoal_volumes::copy::Staged;
use tokio::runtime::Handle;
use tokio::sync::Mutex;

use super::volumes::on_disk;
use super::{
    Control, Outcome, allowed, conflict, neighbours, problem, relay, unaudited, unreachable,
};
use crate::limits;

/// An agent has one journal, and so one restore at a time.
static ACTIVE: Mutex<()> = Mutex::const_new(());

impl Control {
    pub(super) async fn restore(&self) -> Outcome {
        let wanted = serde_json::from_slice::<RestoreLocally>(&self.body);
        let mut wanted =
            wanted.map_err(|error| problem(StatusCode::BAD_REQUEST, reply::excerpt(&error), ""))?;
        let all = self.site_volumes().await?;
        wanted.name = self.volume_name(&all, &wanted.name);
        self.audited(
            "volumes restore",
            &wanted.name,
            self.restore_volumes(&all, &wanted).await,
        )
        .await
    }

    async fn restore_volumes(&self, all: &LocalVolumes, wanted: &RestoreLocally) -> Outcome {
        allowed(self.caller.may_change(&wanted.name))?;
        let mounts = select_mounts(all, wanted)?;
        let takeover = self.takeover(all, mounts[0], wanted)?;
        let agent = takeover.clone().unwrap_or_else(|| mounts[0].agent.clone());
        if agent != self.name() {
            return match self.is_direct() {
                true => {
                    self.pass_on(self.member_named(&agent)?, limits::LOCAL_RESTORE)
                        .await
                }
                false => Err(conflict(
                    format!("the volumes have moved to agent {agent}"),
                    "try again",
                )),
            };
        }
        let chosen = select_snapshot(all, &mounts, wanted)?;
        match takeover {
            Some(_) => self.take_over(mounts[0], &chosen.snapshot, wanted).await,
            None => self.restore_in_place(chosen, wanted).await,
        }
    }

    async fn restore_in_place(&self, chosen: &LocalSnapshot, wanted: &RestoreLocally) -> Outcome {
        let (
            LocalSnapshot {
                labels, snapshot, ..
            },
            agent,
        ) = (chosen, self.name());
        // A snapshot captures all volumes that share a user at one instant, so they return together.
        let mut own = self.own_mounts(&self.view().await?);
        own.retain(|(it, _)| labels.contains(&it.label));
        let found = labels.iter().enumerate().filter_map(|(position, label)| {
            Some((
                position.to_string(),
                own.iter().find(|(it, _)| it.label == *label)?.1.clone(),
            ))
        });
        let (positions, volumes): (Vec<_>, Vec<_>) = found.unzip();
        self.tasks_to_pause(&volumes).await?;
        let services = Vec::from_iter(BTreeSet::from_iter(
            own.into_iter().map(|(it, _)| it.service),
        ));
        let mut result = LocalRestore {
            snapshot: snapshot.clone(),
            agent,
            services,
            replaced: Vec::new(),
        };
        if wanted.dry_run {
            return Ok(unaudited(reply::json(StatusCode::OK, &result)));
        }
        let busy = |_| {
            conflict(
                format!("a restore is in progress on agent {}", self.name()),
                "wait until it ends",
            )
        };
        let _active = ACTIVE.try_lock().map_err(busy)?;
        let detail = format!("snapshot {}", snapshot.id);
        self.record(
            "volumes restore start",
            &wanted.name,
            audit::Outcome::Ok,
            &detail,
        )
        .await;
        let staged = self
            .fetch(snapshot, &positions.join(","), volumes.clone())
            .await?;
        result.replaced = self.switch(volumes, staged).await?;
        Ok(reply::json(StatusCode::OK, &result))
    }

    /// The tasks that use the volumes, if the caller may stop them all.
    async fn tasks_to_pause(&self, volumes: &[OwnedVolume]) -> Outcome<Vec<TaskKey>> {
        let view = self.view().await?;
        for user in volumes.iter().flat_map(|it| &it.owner.users) {
            allowed(self.caller.may_use_data_of(user))?;
        }
        let keys = Vec::from_iter(volumes.iter().flat_map(|it| users(&view, it)).cloned());
        let tasks = view.tasks.iter().map(|it| &it.assignment);
        for task in tasks.filter(|it| keys.contains(&it.key) && !it.key.task.is_executor()) {
            self.may_manage(task)?;
            if task.spec.site_task().is_none() && task.spec.local_job().is_none() {
                let error = format!(
                    "task {} uses the volumes, and is not an instance of a site service",
                    task.key.task
                );
                return Err(conflict(error, "wait until it ends"));
            }
        }
        Ok(keys)
    }

    pub(super) async fn fetch(
        &self,
        snapshot: &VolumeSnapshot,
        positions: &str,
        volumes: Vec<OwnedVolume>,
    ) -> Outcome<Staged> {
        let holder = self.member_named(&snapshot.agent)?;
        let target = format!("{OWN_PATH}/snapshots/{}?volumes={positions}", snapshot.id);
        let request = self.request(holder, target, limits::NEIGHBOUR_RESPONSE);
        let response = neighbours::open(&self.api, holder, request)
            .await
            .map_err(|error| unreachable(holder, error))?;
        if response.status() != StatusCode::OK {
            let refusal = neighbours::read(response, limits::NEIGHBOUR_RESPONSE).await;
            return Err(Box::new(relay(
                refusal.map_err(|error| unreachable(holder, error))?.0,
            )));
        }
        let trash = self.window.trash.clone();
        on_disk(move || {
            trash.stage(
                &volumes,
                &mut Received::new(response.into_body(), COPY_STALL),
            )
        })
        .await
    }

    async fn switch(&self, volumes: Vec<OwnedVolume>, staged: Staged) -> Outcome<Vec<String>> {
        let (tasks, window) = (self.tasks_to_pause(&volumes).await?, self.window.clone());
        window.notes.request(Manual::Pause(tasks.clone())).await;
        // Masters may replace a paused task. The switch then refuses, as it does after the time limit.
        let is_over = |view: &shoal_agent::AgentView| {
            is_at_rest(view, &volumes)
                || volumes
                    .iter()
                    .flat_map(|it| users(view, it))
                    .any(|it| !tasks.contains(it))
        };
        self.wait_for(limits::LOCAL_RESTORE_STOP, |view| {
            is_over(view).then_some(())
        })
        .await;
        let switching = on_disk(move || {
            window.trash.switch(&volumes, &staged, || {
                view(&Handle::current(), window.clone())
            })
        });
        let outcome = match switching.await {
            Ok(Ok(replaced)) => Ok(replaced),
            Ok(Err(error)) => {
                let error = format!(
                    "the volumes may be partly restored, so their tasks stay stopped: {error}"
                );
                return Err(problem(
                    StatusCode::INTERNAL_SERVER_ERROR,
                    error,
                    "check the disk, and repeat the command",
                ));
            }
            Err(refusal) => Err(refusal),
        };
        self.window.notes.request(Manual::Unpause(tasks)).await;
        outcome
    }
}

/// The volumes of one instance, at least one.
fn select_mounts<'a>(
    all: &'a LocalVolumes,
    wanted: &RestoreLocally,
) -> Outcome<Vec<&'a LocalMount>> {
    let name = &wanted.name;
    let mut mounts = Vec::from_iter(
        all.mounts
            .iter()
            .filter(|it| it.service == *name || it.volume.name == *name),
    );
    mounts.retain(|it| wanted.index.is_none() || it.volume.index == wanted.index);
    if mounts.is_empty() {
        let index = wanted
            .index
            .map(|it| format!(" with index {it}"))
            .unwrap_or_default();
        let error =
            format!("no agent that is up has an instance with volumes of {name:.200}{index}");
        return Err(problem(
            StatusCode::NOT_FOUND,
            error,
            "only a master can restore the volumes of a lost machine",
        ));
    }
    let labels = BTreeSet::from_iter(mounts.iter().map(|it| &it.label));
    // The other instance may be on an agent that is down, and be the one that the caller means.
    let stored = all.snapshots.iter().filter(|it| {
        !all.unreachable.is_empty() && !it.labels.iter().any(|own| labels.contains(own))
    });
    let stored = stored
        .flat_map(|it| &it.snapshot.volumes)
        .filter(|it| it.name == *name);
    let indexes = BTreeSet::from_iter(
        mounts
            .iter()
            .map(|it| &it.volume)
            .chain(stored)
            .filter_map(|it| it.index),
    );
    if wanted.index.is_none() && indexes.len() > 1 {
        let hint = format!(
            "set --index to one of: {}",
            Vec::from_iter(indexes.iter().map(u32::to_string)).join(", ")
        );
        return Err(problem(
            StatusCode::BAD_REQUEST,
            format!("{} instances of {name} have volumes", indexes.len()),
            &hint,
        ));
    }
    Ok(mounts)
}

/// Never chooses a snapshot by itself while a newer one may be out of reach.
fn select_snapshot<'a>(
    all: &'a LocalVolumes,
    mounts: &[&LocalMount],
    wanted: &RestoreLocally,
) -> Outcome<&'a LocalSnapshot> {
    let name = &wanted.name;
    let hint =
        format!("`shoal volumes snapshots {name}` lists the snapshots, and --snapshot selects one");
    let silent = all.unreachable.iter().find(|it| **it != mounts[0].agent);
    if let (None, Some(agent)) = (&wanted.snapshot, silent) {
        return Err(conflict(
            format!("agent {agent} does not answer, and may hold the newest snapshot"),
            &hint,
        ));
    }
    let found = all.snapshots.iter().rfind(|it| {
        wanted
            .snapshot
            .as_ref()
            .is_none_or(|id| *id == it.snapshot.id)
            && mounts.iter().all(|own| it.labels.contains(&own.label))
    });
    let which = wanted.snapshot.as_deref().unwrap_or("in the site");
    found.ok_or_else(|| {
        problem(
            StatusCode::NOT_FOUND,
            format!("no snapshot {which:.200} has all volumes of {name}"),
            &hint,
        )
    })
}
