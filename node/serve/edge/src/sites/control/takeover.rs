//! Restores volumes on another agent than their owner, for a failover or on root's command.
//!
//! The site machine decides and commits. This module checks the command, and copies the snapshot that the machine asks for.

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use shoal_agent::Manual;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::site_volumes::VolumeGroup;
use shoal_auth::audit;
use shoal_http::reply;
use shoal_serve_core::root;
use shoal_serve_core::state::Api;
use shoal_site::fault::Kind;
use shoal_site::volumes::Input;
use shoal_site::{State, View};
use shoal_v1::local::{LocalMount, LocalRestore, LocalVolumes, RestoreLocally};
use shoal_v1::responses::ErrorBody;
use shoal_v1::volumes::VolumeSnapshot;
use tokio::time::timeout;

use super::volumes::on_disk;
use super::{Control, Outcome, conflict, unaudited};
use crate::limits;

/// Copies snapshots for the site machine until the agent stops, if it has a site.
pub fn start(api: &Arc<Api>, window: &AgentHandle) {
    if window.info.site().is_some() {
        tokio::spawn(run(Arc::clone(api), window.clone()));
    }
}

async fn run(api: Arc<Api>, window: AgentHandle) -> Option<()> {
    let mut done = None;
    loop {
        let site = view_when(&window, |it| it.restore.is_some() && it.restore != done).await?;
        let group = site.restore.clone()?;
        let control = Control {
            api: Arc::clone(&api),
            caller: root::on_node(&window.info.name.to_string(), ([127, 0, 0, 1], 0).into()),
            window: window.clone(),
            site,
            parts: Request::new(()).into_parts().0,
            body: Bytes::new(),
        };
        let service = group.services.join(", ");
        let result = match control.install_newest(&group).await {
            Ok(VolumeSnapshot { id, taken, .. }) => {
                tracing::info!(
                    service,
                    snapshot = id,
                    "restored the volumes of another agent"
                );
                control
                    .record(
                        "volumes takeover",
                        &service,
                        audit::Outcome::Ok,
                        &format!("snapshot {id}"),
                    )
                    .await;
                Ok((id, taken))
            }
            Err(refusal) => {
                let Ok(body) = refusal.collect().await.map(|it| it.to_bytes());
                let error = serde_json::from_slice::<ErrorBody>(&body)
                    .unwrap_or_default()
                    .error;
                tracing::warn!(
                    service,
                    error,
                    "cannot restore the volumes of another agent"
                );
                Err(error)
            }
        };
        window
            .notes
            .request(Manual::Volumes(Input::Restored(result)))
            .await;
        done = Some(group);
    }
}

/// The first view of the site that satisfies a condition. `None` once the agent stops.
async fn view_when(window: &AgentHandle, is_wanted: impl Fn(&View) -> bool) -> Option<Arc<View>> {
    let mut site = window.site.clone();
    site.wait_for(|it| it.as_deref().is_some_and(&is_wanted))
        .await
        .ok()?
        .clone()
}

fn subject_of(mount: &LocalMount) -> &str {
    mount.label.split(':').next().unwrap_or_default()
}

impl Control {
    /// The agent that takes the volumes over, or `None` for a restore on their owner.
    pub(super) fn takeover(
        &self,
        all: &LocalVolumes,
        mount: &LocalMount,
        wanted: &RestoreLocally,
    ) -> Outcome<Option<String>> {
        let (
            LocalMount {
                agent: owner,
                service,
                ..
            },
            plan,
        ) = (mount, &self.site.plan);
        let answers = self.member_named(owner).is_ok() && !all.unreachable.contains(owner);
        if wanted.to.as_ref().map_or(answers, |to| to == owner) {
            return Ok(None);
        }
        let seen = self.site.services.iter().find(|it| it.id == *service);
        let is_up = self
            .member_named(owner)
            .is_ok_and(|it| self.member_up(it.node.into()).is_some());
        if answers || is_up {
            if !seen.is_some_and(|it| it.wanted == 0 && it.behind == 0) {
                return Err(conflict(
                    format!("agent {owner} is up, and may run {service}"),
                    &format!("stop it first with `shoal suspend --wait {service}`"),
                ));
            }
        } else if !wanted.machine_is_off {
            let why = format!("agent {owner} does not answer, and may still run {service}");
            return Err(conflict(
                why,
                "switch its machine off, and pass --machine-is-off",
            ));
        }
        let spares = seen.iter().flat_map(|it| &it.processes).filter(|it| {
            matches!(it.state, State::Idle | State::Stopping) && self.member_up(it.node).is_some()
        });
        let spares = Vec::from_iter(
            spares
                .map(|it| plan.name_of(it.node))
                .filter(|it| it != owner && mount.label.starts_with('/')),
        );
        if let Some(chosen) = spares
            .iter()
            .find(|it| wanted.to.as_deref().is_none_or(|to| to == **it))
        {
            return Ok(Some((*chosen).to_owned()));
        }
        Err(match spares.is_empty() {
            true => conflict(
                format!("no agent that is up has a standby of {service}"),
                "only a master can restore it elsewhere; a single instance with named volumes gets a standby after its first snapshot",
            ),
            false => conflict(
                format!("that agent has no standby of {service}"),
                &format!("set --to to one of: {}", spares.join(", ")),
            ),
        })
    }

    /// Has the site machine take the volumes over, and waits until their new generation is on disk.
    pub(super) async fn take_over(
        &self,
        mount: &LocalMount,
        snapshot: &VolumeSnapshot,
        wanted: &RestoreLocally,
    ) -> Outcome {
        let subject = subject_of(mount);
        for task in self.view().await?.tasks {
            if task
                .assignment
                .spec
                .named_volumes()
                .iter()
                .any(|it| *it.name == *subject)
            {
                self.may_manage(&task.assignment)?;
            }
        }
        let result = LocalRestore {
            snapshot: snapshot.clone(),
            agent: self.name(),
            services: vec![mount.service.clone()],
            replaced: Vec::new(),
        };
        if wanted.dry_run {
            return Ok(unaudited(reply::json(StatusCode::OK, &result)));
        }
        let order = Input::TakeOver {
            subject: subject.to_owned(),
            snapshot: snapshot.id.clone(),
        };
        self.window.notes.request(Manual::Volumes(order)).await;
        let is_done = |view: &View| {
            let mut all = view.volumes.iter().filter_map(|it| it.generation(subject));
            all.any(|it| {
                it.owner == view.node.into()
                    && it
                        .loss
                        .as_ref()
                        .is_some_and(|own| own.snapshot == snapshot.id)
            })
        };
        while let Ok(Some(view)) = timeout(
            limits::TAKEOVER_STEP,
            view_when(&self.window, |it| is_done(it) || it.restore.is_some()),
        )
        .await
        {
            if is_done(&view) {
                return Ok(reply::json(StatusCode::OK, &result));
            }
            view_when(&self.window, |it| it.restore.is_none()).await;
        }
        let view = self.window.site.borrow().clone();
        let own = view
            .iter()
            .flat_map(|it| &it.members)
            .filter(|it| it.node == self.site.node);
        let fault = own
            .flat_map(|it| &it.faults)
            .find(|it| it.kind() == Kind::VolumesUnavailable && it.subject == mount.service);
        let why = fault.map_or("another restore came first, or the disk is slow", |it| {
            &it.error
        });
        Err(conflict(
            format!("cannot restore {}: {why}", mount.service),
            "`shoal site status` shows where it runs",
        ))
    }

    /// Fills the copies of a group from the snapshot that it names, or else from the newest one that can be read.
    async fn install_newest(&self, group: &VolumeGroup) -> Outcome<VolumeSnapshot> {
        let all = self.site_volumes().await?;
        let named = group
            .newest()
            .and_then(|it| it.loss.as_ref())
            .map(|it| &it.snapshot)
            .filter(|it| !it.is_empty());
        let is_up = |name: &&String| {
            self.member_named(name)
                .is_ok_and(|it| self.member_up(it.node.into()).is_some())
        };
        if let (None, Some(agent)) = (named, all.unreachable.iter().find(is_up)) {
            return Err(conflict(
                format!("agent {agent} does not answer, and may hold the newest snapshot"),
                "",
            ));
        }
        let (labels, volumes): (Vec<_>, Vec<_>) = group.contents().into_iter().unzip();
        let usable = all.snapshots.iter().rev().filter(|it| {
            named.map_or_else(
                || self.is_of_current_volumes(it),
                |id| *id == it.snapshot.id,
            )
        });
        let complete = usable.filter_map(|it| {
            let positions = labels
                .iter()
                .map(|label| Some(it.labels.iter().position(|own| own == label)?.to_string()));
            Some((
                it.snapshot.clone(),
                positions.collect::<Option<Vec<_>>>()?.join(","),
            ))
        });
        let candidates = Vec::from_iter(complete.take(limits::FAILOVER_SNAPSHOTS));
        let mut failure = None;
        for (snapshot, positions) in candidates {
            match self.fetch(&snapshot, &positions, volumes.clone()).await {
                Ok(staged) => {
                    let trash = self.window.trash.clone();
                    on_disk(move || trash.install_spares(&volumes, &staged)).await?;
                    return Ok(snapshot);
                }
                Err(refusal) => failure = failure.or(Some(refusal)),
            }
        }
        Err(failure.unwrap_or_else(|| {
            conflict("no agent that is up has a snapshot of all its volumes", "")
        }))
    }
}
