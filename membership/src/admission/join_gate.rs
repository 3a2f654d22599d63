//! Entering a cluster: until a newcomer has heard who is gone, it believes nobody but whom it joins
//! through.
//!
//! The envelope tells what was sent again only to who heard it the first time, so a newcomer would
//! take a recorded packet of a member that died for a sign of life. The one who welcomes it proves by
//! the newcomer's challenge that it lives, and its full synchronisation says who is gone. What others
//! send meanwhile waits for that, and is then weighed against it.

use std::collections::BTreeSet;

use shoal_api::{Instant, NodeId};

use crate::limits;
use crate::machine::Membership;
use crate::runtime::streams::Via;
use crate::stats::DropReason;
use crate::wire::identity::Identity;
use crate::wire::message::{Life, Packet, Part, kind};

/// How far a node is.
#[derive(Debug, Default)]
pub(crate) struct Entering {
    stage: Stage,
    /// What waits, in the order in which it came. At most [`limits::PACKETS_HELD`].
    held: Vec<(Via, Packet)>,
    /// When it last asked somebody who asked it.
    asked_back: Option<Instant>,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Stage {
    /// It has seeds, and none has welcomed it.
    Outside,
    /// It was welcomed by these, and synchronises. Past the deadline it believes everybody, since
    /// what nobody answers cannot be waited for.
    Welcomed {
        by: BTreeSet<NodeId>,
        until: Instant,
    },
    /// It knows what others know, or began a cluster.
    #[default]
    Inside,
}

impl Entering {
    /// Whether it has seeds, and none has welcomed it.
    pub fn is_outside(&self) -> bool {
        self.stage == Stage::Outside
    }

    /// Whether that one proved that it lives, and let this node in.
    pub fn was_welcomed_by(&self, node: NodeId) -> bool {
        match &self.stage {
            Stage::Welcomed { by, .. } => by.contains(&node),
            Stage::Outside | Stage::Inside => false,
        }
    }
}

impl Membership {
    /// The node was given seeds: what is sent to it counts once one of them has told who is gone.
    pub(crate) fn stand_outside(&mut self) {
        if self.table.len() == 1 && self.entering.stage == Stage::Inside {
            self.entering.stage = Stage::Outside;
        }
    }

    /// Keeps a packet for later, if it is not to be believed so far.
    pub(crate) fn hold_back(
        &mut self,
        via: Via,
        packet: Packet,
    ) -> Result<Option<Packet>, DropReason> {
        let sender = packet.sender.node;
        let believed = match &self.entering.stage {
            Stage::Inside => true,
            Stage::Welcomed { by, .. } => by.contains(&sender),
            Stage::Outside => false,
        };
        let meeting = (packet.parts.iter())
            .all(|part| matches!(part, Part::Hello { .. } | Part::Welcome { .. }));
        if believed || meeting || self.tells_newer_life(&packet) {
            return Ok(Some(packet));
        }
        if self.entering.held.len() >= limits::PACKETS_HELD {
            return Err(DropReason::Early);
        }
        self.entering.held.push((via, packet));
        Ok(None)
    }

    /// Whether it says that this node has a newer life, which nobody can have recorded before it was.
    pub(crate) fn tells_newer_life(&self, packet: &Packet) -> bool {
        let newer =
            |life: &Life| life.node == self.config.id && life.generation > self.config.generation;
        let later =
            |id: &Identity| id.node == self.config.id && id.generation > self.config.generation;
        packet.parts.iter().any(|part| {
            matches!(part, Part::News { held, leaving } if held.iter().chain(leaving).any(newer))
                || matches!(part, Part::Swim(swim) if swim.identities().any(later))
        })
    }

    /// Somebody asks to join through this node, which is itself outside: it asks back, so that two
    /// that start at once do not wait for each other. Not often, as both may do so.
    pub(crate) fn ask_back(&mut self, to: Via) {
        let pause = self.timing.join;
        let lately = (self.entering.asked_back).is_some_and(|at| self.now.since(at) < pause);
        if self.entering.stage != Stage::Outside || lately {
            return;
        }
        self.entering.asked_back = Some(self.now);
        let hello = self.hello();
        self.send_message(to, kind::HELLO, &hello);
    }

    /// A seed proved that it lives.
    pub(crate) fn be_welcomed(&mut self, by: NodeId) {
        if self.entering.stage != Stage::Inside {
            // Only what it says from here on is known to be of now.
            self.heard.begin(by);
        }
        let until = self.now + self.timing.sync_quick * 2;
        match &mut self.entering.stage {
            Stage::Inside => {}
            Stage::Welcomed { by: all, .. } => {
                all.insert(by);
            }
            Stage::Outside => {
                let by = BTreeSet::from([by]);
                self.entering.stage = Stage::Welcomed { by, until };
            }
        }
    }

    /// Who welcomed this node has said all that it knows. Datagrams overtake each other, so only a
    /// stream says so.
    pub(crate) fn note_told(&mut self, via: Via, by: NodeId) {
        let welcomed = match &self.entering.stage {
            Stage::Welcomed { by: all, .. } => all.contains(&by),
            Stage::Outside | Stage::Inside => false,
        };
        if welcomed && matches!(via, Via::Stream(..)) {
            self.enter();
        }
    }

    /// Goes in once it has waited for long enough.
    pub(crate) fn enter_if_late(&mut self) {
        if matches!(self.entering.stage, Stage::Welcomed { until, .. } if until <= self.now) {
            self.enter();
        }
    }

    fn enter(&mut self) {
        self.entering.stage = Stage::Inside;
        for (via, packet) in std::mem::take(&mut self.entering.held) {
            self.take_at_door(via, packet);
        }
    }
}
