//! Carries notes and liveness between gossip and an agent, and applies the agent's view of its site.

use std::sync::Arc;

use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::NodeId;
use shoal_api::member::{Member, MemberStatus};
use shoal_gossip_shell::gossip::Gossip;
use shoal_proxy::protocol::Routes;
use shoal_proxy::site::Link;
use shoal_site::View;
use shoal_site::fault::{Fault, Kind};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, watch};

use crate::site::{metrics, routes};

/// Connects an agent of a site until it stops.
pub fn start(window: &AgentHandle, gossip: &Gossip, proxy: Link) {
    if window.info.site().is_none() {
        return;
    }
    let (outgoing, incoming) = (window.notes.subscribe(), gossip.direct());
    let (window, gossip) = (window.clone(), gossip.clone());
    tokio::spawn(async move {
        // This task runs until `outgoing` closes, so that the agent's last note, which announces
        // its restart, is still sent.
        let others = async {
            tokio::join!(
                forward(incoming, |(from, bytes)| window.notes.deliver(from, bytes)),
                report_alive(&window, gossip.watch_members()),
                apply(window.site.clone(), proxy.routes, proxy.reported),
                report_ports(&window, proxy.found),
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
async fn report_alive(window: &AgentHandle, mut members: watch::Receiver<Arc<[Member]>>) {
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

async fn report_ports(window: &AgentHandle, mut found: watch::Receiver<Vec<Fault>>) {
    while found.changed().await.is_ok() {
        let faults = found.borrow_and_update().clone();
        window.notes.set_port_faults(faults).await;
    }
}

/// This member's faults, except those of suspended services and `Kind::Unselected`. Those are
/// intended, and reporting any fault keeps a connection to each master open.
fn own_faults(view: &View) -> Vec<Fault> {
    let own = view
        .members
        .iter()
        .filter(|it| it.node == view.node)
        .flat_map(|it| &it.faults);
    let is_suspended = |id: &str| view.services.iter().any(|it| it.id == id && it.wanted == 0);
    own.filter(|it| it.kind() != Kind::Unselected && !is_suspended(&it.subject))
        .cloned()
        .collect()
}

/// Keeps the published ports, the report to masters and the metrics equal to the view.
async fn apply(
    mut site: watch::Receiver<Option<Arc<View>>>,
    published: watch::Sender<Routes>,
    reported: watch::Sender<Vec<Fault>>,
) {
    loop {
        let view = site.borrow_and_update().clone();
        if let Some(view) = view {
            metrics::export(&view);
            let faults = own_faults(&view);
            metrics::export_faults(&faults);
            reported.send_if_modified(|old| std::mem::replace(old, faults) != *old);
            let new = routes::of(&view);
            published.send_if_modified(|old| std::mem::replace(old, new) != *old);
        }
        if site.changed().await.is_err() {
            return;
        }
    }
}
