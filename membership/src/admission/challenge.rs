//! The doorstep: what somebody says who is no member here counts once it has answered a call.
//!
//! ```text
//! stranger: anything ─► member       it is kept
//! stranger ◄─ call ─ member
//! stranger: here ─► member           the stranger is one of us, and what was kept counts
//! ```
//!
//! Whoever has the key can make up members, and whoever has not can send again what one said that is
//! forgotten here. Neither can answer for them. A call goes back the way that the packet came, and its number
//! follows from whom it is for and from what this process drew: nothing has to be remembered of those that
//! were called, however many they are.

use std::collections::VecDeque;

use shoal_api::{Dice, Generation, Instant, NodeId};

use crate::limits;
use crate::machine::Membership;
use crate::runtime::streams::Via;
use crate::stats::DropReason;
use crate::wire::identity::Identity;
use crate::wire::message::{Life, Packet, Part, kind, wire};

/// Kept packets that are taken with each further one of their sender. Each was answered by a call, so as many
/// answers come as there are packets; and one packet does not make this node send much.
const AT_ONCE: usize = 2;

/// Something that was said, and when and how it came.
type Kept = (Instant, Via, Packet);

/// What strangers said, in the order in which it came. At most [`limits::PACKETS_KEPT`]; beyond it the oldest
/// is dropped.
#[derive(Debug)]
pub(crate) struct Doorstep {
    /// Where the numbers of calls come from; it is never drawn from itself.
    numbers: Dice,
    kept: VecDeque<Kept>,
}

impl Doorstep {
    pub fn new(numbers: Dice) -> Doorstep {
        Doorstep {
            numbers,
            kept: VecDeque::new(),
        }
    }
}

impl Membership {
    /// Takes a packet of a member, or of somebody who proves by it that it is there. What others say waits
    /// until they have.
    pub(crate) fn take_at_door(&mut self, via: Via, packet: Packet) {
        let sender = packet.sender;
        if self.may_speak(&packet) {
            self.take_packet(via, packet);
            self.take_kept(sender);
            return;
        }
        let whom = Identity {
            node: sender.node,
            generation: sender.generation,
            renewal: 0,
            place: via.address().into(),
        };
        self.call_there(via, whom);
        self.keep_for_later(via, packet);
    }

    fn may_speak(&self, packet: &Packet) -> bool {
        let sender = packet.sender;
        let asks = |part: &Part| {
            matches!(
                part,
                Part::Hello { .. } | Part::Welcome { .. } | Part::Call(_)
            )
        };
        let number = || self.call_number(sender.node, sender.generation);
        let answers = |part: &Part| {
            matches!(part, Part::Here { identity, round, .. }
                if sender.is_of(identity) && *round == number())
        };
        self.table.get(sender.node).is_some()
            || self.entering.was_welcomed_by(sender.node)
            || (packet.parts.iter()).all(|part| asks(part) || answers(part))
            || self.tells_newer_life(packet)
    }

    /// The number of this process' calls of one life; never 0, which is the number of no question.
    pub(crate) fn call_number(&self, node: NodeId, generation: Generation) -> u32 {
        let whom = format!("{node} {generation}");
        let mut numbers = self.doorstep.numbers.child(&whom);
        (numbers.next_u64() as u32).max(1)
    }

    /// Calls somebody by that way: only who hears it knows the number that its answer must have.
    pub(crate) fn call_there(&mut self, via: Via, whom: Identity) {
        let call = wire::Doubt {
            identity: whom.to_bytes(),
            incarnation: 0,
            suspected: false,
            round: self.call_number(whom.node, whom.generation),
        };
        self.send_message(via, kind::CALL, &call);
    }

    fn keep_for_later(&mut self, via: Via, packet: Packet) {
        self.sweep_doorstep();
        if self.doorstep.kept.len() >= limits::PACKETS_KEPT {
            self.doorstep.kept.pop_front();
            self.drop_datagram(DropReason::Strangers);
        }
        self.doorstep.kept.push_back((self.now, via, packet));
    }

    /// Takes what was kept of somebody who is a member by now.
    fn take_kept(&mut self, sender: Life) {
        let said = |(_, _, packet): &Kept| {
            packet.sender.node == sender.node && packet.sender.generation == sender.generation
        };
        if !self.doorstep.kept.iter().any(said) || self.table.get(sender.node).is_none() {
            return;
        }
        let mut room = AT_ONCE;
        let all = std::mem::take(&mut self.doorstep.kept);
        let (taken, others): (VecDeque<Kept>, VecDeque<Kept>) = all.into_iter().partition(|kept| {
            let takes = room > 0 && said(kept);
            room -= usize::from(takes);
            takes
        });
        self.doorstep.kept = others;
        for (_, via, packet) in taken {
            self.take_packet(via, packet);
        }
    }

    /// Drops what was kept for long: whoever said it does not answer.
    pub(crate) fn sweep_doorstep(&mut self) {
        let now = self.now;
        let kept = self.doorstep.kept.iter();
        let old = kept.take_while(|(since, ..)| now.since(*since) >= limits::PACKET_KEPT);
        let old = old.count();
        for _ in self.doorstep.kept.drain(..old) {
            self.stats.count_drop(DropReason::Strangers);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::receive::tests::machine;

    #[test]
    fn each_life_has_a_number_of_its_own_that_stays() {
        let machine = machine();
        let number = |node, generation| machine.call_number(NodeId(node), Generation(generation));
        assert_eq!(number(2, 1), number(2, 1));
        assert_ne!(number(2, 1), number(2, 2));
        assert_ne!(number(2, 1), number(3, 1));
    }
}
