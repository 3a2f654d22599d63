//! Hostile packets are dropped and counted by reason. An attacker with the key can forge members, but only
//! a bounded number and for a short time.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::{Generation, Name, NodeId};
use shoal_membership::limits::{ADMISSION_BURST, ADMISSION_GRACE, DATAGRAM_BYTES};
use shoal_membership::{
    DropReason, EncryptionConfig, EventBody, EventName, Input, Key, Keyring, Member, MemberStatus,
    NodeTags, Profile,
};

use crate::garbage::{LABEL, with_checksum};
use crate::network::{Network, address, id, joined, numbers};

const SECOND: Duration = Duration::from_secs(1);

fn secrecy(byte: u8) -> EncryptionConfig {
    EncryptionConfig::required(Keyring::new(Key::new([byte; 32])))
}

/// Three members with a key, and the datagrams that node 1 received.
fn cluster() -> (Network, Vec<Bytes>) {
    let mut network = Network::new(41, Profile::Local);
    network.recording = Some(Vec::new());
    for number in numbers(3) {
        let mut config = network.config(number, 1);
        config.secrecy = secrecy(1);
        network.start(config, &[address(1)]);
    }
    network.run(ADMISSION_GRACE + Duration::from_secs(5));
    assert!(network.agree_alive(&numbers(3)));
    let recording = network.recording.take().expect("it was recorded");
    // Let the last recorded datagrams arrive.
    network.run(Duration::from_millis(50));
    let first = recording.into_iter().filter(|(to, _)| *to == address(1));
    (network, first.map(|(_, bytes)| bytes).collect())
}

#[test]
fn each_invalid_packet_is_counted_by_reason_and_has_no_effect() {
    let (mut network, outputs) = cluster();
    let good = outputs.last().expect("they ping each other").to_vec();
    let with = |at: usize, byte: u8| {
        let mut bad = good.clone();
        bad[at] = byte;
        bad
    };
    let id_byte = good[2];
    let table = [
        ("replayed", good.clone(), DropReason::Replayed),
        (
            "truncated",
            good[..good.len() - 1].to_vec(),
            DropReason::Forged,
        ),
        ("only a header", good[..20].to_vec(), DropReason::Short),
        ("empty", Vec::new(), DropReason::Short),
        ("too long", vec![1; DATAGRAM_BYTES + 1], DropReason::Long),
        ("of another version", with(0, 2), DropReason::Version),
        ("with a flag", with(1, 1), DropReason::Flags),
        ("of another key", with(2, !id_byte), DropReason::Key),
        (
            "plaintext",
            [&[1, 0, 0, 0, 0, 0][..], &good[6..]].concat(),
            DropReason::Plain,
        ),
        (
            "changed",
            with(good.len() - 20, !good[good.len() - 20]),
            DropReason::Forged,
        ),
    ];
    let now = network.now;
    let machine = &mut network.nodes.get_mut(&id(1)).expect("it runs").machine;
    let before: Vec<Member> = machine.members().cloned().collect();
    for (what, bytes, reason) in table {
        let counted = machine.stats().dropped(reason);
        let (from, bytes) = (address(99), bytes.into());
        machine.step(now, Input::Datagram { from, bytes });
        assert_eq!(machine.stats().dropped(reason), counted + 1, "{what}");
        assert_eq!(machine.poll_output(), None, "{what}");
        assert!(machine.members().eq(&before), "{what}");
    }
}

#[test]
fn invalid_values_are_refused_before_they_are_sent() {
    let name = EventName::new("deploy").expect("a name");
    let megabyte = Bytes::from(vec![0; 1 << 20]);
    assert!(EventBody::new(name, megabyte, false).is_err());
    for name in ["a\u{7}b", "a\nb", ""] {
        assert!(Name::new(name).is_err(), "{name:?}");
    }
    let tags = |value: String| NodeTags::new([("a".into(), value.into())].into());
    assert!(tags("x".repeat(2_000)).is_err());
    assert!(tags("\u{1b}[2J".to_owned()).is_err());
}

fn forged_members(count: u32) -> Vec<Arc<Member>> {
    let member = |number: u32| {
        let [_, a, b, c] = number.to_be_bytes();
        Arc::new(Member {
            id: NodeId(u128::from(number) << 64 | 7),
            generation: Generation(1),
            name: Some(Name::new(&format!("ghost-{number}")).expect("a name")),
            gossip: ([172, 16 + a, b, c], 7946).into(),
            status: MemberStatus::Alive,
            tags: [("a".into(), "b".into())].into(),
        })
    };
    (1..=count).map(member).collect()
}

/// The sender section of a node's first generation.
fn sender_section(node: NodeId) -> Vec<u8> {
    let (high, low) = ((node.0 >> 64) as u64, node.0 as u64);
    let numbers = [0x18, 1, 0x20, 1];
    [
        &[0x09][..],
        &high.to_le_bytes(),
        &[0x11],
        &low.to_le_bytes(),
        &numbers,
    ]
    .concat()
}

/// The encoded SWIM identity of a node at an address.
fn identity(node: NodeId, at: SocketAddr) -> Vec<u8> {
    let IpAddr::V4(ip) = at.ip() else {
        panic!("{at} is not an IPv4 address");
    };
    [
        &node.0.to_be_bytes()[..],
        &[0, 0, 0, 1, 0, 0, 0, 0, 4],
        &ip.octets(),
        &at.port().to_be_bytes(),
    ]
    .concat()
}

/// A plaintext announce to node 1.
fn announce(node: NodeId, at: SocketAddr) -> Bytes {
    let me = sender_section(node);
    let to = identity(id(1), address(1));
    let swim = [&identity(node, at)[..], &[0, 0], &to, &[7]].concat();
    let label = crc32fast::hash(LABEL).to_be_bytes();
    let head = [&[1, 0, 0, 0, 0, 0][..], &label, &[0; 4]].concat();
    let sections = [&[1, me.len() as u8][..], &me, &[2, swim.len() as u8], &swim].concat();
    with_checksum([head, sections].concat()).into()
}

#[test]
fn announced_nodes_that_do_not_answer_are_not_admitted() {
    let mut network = joined(43, Profile::Local, 3);
    network.run(ADMISSION_GRACE + 5 * SECOND);
    for number in 1..=1_500_u128 {
        let bytes = announce(NodeId(number << 64 | 7), address(99));
        let from = address(99);
        network.input(id(1), Input::Datagram { from, bytes });
    }
    network.run(2 * SECOND);
    for at in 1..=3 {
        assert_eq!(network.machine(at).members().count(), 3, "{at}");
        assert_eq!(network.machine(at).health(), 0, "{at}");
    }
    let dropped = network.machine(1).stats().dropped(DropReason::Unadmitted);
    assert!(dropped > 1_000, "{dropped} are counted");
    network.crash(3);
    let seen = network.run_till(6 * SECOND, |network| {
        network.all_see(3, MemberStatus::Failed)
    });
    assert!(seen.is_some(), "failure detection is not delayed");
    // The same packet admits a node that exists.
    network.begin(4, &[]);
    let bytes = announce(id(4), address(4));
    let from = address(4);
    network.input(id(1), Input::Datagram { from, bytes });
    network.run(SECOND);
    assert_eq!(network.status(1, 4), Some(MemberStatus::Alive));
}

#[test]
fn forged_members_fail_soon_and_hide_no_crash() {
    let (mut network, _) = cluster();
    let mut attacker = network.config(9, 1);
    attacker.secrecy = secrecy(1);
    network.start(attacker, &[address(1)]);
    let attacker = network.nodes.get_mut(&id(9)).expect("it runs");
    attacker.machine.preload(&forged_members(1_000));
    network.run(5 * SECOND);
    let living = |network: &Network, at| network.machine(at).living();
    assert!(living(&network, 1) > 500, "forged members were admitted");
    network.crash(3);
    let seen = network.run_till(40 * SECOND, |network| {
        [1, 2].map(|at| network.status(at, 3)) == [Some(MemberStatus::Failed); 2]
    });
    assert!(seen.is_some(), "a crash is seen among them");
    let gone = network.run_till(60 * SECOND, |network| {
        [1, 2].map(|at| living(network, at)) == [3; 2]
    });
    let left = [1, 2].map(|at| living(&network, at));
    assert!(gone.is_some(), "{left:?} members are still up");
    assert!(network.machine(1).health() < 3);
}

#[test]
fn ten_thousand_forged_members_are_rate_limited() {
    let (mut network, _) = cluster();
    let mut attacker = network.config(9, 1);
    attacker.secrecy = secrecy(1);
    network.start(attacker, &[address(1)]);
    let attacker = network.nodes.get_mut(&id(9)).expect("it runs");
    attacker.machine.preload(&forged_members(9_990));
    network.run(Duration::from_secs(5));
    let known = |number| network.machine(number).members().count();
    assert!(known(1) > 500, "forged members were admitted: {}", known(1));
    assert!(network.machine(1).stats().admissions_refused > 5_000);
    let failures = network.failures();
    for number in numbers(3) {
        // One burst from the attacker, and one from each other member.
        let limit = 3 * ADMISSION_BURST as usize + 100;
        assert!(known(number) < limit, "{number} knows {}", known(number));
        let wrong = (failures.iter()).find(|(_, at, of)| *at != id(9) && *of == id(number));
        assert_eq!(wrong, None, "the real ones stay");
    }
}
