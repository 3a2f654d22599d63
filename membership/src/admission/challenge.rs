//! Buffers packets from an unknown node until it answers a challenge.
//!
//! ```text
//! unknown node: any packet ─► member     the packet is buffered
//! unknown node ◄─ call ─ member
//! unknown node: here ─► member           the node is admitted, and its packets are processed
//! ```
//!
//! A holder of the key can invent members, and any observer can replay the packets of a forgotten one. Neither
//! can answer for such a member. The call returns by the packet's path. Like a SYN cookie, its nonce derives from
//! the target and this process's seed, so a challenge needs no state.

use std::collections::VecDeque;

use shoal_api::{Generation, Instant, NodeId, Prng};

use crate::limits;
use crate::runtime::{Runtime, Via};
use crate::stats::DropReason;
use crate::wire::{Identity, Life, Packet, Part, Report, kind, proto};

/// Buffered packets released per further packet of their sender, which bounds the traffic that one packet causes.
/// Each buffered packet triggered a call, so enough answers arrive to release them all.
const RELEASE_BATCH: usize = 2;

/// Issues challenges, and holds the packets that wait for the answers.
#[derive(Debug)]
pub(crate) struct Challenges {
    /// Never advanced: nonces come from its children.
    secret: Prng,
    /// In order of arrival. At [`limits::CHALLENGE_PACKETS`], the oldest is dropped.
    buffer: VecDeque<(Instant, Via, Packet)>,
}

impl Challenges {
    pub fn new(secret: Prng) -> Challenges {
        let buffer = VecDeque::new();
        Challenges { secret, buffer }
    }

    /// Whether the packet holds only sections that an unknown node may send: the join handshake, a call, or the
    /// correct answer to its challenge.
    pub fn is_handshake(&self, packet: &Packet) -> bool {
        let sender = packet.sender;
        let asks = |part: &Part| {
            matches!(
                part,
                Part::Hello { .. } | Part::Welcome { .. } | Part::Call(_)
            )
        };
        let nonce = || self.nonce(sender.node, sender.generation);
        let answers = |part: &Part| {
            matches!(part, Part::Here(Report { identity, round, .. })
                if sender.is_of(identity) && *round == nonce())
        };
        packet.parts.iter().all(|part| asks(part) || answers(part))
    }

    /// The nonce of this process's calls to one generation of a node. Never 0, which marks an unsolicited answer.
    pub fn nonce(&self, node: NodeId, generation: Generation) -> u32 {
        let mut rng = self.secret.child(&format!("{node} {generation}"));
        (rng.next_u64() as u32).max(1)
    }

    /// Sends a challenge. Only its receiver learns the nonce.
    pub fn call(&self, rt: &mut Runtime, via: Via, target: Identity) {
        let call = proto::Doubt {
            identity: target.to_bytes(),
            incarnation: 0,
            suspected: false,
            round: self.nonce(target.node, target.generation),
        };
        rt.send_message(via, kind::CALL, &call);
    }

    /// Challenges the sender of a packet, and buffers the packet.
    pub fn defer(&mut self, rt: &mut Runtime, via: Via, packet: Packet) {
        let sender = Identity::new(packet.sender.node, packet.sender.generation, via.address());
        self.call(rt, via, sender);
        self.expire(rt);
        if self.buffer.len() >= limits::CHALLENGE_PACKETS {
            self.buffer.pop_front();
            rt.stats.count_drop(DropReason::Unadmitted);
        }
        debug_assert!(self.buffer.back().is_none_or(|(at, ..)| *at <= rt.now));
        self.buffer.push_back((rt.now, via, packet));
    }

    /// Removes the oldest buffered packets of a sender that has been admitted.
    pub fn release(&mut self, sender: Life) -> Vec<(Via, Packet)> {
        let is_sender =
            |other: Life| (other.node, other.generation) == (sender.node, sender.generation);
        let next = || {
            let at = (self.buffer.iter()).position(|(.., packet)| is_sender(packet.sender))?;
            self.buffer.remove(at).map(|(_, via, packet)| (via, packet))
        };
        std::iter::from_fn(next).take(RELEASE_BATCH).collect()
    }

    /// Drops the packets whose senders have not answered in time.
    pub fn expire(&mut self, rt: &mut Runtime) {
        while (self.buffer.front())
            .is_some_and(|(at, ..)| rt.now.since(*at) >= limits::CHALLENGE_TIMEOUT)
        {
            self.buffer.pop_front();
            rt.stats.count_drop(DropReason::Unadmitted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_generation_has_its_own_stable_nonce() {
        let challenges = Challenges::new(Prng::new(1));
        let nonce = |node, generation| challenges.nonce(NodeId(node), Generation(generation));
        assert_eq!(nonce(2, 1), nonce(2, 1));
        assert_ne!(nonce(2, 1), nonce(2, 2));
        assert_ne!(nonce(2, 1), nonce(3, 1));
    }
}
