//! Elects the agent that holds a floating address. It needs no master and no quorum.
//!
//! The holder sends heartbeats, as in VRRP (RFC 5798). When they stop, the best remaining agent probes for the address
//! with ARP (RFC 5227), and takes it only if no machine answers. The address has a lifetime in the kernel, so the
//! machine of a hung agent stops answering.

mod message;

use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv4Addr;
use std::time::Duration;

use shoal_api::{Bug, Bugs, Instant, NodeId};

pub use self::message::{Kind, Message, Rank};
use crate::limits::{
    FLOATING_HEARTBEAT, FLOATING_LIFETIME, FLOATING_PATIENCE, FLOATING_PROBE_GAP, FLOATING_PROBES,
    FLOATING_REANNOUNCE, FLOATING_RESTART, FLOATING_TIMEOUT,
};

/// One agent's part in the election for one address.
///
/// # Invariants
/// - It adds the address only after unanswered probes, a recent handover, or if the machine has it already.
/// - A holder gives the address only to an agent with a higher priority, or to a second holder.
#[derive(Debug)]
pub struct Election {
    config: Config,
    peers: Vec<NodeId>,
    health: Health,
    role: Role,
    deadline: Instant,
    /// The other agent that holds the address, and the time of its last heartbeat.
    holder: Option<(NodeId, Instant)>,
    /// Whether a machine has answered the last round of probes.
    is_answered: bool,
    outputs: VecDeque<Output>,
}

/// What an [`Election`] starts with.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The agent's node.
    pub node: NodeId,
    /// The floating address.
    pub address: Ipv4Addr,
    /// Injected bugs, for the simulator.
    pub bugs: Bugs,
}

/// How well an agent could serve the address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// It lacks the link or the privileges, or it leaves.
    Unable,
    /// Its machine shuts down, or its main loop hangs. It holds the address only if no running agent can.
    Failing,
    /// It runs.
    Running {
        /// The published ports on which it listens. The ingress counts as one.
        ports: u16,
        /// Whether it is being drained, or has been.
        is_drained: bool,
    },
}

impl Health {
    /// The agent with the highest priority should hold the address.
    pub fn priority(self) -> u32 {
        match self {
            Health::Unable => 0,
            Health::Failing => 1,
            Health::Running { ports, is_drained } => {
                2 + 2 * u32::from(ports) + u32::from(!is_drained)
            }
        }
    }
}

/// What happens to an [`Election`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The agents that take part. Messages of others are ignored.
    Peers(Vec<NodeId>),
    /// The agent's health. It starts as [`Health::Unable`].
    Health(Health),
    /// The machine still has the address from the previous agent process.
    Inherited,
    /// A datagram has arrived.
    Message(NodeId, Message),
    /// Another machine has sent an ARP packet from the address.
    Answered,
    /// The agent stops, and its data plane keeps serving. No input follows.
    Restart,
    /// The deadline has passed.
    Wake,
}

/// What the shell must do, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Add the address, or renew it, with this lifetime.
    Assign(Duration),
    /// Remove the address.
    Remove,
    /// Broadcast an ARP probe.
    Probe,
    /// Broadcast a gratuitous ARP request.
    Announce,
    /// Send a datagram.
    Send(NodeId, Message),
}

#[derive(Debug)]
enum Role {
    Backup,
    Claimant { probes: u32 },
    Holder(Tenure),
}

#[derive(Debug)]
struct Tenure {
    since: Instant,
    renewed: Instant,
    announced: Instant,
    /// Each heartbeat until then comes with an announcement.
    announces_until: Instant,
    followers: BTreeMap<NodeId, Follower>,
}

#[derive(Clone, Copy, Debug)]
struct Follower {
    heard: Instant,
    stamp: Option<u64>,
    priority: u32,
    /// Since when its priority has been above the holder's.
    better_since: Option<Instant>,
}

impl Election {
    /// Starts as a backup that listens for a holder.
    pub fn new(now: Instant, config: Config) -> Election {
        Election {
            config,
            peers: Vec::new(),
            health: Health::Unable,
            role: Role::Backup,
            deadline: now + FLOATING_TIMEOUT,
            holder: None,
            is_answered: false,
            outputs: VecDeque::new(),
        }
    }

    /// Takes one input.
    pub fn step(&mut self, now: Instant, input: Input) {
        self.expire(now);
        match input {
            Input::Peers(peers) => {
                self.peers = peers;
                self.peers.retain(|it| *it != self.config.node);
            }
            Input::Health(health) => self.health = health,
            Input::Inherited if self.health == Health::Unable => {
                self.outputs.push_back(Output::Remove)
            }
            Input::Inherited => self.take(now),
            Input::Message(from, message) => self.receive(now, from, message),
            Input::Answered if matches!(self.role, Role::Claimant { .. }) => {
                self.back_off(now + FLOATING_HEARTBEAT);
                self.is_answered = true;
            }
            Input::Restart if self.is_holder() => {
                return self.outputs.push_back(Output::Assign(FLOATING_RESTART));
            }
            Input::Wake if self.deadline <= now => self.wake(now),
            Input::Answered | Input::Restart | Input::Wake => {}
        }
        self.hand_over(now);
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When it needs [`Input::Wake`].
    pub fn next_deadline(&self) -> Instant {
        self.deadline
    }

    /// Whether this agent holds the address.
    pub fn is_holder(&self) -> bool {
        matches!(self.role, Role::Holder(_))
    }

    /// The holder, as far as this agent knows. A silent one counts for as long as it may be restarting.
    pub fn holder(&self) -> Option<NodeId> {
        let own = self.is_holder().then_some(self.config.node);
        own.or(self.holder.map(|(node, _)| node))
    }

    /// Whether a machine that takes no part in the election uses the address.
    pub fn has_conflict(&self) -> bool {
        self.is_answered && self.holder.is_none()
    }

    /// Discards what is too old to act on, as after a pause of the process.
    fn expire(&mut self, now: Instant) {
        self.holder
            .take_if(|(_, heard)| now.since(*heard) > FLOATING_RESTART + FLOATING_LIFETIME);
        match &mut self.role {
            Role::Holder(tenure) => {
                tenure
                    .followers
                    .retain(|_, it| now.since(it.heard) < FLOATING_TIMEOUT);
                let has_expired = now.since(tenure.renewed) >= FLOATING_LIFETIME;
                if has_expired && !self.config.bugs.has(Bug::RenewExpiredAddress) {
                    self.outputs.push_back(Output::Remove);
                    self.back_off(now);
                }
            }
            Role::Claimant { .. } if now > self.deadline + FLOATING_PROBE_GAP * FLOATING_PROBES => {
                self.back_off(now)
            }
            Role::Claimant { .. } | Role::Backup => {}
        }
    }

    fn wake(&mut self, now: Instant) {
        let probes = match self.role {
            Role::Holder(_) => return self.heartbeat(now),
            Role::Claimant { probes } => probes,
            Role::Backup => 0,
        };
        if self.health == Health::Unable {
            (self.holder, self.is_answered) = (None, false);
            self.back_off(now + FLOATING_TIMEOUT);
        } else if probes == FLOATING_PROBES {
            self.take(now);
        } else {
            self.role = Role::Claimant { probes: probes + 1 };
            self.deadline = now + FLOATING_PROBE_GAP;
            self.outputs.push_back(Output::Probe);
            self.broadcast(now, Kind::Claim, None);
        }
    }

    fn receive(&mut self, now: Instant, from: NodeId, message: Message) {
        if message.address != self.config.address.to_bits() || !self.peers.contains(&from) {
            return;
        }
        let is_outranked = (message.rank, from) > (self.rank(now), self.config.node);
        match (&mut self.role, message.kind()) {
            (Role::Holder(_), Kind::Hold) if is_outranked => self.release(now, None),
            // Clients may have learned the hardware address of the other holder.
            (Role::Holder(tenure), Kind::Hold | Kind::Release) => {
                tenure.announces_until = now + FLOATING_TIMEOUT;
                self.outputs.push_back(Output::Announce);
            }
            (Role::Holder(tenure), Kind::Follow) => {
                let since = tenure.followers.get(&from).and_then(|it| it.better_since);
                let is_better = message.rank.priority > self.health.priority();
                let follower = Follower {
                    heard: now,
                    stamp: message.stamp,
                    priority: message.rank.priority,
                    better_since: is_better.then_some(since.unwrap_or(now)),
                };
                tenure.followers.insert(from, follower);
            }
            (Role::Backup | Role::Claimant { .. }, Kind::Hold) => self.follow(now, from),
            (Role::Backup | Role::Claimant { .. }, Kind::Claim) if is_outranked => {
                self.back_off(now + FLOATING_TIMEOUT);
                self.is_answered = false;
            }
            (Role::Backup | Role::Claimant { .. }, Kind::Release) => {
                let was_holder = self.holder.take_if(|(node, _)| *node == from).is_some();
                let is_recent = |stamp| {
                    (now.as_nanos().checked_sub(stamp))
                        .is_some_and(|age| Duration::from_nanos(age) < FLOATING_TIMEOUT)
                };
                if was_holder
                    && self.health != Health::Unable
                    && message.stamp.is_some_and(is_recent)
                {
                    self.take(now);
                }
            }
            (_, Kind::Claim | Kind::Follow) => {}
        }
    }

    /// Of two holders it answers only the one that it knew first, so the larger part of a split LAN keeps its holder.
    fn follow(&mut self, now: Instant, from: NodeId) {
        self.back_off(now + FLOATING_TIMEOUT);
        self.is_answered = false;
        if self
            .holder
            .is_none_or(|(node, heard)| node == from || now.since(heard) >= FLOATING_TIMEOUT)
        {
            self.holder = Some((from, now));
            let message = self.message(now, Kind::Follow, Some(now.as_nanos()));
            self.outputs.push_back(Output::Send(from, message));
        }
    }

    fn back_off(&mut self, until: Instant) {
        (self.role, self.deadline) = (Role::Backup, until);
    }

    fn take(&mut self, now: Instant) {
        (self.holder, self.is_answered) = (None, false);
        self.role = Role::Holder(Tenure {
            since: now,
            renewed: now,
            announced: now,
            announces_until: now + FLOATING_TIMEOUT,
            followers: BTreeMap::new(),
        });
        self.heartbeat(now);
    }

    fn heartbeat(&mut self, now: Instant) {
        let Role::Holder(tenure) = &mut self.role else {
            return;
        };
        (tenure.renewed, self.deadline) = (now, now + FLOATING_HEARTBEAT);
        self.outputs.push_back(Output::Assign(FLOATING_LIFETIME));
        if now <= tenure.announces_until || now.since(tenure.announced) >= FLOATING_REANNOUNCE {
            tenure.announced = now;
            self.outputs.push_back(Output::Announce);
        }
        self.broadcast(now, Kind::Hold, None);
    }

    /// A running holder waits before it gives way, because agents open a new port at slightly different times.
    fn hand_over(&mut self, now: Instant) {
        let Role::Holder(tenure) = &self.role else {
            return;
        };
        let is_urgent = matches!(self.health, Health::Unable | Health::Failing);
        let better = tenure.followers.iter().filter(|(_, it)| {
            let has_lasted = it
                .better_since
                .is_some_and(|since| it.heard.since(since) >= FLOATING_PATIENCE);
            it.priority > self.health.priority() && (is_urgent || has_lasted)
        });
        let successor = better
            .max_by_key(|(_, it)| it.priority)
            .and_then(|(node, it)| Some((*node, it.stamp?)));
        if successor.is_some() || self.health == Health::Unable {
            self.release(now, successor);
        }
    }

    fn release(&mut self, now: Instant, successor: Option<(NodeId, u64)>) {
        self.outputs.push_back(Output::Remove);
        self.back_off(now + FLOATING_TIMEOUT);
        self.broadcast(now, Kind::Release, successor);
    }

    fn broadcast(&mut self, now: Instant, kind: Kind, successor: Option<(NodeId, u64)>) {
        for peer in &self.peers {
            let stamp = successor
                .filter(|(node, _)| node == peer)
                .map(|(_, stamp)| stamp);
            self.outputs
                .push_back(Output::Send(*peer, self.message(now, kind, stamp)));
        }
    }

    fn message(&self, now: Instant, kind: Kind, stamp: Option<u64>) -> Message {
        Message {
            address: self.config.address.to_bits(),
            kind: kind.into(),
            rank: self.rank(now),
            stamp,
        }
    }

    fn rank(&self, now: Instant) -> Rank {
        let (followers, held_seconds) = match &self.role {
            Role::Holder(tenure) => (
                tenure.followers.len() as u32,
                now.since(tenure.since).as_secs(),
            ),
            Role::Backup | Role::Claimant { .. } => (0, 0),
        };
        Rank {
            priority: self.health.priority(),
            followers,
            held_seconds,
        }
    }
}
