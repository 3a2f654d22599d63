//! Encrypted clusters: wrong keys, replays, key rotation, and the migration from plaintext.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use shoal_membership::{
    DropReason, EncryptionConfig, Input, Key, Keyring, Member, MemberStatus, Membership, Output,
    Policy, Profile,
};

use crate::network::{Network, address, id, numbers, tags};

fn key(byte: u8) -> Key {
    Key::new([byte; shoal_membership::KEY_BYTES])
}

fn required(bytes: &[u8]) -> EncryptionConfig {
    let ring = Keyring::of(bytes.iter().map(|byte| key(*byte))).expect("a few keys");
    EncryptionConfig::required(ring)
}

fn start(network: &mut Network, number: u8, generation: u64, secrecy: EncryptionConfig) {
    let mut config = network.config(number, generation);
    config.secrecy = secrecy;
    network.start(config, &[address(1)]);
}

fn cluster(seed: u64, count: u8, secrecy: &EncryptionConfig) -> Network {
    let mut network = Network::new(seed, Profile::Local);
    for number in 1..=count {
        start(&mut network, number, 1, secrecy.clone());
    }
    let met = network.run_till(Duration::from_secs(20), |network| {
        network.agree_alive(&numbers(count))
    });
    assert!(met.is_some(), "{count} nodes meet");
    network
}

fn set_all(network: &mut Network, count: u8, secrecy: &EncryptionConfig) {
    for number in 1..=count {
        network.input(id(number), Input::SetSecrecy(secrecy.clone()));
        // One node at a time, so that each step must interoperate with the previous one.
        network.run(Duration::from_millis(700));
    }
}

fn members(machine: &Membership) -> Vec<Member> {
    machine.members().cloned().collect()
}

fn feed(network: &mut Network, number: u8, bytes: Bytes) -> Vec<Output> {
    let now = network.now;
    let node = network.nodes.get_mut(&id(number)).expect("it runs");
    let from = address(99);
    node.machine.step(now, Input::Datagram { from, bytes });
    std::iter::from_fn(|| node.machine.poll_output()).collect()
}

/// A cluster of six after a restart, a leave, a crash, a partition and a change of tags.
fn eventful() -> (Network, Vec<(SocketAddr, Bytes)>) {
    let secrecy = required(&[1]);
    let mut network = Network::new(11, Profile::Local);
    network.recording = Some(Vec::new());
    for number in 1..=6 {
        start(&mut network, number, 1, secrecy.clone());
    }
    network.run(Duration::from_secs(3));
    network.input(id(2), Input::SetTags(tags(&[("a", "b"), ("c", "d")])));
    network.partition(&[1, 2]);
    network.run(Duration::from_secs(15));
    network.partition(&[]);
    network.run(Duration::from_secs(20));
    network.input(id(6), Input::Leave);
    network.run(Duration::from_secs(3));
    network.crash(6);
    network.crash(5);
    network.run(Duration::from_secs(10));
    start(&mut network, 5, 2, secrecy);
    network.run(Duration::from_secs(20));
    let recording = network.recording.take().expect("it was recorded");
    (network, recording)
}

#[test]
fn replays_to_the_same_node_have_no_effect() {
    let (mut network, recording) = eventful();
    let before = members(network.machine(1));
    let dropped = |network: &Network| {
        let stats = network.machine(1).stats();
        stats.dropped(DropReason::Replayed) + stats.dropped(DropReason::OldGeneration)
    };
    // The first pass accepts the packets that the partition dropped, because they were never received.
    for new in [true, false] {
        let (mut count, begin) = (0, dropped(&network));
        for (_, bytes) in recording.iter().filter(|(to, _)| *to == address(1)) {
            let outputs = feed(&mut network, 1, bytes.clone());
            // A superseded generation is notified with one datagram.
            assert!(new || outputs.len() <= 1, "{outputs:?}");
            assert_eq!(members(network.machine(1)), before);
            count += 1;
        }
        assert!(count > 200, "only {count} datagrams were recorded");
        assert!(new || dropped(&network) - begin == count);
    }
}

#[test]
fn replays_to_another_node_change_no_member() {
    let (mut network, recording) = eventful();
    let before = members(network.machine(1));
    for (_, bytes) in recording.into_iter().filter(|(to, _)| *to != address(1)) {
        feed(&mut network, 1, bytes);
        assert_eq!(members(network.machine(1)), before);
    }
    network.run(Duration::from_secs(20));
    assert!(network.agree_alive(&[1, 2, 3, 4, 5]));
    assert_eq!(network.status(1, 6), Some(MemberStatus::Left));
}

#[test]
fn replayed_acks_do_not_revive_a_failed_member() {
    let mut network = cluster(12, 3, &required(&[1]));
    network.recording = Some(Vec::new());
    network.run(Duration::from_secs(200));
    let recording = network.recording.take().expect("it was recorded");
    network.crash(3);
    let mut ours = recording.iter().filter(|(to, _)| *to == address(1)).cycle();
    let declared = network.run_till(Duration::from_secs(20), |network| {
        network.status(1, 3) == Some(MemberStatus::Failed)
    });
    assert!(declared.is_some(), "the crash is detected");
    for _ in 0..5_000 {
        let (_, bytes) = ours.next().expect("some were recorded");
        feed(&mut network, 1, bytes.clone());
        assert_eq!(network.status(1, 3), Some(MemberStatus::Failed));
    }
}

#[test]
fn a_node_without_the_key_cannot_join() {
    let mut network = cluster(13, 3, &required(&[1]));
    start(&mut network, 4, 1, required(&[2]));
    start(&mut network, 5, 1, EncryptionConfig::default());
    network.run(Duration::from_secs(10));
    assert!(network.agree_alive(&[1, 2, 3]));
    for outsider in [4, 5] {
        assert!(!network.machine(outsider).is_joined());
        assert!(network.machine(1).member(id(outsider)).is_none());
    }
    let stats = network.machine(1).stats();
    assert!(stats.dropped(DropReason::Key) > 0, "another key");
    assert!(stats.dropped(DropReason::Plain) > 0, "no key");
    assert!(network.machine(4).stats().dropped_total() == 0, "no answer");
}

#[test]
fn a_key_rotation_fails_no_member() {
    let mut network = cluster(14, 5, &required(&[1]));
    for step in [&[1, 2][..], &[2, 1], &[2]] {
        set_all(&mut network, 5, &required(step));
        network.run(Duration::from_secs(5));
        assert!(network.agree_alive(&numbers(5)), "{step:?}");
    }
    assert_eq!(network.failures(), []);
    let dropped: u64 = (1..=5)
        .map(|number| network.machine(number).stats().dropped_total())
        .sum();
    assert_eq!(dropped, 0, "not one datagram was refused");
    start(&mut network, 6, 1, required(&[1]));
    network.run(Duration::from_secs(5));
    assert!(!network.machine(6).is_joined(), "the old key is rejected");
}

#[test]
fn a_node_that_missed_a_rotation_rejoins_with_the_new_key() {
    let mut network = cluster(16, 4, &required(&[1]));
    network.crash(4);
    for step in [&[1, 2][..], &[2, 1], &[2]] {
        set_all(&mut network, 3, &required(step));
    }
    start(&mut network, 4, 2, required(&[1]));
    network.run(Duration::from_secs(10));
    assert!(
        !network.machine(4).is_joined(),
        "members never send the key"
    );
    let new = key(2).id();
    assert_eq!(
        network.machine(4).foreign_key(),
        Some(new),
        "it reports the missing key"
    );
    let secrecy = required(&[1, 2]);
    network.input(id(4), Input::SetSecrecy(secrecy));
    let back = network.run_till(Duration::from_secs(5), |network| {
        network.agree_alive(&numbers(4))
    });
    assert!(back.is_some(), "it tries the keys that it has");
    let outputs = &network.nodes[&id(4)].outputs;
    assert_eq!(*outputs, [Output::PrimaryKeyChanged { key: new }]);
}

#[test]
fn the_migration_to_encryption_fails_no_member() {
    let mut network = cluster(15, 5, &EncryptionConfig::default());
    for policy in [Policy::Incoming, Policy::Outgoing, Policy::Required] {
        let secrecy =
            EncryptionConfig::new(policy, Some(Keyring::new(key(1)))).expect("it has a key");
        set_all(&mut network, 5, &secrecy);
        network.run(Duration::from_secs(5));
        assert!(network.agree_alive(&numbers(5)), "{policy:?}");
    }
    assert_eq!(network.failures(), []);
    let dropped: u64 = (1..=5)
        .map(|number| network.machine(number).stats().dropped_total())
        .sum();
    assert_eq!(dropped, 0, "not one datagram was refused");
}
