//! One member's vote on the lease of one service: its promise, and the memberships whose majorities count.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use shoal_api::{Instant, NodeId, Prng};

use super::message::Request;
use crate::limits;
use crate::plan::Node;

/// The part of a [`Voter`] that survives a restart.
#[derive(Clone, PartialEq, Eq, Message)]
struct Stored {
    /// The last confirmed membership and all later ones. Only the newest if none is confirmed.
    #[prost(message, repeated, tag = "1")]
    memberships: Vec<Membership>,
    /// Whether the first of them is confirmed.
    #[prost(bool, tag = "2")]
    has_confirmed: bool,
    #[prost(message, optional, tag = "3")]
    promise: Option<Promise>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Membership {
    #[prost(message, repeated, tag = "1")]
    nodes: Vec<Node>,
}

/// The voter grants no other task until this expires or is released.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Promise {
    #[prost(message, required, tag = "1")]
    pub node: Node,
    /// The claim, without its time and with the longest duration so far.
    #[prost(message, required, tag = "2")]
    pub claim: Request,
}

/// # Invariants
/// - every membership has at least [`limits::LEASE_MEMBERS`] nodes;
/// - a renewal does not change `stored`, so it needs no disk.
#[derive(Debug, Default)]
pub(super) struct Voter {
    stored: Stored,
    /// What was last handed to the disk.
    saved: Stored,
    /// The number of writes in progress.
    writes: u32,
    promised_until: Instant,
    /// By then, every lease that this member backed under an older membership has expired.
    confirms_at: Instant,
}

impl Voter {
    /// A stored promise lasts its whole duration again, because its last renewal is unknown.
    pub fn recover(now: Instant, bytes: &[u8]) -> Voter {
        let stored = Stored::decode(bytes).unwrap_or_default();
        let until = (stored.promise.as_ref()).map_or(now, |it| now + it.claim.duration());
        Voter {
            saved: stored.clone(),
            stored,
            writes: 0,
            promised_until: until,
            confirms_at: until,
        }
    }

    /// The state to store, if it has changed. [`Voter::written`] follows.
    pub fn take_write(&mut self) -> Option<Bytes> {
        (self.stored != self.saved).then(|| {
            self.saved = self.stored.clone();
            self.writes += 1;
            self.stored.encode_to_vec().into()
        })
    }

    pub fn written(&mut self) {
        self.writes -= 1;
    }

    pub fn is_durable(&self) -> bool {
        self.writes == 0 && self.stored == self.saved
    }

    /// Empties the stored state.
    pub fn clear(&mut self) {
        self.stored = Stored::default();
    }

    pub fn promise(&self) -> Option<&Promise> {
        self.stored.promise.as_ref()
    }

    pub fn expire(&mut self, now: Instant) {
        self.stored.promise.take_if(|_| self.promised_until <= now);
    }

    /// The member whose promise rules out a request.
    pub fn obstacle(&self, from: NodeId, request: &Request) -> Option<Node> {
        let promise = self.promise()?;
        let is_same = promise.is_for(from, request) && promise.claim.id() <= request.id();
        (!is_same).then_some(promise.node)
    }

    /// Grants a claim that has no [`Voter::obstacle`].
    pub fn grant(&mut self, now: Instant, from: NodeId, request: &Request) {
        let (mut claim, mut until) = (
            Request {
                sent: 0,
                ..request.clone()
            },
            now + request.duration(),
        );
        if let Some(earlier) = self.promise() {
            claim.duration_ms = claim.duration_ms.max(earlier.claim.duration_ms);
            until = until.max(self.promised_until);
        }
        self.promised_until = until;
        self.stored.promise = Some(Promise {
            node: from.into(),
            claim,
        });
    }

    /// Returns whether that ended the promise. A delayed release does not end a later claim.
    pub fn release(&mut self, from: NodeId, request: &Request) -> bool {
        let is_meant = |it: &mut Promise| it.is_for(from, request) && it.claim.id() <= request.id();
        self.stored.promise.take_if(is_meant).is_some()
    }

    /// Follows the members of a plan. `held_until` is the end of this member's own lease.
    pub fn adopt(&mut self, nodes: &[NodeId], held_until: Instant) {
        if nodes.len() < limits::LEASE_MEMBERS || self.members().eq(nodes.iter().copied()) {
            return;
        }
        let promised = self.promise().map(|_| self.promised_until);
        self.confirms_at = held_until.max(promised.unwrap_or_default());
        let stored = &mut self.stored;
        stored.has_confirmed &= stored.memberships.len() < limits::LEASE_MEMBERSHIPS;
        if !stored.has_confirmed {
            stored.memberships.clear();
        }
        let nodes = nodes.iter().map(|node| Node::from(*node)).collect();
        stored.memberships.push(Membership { nodes });
    }

    pub fn can_confirm(&self, now: Instant) -> bool {
        self.is_durable() && self.confirms_at <= now
    }

    /// All members have confirmed the newest membership, so the older ones are dropped.
    pub fn confirm(&mut self) {
        if let Some(newest) = self.stored.memberships.pop() {
            (self.stored.memberships, self.stored.has_confirmed) = (vec![newest], true);
        }
    }

    /// Whether the newest membership is confirmed.
    pub fn is_confirmed(&self) -> bool {
        self.stored.has_confirmed && self.stored.memberships.len() == 1
    }

    /// Whether a lease needs every member, because no membership is confirmed.
    pub fn needs_all(&self) -> bool {
        !self.stored.has_confirmed
    }

    /// The newest membership.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.stored
            .memberships
            .last()
            .into_iter()
            .flat_map(Membership::nodes)
    }

    /// The nodes of all memberships.
    pub fn electorate(&self) -> BTreeSet<NodeId> {
        self.stored
            .memberships
            .iter()
            .flat_map(Membership::nodes)
            .collect()
    }

    /// Identifies the newest membership.
    pub fn digest(&self) -> u64 {
        let halves = self
            .members()
            .flat_map(|NodeId(id)| [(id >> 64) as u64, id as u64]);
        halves.fold(0, |digest, half| Prng::new(digest ^ half).next_u64())
    }

    /// Whether the selected nodes are a majority of every membership.
    pub fn is_majority(&self, is_selected: impl Fn(NodeId) -> bool) -> bool {
        let all = &self.stored.memberships;
        let count = |it: &Membership| it.nodes().filter(|node| is_selected(*node)).count();
        !all.is_empty() && all.iter().all(|it| 2 * count(it) > it.nodes.len())
    }
}

impl Membership {
    fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().map(|node| NodeId::from(*node))
    }
}

impl Promise {
    fn is_for(&self, node: NodeId, request: &Request) -> bool {
        NodeId::from(self.node) == node && self.claim.task == request.task
    }
}
