//! Outbound gossip: SWIM packets with their piggybacked sections, and the gossip rounds.

use std::borrow::Cow;

use foca::{Member, Message, State};
use shoal_api::member::MemberStatus;

use super::Membership;
use crate::limits;
use crate::members::Table;
use crate::runtime::{Phase, Timer, Via};
use crate::stats::Traffic;
use crate::wire::{Carrier, Identity, SwimPacket, kind, proto};

impl Membership {
    /// Sends a packet of SWIM's, and what else the receiver should know.
    pub(super) fn send_swim(&mut self, to: Identity, packet: &[u8]) {
        let read = SwimPacket::decode(packet).expect("SWIM writes what this node reads");
        if let Message::Ping(number) = read.header.message {
            (self.prober).finish(
                &mut self.rt,
                &self.table,
                &self.bulk_probe,
                &mut self.health,
            );
            self.prober.begin(&mut self.rt, to, number);
        } else if let Message::PingReq { .. } = read.header.message {
            self.prober.count_relay();
        }
        let acknowledges = matches!(read.header.message, Message::Ack(_));
        let traffic = Traffic::of_swim(&read.header.message);
        let via = match self.inbound.stream {
            Some((node, via)) if node == to.node => via,
            Some(_) | None => Via::Datagram(to.address()),
        };
        let mut writer = self.rt.writer(via.carrier());
        writer.section(kind::SWIM, &amended(&self.table, packet, read));
        if acknowledges {
            // Before the coordinate, with which the measurement of the trip is used up.
            if let Some((at, time)) = self.calendar {
                let time = time + self.rt.now.since(at);
                writer.section(kind::TIME, &time.as_nanos().to_le_bytes());
            }
            let coordinate = self.vivaldi.coordinate().to_bytes();
            writer.section(kind::COORDINATE, &coordinate);
        }
        let row = self.table.get_up(&to);
        if let Some(row) = row.filter(|row| row.member().status == MemberStatus::Suspect) {
            let rumour = proto::Rumour {
                identity: to.to_bytes(),
                incarnation: u32::from(row.incarnation),
                gone: false,
            };
            writer.message(kind::RUMOUR, &rumour);
        }
        self.notices.piggyback(&mut writer);
        for body in self.broadcaster.queue.take(writer.room(), 1) {
            writer.section(kind::BROADCASTS, &body);
        }
        self.rt.send(via, traffic, writer);
    }

    /// A round of gossip, and the next one if there is more to say. What SWIM has to spread takes
    /// the news along; without any of it, the news go alone.
    pub(super) fn gossip(&mut self) {
        let updates = self.swim.backlog() > 0 || self.rt.phase == Phase::Lingering;
        if updates {
            let wanted = self.swim.gossip();
            self.absorb(wanted);
        }
        // Broadcasts may be too long to ride along.
        if !updates || !self.broadcaster.queue.is_empty() {
            self.gossip_once();
        }
        if self.wants_gossip() || self.rt.phase == Phase::Lingering {
            self.rt.set_timer(Timer::Gossip, self.rt.timing.gossip);
        }
    }

    /// Whether there is something to spread, and somebody to hear it.
    pub(super) fn wants_gossip(&self) -> bool {
        let pending = self.swim.backlog() > 0 || !self.notices.is_empty();
        let pending = pending || !self.broadcaster.queue.is_empty();
        pending && self.is_joined()
    }

    /// Sends the queued broadcasts and notices to random members, without a SWIM packet.
    pub(super) fn gossip_once(&mut self) {
        let (rt, queue) = (&mut self.rt, &mut self.broadcaster.queue);
        if self.notices.is_empty() && queue.is_empty() {
            return;
        }
        let receivers = match queue.has_grown() {
            true => rt.timing.fanout * limits::BROADCAST_BURST,
            false => rt.timing.fanout,
        };
        for to in self.table.choose_up(receivers, &mut rt.dice) {
            let mut notified = self.notices.is_empty();
            let room = rt.writer(Carrier::Datagram).room();
            for body in queue.take(room, limits::BROADCAST_DATAGRAMS) {
                let mut writer = rt.writer(Carrier::Datagram);
                writer.section(kind::BROADCASTS, &body);
                notified = notified || self.notices.piggyback(&mut writer);
                rt.send(to.address().into(), Traffic::Talk, writer);
            }
            if !notified && let Some(news) = self.notices.take(limits::PAYLOAD_BYTES) {
                rt.send_message(to.address(), kind::NEWS, &news);
            }
        }
    }
}

/// SWIM queues every death it declares until it has spread it, even while there is nobody to
/// hear it; what this node declared while it was out of touch must not spread afterwards. And
/// SWIM leaves at incarnation 0, which whoever knows a newer one would take for stale.
fn amended<'a>(table: &Table, packet: &'a [u8], mut read: SwimPacket) -> Cow<'a, [u8]> {
    let all = read.updates.len();
    (read.updates).retain(|update| update.state() != State::Down || !table.doubts(update.id()));
    let mut changed = read.updates.len() != all;
    let me = table.me().identity();
    for update in &mut read.updates {
        if *update.id() == me && update.state() == State::Down {
            *update = Member::new(me, u16::MAX, State::Down);
            changed = true;
        }
    }
    if changed {
        Cow::Owned(read.encode())
    } else {
        Cow::Borrowed(packet)
    }
}
