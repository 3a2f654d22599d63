//! The shell's part in a site: passes notes between the agent and gossip, publishes the view, and logs its changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use shoal_agent::Input;
use shoal_agent::image::ImageName;
use shoal_api::NodeId;
use shoal_api::task::Assignment;
use shoal_site::{MemberState, View};
use tokio::sync::{broadcast, mpsc, watch};

use crate::limits;

/// Connects an agent's notes to a transport. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Notes {
    outgoing: broadcast::WeakSender<(NodeId, Bytes)>,
    events: mpsc::Sender<Input>,
}

impl Notes {
    /// The datagrams that the agent sends from now on, each with its receiver. When the agent stops, the channel closes
    /// after a last note that announces the restart.
    pub fn subscribe(&self) -> broadcast::Receiver<(NodeId, Bytes)> {
        let sender = self.outgoing.upgrade();
        sender.map_or_else(|| broadcast::channel(1).1, |sender| sender.subscribe())
    }

    /// Gives the agent a datagram. It is dropped if the agent's queue is full.
    pub fn deliver(&self, from: NodeId, bytes: Bytes) {
        drop(self.events.try_send(Input::Note { from, bytes }));
    }

    /// Gives the agent the nodes that gossip calls alive or suspect.
    pub async fn set_alive(&self, nodes: Vec<NodeId>) {
        let _stopped = self.events.send(Input::Alive(nodes)).await;
    }
}

/// The agent loop's end of [`Notes`] and of the view.
#[derive(Debug)]
pub struct SiteChannels {
    outgoing: broadcast::Sender<(NodeId, Bytes)>,
    view: watch::Sender<Option<Arc<View>>>,
}

impl SiteChannels {
    pub fn new() -> SiteChannels {
        SiteChannels {
            outgoing: broadcast::Sender::new(limits::NOTES),
            view: watch::Sender::new(None),
        }
    }

    /// The other ends. `events` is the queue of the agent's inputs.
    pub fn ends(&self, events: mpsc::Sender<Input>) -> (watch::Receiver<Option<Arc<View>>>, Notes) {
        let outgoing = self.outgoing.downgrade();
        (self.view.subscribe(), Notes { outgoing, events })
    }

    /// Sends a datagram. It is lost if no transport has subscribed.
    pub fn send(&self, to: NodeId, bytes: Bytes) {
        drop(self.outgoing.send((to, bytes)));
    }

    /// Publishes the agent's view if it has changed.
    pub fn publish(&self, view: Option<Arc<View>>) {
        let Some(view) = view else { return };
        self.view.send_if_modified(|known| {
            match known {
                Some(old) if Arc::ptr_eq(old, &view) => return false,
                Some(old) => log_changes(old, &view),
                None => {}
            }
            *known = Some(view);
            true
        });
    }
}

/// The full names of the images that are never collected: those of the site's plan, and those of `tasks`.
pub fn kept_images<'a>(
    view: Option<&'a View>,
    tasks: impl IntoIterator<Item = &'a Assignment>,
) -> BTreeSet<String> {
    let planned = view.into_iter().flat_map(|view| &view.plan.images);
    let waiting = tasks.into_iter().filter_map(|task| task.spec.image());
    let names = (planned.map(String::as_str)).chain(waiting.map(|image| &*image.name));
    let names = names.filter_map(|name| ImageName::parse(name).ok());
    names.map(|name| name.to_string()).collect()
}

fn log_changes(old: &View, new: &View) {
    let site = &new.plan.site;
    let is_down = |view: &View, node: NodeId| {
        let mut members = view.members.iter();
        members.any(|member| member.node == node && member.state == MemberState::Down)
    };
    // In a site without work, a member's state repeats what gossip has logged.
    for member in new.members.iter().filter(|_| !new.services.is_empty()) {
        let name = &member.name;
        if member.state == MemberState::Down && !is_down(old, member.node) {
            tracing::warn!(site, member = name, "a member of the site is down");
        } else if member.state == MemberState::Up && is_down(old, member.node) {
            tracing::info!(site, member = name, "a member of the site is back");
        }
    }
    let serving = |view: &View| -> BTreeSet<String> {
        let all = view.services.iter().flat_map(|service| &service.processes);
        let own = all.filter(|one| one.node == view.node && one.is_standby);
        let own = own.filter(|one| one.state.is_active());
        own.map(|one| one.task.clone()).collect()
    };
    for task in serving(old).difference(&serving(new)) {
        tracing::info!(site, task, "a standby stops serving");
    }
}
