//! Truncated, corrupt and random datagrams are dropped and counted, and have no other effect.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use crate::network::{Network, address, id, numbers, tags};
use bytes::Bytes;
use shoal_api::{Instant, Prng};
use shoal_membership::{
    DropReason, EventBody, EventName, Input, Member, Membership, Output, Profile, QueryOptions,
    QueryRequest, QueryToken, StreamId,
};

pub const LABEL: &[u8] = b"test";
const HEAD_BYTES: usize = 10;
pub const ENVELOPE_BYTES: usize = 14;

/// Recomputes the checksum, so that a corrupt datagram reaches the decoder.
pub fn with_checksum(mut datagram: Vec<u8>) -> Vec<u8> {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&datagram[..HEAD_BYTES]);
    hasher.update(&(LABEL.len() as u32).to_be_bytes());
    hasher.update(LABEL);
    hasher.update(&datagram[ENVELOPE_BYTES..]);
    let checksum = hasher.finalize().to_be_bytes();
    datagram[HEAD_BYTES..ENVELOPE_BYTES].copy_from_slice(&checksum);
    datagram
}

/// The types of a datagram's sections.
pub fn kinds(datagram: &[u8]) -> Vec<u8> {
    let mut rest = &datagram[ENVELOPE_BYTES..];
    let mut kinds = Vec::new();
    while let [kind, low, high, ..] = *rest {
        let (length, head) = match low < 0x80 {
            true => (usize::from(low), 2),
            false => (usize::from(low & 0x7f) | usize::from(high) << 7, 3),
        };
        kinds.push(kind);
        rest = &rest[head + length..];
    }
    kinds
}

/// A cluster that has used each part of the protocol, and sample datagrams of each combination of sections.
pub fn recorded() -> (Network, Vec<(SocketAddr, Bytes)>) {
    let mut network = Network::new(1, Profile::Local);
    network.no_streams = true;
    network.recording = Some(Vec::new());
    network.start_all(6);
    network.run(Duration::from_secs(3));
    network.input(id(2), Input::SetTags(tags(&[("a", "b"), ("c", "d")])));
    network.partition(&[1, 2]);
    send_event_and_query(&mut network);
    network.run(Duration::from_secs(15));
    network.partition(&[]);
    network.run(Duration::from_secs(10));
    network.input(id(6), Input::Leave);
    network.run(Duration::from_secs(3));
    network.crash(6);
    network.crash(5);
    network.run(Duration::from_secs(10));
    let config = network.config(5, 2);
    network.start(config, &[address(1)]);
    network.run(Duration::from_secs(5));
    send_event_and_query(&mut network);
    network.run(Duration::from_secs(5));
    let mut seen = std::collections::BTreeMap::<Vec<u8>, u32>::new();
    let recording = network.recording.take().expect("it was recorded");
    let sample = recording.into_iter().filter(|(_, bytes)| {
        let count = seen.entry(kinds(bytes)).or_default();
        *count += 1;
        *count <= 4 || count.is_multiple_of(400)
    });
    let sample: Vec<_> = sample.collect();
    (network, sample)
}

/// Sends an event, and a query with relays.
fn send_event_and_query(network: &mut Network) {
    let name = EventName::new("deploy").expect("a name");
    let body = EventBody::new(name.clone(), Bytes::from("all"), true).expect("it is short");
    network.input(id(1), Input::PublishEvent(body));
    let options = QueryOptions {
        tags: vec![("number".into(), "[0-9]+".into())],
        acks: true,
        relay: 2,
        ..QueryOptions::default()
    };
    let request = QueryRequest::new(name, Bytes::from("all"), options).expect("it is short");
    let token = QueryToken(1);
    network.input(id(2), Input::Ask { token, request });
}

fn feed(machine: &mut Membership, now: Instant, bytes: Vec<u8>) -> usize {
    let from = address(99);
    let bytes = Bytes::from(bytes);
    machine.step(now, Input::Datagram { from, bytes });
    drain(machine)
}

fn drain(machine: &mut Membership) -> usize {
    let mut sent = 0;
    while let Some(output) = machine.poll_output() {
        if let Output::Datagram { bytes, .. } | Output::Frame { bytes, .. } = output {
            sent += bytes.len();
        }
    }
    sent
}

fn members(machine: &Membership) -> Vec<Member> {
    machine.members().cloned().collect()
}

#[test]
fn the_recording_covers_the_section_types() {
    let (_, sample) = recorded();
    let seen: BTreeSet<u8> = sample.iter().flat_map(|(_, bytes)| kinds(bytes)).collect();
    assert_eq!(seen, (1..=17).chain(20..=25).collect());
}

#[test]
fn a_truncated_datagram_changes_nothing_and_is_counted() {
    let (mut network, sample) = recorded();
    let now = network.now;
    let machine = &mut network.nodes.get_mut(&id(1)).expect("it runs").machine;
    let before = members(machine);
    for (_, bytes) in &sample {
        for cut in 0..bytes.len() {
            let dropped = machine.stats().dropped_total();
            let sent = feed(machine, now, bytes[..cut].to_vec());
            assert_eq!(machine.stats().dropped_total(), dropped + 1, "cut at {cut}");
            assert_eq!(sent, 0);
        }
    }
    assert_eq!(members(machine), before);
}

#[test]
fn a_frame_is_validated_like_a_datagram() {
    let (mut network, sample) = recorded();
    let now = network.now;
    let machine = &mut network.nodes.get_mut(&id(1)).expect("it runs").machine;
    let before = members(machine);
    let mut frames = 0;
    for (_, bytes) in &sample {
        for cut in (0..bytes.len()).step_by(7) {
            frames += 1;
            let dropped = machine.stats().dropped_total();
            let input = Input::Frame {
                stream: StreamId::Accepted(frames),
                from: address(99),
                bytes: bytes.slice(..cut),
            };
            machine.step(now, input);
            assert_eq!(machine.stats().dropped_total(), dropped + 1, "cut at {cut}");
            assert_eq!(drain(machine), 0);
        }
    }
    // Frames on streams that were never opened are not decoded.
    let dropped = machine.stats().dropped_total();
    for stream in [StreamId::Opened(0), StreamId::Opened(u64::MAX)] {
        let bytes = Bytes::from_static(b"garbage");
        let from = address(99);
        let input = Input::Frame {
            stream,
            from,
            bytes,
        };
        machine.step(now, input);
        machine.step(now, Input::Closed { stream });
    }
    assert_eq!(machine.stats().dropped_total(), dropped);
    assert_eq!(members(machine), before);
}

#[test]
fn a_truncated_section_is_dropped_despite_a_valid_checksum() {
    let (mut network, sample) = recorded();
    let now = network.now;
    let machine = &mut network.nodes.get_mut(&id(1)).expect("it runs").machine;
    for (to, bytes) in sample.iter().filter(|(to, _)| *to == address(1)) {
        let whole: BTreeSet<usize> = boundaries(bytes);
        for cut in ENVELOPE_BYTES..bytes.len() {
            let dropped = machine.stats().dropped_total();
            feed(machine, now, with_checksum(bytes[..cut].to_vec()));
            let refused = machine.stats().dropped_total() > dropped;
            assert!(refused || whole.contains(&cut), "to {to}, cut at {cut}");
        }
    }
}

/// Where a datagram's sections end.
fn boundaries(datagram: &[u8]) -> BTreeSet<usize> {
    let mut at = ENVELOPE_BYTES;
    let mut ends = BTreeSet::new();
    while at < datagram.len() {
        let low = datagram[at + 1];
        at += match low < 0x80 {
            true => 2 + usize::from(low),
            false => 3 + (usize::from(low & 0x7f) | usize::from(datagram[at + 2]) << 7),
        };
        ends.insert(at);
    }
    ends
}

#[test]
fn corruption_with_a_valid_checksum_breaks_no_node() {
    let (mut network, sample) = recorded();
    let mut rng = Prng::new(5);
    for (to, bytes) in sample {
        let Some((node, now)) = (network.nodes.iter())
            .find(|(_, node)| node.address == to)
            .map(|(node, _)| (*node, network.now))
        else {
            continue;
        };
        for _ in 0..150 {
            let mut bad = bytes.to_vec();
            for _ in 0..=rng.below(3) {
                let at = ENVELOPE_BYTES + rng.below((bad.len() - ENVELOPE_BYTES) as u64) as usize;
                match rng.below(3) {
                    0 => bad[at] = rng.next_u64() as u8,
                    1 => bad[at] ^= 1 << rng.below(8),
                    _ => drop(bad.splice(at..at, [rng.next_u64() as u8])),
                }
            }
            bad.truncate(1_400);
            // The machine asserts its invariants after each step.
            let machine = &mut network.nodes.get_mut(&node).expect("it runs").machine;
            let sent = feed(machine, now, with_checksum(bad));
            assert!(sent <= 64 * 1_400, "one datagram made it send {sent} bytes");
        }
    }
    // The corrupt packets may have added nonexistent members, but the real ones stay joined.
    let meet = network.run_till(Duration::from_secs(60), |network| {
        numbers(5).into_iter().all(|at| {
            let ended = network.machine(at).next_deadline().is_none();
            ended || network.machine(at).is_joined()
        })
    });
    assert!(meet.is_some());
}

#[test]
fn random_bytes_are_dropped() {
    let (mut network, _) = recorded();
    let now = network.now;
    let mut rng = Prng::new(6);
    let machine = &mut network.nodes.get_mut(&id(1)).expect("it runs").machine;
    let before = members(machine);
    for length in 0..=1_401_u64 {
        for plausible in [false, true] {
            let mut bytes: Vec<_> = (0..length).map(|_| rng.next_u64() as u8).collect();
            if plausible && bytes.len() >= ENVELOPE_BYTES {
                let label = crc32fast::hash(LABEL).to_be_bytes();
                bytes[..6].copy_from_slice(&[1, 0, 0, 0, 0, 0]);
                bytes[6..HEAD_BYTES].copy_from_slice(&label);
                bytes = with_checksum(bytes);
            }
            let dropped = machine.stats().dropped_total();
            assert_eq!(feed(machine, now, bytes), 0);
            assert_eq!(machine.stats().dropped_total(), dropped + 1);
        }
    }
    assert_eq!(members(machine), before);
    for reason in [DropReason::Short, DropReason::Version, DropReason::Long] {
        assert!(machine.stats().dropped(reason) > 0, "{}", reason.as_str());
    }
}

#[test]
fn packets_of_another_cluster_are_dropped() {
    let mut network = Network::new(7, Profile::Local);
    network.start_all(2);
    let mut outsider = network.config(3, 1);
    outsider.label = shoal_membership::Label::new("other").expect("a label");
    network.start(outsider, &[address(1)]);
    network.run(Duration::from_secs(5));
    assert!(network.agree_alive(&[1, 2]));
    assert!(!network.machine(3).is_joined());
    assert!(network.machine(1).stats().dropped(DropReason::Label) > 0);
}
