//! The gossip's driver: one UDP socket, its streams, and one task that steps the [`shoal_membership`] machine.
//!
//! What lives here does IO and decides nothing: it hands datagrams and deadlines to the machine,
//! sends what the machine wants sent, resolves the names of seeds, and shows the list of members.
//! What deliberately does not: any rule of the gossip.

mod counts;
mod drive;
pub mod duplicate;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod join_file;
pub mod mdns;
pub mod memory;
mod net;
mod pending_joins;
mod seeds;
mod streams;
mod tags;
mod user_events;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::member::{Member, MemberEvent, Tags};
use shoal_api::{Generation, HostPort, Name, NodeId, Timestamp};
use shoal_membership::{
    AnswerBody, Clocks, Config, ConfigError, Coordinate, EncryptionConfig, EventBody, KeyId,
    Membership, NodeTags, Query, QueryKey, QueryRequest, Stats, TagsError,
};
use thiserror::Error;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::limits;

#[cfg(test)]
mod tests;

pub use net::Socket;
pub use tags::{Given, TagChange, TagRefusal};
pub use user_events::{Notification, QueryUpdate};

/// Why the gossip did not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// The machine refused its configuration.
    #[error(transparent)]
    Config(#[from] ConfigError),
}

/// The gossip of this node is over, so nobody takes the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("gossip has stopped on this node")]
pub struct Ended;

/// A change of the list of members. The list itself is at least as new, see [`Gossip::members`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// What the machine said.
    Member(MemberEvent),
    /// The receiver was too slow, and some changes are missing: read the list.
    Missed,
}

/// Where this node stands in the gossip.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum GossipState {
    /// As it should be.
    #[default]
    Running,
    /// Another living node has its name. While this node is outside it asks again, and gets in
    /// once the holder is gone; that may be its own former self, wiped moments ago, so only a
    /// refusal that lasts longer than a failure takes to be seen is a reason to end. Both are
    /// members if they came at once, or if two clusters met: of those the lower id keeps the name.
    /// It is shown as it is now: a member that was refused before it got in is `Running`.
    NameRefused {
        /// The name.
        name: Name,
        /// Who has it.
        holder: NodeId,
        /// Whether this node is a member all the same, or was one until it lost the others.
        joined: bool,
    },
    /// Over.
    Ended(End),
}

/// How the gossip of this node ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// In good order.
    Left,
    /// Another process runs with this node's identity and this life: this one must end.
    Superseded {
        /// The other's life.
        by: Generation,
    },
    /// Nobody held a handle any more; to the others it looks like a crash.
    Abandoned,
}

/// How the gossip of this node is at the moment.
#[derive(Clone, Debug)]
pub struct LocalStatus {
    /// This node.
    pub me: Member,
    /// Whether another living member is known.
    pub joined: bool,
    /// The living node that has this node's name.
    pub name_holder: Option<NodeId>,
    /// The tags that an operator gave it.
    pub given: Given,
    /// How far it has heard.
    pub clocks: Clocks,
    /// News and broadcasts that wait to be spread.
    pub queued: (usize, usize),
    /// Queries of its own that wait for answers, and those that it may answer.
    pub queries: (usize, usize),
}

#[derive(Debug)]
enum Request {
    Join(Vec<HostPort>),
    Leave,
    SetTags(NodeTags),
    SetLanes(Vec<Arc<str>>),
    ConfigureTags(Tags),
    ChangeTags(TagChange, oneshot::Sender<Result<(), TagRefusal>>),
    LocalStatus(oneshot::Sender<LocalStatus>),
    PublishEvent(EventBody),
    Direct(NodeId, Bytes),
    Ask(QueryRequest, mpsc::Sender<QueryUpdate>),
    Answer(QueryKey, AnswerBody),
    Remove(NodeId, Removal),
    Rtt(NodeId, NodeId, oneshot::Sender<Option<Duration>>),
    Coordinate(NodeId, oneshot::Sender<Option<Coordinate>>),
    Stats(oneshot::Sender<Stats>),
}

/// How a member that failed is taken off the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// It counts as left.
    Leave,
    /// It is forgotten at once.
    Prune,
}

/// The handle of the running gossip. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Gossip {
    id: NodeId,
    requests: mpsc::Sender<Request>,
    members: watch::Receiver<Arc<[Member]>>,
    state: watch::Receiver<GossipState>,
    notifications: broadcast::Sender<Notification>,
    answers: broadcast::Sender<SocketAddr>,
    times: broadcast::Sender<(NodeId, Timestamp)>,
    direct: broadcast::Sender<(NodeId, Bytes)>,
    secrecy: watch::Sender<EncryptionConfig>,
}

/// A started gossip.
#[derive(Debug)]
pub struct Running {
    /// To ask it for something.
    pub gossip: Gossip,
    /// Changes of the list of members, at most [`limits::CHANGES`] waiting.
    pub changes: mpsc::Receiver<Change>,
    /// What nodes ask each other without their users, at most [`limits::INNER_QUERIES`] waiting.
    pub inner: mpsc::Receiver<Query>,
    /// The key that the cluster turned out to seal with, if it was not this node's primary one: whoever keeps
    /// the keys is to make it so.
    pub primary_key: watch::Receiver<Option<KeyId>>,
    /// Ends with the gossip.
    pub task: JoinHandle<End>,
}

/// Starts the gossip on a bound socket, on the current runtime. It ends when it left, when it was
/// superseded, or when all handles are dropped. The tags of `config` are the node's own; those that an
/// operator gave come beside them.
///
/// # Errors
/// [`StartError`]; nothing runs then.
pub fn start(socket: Socket, mut config: Config, given: Given) -> Result<Running, StartError> {
    let tags = tags::TagBook::new(config.tags, given);
    config.tags = tags.advertised();
    let clock = drive::Clock::new();
    let (secrecy, keys) = watch::channel(config.secrecy.clone());
    let id = config.id;
    let machine = Membership::new(config, clock.now())?;
    let (requests, requested) = mpsc::channel(limits::REQUESTS);
    let (changes, changed) = mpsc::channel(limits::CHANGES);
    let first: Arc<[Member]> = machine.members().cloned().collect();
    let (show_members, members) = watch::channel(first);
    let (show_state, state) = watch::channel(GossipState::Running);
    let notifications = user_events::notifications();
    let answers = broadcast::channel(limits::ANSWERS).0;
    let times = broadcast::channel(limits::TIMES).0;
    let direct = broadcast::channel(limits::DIRECT).0;
    let (inner, asked) = mpsc::channel(limits::INNER_QUERIES);
    let (show_key, primary_key) = watch::channel(None);
    let drive = drive::Drive::new(
        machine,
        clock,
        socket,
        requested,
        keys,
        drive::Publishers {
            changes,
            members: show_members,
            state: show_state,
            notifications: notifications.clone(),
            answers: answers.clone(),
            inner,
            primary_key: show_key,
            times: times.clone(),
            direct: direct.clone(),
        },
        tags,
    );
    Ok(Running {
        gossip: Gossip {
            id,
            requests,
            members,
            state,
            notifications,
            answers,
            times,
            direct,
            secrecy,
        },
        changes: changed,
        inner: asked,
        primary_key,
        task: tokio::spawn(drive.run()),
    })
}

/// Binds the gossip's address, UDP and TCP.
///
/// # Errors
/// What the kernel says.
pub fn bind(address: SocketAddr) -> io::Result<Socket> {
    Socket::bind(address)
}

impl Gossip {
    /// All members, this node and the gone ones too, by node id.
    pub fn members(&self) -> Arc<[Member]> {
        Arc::clone(&self.members.borrow())
    }

    /// The list of members, to wait for a change of it.
    pub fn watch_members(&self) -> watch::Receiver<Arc<[Member]>> {
        self.members.clone()
    }

    /// Where this node stands, to wait for a change of it.
    pub fn watch_state(&self) -> watch::Receiver<GossipState> {
        self.state.clone()
    }

    /// Joins through any of these, and keeps trying. Names are resolved until they can be.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn join(&self, seeds: Vec<HostPort>) -> Result<(), Ended> {
        self.request(Request::Join(seeds)).await
    }

    /// The addresses of those to join through that answer from here on, each once for each time that it
    /// was given; at most [`limits::ANSWERS`] waiting.
    pub fn answers(&self) -> broadcast::Receiver<SocketAddr> {
        self.answers.subscribe()
    }

    /// Leaves in good order and waits until that is done, about two seconds at most.
    pub async fn leave(&self) {
        if self.request(Request::Leave).await.is_ok() {
            self.over().await;
        }
    }

    /// Tells other tags about this node; those that an operator gave it stay.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn set_tags(&self, tags: NodeTags) -> Result<(), Ended> {
        self.request(Request::SetTags(tags)).await
    }

    /// Announces the lanes of this node's agent in a tag.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn set_lanes(&self, names: Vec<Arc<str>>) -> Result<(), Ended> {
        self.request(Request::SetLanes(names)).await
    }

    /// The round trip time between two members by their coordinates, if both are known.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn rtt(&self, a: NodeId, b: NodeId) -> Result<Option<Duration>, Ended> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::Rtt(a, b, answer)).await?;
        answered.await.map_err(|_| Ended)
    }

    /// The network coordinate of a member, if it is known.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn coordinate(&self, node: NodeId) -> Result<Option<Coordinate>, Ended> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::Coordinate(node, answer)).await?;
        answered.await.map_err(|_| Ended)
    }

    /// Changes the tags that an operator gave this node; its own stay.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over; within, [`TagRefusal`], and nothing changed.
    pub async fn change_tags(&self, change: TagChange) -> Result<Result<(), TagRefusal>, Ended> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::ChangeTags(change, answer)).await?;
        answered.await.map_err(|_| Ended)
    }

    /// Takes the tags that the configuration says. What an operator changed stays for those keys of which
    /// it says what it said before.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn configure_tags(&self, tags: Tags) -> Result<(), Ended> {
        self.request(Request::ConfigureTags(tags)).await
    }

    /// Whether these fit beside the node's own tags.
    ///
    /// # Errors
    /// Which bound they break together.
    pub fn check_tags(&self, given: Tags) -> Result<(), TagsError> {
        let mut own = self.me().tags;
        own.retain(|key, _| crate::tags::OWN.contains(&&**key));
        tags::merge(&NodeTags::new(own)?, given).map(drop)
    }

    /// How the gossip of this node is.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn local_status(&self) -> Result<LocalStatus, Ended> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::LocalStatus(answer)).await?;
        answered.await.map_err(|_| Ended)
    }

    /// Tells all members an event.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn publish_event(&self, event: EventBody) -> Result<(), Ended> {
        self.request(Request::PublishEvent(event)).await
    }

    /// Asks members. What comes back waits in the channel, at most [`limits::REPLIES`]; dropping
    /// it is how to stop listening.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn ask(&self, query: QueryRequest) -> Result<mpsc::Receiver<QueryUpdate>, Ended> {
        let (asker, replies) = mpsc::channel(limits::REPLIES);
        self.request(Request::Ask(query, asker)).await?;
        Ok(replies)
    }

    /// Answers a query that was heard as [`Notification::Query`]; only the first answer counts.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn answer(&self, query: QueryKey, body: AnswerBody) -> Result<(), Ended> {
        self.request(Request::Answer(query, body)).await
    }

    /// Takes a member that failed off the list, everywhere. Nothing happens to one that lives.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn remove(&self, node: NodeId, how: Removal) -> Result<(), Ended> {
        self.request(Request::Remove(node, how)).await
    }

    /// This node, as it sees itself.
    pub fn me(&self) -> Member {
        let members = self.members.borrow();
        let me = members.iter().find(|member| member.id == self.id);
        me.expect("the list has this node").clone()
    }

    /// Waits for the end of the gossip.
    pub async fn over(&self) {
        let mut state = self.watch_state();
        // An error means that the gossip is over, which is what is waited for.
        drop(
            state
                .wait_for(|state| matches!(state, GossipState::Ended(_)))
                .await,
        );
    }

    /// What happens from here on, at most [`limits::NOTIFICATIONS`] waiting.
    pub fn notifications(&self) -> broadcast::Receiver<Notification> {
        self.notifications.subscribe()
    }

    /// What the clocks of other members say from here on, each as it is heard; at most [`limits::TIMES`] waiting.
    pub fn times(&self) -> broadcast::Receiver<(NodeId, Timestamp)> {
        self.times.subscribe()
    }

    /// Sends one datagram to a member, even a failed one. Delivery is not guaranteed: it is dropped if the member is
    /// unknown, the request queue is full, or it exceeds [`shoal_membership::limits::DIRECT_BYTES`].
    pub fn send_direct(&self, to: NodeId, bytes: Bytes) {
        let _dropped = self.requests.try_send(Request::Direct(to, bytes));
    }

    /// The direct datagrams that arrive from now on, with their senders; at most [`limits::DIRECT`] waiting.
    pub fn direct(&self) -> broadcast::Receiver<(NodeId, Bytes)> {
        self.direct.subscribe()
    }

    /// Seals and opens with these keys from soon on; the newest ones win.
    pub fn set_secrecy(&self, secrecy: EncryptionConfig) {
        self.secrecy.send_replace(secrecy);
    }

    /// The machine's counters.
    ///
    /// # Errors
    /// [`Ended`] if the gossip is over.
    pub async fn stats(&self) -> Result<Stats, Ended> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::Stats(answer)).await?;
        answered.await.map_err(|_| Ended)
    }

    async fn request(&self, request: Request) -> Result<(), Ended> {
        self.requests.send(request).await.map_err(|_| Ended)
    }
}
