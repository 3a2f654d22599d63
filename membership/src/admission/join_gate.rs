//! Holds back packets while a joining node does not know which members have departed.
//!
//! The replay filter detects only packets that this node has seen, so a new node would take a recorded packet of a
//! dead member as proof of life. A seed proves that it is alive by echoing the hello's challenge, and its state
//! sync lists the departed members. Packets from other nodes wait for that sync.

use std::collections::BTreeSet;

use shoal_api::{Instant, NodeId};

use crate::limits;
use crate::runtime::{Runtime, Via};
use crate::stats::DropReason;
use crate::wire::{Packet, Part};

/// Invariant: an open gate holds no packets.
#[derive(Debug, Default)]
pub(crate) struct JoinGate {
    stage: Stage,
    /// In order of arrival. At most [`limits::JOIN_PACKETS`].
    held: Vec<(Via, Packet)>,
    /// When this node last answered a hello with its own.
    asked_back: Option<Instant>,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The node has seeds, and none has welcomed it.
    Closed,
    /// The node syncs with these seeds. The gate opens at `until` even if no sync completes.
    Welcomed {
        by: BTreeSet<NodeId>,
        until: Instant,
    },
    /// The node has synced, or has bootstrapped a cluster.
    #[default]
    Open,
}

impl JoinGate {
    /// Whether the node still waits for its first welcome.
    pub fn is_closed(&self) -> bool {
        self.stage == Stage::Closed
    }

    pub fn is_open(&self) -> bool {
        self.stage == Stage::Open
    }

    /// Whether `node` is a seed whose sync the gate waits for.
    pub fn was_welcomed_by(&self, node: NodeId) -> bool {
        matches!(&self.stage, Stage::Welcomed { by, .. } if by.contains(&node))
    }

    /// Whether the wait for a sync has timed out.
    pub fn is_overdue(&self, now: Instant) -> bool {
        matches!(self.stage, Stage::Welcomed { until, .. } if until <= now)
    }

    /// Starts a join, unless one is in progress.
    pub fn close(&mut self) {
        if self.is_open() {
            self.stage = Stage::Closed;
        }
    }

    /// Opens the gate, and returns the held packets.
    pub fn open(&mut self) -> Vec<(Via, Packet)> {
        self.stage = Stage::Open;
        std::mem::take(&mut self.held)
    }

    pub fn passes(&self, packet: &Packet) -> bool {
        let is_handshake = |part: &Part| matches!(part, Part::Hello { .. } | Part::Welcome { .. });
        self.is_open()
            || self.was_welcomed_by(packet.sender.node)
            || packet.parts.iter().all(is_handshake)
    }

    /// Buffers a packet that does not pass.
    pub fn hold(&mut self, via: Via, packet: Packet) -> Result<(), DropReason> {
        debug_assert!(!self.is_open());
        if self.held.len() >= limits::JOIN_PACKETS {
            return Err(DropReason::Early);
        }
        self.held.push((via, packet));
        Ok(())
    }

    /// Whether to answer a hello with a hello, so that two nodes that start together do not wait for each other.
    /// It is rate-limited, because both may do so.
    pub fn should_ask_back(&mut self, rt: &Runtime) -> bool {
        let recently = (self.asked_back).is_some_and(|at| rt.now.since(at) < rt.timing.join);
        if !self.is_closed() || recently {
            return false;
        }
        self.asked_back = Some(rt.now);
        true
    }

    /// Records that a seed has proved that it is alive.
    pub fn on_welcome(&mut self, rt: &Runtime, by: NodeId) {
        let until = rt.now + rt.timing.sync_quick * 2;
        match &mut self.stage {
            Stage::Open => {}
            Stage::Welcomed { by: all, .. } => {
                all.insert(by);
            }
            Stage::Closed => {
                let by = BTreeSet::from([by]);
                self.stage = Stage::Welcomed { by, until };
            }
        }
    }
}
