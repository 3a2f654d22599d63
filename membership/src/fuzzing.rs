//! Fuzz targets that feed a whole machine with raw datagrams, or with arbitrary sections in valid
//! envelopes.
//!
//! Each returns whether any input was accepted, and panics if a limit is exceeded. The machine checks its
//! own invariants after each step.

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::{Generation, Instant, Name, NodeId};

use crate::limits;
use crate::wire::{Carrier, Cipher, Life, Section, Writer, kind, proto};
use crate::{
    Config, EncryptionConfig, EventBody, EventName, Input, Key, Keyring, Label, Membership, Output,
    Policy, QueryOptions, QueryRequest, QueryToken, StreamId,
};

/// The number of section types for events and queries, starting at `kind::BROADCASTS`.
const BROADCAST_KINDS: u8 = 6;

fn name(number: u8) -> Name {
    Name::new(&format!("n{number}")).expect("a name")
}

fn address(number: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, number], 7946))
}

/// All nodes share one key.
fn secrecy(policy: Policy) -> EncryptionConfig {
    let key = Keyring::new(Key::new([7; 32]));
    EncryptionConfig::new(policy, Some(key)).expect("there is a key")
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

/// The machine under test. Its outputs are checked against the limits.
struct Harness {
    machine: Membership,
    now: Instant,
}

impl Harness {
    /// Node 1, which knows node 2 and accepts both encrypted and plaintext packets.
    fn new() -> Harness {
        let mut harness = Harness {
            machine: machine(1, Policy::Incoming),
            now: Instant::ZERO,
        };
        for (from, bytes) in recorded() {
            harness.take(*from, bytes.clone());
        }
        harness
    }

    fn take(&mut self, from: SocketAddr, bytes: Bytes) {
        self.step(Input::Datagram { from, bytes });
    }

    /// Advances the time, and fires the timers that are due.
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

    /// The number of packets received and not dropped.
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

/// The datagrams that node 2 sends while it joins through node 1, in order.
fn recorded() -> &'static [(SocketAddr, Bytes)] {
    static RECORDED: OnceLock<Vec<(SocketAddr, Bytes)>> = OnceLock::new();
    RECORDED.get_or_init(|| record(Policy::Incoming).datagrams)
}

/// Runs both nodes for two seconds. After one second, each sends an event and a query.
fn record(policy: Policy) -> Recorded {
    let (mut one, mut two) = (machine(1, policy), machine(2, policy));
    let seeds = vec![address(1)];
    two.step(Instant::ZERO, Input::Join { seeds });
    let mut recorded = Recorded::default();
    for round in 0..40 {
        let now = Instant::ZERO + Duration::from_millis(50 * round);
        for machine in [&mut one, &mut two] {
            if round == 20 {
                send_event_and_query(machine, now);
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
            deliver(2, output, &mut one, now);
        }
        while let Some(output) = one.poll_output() {
            deliver(1, output, &mut two, now);
        }
    }
    recorded
}

/// Delivers an output to the other machine. Both ends of a stream use the same number.
fn deliver(from: u8, output: Output, to: &mut Membership, now: Instant) {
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

/// A query for all members, with acknowledgements.
fn query() -> QueryRequest {
    let options = QueryOptions {
        tags: vec![("a".into(), "[0-9]*".into())],
        acks: true,
        relay: 1,
        ..QueryOptions::default()
    };
    let name = EventName::new("load").expect("a name");
    QueryRequest::new(name, Bytes::from_static(b"now"), options).expect("it is short")
}

fn send_event_and_query(machine: &mut Membership, now: Instant) {
    let name = EventName::new("deploy").expect("a name");
    let body = EventBody::new(name, Bytes::from_static(b"1.4"), true).expect("it is short");
    machine.step(now, Input::PublishEvent(body));
    let (token, request) = (QueryToken(1), query());
    machine.step(now, Input::Ask { token, request });
}

/// Fuzzes one raw datagram.
pub fn datagram(input: &[u8]) -> bool {
    let mut harness = Harness::new();
    let before = harness.accepted();
    harness.take(address(2), Bytes::copy_from_slice(input));
    let accepted = harness.accepted() > before;
    harness.wait(Duration::from_secs(2));
    accepted
}

/// Seeds for [`datagram`], both plaintext and encrypted.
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

/// Fuzzes the sections of datagrams. Each chunk of the input gets a valid envelope, and its first byte
/// selects the source address and a delay.
pub fn sections(input: &[u8]) -> bool {
    let mut cipher = Cipher::new(label(), secrecy(Policy::Incoming), 1);
    let mut harness = Harness::new();
    let before = harness.accepted();
    for (head, sections) in chunks(input) {
        let mut writer = Writer::new(&cipher, Carrier::Datagram);
        writer.raw(sections);
        harness.take(address(2 + head % 4), writer.finish(&mut cipher));
        harness.wait(Duration::from_millis(u64::from(head) * 20));
    }
    harness.accepted() > before
}

/// Splits the input into chunks: a selector byte, a big-endian 16-bit length, and a body.
fn chunks(mut input: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (head, rest) = input.split_first_chunk::<3>()?;
        let length = usize::from(u16::from_be_bytes([head[1], head[2]]));
        let (chunk, rest) = rest.split_at(length.min(rest.len()));
        input = rest;
        Some((head[0], chunk))
    })
}

fn chunk(head: u8, body: &[u8]) -> Vec<u8> {
    let length = u16::try_from(body.len()).expect("what is sent is short");
    [&[head][..], &length.to_be_bytes(), body].concat()
}

/// Fuzzes the section bodies of events, queries, answers and event digests while a local query is open. The
/// first byte of each chunk selects the section type.
pub fn broadcasts(input: &[u8]) -> bool {
    let mut cipher = Cipher::new(label(), secrecy(Policy::Incoming), 1);
    let mut harness = Harness::new();
    let (token, request) = (QueryToken(1), query());
    harness.step(Input::Ask { token, request });
    let before = harness.accepted();
    for (head, body) in chunks(input) {
        let mut writer = Writer::new(&cipher, Carrier::Datagram);
        let two = Life {
            node: NodeId(2),
            generation: Generation(2),
            version: 1,
        };
        writer.message(kind::SENDER, &proto::Life::from(two));
        let kind = kind::BROADCASTS + head % BROADCAST_KINDS;
        writer.section(kind, &body[..body.len().min(writer.room())]);
        harness.take(address(2), writer.finish(&mut cipher));
        let machine = &harness.machine;
        let most = machine.clocks().event.max(machine.clocks().query);
        assert!(
            most.0 < u64::MAX / 2,
            "the Lamport clocks are not exhausted"
        );
        assert!(machine.queued().1 <= limits::BROADCASTS);
        let (asked, open) = machine.queries_open();
        assert!(asked <= limits::QUERIES_ASKED && open <= limits::QUERIES_OPEN);
        harness.wait(Duration::from_millis(
            u64::from(head / BROADCAST_KINDS) * 20,
        ));
    }
    harness.accepted() > before
}

/// Seeds for [`broadcasts`]: recorded sections, separately and concatenated.
pub fn broadcasts_sent() -> Vec<Vec<u8>> {
    let sections = opened(Carrier::Datagram, recorded().iter().map(|(_, bytes)| bytes));
    let chunks = (sections.iter().flatten())
        .filter(|section| section.kind >= kind::BROADCASTS)
        .map(|section| chunk(section.kind - kind::BROADCASTS, &section.body));
    let mut all: Vec<_> = chunks.collect();
    all.sort_unstable();
    all.dedup();
    all.truncate(24);
    all.push(all.concat());
    all
}

/// Fuzzes the sections of stream frames. The first byte of each chunk selects the stream, and an empty
/// chunk closes it.
pub fn frames(input: &[u8]) -> bool {
    let mut cipher = Cipher::new(label(), secrecy(Policy::Incoming), 1);
    let mut harness = Harness::new();
    let before = harness.accepted();
    for (head, sections) in chunks(input) {
        let number = u64::from(head % 4);
        let stream = match head & 4 {
            0 => StreamId::Accepted(number),
            _ => StreamId::Opened(number),
        };
        if sections.is_empty() {
            harness.step(Input::Closed { stream });
            continue;
        }
        let mut writer = Writer::new(&cipher, Carrier::Frame);
        writer.raw(sections);
        let frame = Input::Frame {
            stream,
            from: address(2),
            bytes: writer.finish(&mut cipher),
        };
        harness.step(frame);
        harness.wait(Duration::from_millis(u64::from(head / 8) * 20));
    }
    harness.accepted() > before
}

/// Seeds for [`frames`]: recorded frames, separately and concatenated.
pub fn frames_sent() -> Vec<Vec<u8>> {
    let recorded = record(Policy::Incoming).frames;
    let mut all: Vec<_> = opened(Carrier::Frame, &recorded)
        .iter()
        .map(|sections| chunk(1, &written(sections)))
        .collect();
    all.push(all.concat());
    all.sort_unstable();
    all.dedup();
    all
}

/// Splits packets into their sections.
fn opened<'a>(carrier: Carrier, all: impl IntoIterator<Item = &'a Bytes>) -> Vec<Vec<Section>> {
    let cipher = Cipher::new(label(), secrecy(Policy::Incoming), 1);
    let open = |bytes| cipher.open(carrier, bytes).expect("a node's own").sections;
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

/// Seeds for [`sections`]: recorded datagrams, separately and concatenated.
pub fn sections_sent() -> Vec<Vec<u8>> {
    let sent = opened(Carrier::Datagram, recorded().iter().map(|(_, bytes)| bytes));
    let mut all: Vec<_> = sent
        .iter()
        .map(|sections| chunk(0, &written(sections)))
        .collect();
    let mut together = all.concat();
    all.sort_unstable();
    all.dedup();
    all.truncate(24);
    together.truncate(3_000);
    all.push(together);
    all
}

/// Exposes the envelope to the benchmark.
#[derive(Debug)]
pub struct Envelope {
    cipher: Cipher,
    body: Vec<u8>,
}

impl Envelope {
    /// An encrypted or plaintext envelope with a body of `bytes` bytes.
    pub fn new(encrypted: bool, bytes: usize) -> Envelope {
        let policy = match encrypted {
            true => Policy::Required,
            false => Policy::Incoming,
        };
        Envelope {
            cipher: Cipher::new(label(), secrecy(policy), 1),
            body: vec![7; bytes],
        }
    }

    /// Writes a datagram.
    pub fn write(&mut self) -> Bytes {
        let mut writer = Writer::new(&self.cipher, Carrier::Datagram);
        writer.section(kind::SWIM, &self.body);
        writer.finish(&mut self.cipher)
    }

    /// Returns whether a datagram is valid.
    pub fn read(&self, datagram: &Bytes) -> bool {
        self.cipher.open(Carrier::Datagram, datagram).is_ok()
    }
}
