//! Carries notes and liveness between gossip and an agent, and applies the agent's view of its site.

use std::sync::Arc;

use shoal_agent_shell::runtime::Window;
use shoal_api::NodeId;
use shoal_api::member::{Member, MemberStatus};
use shoal_gossip_shell::gossip::Gossip;
use shoal_proxy::protocol::Routes;
use shoal_site::View;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, watch};

use crate::site::{metrics, routes};

/// Connects an agent of a site until it stops. `routes` leads to its proxy.
pub fn start(window: &Window, gossip: &Gossip, routes: watch::Sender<Routes>) {
    if window.info.site().is_none() {
        return;
    }
    let (outgoing, incoming) = (window.notes.subscribe(), gossip.direct());
    let (window, gossip) = (window.clone(), gossip.clone());
    tokio::spawn(async move {
        // The agent's last note announces its restart, so only the end of `outgoing` ends this task.
        let others = async {
            tokio::join!(
                forward(incoming, |(from, bytes)| window.notes.deliver(from, bytes)),
                report_alive(&window, gossip.watch_members()),
                apply(window.site.clone(), routes),
            );
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = forward(outgoing, |(to, bytes)| gossip.send_direct(to, bytes)) => {}
            () = others => {}
        }
    });
}

/// Skipped notes need no handling, because members repeat them.
async fn forward<T: Clone>(mut from: broadcast::Receiver<T>, to: impl Fn(T)) {
    loop {
        match from.recv().await {
            Ok(note) => to(note),
            Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return,
        }
    }
}

/// Reports which members of the plan gossip calls alive or suspect.
async fn report_alive(window: &Window, mut members: watch::Receiver<Arc<[Member]>>) {
    let (mut site, mut reported) = (window.site.clone(), Vec::new());
    loop {
        let view = site.borrow_and_update().clone();
        let planned: Vec<NodeId> = view.iter().flat_map(|view| view.plan.nodes()).collect();
        let all = Arc::clone(&members.borrow_and_update());
        let alive = all.iter().filter(|member| {
            matches!(member.status, MemberStatus::Alive | MemberStatus::Suspect)
                && planned.contains(&member.id)
        });
        let alive: Vec<NodeId> = alive.map(|member| member.id).collect();
        if alive != reported {
            reported.clone_from(&alive);
            window.notes.set_alive(alive).await;
        }
        let changed = tokio::select! {
            changed = members.changed() => changed,
            changed = site.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Keeps the published ports and the metrics equal to the view.
async fn apply(mut site: watch::Receiver<Option<Arc<View>>>, published: watch::Sender<Routes>) {
    loop {
        let view = site.borrow_and_update().clone();
        if let Some(view) = view {
            metrics::export(&view);
            let new = routes::of(&view);
            published.send_if_modified(|old| std::mem::replace(old, new) != *old);
        }
        if site.changed().await.is_err() {
            return;
        }
    }
}
