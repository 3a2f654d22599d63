//! What is told to everyone beside who is a member: user events, queries and their answers, and
//! members that an operator takes off the list.
//!
//! It spreads in a queue of its own, since SWIM forgets a broadcast after a while: see
//! [`queue::Broadcasts`]. What lives here: the types, their wire forms, the clocks that order them, and
//! the machine's part of spreading, asking and answering. What deliberately does not: what an
//! event or a query means, and who runs a script for it.
//!
//! Source: Serf's events and queries, as described in its documentation; formats are ours.

pub(crate) mod events;
pub(crate) mod history;
pub(crate) mod queries;
pub(crate) mod queue;
pub(crate) mod reorder;
pub(crate) mod send;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use shoal_api::Instant;

pub use crate::wire::lamport::{Clocks, LamportTime};
pub use crate::wire::query::{
    AnswerBody, Filter, FilterError, Query, QueryEnd, QueryError, QueryKey, QueryOptions,
    QueryRequest, QueryToken, Reply,
};
pub use crate::wire::user_event::{EventBody, EventError, EventName, UserEvent};

use crate::broadcast::history::EventRing;
use crate::broadcast::queries::{Asked, Open, Outgoing};
use crate::broadcast::queue::Broadcasts;
use crate::broadcast::reorder::Order;

/// All of it that one node holds.
#[derive(Debug)]
pub(crate) struct Talk {
    pub queue: Broadcasts,
    pub clocks: Clocks,
    pub events: EventRing,
    /// Events that are heard and not delivered yet.
    order: Order,
    /// When to ask for what they wait for.
    seek: Instant,
    /// Queries heard, so that none counts twice.
    queries: BTreeSet<QueryKey>,
    /// Older ones are not for this node: they were asked before it joined, or heard in an earlier life.
    queries_from: LamportTime,
    /// Broadcasts of newer nodes that were passed on, so that none is passed on twice.
    unknown: BTreeSet<Bytes>,
    unknown_order: VecDeque<Bytes>,
    /// Queries of this node's own that wait for answers.
    asked: BTreeMap<QueryKey, Asked>,
    /// Queries that this node may answer.
    open: BTreeMap<QueryKey, Open>,
    /// Acknowledgements and answers whose receipt is awaited.
    outgoing: BTreeMap<(QueryKey, bool), Outgoing>,
    /// When something of the last three is due, or earlier.
    due: Instant,
}

impl Talk {
    pub fn new(clocks: Clocks, replay: bool) -> Talk {
        let restarted = clocks.query > LamportTime(0);
        let mut order = Order::default();
        order.skip(clocks.event);
        Talk {
            queue: Broadcasts::default(),
            clocks,
            events: EventRing::new(clocks.event, replay),
            order,
            seek: Instant::NEVER,
            queries: BTreeSet::new(),
            queries_from: LamportTime(clocks.query.0 + u64::from(restarted)),
            unknown: BTreeSet::new(),
            unknown_order: VecDeque::new(),
            asked: BTreeMap::new(),
            open: BTreeMap::new(),
            outgoing: BTreeMap::new(),
            due: Instant::NEVER,
        }
    }

    /// Whom this node joins through is as far as the clock says.
    pub fn begin(&mut self) {
        if self.events.awaits_begin() {
            self.events.begin(self.clocks.event);
            self.order.skip(self.clocks.event);
            self.queries_from = LamportTime(self.clocks.query.0.saturating_add(1));
        }
    }

    /// How far this node has heard, less what is not delivered yet.
    pub fn heard(&self) -> Clocks {
        let before = self.order.first().map(|first| LamportTime(first.0 - 1));
        Clocks {
            event: before.unwrap_or(self.clocks.event),
            query: self.clocks.query,
        }
    }

    /// Queries of this node's own that wait for answers, and queries that it may answer.
    pub fn queries_open(&self) -> (usize, usize) {
        (self.asked.len(), self.open.len())
    }
}
