//! Replayed packets have no effect, and do not revive departed members on a node that joins later.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use chacha20poly1305::aead::{AeadInOut, KeyInit};
use chacha20poly1305::{ChaCha20Poly1305, Nonce};
use shoal_api::Instant;
use shoal_membership::{
    Clocks, DropReason, EncryptionConfig, EventName, Input, Key, Keyring, Member, MemberEvent,
    MemberStatus, Membership, Output, Profile, QueryOptions, QueryRequest, QueryToken, StreamId,
};

use crate::garbage::{ENVELOPE_BYTES, LABEL, kinds, recorded};
use crate::network::{Network, address, id, numbers};

const KEY: [u8; 32] = [5; 32];

fn secrecy() -> EncryptionConfig {
    EncryptionConfig::required(Keyring::new(Key::new(KEY)))
}

/// Encrypts the sections of a plaintext datagram with the given sequence number.
fn encrypted(plain: &[u8], number: u64) -> Bytes {
    let mut head = vec![1, 0];
    head.extend(Key::new(KEY).id().0.to_be_bytes());
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&number.to_be_bytes());
    let mut text = plain[ENVELOPE_BYTES..].to_vec();
    let aad = [&head[..], LABEL].concat();
    let cipher = ChaCha20Poly1305::new(&KEY.into());
    let tag = cipher
        .encrypt_inout_detached(&Nonce::from(nonce), &aad, (&mut text[..]).into())
        .expect("it is short");
    [&head[..], &nonce, &text, &tag[..]].concat().into()
}

/// The observable state of a machine, except its counters.
fn seen(machine: &Membership) -> (Vec<Member>, String) {
    let members = machine.members().cloned().collect();
    let rest = format!(
        "{:?} {:?} {} {:?} {} {:?}",
        machine.clocks(),
        machine.queued(),
        machine.updates_queued(),
        machine.queries_open(),
        machine.health(),
        machine.next_deadline()
    );
    (members, rest)
}

fn feed(machine: &mut Membership, now: Instant, input: Input) -> Vec<Output> {
    machine.step(now, input);
    std::iter::from_fn(|| machine.poll_output()).collect()
}

/// Delivers each recorded packet, and then replays it as a datagram and as a frame. Returns the section
/// types that were accepted the first time.
fn accepted(
    machine: &mut Membership,
    now: Instant,
    sample: &[(SocketAddr, Bytes)],
) -> BTreeSet<u8> {
    machine.step(now, Input::SetSecrecy(secrecy()));
    let mut accepted = BTreeSet::new();
    for (number, (_, plain)) in (1..).zip(sample) {
        let (from, bytes) = (address(3), encrypted(plain, number));
        let dropped = machine.stats().dropped_total();
        let datagram = Input::Datagram {
            from,
            bytes: bytes.clone(),
        };
        feed(machine, now, datagram.clone());
        if machine.stats().dropped_total() == dropped {
            accepted.extend(kinds(plain));
        }
        let stream = StreamId::Accepted(number);
        let frame = Input::Frame {
            stream,
            from,
            bytes,
        };
        for again in [datagram, frame] {
            let (before, dropped) = (seen(machine), machine.stats().dropped_total());
            let outputs = feed(machine, now, again);
            let refused = machine.stats().dropped_total() > dropped;
            assert!(refused, "the replay of {:?} was accepted", kinds(plain));
            // A superseded generation is notified with one packet.
            let at_most_one = matches!(
                outputs[..],
                [] | [Output::Datagram { .. } | Output::Frame { .. }]
            );
            assert!(at_most_one, "{:?}: {outputs:?}", kinds(plain));
            assert_eq!(seen(machine), before, "{:?}", kinds(plain));
        }
    }
    accepted
}

#[test]
fn each_section_type_is_accepted_only_once() {
    let (mut network, sample) = recorded();
    let now = network.now;
    let mut all = BTreeSet::new();
    for number in [1, 2] {
        let node = network.nodes.get_mut(&id(number)).expect("it runs");
        all.extend(accepted(&mut node.machine, now, &sample));
    }
    let every: BTreeSet<u8> = (1..=17).chain(20..=25).collect();
    assert_eq!(all, every, "each type was accepted the first time");
}

/// Four live members, one that left and one that crashed, with a recording of their traffic.
fn with_departed() -> (Network, Vec<(SocketAddr, Bytes)>) {
    with_departed_of(None)
}

/// Like [`with_departed`], optionally recording only one sender.
fn with_departed_of(sender: Option<SocketAddr>) -> (Network, Vec<(SocketAddr, Bytes)>) {
    let mut network = Network::new(31, Profile::Local);
    network.recording = Some(Vec::new());
    network.recorded_sender = sender;
    // Without streams, all traffic uses datagrams and is recorded.
    network.no_streams = true;
    for number in 1..=6 {
        let mut config = network.config(number, 1);
        config.secrecy = secrecy();
        network.start(config, &[address(1)]);
    }
    network.run(Duration::from_secs(20));
    network.input(id(6), Input::Leave);
    network.run(Duration::from_secs(3));
    network.crash(6);
    network.crash(5);
    let gone = network.run_till(Duration::from_secs(60), |network| {
        network.all_see(5, MemberStatus::Failed) && network.all_see(6, MemberStatus::Left)
    });
    assert!(gone.is_some());
    let recording = network.recording.take().expect("it was recorded");
    (network, recording)
}

/// Replays the recording to a node.
fn replayed(network: &mut Network, to: u8, recording: &[(SocketAddr, Bytes)]) {
    for (_, bytes) in recording {
        let input = Input::Datagram {
            from: address(99),
            bytes: bytes.clone(),
        };
        network.input(id(to), input);
    }
}

#[test]
fn replays_do_not_revive_departed_members_on_a_joining_node() {
    // Before the welcome, during the first sync, and after it.
    for (millis, no_streams) in [
        (0, false),
        (0, true),
        (1, false),
        (2, true),
        (4, false),
        (2_000, false),
    ] {
        let (mut network, recording) = with_departed();
        network.no_streams = no_streams;
        let since = network.now;
        let mut config = network.config(7, 1);
        config.secrecy = secrecy();
        network.start(config, &[address(1)]);
        network.run(Duration::from_millis(millis));
        replayed(&mut network, 7, &recording);
        let met = network.run_till(Duration::from_secs(30), |network| {
            network.agree_alive(&[1, 2, 3, 4, 7])
        });
        assert!(met.is_some(), "after {millis} ms");
        network.run(Duration::from_secs(10));
        for (number, process) in &network.nodes {
            let back = process.events.iter().find(|(time, event)| {
                let gone = matches!(event, MemberEvent::Joined(member) if [id(5), id(6)].contains(&member.id));
                gone && (*number == id(7) || *time > since)
            });
            assert_eq!(back, None, "{number} after {millis} ms");
        }
        assert_eq!(network.status(7, 5), Some(MemberStatus::Failed));
        assert_eq!(network.status(7, 6), Some(MemberStatus::Left));
    }
}

#[test]
fn replays_do_not_revive_members_that_all_nodes_have_forgotten() {
    let (mut network, recording) = with_departed();
    for number in 1..=4 {
        network.crash(number);
    }
    for number in 1..=4 {
        let mut config = network.config(number, 2);
        config.secrecy = secrecy();
        network.start(config, &[address(1)]);
    }
    network.run(Duration::from_secs(10));
    assert!(network.agree_alive(&numbers(4)));
    replayed(&mut network, 1, &recording);
    assert_eq!(network.status(1, 5), None, "it does not answer");
    network.run(Duration::from_secs(30));
    for at in 1..=4 {
        assert_eq!(network.machine(at).members().count(), 4, "{at}");
    }
    assert!(network.agree_alive(&numbers(4)));
}

/// Prunes the departed members, restarts node 1 so that it loses its tombstones, and replays the recording
/// to it.
fn replayed_after_prune(sender: Option<SocketAddr>) -> (Network, Instant) {
    let (mut network, recording) = with_departed_of(sender);
    for gone in [5, 6] {
        let (node, prune) = (id(gone), true);
        network.input(id(2), Input::Remove { node, prune });
    }
    network.run(Duration::from_secs(2));
    network.crash(1);
    let mut config = network.config(1, 2);
    config.secrecy = secrecy();
    network.start(config, &[address(2)]);
    let back = network.run_till(Duration::from_secs(20), |network| {
        network.agree_alive(&numbers(4)) && network.machine(2).members().count() == 4
    });
    assert!(back.is_some());
    let since = network.now;
    replayed(&mut network, 1, &recording);
    (network, since)
}

/// Whether a node has emitted an event about a departed member since `since`.
fn saw_departed(network: &Network, at: u8, since: Instant) -> bool {
    let mut events = network.nodes[&id(at)].events.iter();
    events.any(|(time, event)| {
        let of = match event {
            MemberEvent::Joined(member)
            | MemberEvent::StatusChanged(member)
            | MemberEvent::Updated(member) => member.id,
            MemberEvent::Reaped(node) => *node,
        };
        *time >= since && [id(5), id(6)].contains(&of)
    })
}

#[test]
fn replays_from_a_pruned_member_do_not_revive_it() {
    for gone in [5, 6] {
        let (mut network, since) = replayed_after_prune(Some(address(gone)));
        network.run(Duration::from_secs(30));
        for at in 1..=4 {
            assert!(!saw_departed(&network, at, since), "{gone} at {at}");
            assert_eq!(network.machine(at).members().count(), 4, "{gone} at {at}");
        }
    }
}

#[test]
fn replays_about_a_pruned_member_do_not_override_tombstones() {
    let (mut network, since) = replayed_after_prune(None);
    network.run(Duration::from_secs(60));
    for at in 2..=4 {
        assert!(!saw_departed(&network, at, since), "{at}");
    }
    // The restarted node may have accepted them, and was then corrected.
    assert_eq!(network.machine(1).members().count(), 4);
}

#[test]
fn a_replayed_query_is_ignored_after_a_restart_or_a_later_join() {
    let mut network = Network::new(33, Profile::Local);
    network.recording = Some(Vec::new());
    network.no_streams = true;
    let start = |network: &mut Network, number, generation, clocks| {
        let mut config = network.config(number, generation);
        (config.secrecy, config.clocks) = (secrecy(), clocks);
        network.start(config, &[address(1)]);
        network.run(Duration::from_secs(10));
    };
    for number in 1..=3 {
        start(&mut network, number, 1, Clocks::default());
    }
    let ask = |network: &mut Network, number| {
        let name = EventName::new("load").expect("a name");
        let request = QueryRequest::new(name, Bytes::new(), QueryOptions::default());
        let request = request.expect("it is short");
        let token = QueryToken(number);
        network.input(id(1), Input::Ask { token, request });
        network.run(Duration::from_secs(3));
    };
    ask(&mut network, 1);
    assert_eq!(network.nodes[&id(2)].queries.len(), 1);
    let recording = network.recording.take().expect("it was recorded");
    let clocks = network.machine(2).clocks();
    network.crash(2);
    start(&mut network, 2, 2, clocks);
    start(&mut network, 4, 1, Clocks::default());
    for number in [2, 4] {
        replayed(&mut network, number, &recording);
        network.run(Duration::from_secs(1));
        assert_eq!(network.nodes[&id(number)].queries.len(), 0, "{number}");
    }
    ask(&mut network, 2);
    for number in [2, 4] {
        assert_eq!(network.nodes[&id(number)].queries.len(), 1, "{number}");
    }
}

#[test]
fn a_joining_node_buffers_early_packets_and_processes_them_later() {
    let mut network = Network::new(32, Profile::Local);
    // Node 1's seed never answers, but the others join through node 1.
    network.begin(1, &[address(9)]);
    for number in 2..=6 {
        network.begin(number, &[address(1)]);
    }
    let met = network.run_till(Duration::from_secs(20), |network| {
        network.agree_alive(&numbers(6))
    });
    assert!(met.is_some());
    let dropped = network.machine(1).stats().dropped(DropReason::Early);
    assert_eq!(dropped, 0);
}
