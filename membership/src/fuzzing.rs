//! Targets of the fuzzer: datagrams as they arrive, and sections in envelopes that are right, of
//! datagrams and of streams, fed to a whole machine.
//!
//! Each says whether anything was accepted, and panics if a promise is broken. The machine checks its
//! own invariants after each step.

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::{Generation, Instant, Name, NodeId};

use crate::limits;
use crate::wire::{Carrier, Life, Seal, Section, Writer, kind, proto};
use crate::{
    Config, EventBody, EventName, Input, Key, Keyring, Label, Membership, Output, Policy,
    QueryOptions, QueryRequest, QueryToken, Secrecy, StreamId,
};

/// Types of sections from that of broadcasts on.
const TALK_KINDS: u8 = 6;

fn name(number: u8) -> Name {
    Name::new(&format!("n{number}")).expect("a name")
}

fn address(number: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, number], 7946))
}

/// A key that all have.
fn secrecy(policy: Policy) -> Secrecy {
    let key = Keyring::new(Key::new([7; 32]));
    Secrecy::new(policy, Some(key)).expect("there is a key")
}

fn machine(number: u8, policy: Policy) -> Membership {
    let mut config = Config::new(
        NodeId(u128::from(number)),
        Generation(2),
        name(number),
        label(),
        address(number),
        u64::from(number),
    );
    config.secrecy = secrecy(policy);
    Membership::new(config, Instant::ZERO).expect("a good configuration")
}

fn label() -> Label {
    Label::new("shoal").expect("a label")
}

/// A machine that is fed, with what it answers held to the limits.
struct Fed {
    machine: Membership,
    now: Instant,
}

impl Fed {
    /// Node 1, which knows node 2, and takes what is sealed and what is not.
    fn new() -> Fed {
        let mut fed = Fed {
            machine: machine(1, Policy::Incoming),
            now: Instant::ZERO,
        };
        for (from, bytes) in recorded() {
            fed.take(*from, bytes.clone());
        }
        fed
    }

    fn take(&mut self, from: SocketAddr, bytes: Bytes) {
        self.step(Input::Datagram { from, bytes });
    }

    /// Lets time pass, with whatever becomes due.
    fn wait(&mut self, time: Duration) {
        self.now = self.now + time;
        for _ in 0..8 {
            match self.machine.next_deadline() {
                Some(due) if due <= self.now => self.step(Input::Wake),
                Some(_) | None => return,
            }
        }
    }

    fn step(&mut self, input: Input) {
        self.machine.step(self.now, input);
        let mut sent = 0;
        while let Some(output) = self.machine.poll_output() {
            if let Output::Datagram { bytes, .. } = output {
                assert!(bytes.len() <= limits::DATAGRAM_BYTES, "a datagram is short");
                sent += 1;
            }
        }
        assert!(sent <= 64, "one step sends {sent} datagrams");
    }

    /// What was received and not dropped.
    fn accepted(&self) -> u64 {
        let stats = self.machine.stats();
        stats.received_total() - stats.dropped_total()
    }
}

/// What node 2 sends node 1.
#[derive(Debug, Default)]
struct Recorded {
    datagrams: Vec<(SocketAddr, Bytes)>,
    frames: Vec<Bytes>,
}

/// What node 2 sends node 1 by datagrams while it joins through it, in order.
fn recorded() -> &'static [(SocketAddr, Bytes)] {
    static RECORDED: OnceLock<Vec<(SocketAddr, Bytes)>> = OnceLock::new();
    RECORDED.get_or_init(|| record(Policy::Incoming).datagrams)
}

/// Both live for two seconds, and tell and ask each other something in the middle.
fn record(policy: Policy) -> Recorded {
    let (mut one, mut two) = (machine(1, policy), machine(2, policy));
    let seeds = vec![address(1)];
    two.step(Instant::ZERO, Input::Join { seeds });
    let mut recorded = Recorded::default();
    for round in 0..40 {
        let now = Instant::ZERO + Duration::from_millis(50 * round);
        for machine in [&mut one, &mut two] {
            if round == 20 {
                talk_to_all(machine, now);
            }
            if machine.next_deadline().is_some_and(|due| due <= now) {
                machine.step(now, Input::Wake);
            }
        }
        while let Some(output) = two.poll_output() {
            if let Output::Datagram { bytes, .. } = &output {
                recorded.datagrams.push((address(2), bytes.clone()));
            } else if let Output::Frame { bytes, .. } = &output {
                recorded.frames.push(bytes.clone());
            }
            carry(2, output, &mut one, now);
        }
        while let Some(output) = one.poll_output() {
            carry(1, output, &mut two, now);
        }
    }
    recorded
}

/// Hands the other machine what it is sent. Both call a stream by the same number.
fn carry(from: u8, output: Output, to: &mut Membership, now: Instant) {
    let from = address(from);
    if let Output::Datagram { bytes, .. } = output {
        to.step(now, Input::Datagram { from, bytes });
    } else if let Output::Frame { stream, bytes } = output {
        let stream = match stream {
            StreamId::Opened(number) => StreamId::Accepted(number),
            StreamId::Accepted(number) => StreamId::Opened(number),
        };
        let frame = Input::Frame {
            stream,
            from,
            bytes,
        };
        to.step(now, frame);
    }
}

/// Something to ask all, with acknowledgements.
fn question() -> QueryRequest {
    let options = QueryOptions {
        tags: vec![("a".into(), "[0-9]*".into())],
        acks: true,
        relay: 1,
        ..QueryOptions::default()
    };
    let name = EventName::new("load").expect("a name");
    QueryRequest::new(name, Bytes::from_static(b"now"), options).expect("it is short")
}

fn talk_to_all(machine: &mut Membership, now: Instant) {
    let name = EventName::new("deploy").expect("a name");
    let body = EventBody::new(name, Bytes::from_static(b"1.4"), true).expect("it is short");
    machine.step(now, Input::TellEvent(body));
    let (token, request) = (QueryToken(1), question());
    machine.step(now, Input::Ask { token, request });
}

/// One datagram as it arrives.
pub fn datagram(input: &[u8]) -> bool {
    let mut fed = Fed::new();
    let before = fed.accepted();
    fed.take(address(2), Bytes::copy_from_slice(input));
    let accepted = fed.accepted() > before;
    fed.wait(Duration::from_secs(2));
    accepted
}

/// Datagrams that a node sends, plain and sealed.
pub fn datagrams() -> Vec<Vec<u8>> {
    let sent = |policy| {
        let recorded = record(policy).datagrams;
        let mut all: Vec<Vec<u8>> = recorded.iter().map(|(_, bytes)| bytes.to_vec()).collect();
        all.sort_unstable();
        all.dedup();
        all.truncate(12);
        all
    };
    [sent(Policy::Incoming), sent(Policy::Required)].concat()
}

/// Several sets of sections, each after who sends it and a length of two bytes, big end first, and each
/// in an envelope of its own.
pub fn sections(input: &[u8]) -> bool {
    let mut seal = Seal::new(label(), secrecy(Policy::Incoming), 1);
    let mut fed = Fed::new();
    let before = fed.accepted();
    for (head, sections) in pieces(input) {
        let mut writer = Writer::new(&seal, Carrier::Datagram);
        writer.raw(sections);
        fed.take(address(2 + head % 4), writer.finish(&mut seal));
        fed.wait(Duration::from_millis(u64::from(head) * 20));
    }
    fed.accepted() > before
}

/// The pieces of an input: a byte, and as many as a length of two bytes says, big end first.
fn pieces(mut input: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (head, rest) = input.split_first_chunk::<3>()?;
        let length = usize::from(u16::from_be_bytes([head[1], head[2]]));
        let (piece, rest) = rest.split_at(length.min(rest.len()));
        input = rest;
        Some((head[0], piece))
    })
}

fn piece(head: u8, body: &[u8]) -> Vec<u8> {
    let length = u16::try_from(body.len()).expect("what is sent is short");
    [&[head][..], &length.to_be_bytes(), body].concat()
}

/// Bodies of the sections of events, queries, answers and what is compared of them, each after its
/// type. The machine has asked a query itself.
pub fn talk(input: &[u8]) -> bool {
    let mut seal = Seal::new(label(), secrecy(Policy::Incoming), 1);
    let mut fed = Fed::new();
    let (token, request) = (QueryToken(1), question());
    fed.step(Input::Ask { token, request });
    let before = fed.accepted();
    for (head, body) in pieces(input) {
        let mut writer = Writer::new(&seal, Carrier::Datagram);
        let two = Life {
            node: NodeId(2),
            generation: Generation(2),
            version: 1,
        };
        writer.message(kind::SENDER, &proto::Life::from(two));
        let kind = kind::BROADCASTS + head % TALK_KINDS;
        writer.section(kind, &body[..body.len().min(writer.room())]);
        fed.take(address(2), writer.finish(&mut seal));
        let machine = &fed.machine;
        let most = machine.clocks().event.max(machine.clocks().query);
        assert!(most.0 < u64::MAX / 2, "nobody uses up all times");
        assert!(machine.queued().1 <= limits::BROADCASTS);
        let (asked, open) = machine.queries_open();
        assert!(asked <= limits::QUERIES_ASKED && open <= limits::QUERIES_OPEN);
        fed.wait(Duration::from_millis(u64::from(head / TALK_KINDS) * 20));
    }
    fed.accepted() > before
}

/// What nodes say to each other of events and queries, one by one and all in one.
pub fn talk_sent() -> Vec<Vec<u8>> {
    let sections = opened(Carrier::Datagram, recorded().iter().map(|(_, bytes)| bytes));
    let talk = (sections.iter().flatten())
        .filter(|section| section.kind >= kind::BROADCASTS)
        .map(|section| piece(section.kind - kind::BROADCASTS, &section.body));
    let mut all: Vec<_> = talk.collect();
    all.sort_unstable();
    all.dedup();
    all.truncate(24);
    all.push(all.concat());
    all
}

/// Sections of frames, each frame after the stream that it comes on, in envelopes that are right. A
/// frame without sections ends its stream.
pub fn frames(input: &[u8]) -> bool {
    let mut seal = Seal::new(label(), secrecy(Policy::Incoming), 1);
    let mut fed = Fed::new();
    let before = fed.accepted();
    for (head, sections) in pieces(input) {
        let number = u64::from(head % 4);
        let stream = match head & 4 {
            0 => StreamId::Accepted(number),
            _ => StreamId::Opened(number),
        };
        if sections.is_empty() {
            fed.step(Input::Closed { stream });
            continue;
        }
        let mut writer = Writer::new(&seal, Carrier::Frame);
        writer.raw(sections);
        let frame = Input::Frame {
            stream,
            from: address(2),
            bytes: writer.finish(&mut seal),
        };
        fed.step(frame);
        fed.wait(Duration::from_millis(u64::from(head / 8) * 20));
    }
    fed.accepted() > before
}

/// The sections of frames that a node sends, one by one and all in one.
pub fn frames_sent() -> Vec<Vec<u8>> {
    let recorded = record(Policy::Incoming).frames;
    let mut all: Vec<_> = opened(Carrier::Frame, &recorded)
        .iter()
        .map(|sections| piece(1, &written(sections)))
        .collect();
    all.push(all.concat());
    all.sort_unstable();
    all.dedup();
    all
}

/// Datagrams or frames taken apart.
fn opened<'a>(carrier: Carrier, all: impl IntoIterator<Item = &'a Bytes>) -> Vec<Vec<Section>> {
    let seal = Seal::new(label(), secrecy(Policy::Incoming), 1);
    let open = |bytes| seal.open(carrier, bytes).expect("a node's own").sections;
    all.into_iter().map(open).collect()
}

fn written(sections: &[Section]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for section in sections {
        bytes.push(section.kind);
        prost::encoding::encode_varint(section.body.len() as u64, &mut bytes);
        bytes.extend_from_slice(&section.body);
    }
    bytes
}

/// The sections of what a node sends, one by one and all in one.
pub fn sections_sent() -> Vec<Vec<u8>> {
    let sent = opened(Carrier::Datagram, recorded().iter().map(|(_, bytes)| bytes));
    let mut all: Vec<_> = sent
        .iter()
        .map(|sections| piece(0, &written(sections)))
        .collect();
    let mut together = all.concat();
    all.sort_unstable();
    all.dedup();
    all.truncate(24);
    together.truncate(3_000);
    all.push(together);
    all
}

/// A label and a key, for measuring what the envelope costs.
#[derive(Debug)]
pub struct Envelope {
    seal: Seal,
    body: Vec<u8>,
}

impl Envelope {
    /// One that seals, or leaves what it holds in plain text, with a body of so many bytes.
    pub fn new(sealed: bool, bytes: usize) -> Envelope {
        let policy = match sealed {
            true => Policy::Required,
            false => Policy::Incoming,
        };
        Envelope {
            seal: Seal::new(label(), secrecy(policy), 1),
            body: vec![7; bytes],
        }
    }

    /// Writes a datagram.
    pub fn write(&mut self) -> Bytes {
        let mut writer = Writer::new(&self.seal, Carrier::Datagram);
        writer.section(kind::SWIM, &self.body);
        writer.finish(&mut self.seal)
    }

    /// Reads one.
    pub fn read(&self, datagram: &Bytes) -> bool {
        self.seal.open(Carrier::Datagram, datagram).is_ok()
    }
}
