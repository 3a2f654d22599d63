//! The effects that the protocol's parts can have: sending packets, setting timers and emitting outputs.
//!
//! [`Runtime`] plays the role of `foca`'s trait of that name. It knows nothing about other members.

mod schedule;
mod streams;

use std::collections::VecDeque;
use std::time::Duration;

use prost::Message;
use shoal_api::{Instant, Prng};

use self::schedule::Schedule;
use self::streams::Streams;
use crate::config::{Config, Timing, jittered};
use crate::io::Output;
use crate::limits;
use crate::stats::{Stats, Traffic};
use crate::wire::{Carrier, Cipher, Life, Writer, kind, proto};

pub(crate) use schedule::Timer;
pub(crate) use streams::{Purpose, Via};

/// The lifecycle of the local node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Joining or joined.
    Running,
    /// Gossiping its intent to leave.
    Leaving,
    /// Gossiping that it has left. Inbound packets are dropped.
    Lingering,
    /// Stopped, after leaving or being superseded.
    Ended,
}

/// The time, the RNG and the outbound side of one node.
#[derive(Debug)]
pub(crate) struct Runtime {
    /// The time of the current step. It never decreases.
    pub now: Instant,
    pub phase: Phase,
    pub timing: Timing,
    pub rng: Prng,
    pub schedule: Schedule,
    pub stats: Stats,
    pub cipher: Cipher,
    /// The deadline of [`Timer::Broadcast`].
    pub broadcast_due: Instant,
    me: Life,
    streams: Streams,
    outputs: VecDeque<Output>,
}

impl Runtime {
    pub fn new(config: &Config, now: Instant, me: Life, rng: Prng) -> Runtime {
        Runtime {
            now,
            phase: Phase::Running,
            timing: Timing::new(config),
            rng,
            schedule: Schedule::default(),
            stats: Stats::default(),
            cipher: Cipher::new(config.label.clone(), config.secrecy.clone(), config.entropy),
            broadcast_due: Instant::NEVER,
            me,
            streams: Streams::default(),
            outputs: VecDeque::new(),
        }
    }

    /// This node, as the first section of each outbound packet names it.
    pub fn me(&self) -> Life {
        self.me
    }

    /// Advertises a new metadata version in all further packets.
    pub fn set_version(&mut self, version: u64) {
        debug_assert!(version > self.me.version);
        self.me.version = version;
    }

    pub fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    pub fn emit(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// The outputs that the shell has not polled yet.
    pub fn outputs(&self) -> &VecDeque<Output> {
        &self.outputs
    }

    /// The instant `delay` from now, plus jitter.
    pub fn after(&mut self, delay: Duration) -> Instant {
        self.now + jittered(&mut self.rng, delay)
    }

    /// Sets a timer, with jitter.
    pub fn set_timer(&mut self, timer: Timer, delay: Duration) {
        let at = self.after(delay);
        self.schedule.set(at, timer);
    }

    /// Makes [`Timer::Broadcast`] fire no later than `at`.
    pub fn wake_broadcast(&mut self, at: Instant) {
        if at < self.broadcast_due {
            self.broadcast_due = at;
            self.schedule.hasten(at, Timer::Broadcast);
        }
    }

    /// Starts a packet with its sender section.
    pub fn writer(&self, carrier: Carrier) -> Writer {
        let mut writer = Writer::new(&self.cipher, carrier);
        writer.message(kind::SENDER, &proto::Life::from(self.me));
        writer
    }

    /// Finishes a packet and emits it.
    pub fn send(&mut self, via: Via, traffic: Traffic, writer: Writer) {
        let bytes = writer.finish(&mut self.cipher);
        match via {
            Via::Datagram(to) => {
                self.stats.count_sent(traffic, bytes.len());
                self.emit(Output::Datagram { to, bytes });
            }
            Via::Stream(stream, _) => {
                self.stats.count_sent(Traffic::Stream, bytes.len());
                self.emit(Output::Frame { stream, bytes });
            }
        }
    }

    /// Sends a packet with one message.
    pub fn send_message(&mut self, to: impl Into<Via>, kind: u8, message: &impl Message) {
        let via = to.into();
        let mut writer = self.writer(via.carrier());
        writer.message(kind, message);
        self.send(via, Traffic::of(kind), writer);
    }

    /// Sends messages as the repeated field 1 of a section. Drops those that exceed `datagrams` datagrams,
    /// or the frame limit of a stream.
    pub fn send_packed<M: Message>(
        &mut self,
        to: impl Into<Via>,
        kind: u8,
        datagrams: usize,
        messages: impl IntoIterator<Item = M>,
    ) {
        let via = to.into();
        let most = match via {
            Via::Datagram(_) => datagrams,
            Via::Stream(..) => limits::STREAM_FRAMES,
        };
        let mut sent = 0;
        let mut writer = self.writer(via.carrier());
        let mut body = Vec::new();
        for message in messages {
            let length = prost::encoding::message::encoded_len(1, &message);
            if body.len() + length > writer.room() {
                writer.section(kind, &body);
                body.clear();
                let full = std::mem::replace(&mut writer, self.writer(via.carrier()));
                self.send(via, Traffic::of(kind), full);
                sent += 1;
                if sent == most {
                    return;
                }
            }
            prost::encoding::message::encode(1, &message, &mut body);
        }
        if !body.is_empty() {
            writer.section(kind, &body);
            self.send(via, Traffic::of(kind), writer);
        }
    }
}
