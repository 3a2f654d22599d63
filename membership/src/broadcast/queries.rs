//! Queries and their replies.
//!
//! A query spreads as a broadcast. A reply (an acknowledgement or an answer) goes directly to the originator, and
//! through relays, and is retransmitted until its receipt arrives.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use bytes::Bytes;
use prost::Message;
use shoal_api::{Instant, NodeId};

use crate::io::Output;
use crate::limits;
use crate::members::Table;
use crate::runtime::{Phase, Runtime};
use crate::wire::{
    AnswerBody, AnswerPart, Identity, LamportTime, Query, QueryEnd, QueryKey, QueryPart,
    QueryRequest, QueryToken, Reply, kind, proto,
};

/// A query that this node started.
#[derive(Debug)]
struct LocalQuery {
    token: QueryToken,
    deadline: Instant,
    acked: BTreeSet<NodeId>,
    answered: BTreeSet<NodeId>,
}

/// A query that this node may answer.
#[derive(Debug)]
struct OpenQuery {
    origin: Identity,
    relay: u8,
    deadline: Instant,
}

/// A reply that is retransmitted until its receipt arrives.
#[derive(Debug)]
struct PendingReply {
    part: AnswerPart,
    origin: Identity,
    relay: u8,
    tries: u32,
    due: Instant,
    deadline: Instant,
}

/// Both sides of the queries that this node takes part in.
#[derive(Debug, Default)]
pub(crate) struct Queries {
    clock: LamportTime,
    /// For deduplication. At most [`limits::QUERIES_KEPT`].
    seen: BTreeSet<QueryKey>,
    /// Earlier queries are forwarded but not answered: they precede this node's join or restart.
    first: LamportTime,
    asked: BTreeMap<QueryKey, LocalQuery>,
    open: BTreeMap<QueryKey, OpenQuery>,
    /// The flag is true for an answer, and false for an acknowledgement.
    outgoing: BTreeMap<(QueryKey, bool), PendingReply>,
}

impl Queries {
    pub(super) fn new(clock: LamportTime) -> Queries {
        let restarted = clock > LamportTime(0);
        Queries {
            clock,
            first: LamportTime(clock.0 + u64::from(restarted)),
            ..Queries::default()
        }
    }

    pub fn clock(&self) -> LamportTime {
        self.clock
    }

    /// The numbers of local queries in progress, and of queries that this node may answer.
    pub fn counts(&self) -> (usize, usize) {
        (self.asked.len(), self.open.len())
    }

    /// Witnesses a peer's clock if it is plausible. With `is_start`, only later queries are answered.
    pub(super) fn on_clock(&mut self, theirs: LamportTime, is_start: bool) {
        if self.clock.is_plausible(theirs) {
            self.clock.witness(theirs);
        }
        if is_start {
            self.first = LamportTime(self.clock.0.saturating_add(1));
        }
    }

    /// Starts a local query, and returns its broadcast.
    pub(super) fn create(
        &mut self,
        rt: &mut Runtime,
        table: &Table,
        token: QueryToken,
        request: &QueryRequest,
    ) -> Result<Bytes, QueryEnd> {
        if !rt.is_running() {
            return Err(QueryEnd::Leaving);
        }
        if self.asked.len() >= limits::QUERIES_ASKED {
            return Err(QueryEnd::TooMany);
        }
        rt.stats.queries_asked += 1;
        let timeout = (request.options.timeout)
            .unwrap_or_else(|| rt.timing.query(table.living()).min(limits::QUERY_TIMEOUT));
        let mut query = proto::Query::of(request);
        query.ltime = self.clock.tick().0;
        query.id = rt.rng.next_u64();
        query.origin = table.me().identity().to_bytes();
        query.timeout_millis = u64::try_from(timeout.as_millis()).expect("it is bounded");
        let key = QueryKey {
            ltime: LamportTime(query.ltime),
            id: query.id,
        };
        let deadline = rt.now + timeout;
        let asked = LocalQuery {
            token,
            deadline,
            acked: BTreeSet::new(),
            answered: BTreeSet::new(),
        };
        self.asked.insert(key, asked);
        rt.wake_broadcast(deadline);
        let broadcast = proto::Broadcast {
            query: Some(query.clone()),
            ..proto::Broadcast::default()
        };
        let part = query.check().expect("its bounds were checked");
        self.on_gossip(rt, table, part);
        Ok(broadcast.encode_to_vec().into())
    }

    /// Records a query, and emits it if it targets this node. Returns whether to forward it.
    pub fn on_gossip(&mut self, rt: &mut Runtime, table: &Table, part: QueryPart) -> bool {
        let key = part.key;
        let clock = &mut self.clock;
        if !clock.is_plausible(key.ltime) || clock.is_expired(key.ltime) {
            rt.stats.broadcasts_refused += 1;
            return false;
        }
        clock.witness(key.ltime);
        if !self.seen.insert(key) {
            rt.stats.broadcasts_known += 1;
            return false;
        }
        if self.seen.len() > limits::QUERIES_KEPT {
            self.seen.pop_first();
        }
        rt.stats.queries_received += 1;
        let is_new = key.ltime >= self.first;
        if is_new && part.filter.matches(table.me().member()) && rt.is_running() {
            self.open(rt, table, part);
        }
        true
    }

    fn open(&mut self, rt: &mut Runtime, table: &Table, part: QueryPart) {
        if self.open.len() >= limits::QUERIES_OPEN {
            rt.stats.queries_unanswered += 1;
            return;
        }
        let deadline = rt.now + part.timeout;
        let open = OpenQuery {
            origin: part.origin,
            relay: part.relay,
            deadline,
        };
        rt.wake_broadcast(deadline);
        if part.acks {
            self.reply(rt, table, part.key, &open, None);
        }
        self.open.insert(part.key, open);
        rt.emit(Output::Query(Query {
            key: part.key,
            name: part.name,
            payload: part.payload,
            from: part.origin.node,
            deadline,
        }));
    }

    /// Answers a query that is open; each is answered once.
    pub fn answer(&mut self, rt: &mut Runtime, table: &Table, key: QueryKey, body: AnswerBody) {
        match self.open.remove(&key) {
            Some(open) if open.deadline > rt.now && rt.phase != Phase::Ended => {
                rt.stats.answers_sent += 1;
                self.reply(rt, table, key, &open, Some(body.into_bytes()));
            }
            Some(_) | None => rt.stats.answers_late += 1,
        }
    }

    fn reply(
        &mut self,
        rt: &mut Runtime,
        table: &Table,
        key: QueryKey,
        open: &OpenQuery,
        answer: Option<Bytes>,
    ) {
        let is_answer = answer.is_some();
        let part = AnswerPart {
            key,
            node: rt.me().node,
            answer,
        };
        if open.origin.node == rt.me().node {
            self.on_answer(rt, table, None, part);
            return;
        }
        let mut outgoing = PendingReply {
            part,
            origin: open.origin,
            relay: open.relay,
            tries: 0,
            due: rt.now,
            deadline: open.deadline,
        };
        Self::send_reply(rt, table, &mut outgoing);
        rt.wake_broadcast(outgoing.due);
        self.outgoing.insert((key, is_answer), outgoing);
    }

    fn send_reply(rt: &mut Runtime, table: &Table, outgoing: &mut PendingReply) {
        let known = table.get(outgoing.origin.node);
        let to = known.map_or(outgoing.origin.address(), |row| row.member().gossip);
        let answer = proto::Answer::from(&outgoing.part);
        rt.send_message(to, kind::ANSWER, &answer);
        // A retransmission always uses a relay, in case the direct path is broken.
        let relays = match outgoing.tries {
            0 => outgoing.relay,
            _ => outgoing.relay.max(1),
        };
        let relay = proto::Relay {
            to: Some(proto::node(outgoing.origin.node)),
            answer: Some(answer),
        };
        let origin = outgoing.origin.node;
        // One spare candidate replaces the originator if that is drawn.
        let mut candidates = table.choose_up(usize::from(relays) + 1, &mut rt.rng);
        candidates.retain(|candidate| candidate.node != origin);
        for through in candidates.iter().take(usize::from(relays)) {
            rt.send_message(through.address(), kind::RELAY, &relay);
        }
        let wait = rt.timing.receipt * (1 << outgoing.tries.min(4));
        outgoing.tries += 1;
        outgoing.due = rt.after(wait);
    }

    /// Forwards a reply to the query's originator, if that member is up.
    pub fn on_relay(&mut self, rt: &mut Runtime, table: &Table, to: NodeId, answer: &AnswerPart) {
        if to == rt.me().node {
            self.on_answer(rt, table, None, answer.clone());
            return;
        }
        let known = table.get(to).filter(|row| row.is_up());
        if let Some(address) = known.map(|row| row.member().gossip) {
            rt.stats.answers_relayed += 1;
            rt.send_message(address, kind::ANSWER, &proto::Answer::from(answer));
        }
    }

    pub fn on_answer(
        &mut self,
        rt: &mut Runtime,
        table: &Table,
        from: Option<SocketAddr>,
        part: AnswerPart,
    ) {
        if let Some(from) = from {
            let known = table.get(part.node);
            let to = known.map_or(from, |row| row.member().gossip);
            let receipt = proto::Receipt {
                ltime: part.key.ltime.0,
                id: part.key.id,
                answer: part.answer.is_some(),
            };
            rt.send_message(to, kind::RECEIPT, &receipt);
        }
        let Some(asked) = self.asked.get_mut(&part.key) else {
            rt.stats.replies_late += 1;
            return;
        };
        let responders = match part.answer {
            Some(_) => &mut asked.answered,
            None => &mut asked.acked,
        };
        if responders.len() >= limits::MEMBERS || !responders.insert(part.node) {
            rt.stats.replies_known += 1;
            return;
        }
        rt.stats.replies += 1;
        let token = asked.token;
        let name = table.get(part.node);
        let reply = Reply {
            node: part.node,
            name: name.and_then(|row| row.member().name.clone()),
            answer: part.answer,
        };
        rt.emit(Output::Reply { token, reply });
    }

    pub fn on_receipt(&mut self, key: QueryKey, answer: bool) {
        self.outgoing.remove(&(key, answer));
    }

    /// Ends expired queries, and retransmits replies that have no receipt.
    pub(super) fn on_timer(&mut self, rt: &mut Runtime, table: &Table) {
        let now = rt.now;
        self.asked.retain(|_, asked| {
            if asked.deadline <= now {
                let (token, end) = (asked.token, QueryEnd::Deadline);
                rt.emit(Output::QueryEnded { token, end });
            }
            asked.deadline > now
        });
        self.open.retain(|_, open| open.deadline > now);
        (self.outgoing)
            .retain(|_, outgoing| outgoing.deadline > now && outgoing.tries < limits::REPLY_TRIES);
        for reply in self.outgoing.values_mut().filter(|reply| reply.due <= now) {
            rt.stats.replies_repeated += 1;
            Self::send_reply(rt, table, reply);
        }
        let asked = self.asked.values().map(|asked| asked.deadline);
        let open = self.open.values().map(|open| open.deadline);
        let sent = self.outgoing.values().map(|reply| reply.due);
        if let Some(due) = asked.chain(open).chain(sent).min() {
            rt.wake_broadcast(due);
        }
    }
}
