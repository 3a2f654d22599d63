//! Ordered streams between placers and agents. They can stall, break at one end, or go silent.

use std::collections::VecDeque;
use std::sync::Arc;

use shoal_agent::Input;
use shoal_api::Instant;
use shoal_lanes::message::{Reply, Request};
use shoal_lanes::{StreamId, placer, worker};

use super::host::Outage;
use super::{Event, Lanes};

/// The receiving end of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Placer,
    Worker,
}

#[derive(Debug)]
enum Frame {
    Open,
    Message(Vec<u8>),
    End,
}

/// One direction of a stream.
#[derive(Debug, Default)]
struct Pipe {
    frames: VecDeque<Frame>,
    stalled_until: Instant,
    /// Further frames are lost.
    is_cut: bool,
}

#[derive(Debug)]
pub(super) struct Stream {
    /// The placer's position and generation, and its number for the stream.
    placer: (usize, u64, StreamId),
    /// The agent's position and generation.
    agent: (usize, u64),
    pipes: [Pipe; 2],
}

impl Lanes {
    pub(super) fn dial(&mut self, placer: usize, stream: StreamId, agent: usize) {
        let number = self.streams.len();
        self.placers[placer].streams.insert(stream, number);
        self.streams.push(Stream {
            placer: (placer, self.placers[placer].generation, stream),
            agent: (agent, self.hosts[agent].generation),
            pipes: Default::default(),
        });
        self.transmit(number, Side::Worker, Frame::Open);
    }

    pub(super) fn send_request(&mut self, stream: usize, message: Request) {
        let is_bind = matches!(message, Request::Bind(_));
        self.transmit(stream, Side::Worker, Frame::Message(message.into_bytes()));
        if is_bind && self.is_faulty() && self.rng.chance(15) {
            self.break_stream(stream);
        }
    }

    pub(super) fn close_stream(&mut self, stream: usize, to: Side) {
        self.transmit(stream, to, Frame::End);
        self.streams[stream].pipes[to as usize].is_cut = true;
    }

    pub(super) fn worker_output(&mut self, host: usize, output: worker::Output) {
        let (stream, frame) = match output {
            worker::Output::Send {
                stream, message, ..
            } => (stream, Frame::Message(message.into_bytes())),
            worker::Output::Close { stream } => (stream, Frame::End),
        };
        assert_eq!(self.streams[stream.0 as usize].agent.0, host);
        self.transmit(stream.0 as usize, Side::Placer, frame);
    }

    fn transmit(&mut self, stream: usize, to: Side, frame: Frame) {
        let pipe = &mut self.streams[stream].pipes[to as usize];
        if !pipe.is_cut {
            pipe.frames.push_back(frame);
            let at = self.queue.now() + self.up_to_millis(2);
            self.queue.push(at, Event::Arrive(stream, to));
        }
    }

    /// The placer notices at once. What it has sent is lost, or arrives late.
    pub(super) fn break_stream(&mut self, stream: usize) {
        self.checks.count("broken streams");
        self.streams[stream].pipes[Side::Placer as usize]
            .frames
            .clear();
        self.close_stream(stream, Side::Placer);
        if self.rng.chance(400) {
            self.streams[stream].pipes[Side::Worker as usize]
                .frames
                .clear();
        }
        self.stall(stream, Side::Worker, 2_000);
        self.close_stream(stream, Side::Worker);
    }

    pub(super) fn stall(&mut self, stream: usize, to: Side, most_millis: u64) {
        let until = self.queue.now() + self.up_to_millis(most_millis);
        self.streams[stream].pipes[to as usize].stalled_until = until;
    }

    pub(super) fn drop_streams_of_agent(&mut self, agent: usize, outage: Outage) {
        for stream in 0..self.streams.len() {
            if self.streams[stream].agent.0 == agent && outage == Outage::Crash {
                self.close_stream(stream, Side::Placer);
            }
        }
    }

    pub(super) fn arrive(&mut self, number: usize, to: Side) {
        let stream = &mut self.streams[number];
        let pipe = &mut stream.pipes[to as usize];
        if self.queue.now() < pipe.stalled_until {
            return (self.queue).push(pipe.stalled_until, Event::Arrive(number, to));
        }
        let Some(frame) = pipe.frames.pop_front() else {
            return;
        };
        if let Frame::Message(bytes) = &frame {
            self.trace.content(bytes);
        }
        let ((placer, generation, stream), agent) = (stream.placer, stream.agent);
        match (to, frame) {
            (Side::Worker, frame) => self.arrive_at_worker(number, agent, frame),
            (Side::Placer, _) if self.placers[placer].generation != generation => {}
            (Side::Placer, Frame::Message(bytes)) => {
                let message = Reply::from_bytes(&bytes)
                    .ok()
                    .flatten()
                    .expect("it is intact");
                self.step_placer(placer, placer::Input::Message { stream, message });
            }
            (Side::Placer, Frame::Open | Frame::End) => {
                let why = "the connection was reset".to_owned();
                self.placers[placer].streams.remove(&stream);
                self.step_placer(placer, placer::Input::Closed { stream, why });
            }
        }
    }

    fn arrive_at_worker(&mut self, number: usize, (at, generation): (usize, u64), frame: Frame) {
        let (host, stream) = (&self.hosts[at], StreamId(number as u64));
        if host.generation != generation {
            return;
        }
        let input = match frame {
            Frame::Open => {
                let pins = host.agent.iter().flat_map(|agent| agent.lanes());
                let Some(view) = pins.max_by_key(|view| !view.is_retired) else {
                    return self.close_stream(number, Side::Placer);
                };
                worker::Input::Opened {
                    stream,
                    pin: view.pin,
                    caller: Arc::from("alice"),
                }
            }
            Frame::Message(bytes) => {
                let message = Request::from_bytes(&bytes)
                    .ok()
                    .flatten()
                    .expect("it is intact");
                worker::Input::Message { stream, message }
            }
            Frame::End => worker::Input::Closed { stream },
        };
        self.step_agent(at, Input::Lane(input));
    }
}
