//! The driver's task. It feeds datagrams, requests and deadlines to the state machine, sends its
//! datagrams and publishes its changes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::member::{Member, MemberEvent};
use shoal_api::{Instant, NodeId, Timestamp};
use shoal_membership::{EncryptionConfig, Input, KeyId, Membership, Output, Query};
use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::sleep_until;
use tracing::{debug, info, warn};

use super::counts::Counts;
use super::net::Socket;
use super::pending_joins::PendingJoins;
use super::seeds::Resolving;
use super::streams::{StreamEvent, Streams};
use super::tags::TagBook;
use super::user_events::Waiting;
use super::{Change, End, GossipState, LocalStatus, Notification, Removal, Request};
use crate::limits;

/// The state machine's clock: nanoseconds since the driver was created.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock(tokio::time::Instant);

impl Clock {
    pub fn new() -> Clock {
        Clock(tokio::time::Instant::now())
    }

    pub fn now(self) -> Instant {
        Instant::ZERO + self.0.elapsed()
    }

    fn at(self, instant: Instant) -> tokio::time::Instant {
        self.0 + Duration::from_nanos(instant.as_nanos())
    }
}

/// The channels on which the driver publishes state and events.
pub(super) struct Publishers {
    pub changes: mpsc::Sender<Change>,
    pub members: watch::Sender<Arc<[Member]>>,
    pub state: watch::Sender<GossipState>,
    pub notifications: broadcast::Sender<Notification>,
    pub answers: broadcast::Sender<SocketAddr>,
    pub inner: mpsc::Sender<Query>,
    pub primary_key: watch::Sender<Option<KeyId>>,
    pub times: broadcast::Sender<(NodeId, Timestamp)>,
    pub direct: broadcast::Sender<(NodeId, Bytes)>,
}

pub(super) struct Drive {
    machine: Membership,
    clock: Clock,
    socket: Socket,
    requests: mpsc::Receiver<Request>,
    secrecy: watch::Receiver<EncryptionConfig>,
    resolving: Resolving,
    waiting: Waiting,
    streams: Streams,
    tags: TagBook,
    publishers: Publishers,
    counts: Counts,
    counted: Instant,
    /// The number of unanswered join attempts at the time of the last warning.
    logged_join_attempts: u32,
    pending_joins: PendingJoins,
    /// Events from the state machine that are not yet published. Drained after each batch.
    events: Vec<MemberEvent>,
    /// Whether changes were dropped since the last [`Change::Missed`] was sent.
    missed: bool,
    end: Option<End>,
}

impl Drive {
    pub fn new(
        machine: Membership,
        clock: Clock,
        mut socket: Socket,
        requests: mpsc::Receiver<Request>,
        secrecy: watch::Receiver<EncryptionConfig>,
        publishers: Publishers,
        tags: TagBook,
    ) -> Drive {
        let counts = Counts::new();
        counts.members(&publishers.members.borrow());
        Drive {
            machine,
            clock,
            streams: Streams::new(socket.take_listener()),
            socket,
            requests,
            secrecy,
            resolving: Resolving::default(),
            waiting: Waiting::default(),
            tags,
            publishers,
            counts,
            counted: Instant::ZERO,
            logged_join_attempts: 0,
            pending_joins: PendingJoins::default(),
            events: Vec::new(),
            missed: false,
            end: None,
        }
    }

    /// Runs until gossip stops. Datagrams are handled before deadlines, because they may refute a
    /// suspicion that is about to expire. Batches are bounded, so neither starves.
    pub async fn run(mut self) -> End {
        self.step(Input::Calendar(shoal_host::clock::calendar()));
        loop {
            self.receive();
            self.take_requests();
            self.wake();
            self.publish();
            if let Some(end) = self.end {
                self.counts.machine(&self.machine);
                self.publishers.state.send_replace(GossipState::Ended(end));
                return end;
            }
            self.wait().await;
        }
    }

    async fn wait(&mut self) {
        let deadline = self.machine.next_deadline();
        let wake = self
            .clock
            .at(deadline.unwrap_or(self.clock.now() + limits::COUNT));
        let wake = (self.pending_joins.due()).map_or(wake, |due| due.min(wake));
        tokio::select! {
            biased;
            readable = self.socket.readable() => {
                if let Err(error) = readable {
                    warn!(%error, "cannot poll the gossip socket");
                }
            }
            request = self.requests.recv() => match request {
                Some(request) => self.take(request),
                None => self.end = Some(End::Abandoned),
            },
            happened = self.streams.next() => self.take_stream(happened),
            Ok(()) = self.secrecy.changed() => {
                let secrecy = self.secrecy.borrow_and_update().clone();
                self.step(Input::SetSecrecy(secrecy));
            }
            seeds = self.resolving.next() => self.step(Input::Join { seeds }),
            () = sleep_until(wake) => {}
        }
    }

    fn receive(&mut self) {
        for _ in 0..limits::BATCH {
            match self.socket.receive() {
                Ok(Some((from, bytes))) => self.step(Input::Datagram { from, bytes }),
                Ok(None) => return,
                Err(error) => {
                    debug!(%error, "cannot read a datagram");
                    return;
                }
            }
        }
    }

    fn take_stream(&mut self, happened: StreamEvent) {
        self.step(match happened {
            StreamEvent::Frame {
                stream,
                from,
                bytes,
            } => Input::Frame {
                stream,
                from,
                bytes,
            },
            StreamEvent::Closed { stream, fault } => {
                if let Some(fault) = fault {
                    self.counts.fault(fault);
                }
                Input::Closed { stream }
            }
        });
    }

    fn take_requests(&mut self) {
        for _ in 0..limits::BATCH {
            match self.requests.try_recv() {
                Ok(request) => self.take(request),
                Err(_) => return,
            }
        }
    }

    fn take(&mut self, request: Request) {
        match request {
            Request::Join(seeds) => {
                let seeds = self.resolving.take(seeds);
                self.step(Input::Join { seeds });
            }
            Request::Leave => self.step(Input::Leave),
            Request::SetTags(own) => {
                // The operator's tags are omitted if they do not fit with the new built-in tags.
                let tags = self.tags.set_own(own);
                self.step(Input::SetTags(tags));
            }
            Request::SetLanes(names) => {
                let tags = self.tags.set_lanes(&names);
                self.step(Input::SetTags(tags));
            }
            Request::ConfigureTags(tags) => {
                let tags = self.tags.configure(tags);
                self.step(Input::SetTags(tags));
            }
            Request::ChangeTags(change, answer) => {
                let changed = self.tags.change(change);
                let told = changed.map(|tags| self.step(Input::SetTags(tags)));
                drop(answer.send(told));
            }
            Request::LocalStatus(answer) => drop(answer.send(self.local_status())),
            Request::PublishEvent(event) => self.step(Input::PublishEvent(event)),
            Request::Direct(to, bytes) => self.step(Input::Direct { to, bytes }),
            Request::Ask(request, asker) => {
                let token = self.waiting.add(asker);
                self.step(Input::Ask { token, request });
            }
            Request::Answer(query, body) => self.step(Input::Answer { query, body }),
            Request::Remove(node, how) => {
                let prune = how == Removal::Prune;
                self.step(Input::Remove { node, prune });
            }
            Request::Coordinate(node, answer) => {
                _ = answer.send(self.machine.coordinate(node).cloned())
            }
            Request::Rtt(a, b, answer) => drop(answer.send(self.machine.rtt(a, b))),
            // The caller may have stopped waiting.
            Request::Stats(answer) => drop(answer.send(self.machine.stats().clone())),
        }
    }

    fn local_status(&self) -> LocalStatus {
        LocalStatus {
            me: self.machine.me().clone(),
            joined: self.machine.is_joined(),
            name_holder: self.machine.name_holder(),
            given: self.tags.given().clone(),
            clocks: self.machine.clocks(),
            queued: self.machine.queued(),
            queries: self.machine.queries_open(),
        }
    }

    fn wake(&mut self) {
        let now = self.clock.now();
        if self.machine.next_deadline().is_some_and(|at| at <= now) {
            self.step(Input::Wake);
        }
    }

    fn step(&mut self, input: Input) {
        self.machine.step(self.clock.now(), input);
        while let Some(output) = self.machine.poll_output() {
            self.execute(output);
        }
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Datagram { to, bytes } => {
                if let Err(error) = self.socket.send(to, &bytes) {
                    self.counts.unsent();
                    debug!(%to, %error, "cannot send a datagram");
                }
            }
            Output::Open { stream, to } => self.streams.open(stream, to),
            Output::Frame { stream, bytes } => self.streams.send(stream, bytes),
            Output::Close { stream } => self.streams.close(stream),
            Output::Event(event) => self.events.push(event),
            Output::Time { node, time } => {
                let _nobody = self.publishers.times.send((node, time));
            }
            Output::Direct { from, bytes } => drop(self.publishers.direct.send((from, bytes))),
            Output::UserEvent(event) => {
                debug!(name = %event.name, ltime = %event.ltime, "user event");
                self.notify(Notification::Event(event));
            }
            Output::Query(query) if query.name.is_internal() => {
                // If the query is dropped, its sender sees no response and retries.
                if let Err(error) = self.publishers.inner.try_send(query) {
                    debug!(%error, "cannot answer a query");
                }
            }
            Output::Query(query) => self.notify(Notification::Query(query)),
            Output::Reply { token, reply } => {
                if !self.waiting.reply(token, reply) {
                    self.counts.reply_missed();
                }
            }
            Output::QueryEnded { token, end } => self.waiting.end(token, end),
            Output::PrimaryKeyChanged { key } => {
                info!(%key, "switched to the primary gossip key that the cluster uses");
                self.publishers.primary_key.send_replace(Some(key));
            }
            Output::SeedAnswered { seed } => {
                let _nobody = self.publishers.answers.send(seed);
            }
            Output::NameRefused { name, holder } => {
                warn!(%name, %holder, "another live node has this name");
            }
            Output::Superseded { by } => {
                warn!(%by, "another process runs as this node");
                self.end = Some(End::Superseded { by });
            }
            Output::Left => {
                info!("left the gossip pool");
                self.end = Some(End::Left);
            }
        }
    }

    /// Publishes changes. The member list goes first, so that it is current when a subscriber
    /// receives an event.
    fn publish(&mut self) {
        if !self.events.is_empty() {
            let members: Arc<[Member]> = self.machine.members().cloned().collect();
            self.counts.members(&members);
            self.publishers.members.send_replace(members);
            let now = tokio::time::Instant::now();
            for event in std::mem::take(&mut self.events) {
                log(&event);
                let told = self.pending_joins.take(event.clone(), now);
                self.notify_member_events(told);
                self.pass(event);
            }
        }
        self.publish_name_conflict();
        let late = self.pending_joins.late(tokio::time::Instant::now());
        self.notify_member_events(late);
        let now = self.clock.now();
        if now.since(self.counted) >= limits::COUNT {
            self.counted = now;
            self.step(Input::Calendar(shoal_host::clock::calendar()));
            self.counts.machine(&self.machine);
            self.warn_about_seeds();
            self.resolving.renew(&self.publishers.members.borrow());
        }
    }

    /// Publishes whether another node currently holds this node's name.
    fn publish_name_conflict(&self) {
        let refused = self.machine.name_lost_to().and_then(|holder| {
            Some(GossipState::NameRefused {
                name: self.machine.me().name.clone()?,
                holder,
                joined: self.machine.members().nth(1).is_some(),
            })
        });
        let state = refused.unwrap_or_default();
        self.publishers.state.send_if_modified(|current| {
            let changed = *current != state;
            *current = state;
            changed
        });
    }

    /// Warns that no seed responds, with exponential backoff.
    fn warn_about_seeds(&mut self) {
        let Some((times, seeds)) = self.machine.silent_seeds() else {
            self.logged_join_attempts = 0;
            return;
        };
        if times >= limits::UNANSWERED_JOINS.max(self.logged_join_attempts.saturating_mul(2)) {
            self.logged_join_attempts = times;
            if let Some(key) = self.machine.foreign_key() {
                warn!(
                    ?seeds, times, %key,
                    "no join address answers, and other nodes use a gossip key that this node lacks: if the key was \
                     rotated while this node was offline, install it with `shoal keyring install < FILE`. A node \
                     with `tls` receives it from a master instead"
                );
                return;
            }
            warn!(
                ?seeds,
                times,
                "no join address answers: check that those nodes are running, that their gossip port is reachable \
                 over UDP or TCP, and that they use the same `cluster` and gossip key. If the key was rotated while \
                 this node was offline, install it with `shoal keyring install < FILE`. A node with `tls` receives \
                 it from a master instead"
            );
        }
    }

    /// Broadcasts membership events to the subscribers.
    fn notify_member_events(&self, events: Vec<MemberEvent>) {
        for event in events {
            self.notify(Notification::Member(event));
        }
    }

    /// Broadcasts to the subscribers, if there are any.
    fn notify(&self, notification: Notification) {
        let _nobody = self.publishers.notifications.send(notification);
    }

    fn pass(&mut self, event: MemberEvent) {
        if self.missed && self.publishers.changes.try_send(Change::Missed).is_ok() {
            self.missed = false;
        }
        // A closed channel does not count as a missed change.
        if let Err(mpsc::error::TrySendError::Full(_)) =
            self.publishers.changes.try_send(Change::Member(event))
        {
            self.missed = true;
            self.counts.missed();
        }
    }
}

fn log(event: &MemberEvent) {
    match event {
        MemberEvent::Joined(member) => {
            info!(id = %member.id, addr = %member.gossip, generation = %member.generation, "member joined");
        }
        MemberEvent::StatusChanged(member) => {
            let name = member.name.as_ref().map_or("", |name| name.as_str());
            info!(id = %member.id, name, status = %member.status, "member status");
        }
        MemberEvent::Updated(member) => debug!(id = %member.id, "member updated"),
        MemberEvent::Reaped(id) => info!(%id, "member forgotten"),
    }
}
