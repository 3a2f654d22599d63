//! The shell's part in a site: passes notes between the agent and gossip, publishes the view, and logs its changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use shoal_agent::Input;
use shoal_agent::image::ImageName;
use shoal_api::NodeId;
use shoal_api::overrides::Refusal;
use shoal_api::task::Assignment;
use shoal_site::{MemberState, View};
use tokio::sync::{broadcast, mpsc, watch};

use crate::limits;

/// Connects an agent's notes to a transport. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Notes {
    outgoing: broadcast::WeakSender<(NodeId, Bytes)>,
    pub(super) events: mpsc::Sender<Input>,
    pub(super) answers: Answers,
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

    /// Gives the agent an operator's request.
    pub async fn request(&self, request: shoal_agent::Manual) {
        let _stopped = self.events.send(Input::Manual(request)).await;
    }

    /// Gives the agent the faults of its published ports.
    pub async fn set_port_faults(&self, faults: Vec<shoal_site::fault::Fault>) {
        let _stopped = self.events.send(Input::PortFaults(faults)).await;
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
    answers: Answers,
}

impl SiteChannels {
    pub fn new() -> SiteChannels {
        SiteChannels {
            outgoing: broadcast::Sender::new(limits::NOTES),
            view: watch::Sender::new(None),
            answers: broadcast::Sender::new(shoal_agent::limits::OVERRIDE_COMMANDS),
        }
    }

    /// The view's receiver and the [`Notes`] for these channels. `events` is the queue of the
    /// agent's inputs.
    pub fn ends(&self, events: mpsc::Sender<Input>) -> (watch::Receiver<Option<Arc<View>>>, Notes) {
        let outgoing = self.outgoing.downgrade();
        let notes = Notes {
            answers: self.answers.clone(),
            outgoing,
            events,
        };
        (self.view.subscribe(), notes)
    }

    /// Answers a local command. Its caller may have timed out.
    pub fn answer(&self, number: u64, result: Result<(), Refusal>) {
        drop(self.answers.send((number, result)));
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
    let tasks = Vec::from_iter(tasks.into_iter().map(|task| &*task.spec));
    let previous = Vec::from_iter(tasks.iter().filter_map(|task| task.rolled_back()));
    let waiting = tasks
        .into_iter()
        .chain(&previous)
        .filter_map(|task| task.image());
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
    for service in &new.services {
        let before = old.services.iter().find(|it| it.id == service.id);
        let state = |it: &shoal_site::ServiceView| it.overridden.as_ref().map(|it| it.state());
        if before.and_then(state) != state(service) {
            let (state, service) = (state(service).unwrap_or("none"), &service.id);
            tracing::info!(site, service, state, "a local override has changed");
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

/// Carries the answer to each local command, with its number.
pub type Answers = broadcast::Sender<(u64, Result<(), Refusal>)>;
