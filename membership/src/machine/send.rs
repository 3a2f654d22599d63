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
    /// Sends one of `foca`'s packets, with piggybacked sections.
    pub(super) fn send_swim(&mut self, to: Identity, packet: &[u8]) {
        let read = SwimPacket::decode(packet).expect("foca's packets decode");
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
            // The time must precede the coordinate, which consumes the receiver's round-trip sample.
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

    /// Runs a gossip round, and schedules another if anything remains queued. Notices are piggybacked on
    /// SWIM's updates if there are any.
    pub(super) fn gossip(&mut self) {
        let updates = self.swim.backlog() > 0 || self.rt.phase == Phase::Lingering;
        if updates {
            let effects = self.swim.gossip();
            self.apply_effects(effects);
        }
        // A broadcast may be too large to piggyback.
        if !updates || !self.broadcaster.queue.is_empty() {
            self.gossip_queues();
        }
        if self.wants_gossip() || self.rt.phase == Phase::Lingering {
            self.rt.set_timer(Timer::Gossip, self.rt.timing.gossip);
        }
    }

    /// Whether anything is queued, and a member is up to receive it.
    pub(super) fn wants_gossip(&self) -> bool {
        let pending = self.swim.backlog() > 0 || !self.notices.is_empty();
        let pending = pending || !self.broadcaster.queue.is_empty();
        pending && self.is_joined()
    }

    /// Sends the queued broadcasts and notices to random members, without a SWIM packet.
    pub(super) fn gossip_queues(&mut self) {
        let (rt, queue) = (&mut self.rt, &mut self.broadcaster.queue);
        if self.notices.is_empty() && queue.is_empty() {
            return;
        }
        let receivers = match queue.has_grown() {
            true => rt.timing.fanout * limits::BROADCAST_BURST,
            false => rt.timing.fanout,
        };
        for to in self.table.choose_up(receivers, &mut rt.rng) {
            let mut notified = self.notices.is_empty();
            let room = rt.writer(Carrier::Datagram).room();
            for body in queue.take(room, limits::BROADCAST_DATAGRAMS) {
                let mut writer = rt.writer(Carrier::Datagram);
                writer.section(kind::BROADCASTS, &body);
                notified = notified || self.notices.piggyback(&mut writer);
                rt.send(to.address().into(), Traffic::Broadcast, writer);
            }
            if !notified && let Some(news) = self.notices.take(limits::PAYLOAD_BYTES) {
                rt.send_message(to.address(), kind::NEWS, &news);
            }
        }
    }
}

/// Corrects two kinds of updates in a packet from `foca`:
///
/// - Deaths that this node declared while it was isolated are removed. `foca` queues them until it has
///   a receiver, and they must not spread.
/// - This node's own leave gets the highest incarnation. `foca` uses 0, which members would reject as
///   stale.
fn amended<'a>(table: &Table, packet: &'a [u8], mut read: SwimPacket) -> Cow<'a, [u8]> {
    let all = read.updates.len();
    (read.updates)
        .retain(|update| update.state() != State::Down || !table.is_death_suppressed(update.id()));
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
