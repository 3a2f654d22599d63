//! Lists the volumes and snapshots of a site, and sends a snapshot to the agent that restores it.

use std::io::{BufWriter, Write as _};
use std::sync::Arc;

use http::StatusCode;
use shoal_agent::AgentView;
use shoal_api::site_volumes::VolumeGroup;
use shoal_api::task::Assignment;
use shoal_api::trash::{OwnedVolume, VolumeOwner};
use shoal_auth::authorize::{Action, List, Object, user_of};
use shoal_builtin::services::INDEX_VARIABLE;
use shoal_client::copy::{CopyError, Snapshot};
use shoal_client::resolve::Kind;
use shoal_http::query::query;
use shoal_http::reply::{self, ReplyBody};
use shoal_serve_core::blocking::Outgoing;
use shoal_v1::local::{LocalMount, LocalSnapshot, LocalVolumes};
use shoal_v1::sites::OWN_PATH;
use shoal_v1::volumes::{SnapshotVolume, VolumeSnapshot};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};

use super::{Control, Outcome, allowed, conflict, neighbours, problem};
use crate::limits;

/// Runs work that blocks on the disk.
pub(super) async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Outcome<T> {
    let done = spawn_blocking(work)
        .await
        .unwrap_or_else(|error| Err(error.into()));
    done.map_err(|error| conflict(CopyError::from(error).message, "no volume was changed"))
}

/// The volumes of a site service's task and of its pod. Masters label a volume `HOME:PATH`, and a named one `NAME:.`.
fn mounts_of(view: &AgentView, task: &Assignment, agent: &str) -> Vec<(LocalMount, OwnedVolume)> {
    let host = task.host();
    let pod = view
        .tasks
        .iter()
        .filter(|it| Some(&it.assignment.key) == host.as_ref());
    let of_pod = pod.flat_map(|it| it.assignment.spec.volume_terms());
    let mounts = task.spec.volume_terms().chain(of_pod).filter_map(|terms| {
        let (service, volume) = (task.spec.site_task()?.service.to_string(), terms.volume()?);
        let (subject, name, index) = match task
            .spec
            .named_volumes()
            .iter()
            .find(|it| it.terms() == *terms)
        {
            Some(named) => (&*named.name, named.name.to_string(), None),
            None => {
                let index = task
                    .spec
                    .environment
                    .first(INDEX_VARIABLE)
                    .and_then(|it| it.parse().ok());
                (volume.id.rsplit_once('-')?.0, service.clone(), index)
            }
        };
        let path = volume.container_path.to_string();
        let owner = VolumeOwner {
            service: name.clone(),
            index,
            users: vec![user_of(task).to_owned()],
        };
        let mount = LocalMount {
            label: format!("{subject}:{path}"),
            volume: SnapshotVolume { name, index, path },
            service,
            agent: agent.to_owned(),
        };
        Some((mount, OwnedVolume { terms, owner }))
    });
    mounts.collect()
}

impl Control {
    pub(super) fn own_mounts(&self, view: &AgentView) -> Vec<(LocalMount, OwnedVolume)> {
        let live = view
            .tasks
            .iter()
            .filter(|it| !it.state.is_terminal() && !it.assignment.spec.is_standby());
        let mut all =
            Vec::from_iter(live.flat_map(|it| mounts_of(view, &it.assignment, &self.name())));
        for group in &self.site.volumes {
            let (current, is_own) = (
                self.group_mounts(group),
                group.owner() == Some(self.site.node),
            );
            for (label, volume) in group.contents() {
                all.retain(|(mount, it)| {
                    mount.label != label || (is_own && it.terms == volume.terms)
                });
            }
            // A service that keeps crashing may have no task.
            for (mount, volume) in current.into_iter().filter(|_| is_own) {
                if all.iter().all(|(it, _)| it.label != mount.label) {
                    all.push((mount, volume));
                }
            }
        }
        all
    }

    /// The current copies of a group, as mounts of its first service.
    pub(super) fn group_mounts(&self, group: &VolumeGroup) -> Vec<(LocalMount, OwnedVolume)> {
        let mounts = group.contents().into_iter().filter_map(|(label, it)| {
            let mount = LocalMount {
                volume: SnapshotVolume {
                    name: it.owner.service.clone(),
                    index: it.owner.index,
                    path: label.split_once(':')?.1.to_owned(),
                },
                service: group.services.first()?.clone(),
                agent: self.site.plan.name_of(group.owner()?).to_owned(),
                label,
            };
            Some((mount, it))
        });
        mounts.collect()
    }

    /// The full name of a service, or else of a named volume. Each site has its own volume of a definition for many sites.
    pub(super) fn volume_name(&self, all: &LocalVolumes, name: &str) -> String {
        let full = format!("/{}", name.trim_matches('/'));
        let own = format!("{full}/{}", self.site.plan.site.to_ascii_lowercase());
        let exists = |name: &str| all.mounts.iter().any(|it| it.volume.name == name);
        let volume = if exists(&own) && !exists(&full) {
            own
        } else {
            full
        };
        self.find(Kind::Service, name).unwrap_or(volume)
    }

    pub(super) async fn list_volumes(&self) -> Outcome {
        let mut all = match self.is_direct() {
            true => self.site_volumes().await?,
            false => self.own_volumes().await?,
        };
        if let Some(name) =
            query(self.parts.uri.query(), "name").map(|it| self.volume_name(&all, &it))
        {
            all.mounts
                .retain(|it| it.service == name || it.volume.name == name);
            all.snapshots.retain(|it| {
                it.snapshot.volumes.iter().any(|own| own.name == name)
                    || all.mounts.iter().any(|own| it.labels.contains(&own.label))
            });
        }
        Ok(reply::json(StatusCode::OK, &all))
    }

    pub(super) async fn site_volumes(&self) -> Outcome<LocalVolumes> {
        let (mut all, mut asked) = (self.own_volumes().await?, JoinSet::new());
        for member in self
            .site
            .plan
            .members
            .iter()
            .filter(|it| it.name != self.name())
        {
            let request = self.request(
                member,
                format!("{OWN_PATH}/volumes"),
                limits::NEIGHBOUR_LOOKUP,
            );
            let (api, member) = (Arc::clone(&self.api), member.clone());
            asked.spawn(async move {
                let answer = neighbours::send(&api, &member, request).await.ok();
                answer
                    .and_then(|(it, _)| serde_json::from_slice::<LocalVolumes>(it.body()).ok())
                    .ok_or(member.name)
            });
        }
        for answer in asked.join_all().await {
            match answer {
                Ok(theirs) => {
                    all.mounts.extend(theirs.mounts);
                    all.snapshots.extend(theirs.snapshots);
                }
                Err(name) => all.unreachable.push(name),
            }
        }
        let lost = self.site.volumes.iter().filter(|it| {
            it.owner()
                .is_some_and(|node| self.member_up(node).is_none())
        });
        for (mount, volume) in lost.flat_map(|it| self.group_mounts(it)) {
            if self.sees(&mount, &volume) && all.mounts.iter().all(|it| it.label != mount.label) {
                all.mounts.push(mount);
            }
        }
        // Agents of 0.3.0 state no order.
        let is_ordered = all.snapshots.iter().all(|it| !it.order.is_empty());
        all.snapshots.sort_by_key(|it| {
            (
                self.is_of_current_volumes(it),
                is_ordered.then(|| it.order.clone()),
                it.snapshot.taken,
            )
        });
        all.unreachable.sort();
        Ok(all)
    }

    /// Whether a snapshot is not of a removed volume whose name was used again.
    pub(super) fn is_of_current_volumes(&self, snapshot: &LocalSnapshot) -> bool {
        let current = |label: &String| self.site.plan.generation(label.split_once(':')?.0);
        snapshot
            .labels
            .iter()
            .zip(&snapshot.origins)
            .all(|(label, origin)| current(label).is_none_or(|it| it.origin == *origin))
    }

    fn sees(&self, mount: &LocalMount, volume: &OwnedVolume) -> bool {
        let sight = self.api.policy.sight(&self.caller);
        sight.covers(&mount.service)
            && volume
                .owner
                .users
                .iter()
                .all(|user| sight.built_in(Some(user)))
    }

    async fn own_volumes(&self) -> Outcome<LocalVolumes> {
        let mut mounts = self.own_mounts(&self.view().await?);
        mounts.retain(|(mount, it)| self.sees(mount, it));
        Ok(LocalVolumes {
            mounts: mounts.into_iter().map(|(mount, _)| mount).collect(),
            snapshots: self
                .own_snapshots()
                .await?
                .iter()
                .map(|it| self.describe_snapshot(it))
                .collect(),
            unreachable: Vec::new(),
        })
    }

    /// The snapshots on this agent that the caller may see.
    async fn own_snapshots(&self) -> Outcome<Vec<Snapshot>> {
        let (store, sight) = (
            self.window.trash.copies.snapshots.clone(),
            self.api.policy.sight(&self.caller),
        );
        let mut all = on_disk(move || store.list()).await?;
        all.retain(|it| {
            it.owner.users.iter().all(|user| sight.built_in(Some(user)))
                && self
                    .describe_snapshot(it)
                    .snapshot
                    .volumes
                    .iter()
                    .all(|own| sight.covers(&own.name))
        });
        Ok(all)
    }

    fn describe_snapshot(&self, stored: &Snapshot) -> LocalSnapshot {
        let volumes =
            stored
                .paths
                .iter()
                .filter_map(|it| it.split_once(':'))
                .map(|(subject, path)| {
                    let (name, index) = match subject.starts_with('/') {
                        true => (subject.to_owned(), None),
                        false => (stored.owner.service.clone(), stored.owner.index),
                    };
                    SnapshotVolume {
                        name,
                        index,
                        path: path.to_owned(),
                    }
                });
        let snapshot = VolumeSnapshot {
            id: stored.id.clone(),
            volumes: volumes.collect(),
            agent: self.name(),
            available: true,
            taken: stored.taken,
            age_seconds: (shoal_host::clock::calendar().as_seconds() as u64)
                .saturating_sub(stored.taken),
            size_bytes: stored.size_bytes,
            frozen_ms: stored.frozen_ms,
        };
        let (epoch, nonce, transfer) = stored.generation;
        LocalSnapshot {
            order: vec![epoch, nonce, transfer, stored.serial],
            origins: stored.origins.clone(),
            labels: stored.paths.clone(),
            snapshot,
        }
    }

    /// Streams the volumes of a snapshot whose positions the parameter `volumes` lists.
    pub(super) async fn send_snapshot(&self, id: String) -> Outcome {
        let stored = self
            .own_snapshots()
            .await?
            .into_iter()
            .find(|it| it.id == id);
        let stored = stored.ok_or_else(|| {
            problem(
                StatusCode::NOT_FOUND,
                format!("snapshot {id:.200} does not exist"),
                "",
            )
        })?;
        // An agent knows the owner of the first volume only.
        let is_own = |label: &String| label.starts_with('/') || label.starts_with(&stored.series);
        if self.api.policy.restricts(&self.caller) && !stored.paths.iter().all(is_own) {
            let error = format!("snapshot {id} holds the volumes of several instances");
            return Err(problem(
                StatusCode::FORBIDDEN,
                error,
                "restore it as root, or with an admin token",
            ));
        }
        for user in &stored.owner.users {
            allowed(self.caller.may_use_data_of(user))?;
            allowed(self.api.policy.authorize(
                &self.caller,
                Action::Ruled(List::AccessSandboxes),
                Object::Named(user),
            ))?;
        }
        let positions = query(self.parts.uri.query(), "volumes").unwrap_or_default();
        let labels = positions
            .split(',')
            .take(stored.paths.len())
            .map(|it| stored.paths.get(it.parse::<usize>().ok()?).cloned());
        let invalid = || {
            problem(
                StatusCode::BAD_REQUEST,
                "`volumes` must list positions in the snapshot, such as 0,1",
                "",
            )
        };
        let labels = labels.collect::<Option<Vec<_>>>().ok_or_else(invalid)?;
        let slot = Arc::clone(&self.api.downloads).try_acquire_owned();
        let slot =
            slot.map_err(|_| conflict("the agent is sending too many files", "try again"))?;
        let (copies, (pieces, stream)) = (self.window.trash.copies.clone(), mpsc::channel(1));
        spawn_blocking(move || {
            let mut out = BufWriter::with_capacity(
                limits::SNAPSHOT_PIECE_BYTES,
                Outgoing(pieces, Handle::current()),
            );
            let sent = copies
                .snapshots
                .open(&id, &labels)
                .and_then(|it| copies.send_whole(&it, &mut out));
            let _disconnected = sent
                .or_else(|error| shoal_volumes::copy::fail(&mut out, &error.into()))
                .and_then(|()| out.flush());
            drop(slot);
        });
        Ok(reply::whole(StatusCode::OK, "application/octet-stream", "")
            .map(|_| ReplyBody::Stream(stream)))
    }
}
