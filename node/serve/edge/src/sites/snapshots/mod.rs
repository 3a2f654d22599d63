//! The scheduled snapshots that a site takes without masters. `docs/internals/volume-copies.md` has the design.

mod call;
mod holder;
mod owner;
mod retention;
mod timing;

use std::sync::Arc;

use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::site_volumes::VolumeGroup;
use shoal_serve_core::state::Api;
use tokio::task::JoinHandle;

pub use self::holder::answer;
use self::owner::Owner;

/// Keeps the schedules of an agent's volumes until the agent stops, if it has a site.
pub fn start(api: &Arc<Api>, window: &AgentHandle) {
    if window.info.site().is_some() {
        tokio::spawn(supervise(Arc::clone(api), window.clone()));
    }
}

/// Runs one task for each scheduled group, and replaces it when the group changes.
async fn supervise(api: Arc<Api>, window: AgentHandle) {
    let (mut site, mut status) = (window.site.clone(), window.status.clone());
    let mut running: Vec<(VolumeGroup, JoinHandle<()>)> = Vec::new();
    loop {
        reconcile(&api, &window, &mut running);
        let changed = tokio::select! {
            changed = site.changed() => changed,
            changed = status.changed() => changed,
        };
        if changed.is_err() {
            break;
        }
    }
    for (_, task) in running {
        task.abort();
    }
}

fn reconcile(
    api: &Arc<Api>,
    window: &AgentHandle,
    running: &mut Vec<(VolumeGroup, JoinHandle<()>)>,
) {
    let view = window.site.borrow().clone();
    let is_connected = window.status.borrow().connected;
    let wanted = Vec::from_iter(view.iter().flat_map(|it| &it.volumes).filter(|it| {
        let is_moving = it.moving.is_some() && is_connected;
        it.every_ms > 0 && it.owner() == Some(window.info.node) && !is_moving
    }));
    running.retain(|(group, task)| {
        let stays = wanted.contains(&group);
        if !stays {
            task.abort();
            window.trash.inventory.set_failure(series(group), None);
        }
        stays
    });
    for group in wanted {
        if running.iter().all(|(known, _)| known != group)
            && let Some(owner) = Owner::new(api, window, group)
        {
            running.push((group.clone(), tokio::spawn(owner.run())));
        }
    }
}

fn series(group: &VolumeGroup) -> &str {
    group
        .generations
        .first()
        .map_or("", |it| it.subject.as_str())
}
