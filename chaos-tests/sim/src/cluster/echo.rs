//! Replayed commands: a faulty master, or one of an older incarnation, sends an agent a command
//! from long ago. Fences exist to reject these.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use shoal_api::session::MasterMessage;
use shoal_api::{Epoch, Fence, Incarnation, NodeId, Prng};

use super::{Cluster, MASTERS, Packet};
use crate::network::{Host, Side};

/// Commands that are remembered for each agent.
const REMEMBERED: usize = 24;

/// The commands that were sent to each agent, oldest first.
#[derive(Debug)]
pub(super) struct Echoes {
    said: BTreeMap<NodeId, VecDeque<MasterMessage>>,
    rng: Prng,
}

/// The fence of a command.
pub(super) fn fence_of(message: &mut MasterMessage) -> Option<&mut Fence> {
    match message {
        MasterMessage::Launch { fence, .. }
        | MasterMessage::Kill { fence, .. }
        | MasterMessage::KillAloud { fence, .. }
        | MasterMessage::Forget { fence, .. }
        | MasterMessage::SitePlan { fence, .. }
        | MasterMessage::SitePlanUpdate { fence, .. }
        | MasterMessage::TrashVolume { fence, .. }
        | MasterMessage::TrashDiverged { fence, .. }
        | MasterMessage::Dependencies { fence, .. }
        | MasterMessage::RemoveVolume { fence, .. } => Some(fence),
        MasterMessage::Welcome { .. }
        | MasterMessage::LeasesGranted(_)
        | MasterMessage::Refused(_)
        | MasterMessage::UpdateDurable { .. }
        | MasterMessage::Ping
        | MasterMessage::Move { .. }
        | MasterMessage::Words(_)
        | MasterMessage::ReadFile(_)
        | MasterMessage::OpenTunnel(_) => None,
    }
}

impl Echoes {
    pub(super) fn new(rng: Prng) -> Echoes {
        Echoes {
            said: BTreeMap::new(),
            rng,
        }
    }

    pub(super) fn note(&mut self, node: NodeId, message: &MasterMessage) {
        let said = self.said.entry(node).or_default();
        said.push_back(message.clone());
        if said.len() > REMEMBERED {
            said.pop_front();
        }
    }

    /// Draws an old command: unchanged, or as from an older incarnation, whose session epochs may
    /// be higher.
    fn draw(&mut self, node: NodeId) -> Option<MasterMessage> {
        let said = self.said.get(&node).filter(|said| !said.is_empty())?;
        let at = self.rng.below(said.len() as u64) as usize;
        let mut message = said[at].clone();
        if self.rng.chance(500)
            && let Some(fence) = fence_of(&mut message)
        {
            fence.incarnation = Incarnation(fence.incarnation.0 - 1);
            fence.epoch = Epoch(fence.epoch.0 + 1_000);
        }
        Some(message)
    }
}

impl Cluster {
    /// Replays an old command to an agent with a session, if its fence is below the one that the
    /// agent has obeyed.
    pub(super) fn echo(&mut self, host: Host) {
        if host.0 < MASTERS || !self.hosts.get(host).up {
            return;
        }
        let agent = &self.agents[host.0 - MASTERS];
        let Some(stream) = agent.session() else {
            return;
        };
        let obeyed = agent.obeyed;
        let Some(mut message) = self.echoes.draw(agent.node) else {
            return;
        };
        if fence_of(&mut message).is_some_and(|fence| *fence < obeyed) {
            let bytes = postcard::to_vec(&message).expect("messages are encodable");
            self.send_stream(stream, Side::Listener, Packet::ToAgent(Bytes::from(bytes)));
        }
    }
}
