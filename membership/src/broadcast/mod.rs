//! Cluster-wide broadcasts: user events, queries, and an operator's removals of members.
//!
//! They spread through their own queue, because `foca` forgets a broadcast after a while. Each node applies and
//! forwards a broadcast once. The shell decides what an event or a query means, and runs its handlers.
//!
//! Source: Serf's events and queries, as its documentation describes them. The formats are ours.

mod events;
mod history;
mod queries;
mod queue;
mod reorder;

use std::collections::BTreeSet;

use shoal_api::Instant;

use self::events::Events;
use self::queries::Queries;
use self::queue::BroadcastQueue;
use crate::io::Output;
use crate::limits;
use crate::members::Table;
use crate::runtime::{Runtime, Via};
use crate::wire::{
    Clocks, EventBody, LamportTime, QueryRequest, QueryToken, UserEvent, kind, proto,
};

/// Couples events and queries, which share the queue, a timer and the digest.
#[derive(Debug)]
pub(crate) struct Broadcaster {
    pub queue: BroadcastQueue,
    pub events: Events,
    pub queries: Queries,
}

impl Broadcaster {
    pub fn new(clocks: Clocks, replay: bool) -> Broadcaster {
        Broadcaster {
            queue: BroadcastQueue::default(),
            events: Events::new(clocks.event, replay),
            queries: Queries::new(clocks.query),
        }
    }

    /// Broadcasts a user event, and delivers it locally.
    pub fn publish(&mut self, rt: &mut Runtime, table: &Table, body: EventBody) {
        if rt.is_running() {
            let bytes = self.events.create(rt, body);
            self.deliver(rt, table);
            self.queue.spread(rt, table, bytes);
        }
    }

    /// Broadcasts a query, and handles it locally.
    pub fn ask(
        &mut self,
        rt: &mut Runtime,
        table: &Table,
        token: QueryToken,
        request: &QueryRequest,
    ) {
        match self.queries.create(rt, table, token, request) {
            Ok(bytes) => self.queue.spread(rt, table, bytes),
            Err(end) => rt.emit(Output::QueryEnded { token, end }),
        }
    }

    /// Emits the events that are ready, and asks a random member for those that gossip has not brought.
    pub fn deliver(&mut self, rt: &mut Runtime, table: &Table) {
        if self.events.deliver(rt)
            && let Some(other) = table.choose_up(1, &mut rt.rng).first()
        {
            rt.send_message(other.address(), kind::EVENT_DIGEST, &self.digest(false));
        }
    }

    pub fn on_timer(&mut self, rt: &mut Runtime, table: &Table) {
        rt.broadcast_due = Instant::NEVER;
        self.deliver(rt, table);
        self.queries.on_timer(rt, table);
    }

    /// The clocks and the fingerprints of recent events. `last` marks the reply to another digest.
    pub fn digest(&self, last: bool) -> proto::EventDigest {
        proto::EventDigest {
            event_clock: self.events.clock().0,
            query_clock: self.queries.clock().0,
            newest: self.events.recent().map(UserEvent::fingerprint).collect(),
            last,
            joining: self.events.history.awaits_start() && !last,
        }
    }

    /// Adopts a peer's clocks, and sends it the events that it lacks.
    pub fn on_digest(&mut self, rt: &mut Runtime, to: Via, theirs: &proto::EventDigest) {
        let is_start = theirs.last && self.events.history.awaits_start();
        (self.events).on_clock(LamportTime(theirs.event_clock), is_start);
        (self.queries).on_clock(LamportTime(theirs.query_clock), is_start);
        let held: BTreeSet<u64> = theirs.newest.iter().copied().collect();
        let ours: BTreeSet<u64> = self.events.recent().map(UserEvent::fingerprint).collect();
        if !theirs.last && (theirs.joining || ours != held) {
            rt.send_message(to, kind::EVENT_DIGEST, &self.digest(true));
        }
        let missing = (self.events.recent())
            .filter(|event| !held.contains(&event.fingerprint()))
            .map(proto::Event::from);
        rt.send_packed(to, kind::EVENTS, limits::SYNC_REPLY_DATAGRAMS, missing);
    }

    /// Accepts events that this node missed. They are not forwarded, because the other members have them.
    pub fn catch_up(&mut self, rt: &mut Runtime, table: &Table, events: Vec<UserEvent>) {
        if self.events.history.awaits_start() {
            // It is not known yet which of them precede the join. The next sync repeats them.
            return;
        }
        for event in events {
            self.events.on_synced(rt, event);
        }
        self.deliver(rt, table);
    }
}
