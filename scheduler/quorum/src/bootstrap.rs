//! Bootstraps a cluster exactly once, by a unanimous promise of the expected masters.
//!
//! Each candidate first *proposes* the set of candidates that it sees in gossip. When all members
//! of the set have proposed it, each makes a durable *promise*, which it never withdraws. When all
//! have promised, the cluster is bootstrapped. The cluster id is a hash of the set, so a candidate
//! that missed the last promise can recognise its own cluster in gossip.
//!
//! The shell supplies the candidates from gossip and stores the promise. Raft starts afterwards.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use shoal_api::{ClusterId, Instant, RaftId};
use thiserror::Error;
use xxhash_rust::xxh3::Xxh3;

use crate::limits;
use crate::message::MessageError;

/// The set of masters to which a candidate is permanently committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// The initial voters, sorted and without duplicates.
    pub members: Vec<RaftId>,
}

/// The id of the cluster that these masters bootstrap. Raft ids are random, so it is unique.
pub fn cluster_of(members: &[RaftId]) -> ClusterId {
    let mut members = members.to_vec();
    members.sort_unstable();
    members.dedup();
    let mut hash = Xxh3::new();
    hash.update(b"shoal cluster 1");
    for id in members {
        hash.update(&id.0.to_be_bytes());
    }
    ClusterId(hash.digest128())
}

/// A message between bootstrap candidates.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BootstrapMessage {
    /// The set that the sender proposes, sorted.
    #[prost(uint64, repeated, tag = "1")]
    members: Vec<u64>,
    /// Whether the sender has durably promised that set.
    #[prost(bool, tag = "2")]
    promised: bool,
}

impl BootstrapMessage {
    /// Encodes the message.
    pub fn to_bytes(&self) -> Bytes {
        Bytes::from(self.encode_to_vec())
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// [`MessageError`] if the bytes are too long or malformed, or the set is invalid.
    pub fn from_bytes(bytes: Bytes) -> Result<BootstrapMessage, MessageError> {
        if bytes.len() > limits::BOOTSTRAP_BYTES {
            return Err(MessageError::TooLong {
                bytes: bytes.len(),
                limit: limits::BOOTSTRAP_BYTES,
            });
        }
        let message = BootstrapMessage::decode(bytes)
            .map_err(|error| MessageError::Malformed(error.to_string()))?;
        let sorted = message.members.windows(2).all(|pair| pair[0] < pair[1]);
        let named = message.members.first().is_some_and(|id| *id != 0);
        if !sorted || !named || message.members.len() > limits::BOOTSTRAP_MASTERS {
            return Err(MessageError::Malformed("not a set of founders".to_owned()));
        }
        Ok(message)
    }
}

/// A master without a cluster, as gossip shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// Its raft id.
    pub id: RaftId,
    /// The number of masters that it expects to bootstrap the cluster.
    pub expects: u8,
}

/// An input to the bootstrap state machine.
#[derive(Clone, Debug)]
pub enum BootstrapInput {
    /// The deadline passed.
    Wake,
    /// All live masters without a cluster, according to gossip. This node may be omitted.
    Members(Vec<Candidate>),
    /// Gossip shows a cluster.
    ClusterSeen(ClusterId),
    /// A message from another candidate, received over that candidate's own connection.
    Receive {
        /// The sender.
        from: RaftId,
        /// Its proposal or promise.
        message: BootstrapMessage,
    },
    /// The promise is durable.
    Persisted,
}

/// What the driver must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootstrapOutput {
    /// Make the promise durable, then answer [`BootstrapInput::Persisted`]. It is given to every later
    /// [`Bootstrap::new`] on this disk.
    Persist(Promise),
    /// Send a message to a candidate. Delivery is not guaranteed.
    Send {
        /// The recipient.
        to: RaftId,
        /// This node's proposal or promise.
        message: BootstrapMessage,
    },
    /// The cluster is bootstrapped. Start Raft with [`crate::found`] of these members.
    Founded {
        /// The cluster's id.
        cluster: ClusterId,
        /// The initial voters, including this node.
        members: Vec<RaftId>,
    },
    /// A cluster exists that this node did not bootstrap. Join it with an empty log.
    Join {
        /// The cluster's id.
        cluster: ClusterId,
    },
    /// The bootstrap is still incomplete. Reported once a minute.
    Waiting(Waiting),
}

/// Why there is no quorum yet. Lists are sorted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The expected number of masters.
    pub expected: u8,
    /// The visible candidates that expect the same number, including this node.
    pub seen: Vec<RaftId>,
    /// Candidates seen that expect another number.
    pub other_number: Vec<Candidate>,
    /// Members of the proposed set that have sent no message.
    pub silent: Vec<RaftId>,
    /// Members of the proposed set that propose or have promised a different one.
    pub differing: Vec<RaftId>,
}

impl Waiting {
    /// Formats the report for operators. `name` returns a master's display name.
    pub fn describe(&self, name: impl Fn(RaftId) -> String) -> String {
        let listed = |ids: &[RaftId]| {
            let names: Vec<String> = ids.iter().map(|id| name(*id)).collect();
            names.join(", ")
        };
        let (expected, seen) = (usize::from(self.expected), self.seen.len());
        let mut text = format!(
            "waiting for {expected} masters to bootstrap a cluster, {seen} seen: {}",
            listed(&self.seen)
        );
        if seen > expected {
            text += "; too many, stop the masters that should join later";
        }
        if let Some(missing @ 1..) = expected.checked_sub(seen) {
            text += &format!(
                "; {missing} missing: check that they run with bootstrap_expect {expected}, and that `join` \
                 connects them to these masters"
            );
        }
        if !self.silent.is_empty() {
            text += &format!(
                "; no response from {} on the peer port",
                listed(&self.silent)
            );
        }
        if !self.differing.is_empty() {
            let names = listed(&self.differing);
            text += &format!(
                "; {names} would bootstrap with other masters: wipe their data directories"
            );
        }
        for other in &self.other_number {
            text += &format!("; {} expects {} masters", name(other.id), other.expects);
        }
        text
    }
}

/// Why a bootstrap cannot start.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BootstrapError {
    /// The expected number of masters is out of range.
    #[error("a cluster is bootstrapped by 1 to {limit} masters, not by {expects}")]
    Number {
        /// The configured number.
        expects: u8,
        /// The largest allowed number.
        limit: usize,
    },
    /// The promise on disk is not this node's.
    #[error("the promise on disk does not name this node's raft id {id}")]
    Foreign {
        /// This node's raft id.
        id: RaftId,
    },
}

/// The bootstrap state machine of one candidate.
///
/// Invariants: it makes at most one promise; it announces a promise only once that is durable; it
/// bootstraps only a set that all members have promised, or whose cluster is known to exist.
#[derive(Debug)]
pub struct Bootstrap {
    id: RaftId,
    expects: u8,
    candidates: Vec<Candidate>,
    promise: Option<Vec<RaftId>>,
    durable: bool,
    /// Each candidate's latest set, and whether it is promised. A late proposal never replaces a
    /// promise.
    received: BTreeMap<RaftId, (Vec<RaftId>, bool)>,
    ended: bool,
    outputs: VecDeque<BootstrapOutput>,
    next_send: Instant,
    next_report: Instant,
}

impl Bootstrap {
    /// Creates a candidate that expects `expects` masters, including itself. `promise` is the one
    /// on its disk, if any.
    ///
    /// # Errors
    /// [`BootstrapError`] if the number is out of range, or the promise does not include this node.
    pub fn new(
        id: RaftId,
        expects: u8,
        promise: Option<Promise>,
        now: Instant,
    ) -> Result<Bootstrap, BootstrapError> {
        if expects == 0 || usize::from(expects) > limits::BOOTSTRAP_MASTERS {
            return Err(BootstrapError::Number {
                expects,
                limit: limits::BOOTSTRAP_MASTERS,
            });
        }
        if promise.as_ref().is_some_and(|p| !p.members.contains(&id)) {
            return Err(BootstrapError::Foreign { id });
        }
        let mut bootstrap = Bootstrap {
            id,
            expects,
            candidates: Vec::new(),
            durable: promise.is_some(),
            promise: promise.map(|promise| promise.members),
            received: BTreeMap::new(),
            ended: false,
            outputs: VecDeque::new(),
            next_send: now + limits::PROMISE_RETRY,
            next_report: now + limits::MISSING_REPORT,
        };
        bootstrap.proceed();
        Ok(bootstrap)
    }

    /// Processes an input.
    pub fn step(&mut self, now: Instant, input: BootstrapInput) {
        match input {
            BootstrapInput::Wake => {}
            BootstrapInput::Members(mut candidates) => {
                candidates.retain(|c| c.id != self.id && c.id != RaftId(0));
                candidates.push(Candidate {
                    id: self.id,
                    expects: self.expects,
                });
                candidates.sort_unstable_by_key(|c| c.id);
                candidates.dedup_by_key(|c| c.id);
                let before = self.named();
                self.candidates = candidates;
                if self.named() != before {
                    self.send_to_all();
                }
            }
            BootstrapInput::ClusterSeen(cluster) => self.cluster_seen(cluster),
            BootstrapInput::Receive { from, message } => self.receive(from, &message),
            BootstrapInput::Persisted => {
                assert!(self.promise.is_some(), "bootstrap: no promise to persist");
                self.durable = true;
                self.send_to_all();
            }
        }
        self.proceed();
        if !self.ended && now >= self.next_send {
            self.next_send = now + limits::PROMISE_RETRY;
            self.send_to_all();
        }
        if !self.ended && now >= self.next_report {
            self.next_report = now + limits::MISSING_REPORT;
            let waiting = self.waiting();
            self.outputs.push_back(BootstrapOutput::Waiting(waiting));
        }
    }

    /// Takes the next output. Call it until it returns `None`.
    pub fn poll_output(&mut self) -> Option<BootstrapOutput> {
        self.outputs.pop_front()
    }

    /// When to step [`BootstrapInput::Wake`]. `None` once the bootstrap has ended.
    pub fn next_deadline(&self) -> Option<Instant> {
        (!self.ended).then(|| self.next_send.min(self.next_report))
    }

    /// Why there is no quorum yet.
    pub fn waiting(&self) -> Waiting {
        let named = self.named().unwrap_or_default();
        let others = named.iter().copied().filter(|id| *id != self.id);
        let (mut silent, mut differing) = (Vec::new(), Vec::new());
        for id in others {
            match self.received.get(&id) {
                None => silent.push(id),
                Some((set, _)) if *set != named => differing.push(id),
                Some(_) => {}
            }
        }
        let other_number = self.candidates.iter().copied();
        Waiting {
            expected: self.expects,
            seen: self.seen(),
            other_number: other_number.filter(|c| c.expects != self.expects).collect(),
            silent,
            differing,
        }
    }

    fn seen(&self) -> Vec<RaftId> {
        let mut seen: Vec<RaftId> = self
            .candidates
            .iter()
            .filter(|c| c.expects == self.expects)
            .map(|c| c.id)
            .collect();
        if seen.is_empty() {
            seen.push(self.id);
        }
        seen
    }

    /// The set that this candidate proposes: its promise, or else the visible candidates if their
    /// number is exactly right. If it sees too many, it adopts a set that includes it and that
    /// another candidate has promised, so that a latecomer cannot block the bootstrap.
    fn named(&self) -> Option<Vec<RaftId>> {
        if let Some(promise) = &self.promise {
            return Some(promise.clone());
        }
        let seen = self.seen();
        let expects = usize::from(self.expects);
        if seen.len() <= expects {
            return (seen.len() == expects).then_some(seen);
        }
        let bound = self.received.values().filter(|(_, promised)| *promised);
        bound
            .map(|(set, _)| set)
            .filter(|set| set.len() == expects && set.contains(&self.id))
            .min()
            .cloned()
    }

    fn receive(&mut self, from: RaftId, message: &BootstrapMessage) {
        let set: Vec<RaftId> = message.members.iter().copied().map(RaftId).collect();
        if from == self.id || !set.contains(&from) {
            return;
        }
        let known = self.received.len() < limits::BOOTSTRAP_MASTERS * 4
            || self.received.contains_key(&from);
        let bound = self
            .received
            .get(&from)
            .is_some_and(|(_, promised)| *promised);
        if known && (!bound || message.promised) {
            self.received.insert(from, (set, message.promised));
        }
        // The sender lacks this node's promise if it has not promised, or still sends after this
        // node has finished.
        if (self.ended || !message.promised) && self.durable {
            self.send_to(from);
        }
    }

    fn cluster_seen(&mut self, cluster: ClusterId) {
        if self.ended {
            return;
        }
        match &self.promise {
            Some(set) if self.durable && cluster_of(set) == cluster => self.found(set.clone()),
            Some(_) | None => {
                self.ended = true;
                self.outputs.push_back(BootstrapOutput::Join { cluster });
            }
        }
    }

    /// Promises once all members propose the set, and bootstraps once all have promised it.
    fn proceed(&mut self) {
        let Some(named) = self.named().filter(|_| !self.ended) else {
            return;
        };
        let all = |promised_too: bool| {
            let mut others = named.iter().filter(|id| **id != self.id);
            others.all(|id| match self.received.get(id) {
                Some((set, promised)) => *set == named && (*promised || !promised_too),
                None => false,
            })
        };
        if self.promise.is_none() && all(false) {
            self.promise = Some(named.clone());
            let promise = Promise { members: named };
            self.outputs.push_back(BootstrapOutput::Persist(promise));
        } else if self.durable && all(true) {
            self.found(named);
        }
    }

    fn found(&mut self, members: Vec<RaftId>) {
        self.ended = true;
        self.outputs.push_back(BootstrapOutput::Founded {
            cluster: cluster_of(&members),
            members,
        });
    }

    fn send_to_all(&mut self) {
        for id in self.named().unwrap_or_default() {
            if id != self.id {
                self.send_to(id);
            }
        }
    }

    fn send_to(&mut self, to: RaftId) {
        let Some(named) = self.named() else {
            return;
        };
        let message = BootstrapMessage {
            members: named.iter().map(|id| id.0).collect(),
            promised: self.durable,
        };
        self.outputs
            .push_back(BootstrapOutput::Send { to, message });
    }
}
