//! The gossip driver: a UDP socket, TCP streams, and a task that steps the [`shoal_membership`]
//! state machine.
//!
//! The driver only performs IO. It passes datagrams and deadlines to the state machine, sends its
//! output, resolves seed names and publishes the member list. The protocol's rules are in the state
//! machine.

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

/// Why gossip did not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// The state machine rejected its configuration.
    #[error(transparent)]
    Config(#[from] ConfigError),
}

/// Gossip has stopped on this node, so the request was not handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("gossip has stopped on this node")]
pub struct Ended;

/// A change of the member list. [`Gossip::members`] already reflects it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// An event from the state machine.
    Member(MemberEvent),
    /// The receiver was too slow and changes were dropped. It must read the list again.
    Missed,
}

/// The state of this node's gossip.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum GossipState {
    /// Gossip runs normally.
    #[default]
    Running,
    /// Another live node has this node's name.
    ///
    /// A node that has not joined keeps retrying, and joins once the holder is gone. The holder may
    /// be its own previous identity, from before a wipe. A refusal is therefore fatal only if it
    /// outlasts failure detection.
    ///
    /// Both nodes can be members if they joined simultaneously, or if two clusters merged. The
    /// lower id then keeps the name. The state is not sticky: a node that was refused and later
    /// joined is `Running`.
    NameRefused {
        /// The contested name.
        name: Name,
        /// The node that holds the name.
        holder: NodeId,
        /// Whether this node has joined despite the name conflict: its member list has another
        /// entry, even if that member has since failed.
        joined: bool,
    },
    /// Gossip has stopped.
    Ended(End),
}

/// Why gossip stopped on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The node left gracefully.
    Left,
    /// Another process runs with this node's id and has superseded it. This process must exit.
    Superseded {
        /// The other process's generation.
        by: Generation,
    },
    /// All handles were dropped. To other members this looks like a crash.
    Abandoned,
}

/// A snapshot of this node's gossip status.
#[derive(Clone, Debug)]
pub struct LocalStatus {
    /// This node.
    pub me: Member,
    /// Whether another live member is known.
    pub joined: bool,
    /// Another live node that has this node's name.
    pub name_holder: Option<NodeId>,
    /// The tags that an operator has set.
    pub given: Given,
    /// The Lamport clocks of events and queries.
    pub clocks: Clocks,
    /// The numbers of notices and of broadcasts that are queued for dissemination.
    pub queued: (usize, usize),
    /// The numbers of open queries that this node has sent, and that it may answer.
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

/// How a failed member is removed from the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// The member is marked as having left.
    Leave,
    /// The member is deleted immediately.
    Prune,
}

/// A handle to the gossip driver. Cheap to clone.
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

/// The handles and channels of a started gossip driver.
#[derive(Debug)]
pub struct Running {
    /// The handle for requests.
    pub gossip: Gossip,
    /// Changes of the member list. Up to [`limits::CHANGES`] are queued.
    pub changes: mpsc::Receiver<Change>,
    /// Internal queries from other nodes. Up to [`limits::INNER_QUERIES`] are queued.
    pub inner: mpsc::Receiver<Query>,
    /// The key with which the cluster encrypts, if it differs from this node's primary key. The
    /// keyring's owner should make it the primary key.
    pub primary_key: watch::Receiver<Option<KeyId>>,
    /// The driver's task, which finishes when gossip stops.
    pub task: JoinHandle<End>,
}

/// Starts gossip on a bound socket, on the current runtime. It stops when the node leaves or is
/// superseded, or when all handles are dropped. `config` holds the built-in tags, and `given` the
/// operator's.
///
/// # Errors
/// [`StartError`] if the configuration is invalid. No task is started.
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

/// Binds the gossip address for UDP and TCP.
///
/// # Errors
/// Either socket cannot be bound.
pub fn bind(address: SocketAddr) -> io::Result<Socket> {
    Socket::bind(address)
}

impl Gossip {
    /// All members, sorted by node id, including this node and those that failed or left.
    pub fn members(&self) -> Arc<[Member]> {
        Arc::clone(&self.members.borrow())
    }

    /// Subscribes to the member list.
    pub fn watch_members(&self) -> watch::Receiver<Arc<[Member]>> {
        self.members.clone()
    }

    /// Subscribes to the state of this node's gossip.
    pub fn watch_state(&self) -> watch::Receiver<GossipState> {
        self.state.clone()
    }

    /// Joins through any of these seeds. Joins and DNS lookups are retried until they succeed.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn join(&self, seeds: Vec<HostPort>) -> Result<(), Ended> {
        self.request(Request::Join(seeds)).await
    }

    /// Subscribes to the addresses of seeds that respond. A seed is reported once for each time
    /// that it was passed to [`Gossip::join`]. Up to [`limits::ANSWERS`] are queued.
    pub fn answers(&self) -> broadcast::Receiver<SocketAddr> {
        self.answers.subscribe()
    }

    /// Leaves gracefully and waits for completion, which takes at most about two seconds.
    pub async fn leave(&self) {
        if self.request(Request::Leave).await.is_ok() {
            self.over().await;
        }
    }

    /// Replaces this node's built-in tags. The operator's tags are kept.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn set_tags(&self, tags: NodeTags) -> Result<(), Ended> {
        self.request(Request::SetTags(tags)).await
    }

    /// Announces the lanes of this node's agent in a tag.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn set_lanes(&self, names: Vec<Arc<str>>) -> Result<(), Ended> {
        self.request(Request::SetLanes(names)).await
    }

    /// The round trip time between two members by their coordinates, if both are known.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn rtt(&self, a: NodeId, b: NodeId) -> Result<Option<Duration>, Ended> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::Rtt(a, b, answer)).await?;
        answered.await.map_err(|_| Ended)
    }

    /// The network coordinate of a member, if it is known.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn coordinate(&self, node: NodeId) -> Result<Option<Coordinate>, Ended> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::Coordinate(node, answer)).await?;
        answered.await.map_err(|_| Ended)
    }

    /// Changes the operator's tags of this node. The built-in tags are kept.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped. The inner [`TagRefusal`] means that nothing changed.
    pub async fn change_tags(&self, change: TagChange) -> Result<Result<(), TagRefusal>, Ended> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::ChangeTags(change, answer)).await?;
        answered.await.map_err(|_| Ended)
    }

    /// Applies the tags from the configuration. An operator's change to a key is kept unless the
    /// configured value of that key has changed.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn configure_tags(&self, tags: Tags) -> Result<(), Ended> {
        self.request(Request::ConfigureTags(tags)).await
    }

    /// Checks that these tags fit together with the node's built-in tags.
    ///
    /// # Errors
    /// The combined tags exceed a limit.
    pub fn check_tags(&self, given: Tags) -> Result<(), TagsError> {
        let mut own = self.me().tags;
        own.retain(|key, _| crate::tags::OWN.contains(&&**key));
        tags::merge(&NodeTags::new(own)?, given).map(drop)
    }

    /// Returns the current gossip status of this node.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn local_status(&self) -> Result<LocalStatus, Ended> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::LocalStatus(answer)).await?;
        answered.await.map_err(|_| Ended)
    }

    /// Broadcasts a user event to all members.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn publish_event(&self, event: EventBody) -> Result<(), Ended> {
        self.request(Request::PublishEvent(event)).await
    }

    /// Sends a query to members. The returned channel queues up to [`limits::REPLIES`] replies.
    /// Drop it to ignore further ones.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn ask(&self, query: QueryRequest) -> Result<mpsc::Receiver<QueryUpdate>, Ended> {
        let (asker, replies) = mpsc::channel(limits::REPLIES);
        self.request(Request::Ask(query, asker)).await?;
        Ok(replies)
    }

    /// Answers a query that arrived as [`Notification::Query`]. Only the first answer counts.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn answer(&self, query: QueryKey, body: AnswerBody) -> Result<(), Ended> {
        self.request(Request::Answer(query, body)).await
    }

    /// Removes a failed member from the list on all nodes. It has no effect on a live member.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn remove(&self, node: NodeId, how: Removal) -> Result<(), Ended> {
        self.request(Request::Remove(node, how)).await
    }

    /// This node's own entry in the member list.
    pub fn me(&self) -> Member {
        let members = self.members.borrow();
        let me = members.iter().find(|member| member.id == self.id);
        me.expect("the list has this node").clone()
    }

    /// Waits until gossip has stopped.
    pub async fn over(&self) {
        let mut state = self.watch_state();
        // An error also means that gossip has stopped.
        drop(
            state
                .wait_for(|state| matches!(state, GossipState::Ended(_)))
                .await,
        );
    }

    /// Subscribes to member events, user events and queries. Up to [`limits::NOTIFICATIONS`] are
    /// queued.
    pub fn notifications(&self) -> broadcast::Receiver<Notification> {
        self.notifications.subscribe()
    }

    /// Subscribes to the wall-clock readings of other members. Up to [`limits::TIMES`] are queued.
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

    /// Replaces the encryption keys and policy asynchronously. The latest call wins.
    pub fn set_secrecy(&self, secrecy: EncryptionConfig) {
        self.secrecy.send_replace(secrecy);
    }

    /// The state machine's counters.
    ///
    /// # Errors
    /// [`Ended`] if gossip has stopped.
    pub async fn stats(&self) -> Result<Stats, Ended> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::Stats(answer)).await?;
        answered.await.map_err(|_| Ended)
    }

    async fn request(&self, request: Request) -> Result<(), Ended> {
        self.requests.send(request).await.map_err(|_| Ended)
    }
}
