//! The placer's streams to agents: dialling, pings, reconnection with backoff, and idle streams.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use shoal_api::{Instant, NodeId};

use super::Output;
use crate::message::{Attempt, BatchId, Query, Request};
use crate::{StreamId, limits};

/// An attempt that is bound to an agent and has no result yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bound {
    pub ticket: u64,
    pub waited: Duration,
    /// The agent confirmed that it has the attempt, so it cannot be bound again.
    pub is_accepted: bool,
    pub is_started: bool,
    pub is_cancelled: bool,
    /// When its stream broke, until the agent answers a query.
    pub in_doubt: Option<Instant>,
}

/// What a placer knows about one agent.
#[derive(Debug, Default)]
pub(super) struct Link {
    pub stream: Option<StreamId>,
    /// The id from its last welcome.
    pub agent: Option<String>,
    /// The batches that have a reservation on the stream.
    pub batches: BTreeSet<BatchId>,
    pub bound: BTreeMap<Attempt, Bound>,
    pub stuck_until: Instant,
    /// Streams that closed since the last sign of progress.
    pub failures: u32,
    /// Why the last stream closed.
    pub why: String,
    pub heard: Instant,
    /// When the unanswered ping or dial was sent.
    pub pinged: Option<Instant>,
    reconnect_at: Instant,
    used: Instant,
}

/// The links to all agents in use, and the placer's outputs.
#[derive(Debug, Default)]
pub(super) struct Links {
    pub all: BTreeMap<NodeId, Link>,
    pub outputs: VecDeque<Output>,
    nodes: BTreeMap<StreamId, NodeId>,
    last_stream: u64,
}

impl Links {
    /// The agent of an open stream.
    pub fn node(&self, stream: StreamId) -> Option<NodeId> {
        self.nodes.get(&stream).copied()
    }

    pub fn get(&mut self, node: NodeId) -> &mut Link {
        self.all.entry(node).or_default()
    }

    /// Whether the agent has a stream, or may be dialled.
    pub fn is_usable(&self, now: Instant, node: NodeId) -> bool {
        let link = self.all.get(&node);
        link.is_none_or(|link| link.stream.is_some() || link.reconnect_at <= now)
    }

    pub fn is_stuck(&self, now: Instant, node: NodeId) -> bool {
        let link = self.all.get(&node);
        link.is_some_and(|link| now < link.stuck_until)
    }

    /// Sends a message, and dials first if there is no stream.
    pub fn send(&mut self, now: Instant, node: NodeId, message: Request) {
        let stream = self.connect(now, node);
        self.get(node).used = now;
        self.outputs.push_back(Output::Send { stream, message });
    }

    /// The stream to an agent. A new one begins with a query for each bound attempt.
    pub fn connect(&mut self, now: Instant, node: NodeId) -> StreamId {
        let link = self.all.entry(node).or_default();
        if let Some(stream) = link.stream {
            return stream;
        }
        self.last_stream += 1;
        let stream = StreamId(self.last_stream);
        (link.stream, link.pinged, link.used) = (Some(stream), Some(now), now);
        self.nodes.insert(stream, node);
        self.outputs.push_back(Output::Dial { stream, to: node });
        for (&attempt, bound) in &link.bound {
            let ticket = bound.ticket;
            let query = Request::Query(Query { ticket, attempt });
            let cancel = bound.is_cancelled.then_some(Request::Cancel(attempt));
            for message in std::iter::once(query).chain(cancel) {
                self.outputs.push_back(Output::Send { stream, message });
            }
        }
        stream
    }

    /// Records that an agent's stream has ended. Returns the batches that lost a reservation.
    pub fn disconnect(&mut self, now: Instant, node: NodeId, why: String) -> BTreeSet<BatchId> {
        let link = self.all.entry(node).or_default();
        if let Some(stream) = link.stream.take() {
            self.nodes.remove(&stream);
        }
        let backoff = limits::STREAM_CHECK * ((1 << link.failures.min(8)) - 1);
        link.reconnect_at = now + backoff.min(limits::RECONNECT_MAX);
        (link.failures, link.why) = (link.failures.saturating_add(1), why);
        for bound in link.bound.values_mut() {
            bound.in_doubt.get_or_insert(now);
        }
        std::mem::take(&mut link.batches)
    }

    /// Pings silent agents, reconnects to those with tasks, and drops idle links. Returns the streams that timed out.
    pub fn check(&mut self, now: Instant) -> Vec<StreamId> {
        let (mut timed_out, mut reconnect) = (Vec::new(), Vec::new());
        self.all.retain(|node, link| {
            let has_work = !link.batches.is_empty() || !link.bound.is_empty();
            if !has_work && link.used + limits::IDLE <= now {
                if let Some(stream) = link.stream {
                    self.nodes.remove(&stream);
                    self.outputs.push_back(Output::Close { stream });
                }
                return false;
            }
            // The agent closes a stream on which it hears nothing, so sending counts as well.
            let is_quiet = link.heard.min(link.used) + limits::PING <= now;
            match (link.stream, link.pinged) {
                (Some(stream), Some(at)) if at + limits::PING_TIMEOUT <= now => {
                    timed_out.push(stream);
                }
                (Some(stream), None) if has_work && is_quiet => {
                    (link.pinged, link.used) = (Some(now), now);
                    let message = Request::Ping(());
                    self.outputs.push_back(Output::Send { stream, message });
                }
                (None, _) if has_work && link.reconnect_at <= now => reconnect.push(*node),
                (Some(_) | None, _) => {}
            }
            true
        });
        for node in reconnect {
            self.connect(now, node);
        }
        timed_out
    }

    /// The attempts that have been in doubt for [`limits::UNREACHABLE`].
    pub fn unreachable(&self, now: Instant) -> Vec<(NodeId, Attempt)> {
        let is_lost = |since: Instant| since + limits::UNREACHABLE <= now;
        let mut lost = Vec::new();
        for (node, link) in &self.all {
            let bound = link.bound.iter();
            let bound = bound.filter(|(_, bound)| bound.in_doubt.is_some_and(is_lost));
            lost.extend(bound.map(|(attempt, _)| (*node, *attempt)));
        }
        lost
    }
}
