//! The packets between hosts, and their delivery.

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::{NodeId, RaftId};
use shoal_lanes::message::{Reply, Request};
use shoal_lanes::{StreamId, worker};

use super::framework::Word;
use super::{Cluster, Event, MASTERS, NODES, operator};
use crate::network::{Carried, Host, Out, Side, StreamNumber};

/// A message between hosts.
#[derive(Clone, Debug)]
pub(super) enum Packet {
    /// A datagram between members.
    Gossip(Bytes),
    /// Raft between masters.
    Raft {
        from: (RaftId, NodeId),
        bytes: Bytes,
    },
    /// Everything else between masters.
    Ledger {
        from: (RaftId, NodeId),
        bytes: Bytes,
    },
    /// From an agent.
    ToMaster(Bytes),
    /// To an agent.
    ToAgent(Bytes),
    /// From a framework, first on its stream.
    Subscribe(Box<shoal_api::FrameworkInfo>),
    /// To a framework.
    ToFramework(Word),
    /// A framework's call.
    Call {
        framework: usize,
        number: u64,
        call: Box<shoal_api::call::FrameworkCall>,
    },
    /// Its answer.
    Answer {
        framework: usize,
        number: u64,
        done: bool,
    },
    /// A command of the operator.
    Order(operator::Order),
    /// The name of a lane, first on a placer's stream.
    OpenLane(Arc<str>),
    ToWorker(Box<Request>),
    ToPlacer(Box<Reply>),
}

impl Cluster {
    pub(super) fn carry(&mut self, out: Out<Packet>) {
        for (at, carried) in out {
            self.queue.push(at, Event::Carried(carried));
        }
    }

    pub(super) fn send_datagram(&mut self, from: Host, to: Host, packet: Packet) {
        let mut out = Out::new();
        self.network
            .datagram(self.queue.now(), from, to, packet, &mut out);
        self.carry(out);
    }

    pub(super) fn send_stream(&mut self, stream: StreamNumber, from: Side, packet: Packet) {
        if self.send_slowly(stream, from, &packet) {
            return;
        }
        let mut out = Out::new();
        self.network
            .send(self.queue.now(), stream, from, packet, &mut out);
        self.carry(out);
    }

    pub(super) fn close_stream(&mut self, stream: StreamNumber, side: Side) {
        let mut out = Out::new();
        self.network.close(self.queue.now(), stream, side, &mut out);
        self.carry(out);
    }

    pub(super) fn carried(&mut self, carried: Carried<Packet>) {
        let now = self.queue.now();
        match carried {
            Carried::Datagram { from, to, payload } => {
                if self.network.hears(from, to) && self.hosts.get(to).up {
                    self.receive_datagram(from, to, payload);
                }
            }
            Carried::Stream {
                stream,
                side,
                payload,
            } => {
                if let Some(payload) = self.network.arrive(stream, side, payload) {
                    self.receive(stream, side, payload);
                }
            }
            Carried::Flush { stream, side } => {
                for payload in self.network.flush(stream, side) {
                    self.receive(stream, side, payload);
                }
            }
            Carried::Lost { stream, side } => {
                let ends = (
                    self.network.end(stream, side),
                    self.network.end(stream, side.other()),
                );
                if let (Some(me), Some(other)) = ends
                    && self.network.lose(stream, side)
                {
                    self.trace
                        .event(&[4, now.as_nanos(), me.0 as u64, other.0 as u64]);
                    self.lost(stream, side, me, other);
                }
            }
            Carried::GiveUp { stream, since } => {
                let mut out = Out::new();
                self.network.give_up(now, stream, since, &mut out);
                self.carry(out);
            }
        }
    }

    fn receive_datagram(&mut self, from: Host, to: Host, packet: Packet) {
        let now = self.queue.now().as_nanos();
        match packet {
            Packet::Gossip(bytes) => {
                self.trace.event(&[8, now, from.0 as u64, to.0 as u64]);
                self.trace.content(&bytes);
                self.gossip_heard(from, to, bytes);
            }
            Packet::Call {
                framework,
                number,
                call,
            } => {
                self.trace
                    .event(&[9, now, framework as u64, number, to.0 as u64]);
                self.called(to, framework, number, call);
            }
            Packet::Answer {
                framework,
                number,
                done,
            } => {
                self.trace
                    .event(&[10, now, framework as u64, number, u64::from(done)]);
                self.frameworks[framework].hear(self.queue.now(), Word::Answered { number, done });
                self.do_deeds(framework);
            }
            Packet::Order(order) => {
                self.trace.event(&[14, now, to.0 as u64]);
                self.trace.content(format!("{order:?}").as_bytes());
                self.ordered(to, order);
            }
            Packet::Raft { .. }
            | Packet::Ledger { .. }
            | Packet::ToMaster(_)
            | Packet::ToAgent(_)
            | Packet::OpenLane(_)
            | Packet::ToWorker(_)
            | Packet::ToPlacer(_)
            | Packet::Subscribe(_)
            | Packet::ToFramework(_) => unreachable!("these travel on streams"),
        }
    }

    fn receive(&mut self, stream: StreamNumber, side: Side, packet: Packet) {
        let ends = (
            self.network.end(stream, side.other()),
            self.network.end(stream, side),
        );
        let (Some(from), Some(to)) = ends else { return };
        self.trace
            .event(&[1, self.queue.now().as_nanos(), from.0 as u64, to.0 as u64]);
        match packet {
            Packet::Raft { from, bytes } => self.raft_heard(to, from, bytes),
            Packet::Ledger { from, bytes } => self.ledger_heard(to, from, &bytes),
            Packet::ToMaster(bytes) => self.agent_said(to, stream, &bytes),
            Packet::ToAgent(bytes) => self.master_said(to, stream, &bytes),
            Packet::Subscribe(info) => self.subscription(to, stream, *info),
            Packet::ToFramework(word) => self.framework_told(to.0 - NODES, stream, word),
            Packet::OpenLane(lane) => self.open_lane(to, stream, &lane),
            Packet::ToWorker(message) => {
                let (stream, message) = (StreamId(stream.0), *message);
                let input = worker::Input::Message { stream, message };
                self.step_agent(to, shoal_agent::Input::Lane(input));
            }
            Packet::ToPlacer(message) => self.placer_receives(stream, *message),
            Packet::Gossip(_) | Packet::Call { .. } | Packet::Answer { .. } | Packet::Order(_) => {
                unreachable!("these travel as datagrams")
            }
        }
    }

    /// Notifies one end of a stream that the stream has closed.
    fn lost(&mut self, stream: StreamNumber, side: Side, me: Host, other: Host) {
        let nodes = self.nodes();
        match (me.0, other.0) {
            (..MASTERS, ..MASTERS) => self.peer_lost(stream, side, me, other),
            (..MASTERS, other) if other < nodes => self.session_lost(me, stream),
            (..MASTERS, _) => self.subscription_lost(me, stream),
            (_, MASTERS..) => self.lane_stream_lost(me, stream),
            (agent, _) if agent < nodes => self.master_lost(me, stream),
            (framework, _) => self.line_lost(framework - nodes, stream),
        }
    }
}
