//! The inbound path: decodes a packet, validates and admits it as a whole, and dispatches its sections.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use shoal_api::{NodeId, Timestamp};

use super::Membership;
use crate::admission::locate;
use crate::coordinates::Coordinate;
use crate::io::{Output, StreamId};
use crate::limits;
use crate::members::Fetcher;
use crate::runtime::{Phase, Purpose, Via};
use crate::stats::{DropReason, Traffic};
use crate::sync;
use crate::wire::{Cipher, Content, KeyId, Life, Packet, Part, Received, kind, proto, third_party};

/// Facts about the packet that is being processed.
#[derive(Debug, Default)]
pub(super) struct Inbound {
    /// The key that decrypted the latest packet.
    pub key: Option<KeyId>,
    /// The sender and its stream, on which SWIM's replies return.
    pub stream: Option<(NodeId, Via)>,
    /// The sender and the round-trip time, if the packet is a direct ack of the current probe.
    pub rtt: Option<(NodeId, Duration)>,
}

impl Membership {
    pub(super) fn receive_frame(&mut self, stream: StreamId, from: SocketAddr, bytes: &Bytes) {
        let ours = match stream {
            StreamId::Opened(_) => self.rt.stream_purpose(stream).is_some(),
            StreamId::Accepted(_) => true,
        };
        if !ours || matches!(self.rt.phase, Phase::Lingering | Phase::Ended) {
            return;
        }
        self.receive(Via::Stream(stream, from), bytes);
        // A peer that does not know this node sends a challenge before the ack, so the stream stays open
        // for it.
        let awaits = self.prober.awaits(from);
        match self.rt.stream_purpose(stream) {
            Some(Purpose::Sync { answered }) => *answered = true,
            Some(Purpose::Probe) if !awaits => self.rt.close_stream(Via::Stream(stream, from)),
            Some(Purpose::Probe | Purpose::Join) | None => {}
        }
    }

    /// Forgets a stream that has ended. A sync that received no frame falls back to datagrams.
    pub(super) fn stream_closed(&mut self, stream: StreamId) {
        let Some((to, purpose)) = self.rt.remove_stream(stream) else {
            return;
        };
        self.rt.stats.streams_failed += 1;
        if purpose == (Purpose::Sync { answered: false }) && self.rt.is_running() {
            sync::send_digest(&mut self.rt, &self.table, &self.broadcaster, to.into());
        }
    }

    pub(super) fn receive(&mut self, via: Via, bytes: &Bytes) {
        let read = self.try_receive(via, bytes);
        let traffic = match (via, read) {
            (Via::Stream(..), _) => Traffic::Stream,
            (Via::Datagram(_), Ok(traffic)) => traffic,
            (Via::Datagram(_), Err(_)) => Traffic::Dropped,
        };
        self.rt.stats.count_received(traffic, bytes.len());
        if let Err(reason) = read {
            if reason == DropReason::Key {
                self.foreign_key = Cipher::named_key(bytes);
            }
            self.rt.stats.count_drop(reason);
        }
    }

    fn try_receive(&mut self, via: Via, bytes: &Bytes) -> Result<Traffic, DropReason> {
        if matches!(self.rt.phase, Phase::Lingering | Phase::Ended) {
            return Err(DropReason::Ended);
        }
        let opened = self.rt.cipher.open(via.carrier(), bytes)?;
        let packet = Packet::read(opened.sections)?;
        self.validate(via.address(), &packet)?;
        self.inbound.key = opened.encrypted.map(|(_, key)| key);
        if let Some((number, _)) = opened.encrypted {
            let table = &self.table;
            let member = |node| table.get(node).is_some();
            if !self.replays.accept(packet.sender, number, member) {
                return Err(DropReason::Replayed);
            }
        }
        self.rt.stats.sections_skipped += packet.skipped;
        let traffic = packet.traffic;
        if self.gate.passes(&packet) || packet.supersedes(self.rt.me()) {
            self.admit(via, packet);
        } else {
            self.gate.hold(via, packet)?;
        }
        Ok(traffic)
    }

    /// Rejects a well-formed packet whose sender is this node, is outdated, does not fit the table, or is
    /// contradicted by a section.
    fn validate(&mut self, from: SocketAddr, packet: &Packet) -> Result<(), DropReason> {
        let sender = packet.sender;
        if sender.node == self.config.id {
            if sender.generation > self.config.generation {
                self.end_superseded(sender.generation);
            }
            return Err(DropReason::Own);
        }
        if let Some(row) = self.table.get(sender.node) {
            let known = row.life();
            if sender.generation < known.generation {
                // Report the higher generation, so that the old process stops.
                let version = known.version.max(1);
                let news = proto::News {
                    held: vec![Life { version, ..known }.into()],
                    leaving: Vec::new(),
                };
                debug_assert!(news.encoded_len() <= limits::LIFE_BYTES + 2);
                self.rt.send_message(from, kind::NEWS, &news);
                return Err(DropReason::OldGeneration);
            }
        }
        if !self.table.fits_living(sender.node) {
            return Err(DropReason::Full);
        }
        for part in &packet.parts {
            if let Part::Swim(swim) = part {
                if !sender.is_of(&swim.header.src) {
                    return Err(DropReason::Swim);
                }
                if third_party(&swim.header.message) == Some(&self.swim.identity()) {
                    return Err(DropReason::Refused);
                }
            } else if let Part::Hello { identity, .. } | Part::Welcome { identity, .. } = part
                && !sender.is_of(identity)
            {
                return Err(DropReason::Body);
            }
        }
        Ok(())
    }

    pub(super) fn open_gate(&mut self) {
        for (via, packet) in self.gate.open() {
            self.admit(via, packet);
        }
    }

    /// Processes a packet, or defers it until its unknown sender has answered a challenge.
    fn admit(&mut self, via: Via, packet: Packet) {
        let sender = packet.sender;
        let is_admitted = self.table.get(sender.node).is_some()
            || self.gate.was_welcomed_by(sender.node)
            || self.challenges.is_handshake(&packet)
            || packet.supersedes(self.rt.me());
        if !is_admitted {
            self.challenges.defer(&mut self.rt, via, packet);
            return;
        }
        self.process(via, packet);
        if self.table.get(sender.node).is_some() {
            for (via, packet) in self.challenges.release(sender) {
                self.process(via, packet);
            }
        }
    }

    fn process(&mut self, via: Via, packet: Packet) {
        let sender = packet.sender.node;
        let is_stream = matches!(via, Via::Stream(..));
        self.inbound.stream = is_stream.then_some((sender, via));
        // A stream comes from an ephemeral port, so datagrams go to the member's gossip address.
        let row = self.table.get(sender).filter(|_| is_stream);
        let from = row.map_or(via.address(), |row| row.member().gossip);
        for part in packet.parts {
            if self.rt.phase == Phase::Ended {
                break;
            }
            self.dispatch(via, from, sender, part);
        }
        self.fetcher
            .on_version(&self.rt, &mut self.table, packet.sender, from);
        self.inbound.stream = None;
        self.inbound.rtt = None;
    }

    fn dispatch(&mut self, via: Via, from: SocketAddr, sender: NodeId, part: Part) {
        let (rt, table, broadcaster) = (&mut self.rt, &self.table, &mut self.broadcaster);
        match part {
            Part::Swim(packet) => self.on_swim(via, packet),
            Part::News { held, leaving } => self.on_news(from, held, leaving),
            Part::Pull(nodes) => Fetcher::answer(rt, table, via, &nodes),
            Part::Meta(metas) => metas.iter().for_each(|meta| self.on_meta(meta)),
            Part::Hello {
                challenge,
                seeks: Some(node),
                ..
            } => locate::answer(rt, table, via, node, challenge),
            Part::Hello {
                identity,
                name,
                challenge,
                seeks: None,
            } => self.on_hello(via, &identity, &name, challenge),
            Part::Welcome {
                identity,
                challenge,
                holder,
            } => self.on_welcome(via, identity, challenge, holder),
            Part::Rumour {
                identity,
                incarnation,
                gone,
            } => self.on_rumour(via, identity, incarnation, gone),
            Part::Digest(buckets) => sync::answer_digest(rt, table, via, &buckets),
            Part::Entries(entries) => self.on_entries(via, entries),
            Part::Want(buckets) => {
                sync::answer_want(rt, table, via, buckets);
                // The want follows the seed's last entries, but only a stream preserves that order.
                if self.gate.was_welcomed_by(sender) && matches!(via, Via::Stream(..)) {
                    self.open_gate();
                }
            }
            Part::Doubt(doubt) if doubt.identity.node != self.config.id => {
                self.witness.on_doubt(rt, via.address(), doubt);
            }
            Part::Call(call) | Part::Doubt(call) => self.on_call(via, call),
            Part::Here(report) => self.on_here(via, report),
            Part::Confirm(report) => self.on_confirm(sender, report),
            Part::Nack(number) => self.prober.on_nack(number),
            Part::Coordinate(coordinate) => self.on_coordinate(sender, coordinate),
            Part::Time(time) => self.on_time(sender, time),
            Part::Broadcasts(items) => self.on_broadcasts(items),
            Part::Answer(part) => broadcaster.queries.on_answer(rt, table, Some(from), part),
            Part::Relay { to, answer } => broadcaster.queries.on_relay(rt, table, to, &answer),
            Part::Receipt { key, answer } => broadcaster.queries.on_receipt(key, answer),
            Part::EventDigest(digest) => broadcaster.on_digest(rt, via, &digest),
            Part::Events(events) => broadcaster.catch_up(rt, table, events),
            Part::Direct { to, bytes } => self.on_direct(sender, to, bytes),
        }
    }

    /// Applies broadcasts, and forwards the new ones.
    pub(super) fn on_broadcasts(&mut self, items: Vec<Received>) {
        for Received { bytes, content } in items {
            if self.rt.phase == Phase::Ended {
                return;
            }
            let (rt, table, broadcaster) = (&mut self.rt, &self.table, &mut self.broadcaster);
            let is_new = match content {
                Content::Event(event) => broadcaster.events.on_gossip(rt, event),
                Content::Query(part) => broadcaster.queries.on_gossip(rt, table, *part),
                Content::Removal { identity, prune } => self.on_removal(identity, prune),
                Content::Unknown => broadcaster.queue.on_unknown(rt, &bytes),
            };
            if is_new {
                self.broadcaster
                    .queue
                    .spread(&mut self.rt, &self.table, bytes);
            }
        }
        self.broadcaster.deliver(&mut self.rt, &self.table);
    }

    /// Reports a member's wall-clock time, but only from an ack of the current probe, which cannot be
    /// stale.
    fn on_time(&mut self, node: NodeId, time: Timestamp) {
        if let Some((_, trip)) = self.inbound.rtt.filter(|(measured, _)| *measured == node) {
            let time = time + trip / 2;
            self.rt.emit(Output::Time { node, time });
        }
    }

    /// Stores a member's coordinate, and updates the local one if the packet gave a round-trip sample.
    fn on_coordinate(&mut self, node: NodeId, coordinate: Coordinate) {
        if let Some((measured, trip)) = self.inbound.rtt.take()
            && measured == node
        {
            self.vivaldi
                .update(node, &coordinate, trip, &mut self.rt.rng);
        }
        if let Some(row) = self.table.get_mut(node) {
            row.set_coordinate(coordinate);
        }
    }
}
