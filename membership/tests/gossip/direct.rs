//! Direct datagrams, and how the members of a site find each other after a power cut.

use std::time::Duration;

use bytes::Bytes;
use shoal_api::NodeId;
use shoal_membership::limits::DIRECT_BYTES;
use shoal_membership::{EncryptionConfig, Input, Key, Keyring, MemberStatus, Output, Profile};

use crate::network::{Network, address, id, joined};

const SECOND: Duration = Duration::from_secs(1);

fn start(network: &mut Network, number: u8, generation: u64, seeds: &[u8]) {
    let mut config = network.config(number, generation);
    config.secrecy = EncryptionConfig::required(Keyring::new(Key::new([5; 32])));
    config.entropy = generation << 8 | u64::from(number) << 1;
    let seeds: Vec<_> = seeds.iter().copied().map(address).collect();
    network.start(config, &seeds);
}

fn send(network: &mut Network, from: u8, to: u8, bytes: &Bytes) {
    let (to, bytes) = (id(to), bytes.clone());
    network.input(id(from), Input::Direct { to, bytes });
}

fn received(network: &Network, at: u8) -> Vec<(NodeId, Bytes)> {
    let mut found = Vec::new();
    for output in &network.nodes[&id(at)].outputs {
        if let Output::Direct { from, bytes } = output {
            found.push((*from, bytes.clone()));
        }
    }
    found
}

#[test]
fn a_direct_datagram_is_encrypted_and_counts_once_at_its_receiver_only() {
    let mut network = Network::new(1, Profile::Lan);
    (1..=3).for_each(|number| start(&mut network, number, 1, &[1]));
    network.run(20 * SECOND);
    let note = Bytes::from(vec![b'x'; DIRECT_BYTES]);
    network.recording = Some(Vec::new());
    send(&mut network, 1, 2, &note);
    let (_, recorded) = network.recording.take().expect("it was set").remove(0);
    assert!(!recorded.windows(8).any(|part| part == b"xxxxxxxx"));
    for to in [2, 3] {
        network.transmit(address(1), address(to), recorded.clone());
    }
    send(&mut network, 1, 2, &Bytes::from(vec![0; DIRECT_BYTES + 1]));
    network.run(SECOND);
    assert_eq!(received(&network, 2), [(id(1), note)]);
    assert_eq!(received(&network, 3), []);

    network.crash(2);
    start(&mut network, 2, 2, &[3]);
    network.transmit(address(1), address(2), recorded);
    network.run(10 * SECOND);
    assert_eq!(received(&network, 2), []);
}

#[test]
fn a_direct_datagram_reaches_a_member_that_is_considered_failed() {
    let mut network = joined(2, Profile::Lan, 3);
    network.partition(&[2]);
    network.run(60 * SECOND);
    assert_eq!(network.status(1, 2), Some(MemberStatus::Failed));
    network.partition(&[]);
    let note = Bytes::from_static(b"note");
    send(&mut network, 1, 2, &note);
    network.run(SECOND);
    assert_eq!(received(&network, 2), [(id(1), note)]);
}

#[test]
fn after_a_power_cut_the_members_that_return_find_each_other() {
    for seed in 0..20 {
        let mut network = Network::new(seed, Profile::Lan);
        // Member 4 stays off, and 9 is a master behind the broken uplink.
        for number in 1..=3 {
            start(&mut network, number, 2, &[9, 1, 2, 3, 4]);
            network.run(Duration::from_millis(seed % 4 * seed * 700));
        }
        let took = network.run_till(10 * SECOND, |network| network.agree_alive(&[1, 2, 3]));
        assert!(took.is_some(), "seed {seed}");
        network.run(5 * SECOND);
        let note = Bytes::from_static(b"note");
        for (from, to) in [(1, 2), (2, 3), (3, 1)] {
            send(&mut network, from, to, &note);
            network.run(SECOND);
            assert_eq!(
                received(&network, to),
                [(id(from), note.clone())],
                "seed {seed}"
            );
        }
    }
}

#[test]
fn groups_that_formed_during_a_split_merge_as_soon_as_they_address_each_other() {
    let mut network = Network::new(3, Profile::Lan);
    (1..=4).for_each(|number| start(&mut network, number, 2, &[1, 2, 3, 4]));
    network.partition(&[3, 4]);
    network.run(12 * SECOND);
    assert_eq!(network.status(1, 3), None);
    network.partition(&[]);
    let note = Bytes::from_static(b"note");
    for _ in 0..2 {
        send(&mut network, 1, 3, &note);
        network.run(2 * SECOND);
    }
    assert_eq!(received(&network, 3), [(id(1), note)]);
}
