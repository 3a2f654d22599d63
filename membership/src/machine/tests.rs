//! Tests of one machine that is fed crafted packets.

use bytes::Bytes;
use foca::{Header, Member, Message, State};
use shoal_api::member::Tags;
use shoal_api::{Generation, Instant, Name, NodeId};

use super::Membership;
use crate::config::Config;
use crate::io::Input;
use crate::limits;
use crate::runtime::Via;
use crate::stats::DropReason;
use crate::wire::identity::tests::identity;
use crate::wire::{
    Carrier, Entry, EventBody, Identity, Label, Life, Meta, Part, Received, SwimPacket, Writer,
    kind, proto,
};

fn machine() -> Membership {
    let config = Config::new(
        NodeId(1),
        Generation(1),
        Name::new("me").expect("a name"),
        Label::new("").expect("a label"),
        "10.0.0.1:1".parse().expect("an address"),
        1,
    );
    Membership::new(config, Instant::ZERO).expect("a good configuration")
}

fn gossip(machine: &mut Membership, from: Identity, named: &[Identity]) -> Bytes {
    let updates = named.iter().map(|id| Member::alive(*id)).collect();
    gossip_of(machine, from, updates)
}

fn gossip_of(machine: &mut Membership, from: Identity, updates: Vec<Member<Identity>>) -> Bytes {
    let packet = SwimPacket {
        header: Header {
            src: from,
            src_incarnation: 0,
            dst: machine.swim.identity(),
            message: Message::Gossip,
        },
        updates,
    };
    let mut writer = Writer::new(&machine.rt.cipher, Carrier::Datagram);
    let life = Life {
        node: from.node,
        generation: from.generation,
        version: 1,
    };
    writer.message(kind::SENDER, &proto::Life::from(life));
    writer.section(kind::SWIM, &packet.encode());
    writer.finish(&mut machine.rt.cipher)
}

/// Adds a member, so that its packets are admitted.
fn add_member(machine: &mut Membership, member: Identity) {
    machine.apply_update(Member::alive(member), false);
    while machine.poll_output().is_some() {}
}

fn feed(machine: &mut Membership, bytes: Bytes) {
    let from = "10.0.0.2:1".parse().expect("an address");
    machine.step(Instant::ZERO, Input::Datagram { from, bytes });
    while machine.poll_output().is_some() {}
}

#[test]
fn the_table_is_bounded() {
    let mut machine = machine();
    let named = |node: u128| identity(node, 1, 0, "10.0.0.3:1");
    let sender = identity(2, 1, 0, "10.0.0.2:1");
    add_member(&mut machine, sender);
    let beyond = limits::MEMBERS as u128 + 40;
    for first in (3..beyond).step_by(30) {
        let some: Vec<_> = (first..first + 30).map(named).collect();
        let bytes = gossip(&mut machine, sender, &some);
        feed(&mut machine, bytes);
    }
    assert_eq!(machine.members().count(), limits::MEMBERS);
    assert!(machine.stats().updates_skipped > 0);
    let unknown = gossip(&mut machine, named(u128::MAX), &[]);
    feed(&mut machine, unknown);
    assert_eq!(machine.stats().dropped(DropReason::Full), 1);
}

#[test]
fn a_live_member_evicts_the_longest_departed_one() {
    let mut machine = machine();
    let named = |node: u128| identity(node, 1, 0, "10.0.0.3:1");
    let sender = identity(2, 1, 0, "10.0.0.2:1");
    let from = "10.0.0.2:1".parse().expect("an address");
    add_member(&mut machine, sender);
    // Node 3 departs first, then node 4, and so on.
    for first in (3..=limits::MEMBERS as u128).step_by(30) {
        let some: Vec<_> = (first..(first + 30).min(limits::MEMBERS as u128 + 1))
            .map(|node| Member::new(named(node), 0, State::Down))
            .collect();
        let bytes = gossip_of(&mut machine, sender, some);
        let now = Instant::from_nanos(first as u64);
        machine.step(now, Input::Datagram { from, bytes });
        while machine.poll_output().is_some() {}
    }
    assert_eq!(machine.members().count(), limits::MEMBERS);
    let gone = Member::new(named(1 << 70), 0, State::Down);
    let bytes = gossip_of(&mut machine, sender, vec![gone]);
    feed(&mut machine, bytes);
    assert_eq!(
        machine.stats().updates_skipped,
        1,
        "a departed member evicts no other"
    );
    let unknown = gossip(&mut machine, sender, &[named(1 << 71), named(1 << 72)]);
    feed(&mut machine, unknown);
    assert_eq!(machine.members().count(), limits::MEMBERS);
    assert_eq!(machine.living(), 4);
    assert_eq!(machine.stats().members_displaced, 2);
    assert!(machine.member(NodeId(100)).is_some());
}

#[test]
fn packets_of_an_unknown_node_apply_once_it_answers_the_challenge() {
    let mut machine = machine();
    let (unknown, other) = (
        identity(2, 1, 0, "10.0.0.2:1"),
        identity(3, 1, 0, "10.0.0.3:1"),
    );
    let bytes = gossip(&mut machine, unknown, &[other]);
    feed(&mut machine, bytes);
    assert_eq!(machine.members().count(), 1);
    let number = machine.challenges.nonce(unknown.node, unknown.generation);
    for (round, members) in [(number ^ 1, 1), (number, 3)] {
        let mut writer = Writer::new(&machine.rt.cipher, Carrier::Datagram);
        let life = Life {
            node: unknown.node,
            generation: unknown.generation,
            version: 1,
        };
        writer.message(kind::SENDER, &proto::Life::from(life));
        let here = proto::Here {
            identity: unknown.to_bytes(),
            incarnation: 0,
            round,
        };
        writer.message(kind::HERE, &here);
        let bytes = writer.finish(&mut machine.rt.cipher);
        feed(&mut machine, bytes);
        assert_eq!(machine.members().count(), members);
    }
}

#[test]
fn a_revived_higher_id_does_not_keep_the_name() {
    let mut machine = machine();
    let two = identity(2, 1, 0, "10.0.0.2:1");
    add_member(&mut machine, two);
    let meta = Meta {
        life: Life {
            node: two.node,
            generation: two.generation,
            version: 1,
        },
        name: machine.config.name.clone(),
        tags: Tags::new(),
    };
    machine.on_meta(&meta);
    machine.apply_update(Member::new(two, 0, State::Down), false);
    machine
        .name
        .refuse(&mut machine.rt, &machine.table, two.node);
    machine.apply_update(Member::new(two, 1, State::Alive), false);
    assert!(machine.is_joined());
    assert_eq!(machine.name_holder(), None);
}

#[test]
fn a_higher_generation_supersedes_this_node() {
    for how in 0..2 {
        let mut machine = machine();
        let newer = identity(1, 2, 0, "10.0.0.9:1");
        let bytes = match how {
            0 => gossip(&mut machine, newer, &[]),
            _ => gossip(&mut machine, identity(2, 1, 0, "10.0.0.2:1"), &[newer]),
        };
        feed(&mut machine, bytes);
        assert_eq!(machine.next_deadline(), None);
        let again = gossip(&mut machine, identity(3, 1, 0, "10.0.0.3:1"), &[]);
        feed(&mut machine, again);
        assert_eq!(machine.stats().dropped(DropReason::Ended), 1);
    }
}

#[test]
fn a_packet_held_until_the_join_times_out_can_supersede_this_node() {
    let mut machine = machine();
    let sender = identity(2, 1, 0, "10.0.0.2:1");
    add_member(&mut machine, sender);
    machine.gate.close();
    machine.gate.on_welcome(&machine.rt, NodeId(3));
    // A copy of this node has the same generation, so the packet does not bypass the gate.
    let bytes = gossip(&mut machine, sender, &[identity(1, 1, 0, "10.0.0.9:1")]);
    feed(&mut machine, bytes);
    assert!(machine.next_deadline().is_some());
    let overdue = Instant::ZERO + machine.rt.timing.sync_quick * 2;
    machine.step(overdue, Input::Wake);
    assert_eq!(machine.next_deadline(), None);
}

#[test]
fn the_last_entry_of_a_sync_can_supersede_this_node() {
    let mut machine = machine();
    let sender = identity(2, 1, 0, "10.0.0.2:1");
    let entries = [sender, identity(1, 2, 0, "10.0.0.9:1")].map(|identity| Entry {
        identity,
        incarnation: 0,
        gone: false,
        leaving: false,
        removed: false,
        brief: false,
        age: std::time::Duration::ZERO,
        meta: None,
    });
    machine.on_entries(Via::Datagram(sender.address()), entries.into());
    assert_eq!(machine.next_deadline(), None);
}

fn decode(item: &[u8]) -> Option<Vec<Received>> {
    let items = vec![Bytes::copy_from_slice(item)];
    let section = proto::Broadcasts { items };
    match section.check()? {
        Part::Broadcasts(items) => Some(items),
        other => panic!("unexpected part {other:?}"),
    }
}

#[test]
fn an_unknown_broadcast_is_forwarded_once() {
    let mut machine = machine();
    // Field 15 of a broadcast, which no version knows, with three bytes.
    let item = [0x7a, 3, 1, 2, 3];
    machine.on_broadcasts(decode(&item).expect("it decodes"));
    machine.on_broadcasts(decode(&item).expect("it decodes"));
    assert_eq!(machine.queued().1, 1);
    assert_eq!(machine.stats().broadcasts_known, 1);
    let bodies = machine.broadcaster.queue.take(100, 1);
    assert!(bodies[0].ends_with(&item), "it is forwarded unchanged");
    for number in 0..limits::UNKNOWN_KEPT as u16 + 10 {
        let [high, low] = number.to_be_bytes();
        let item = [0x7a, 2, high, low];
        machine.on_broadcasts(decode(&item).expect("it decodes"));
    }
    assert_eq!(
        machine.broadcaster.queue.unknown_len(),
        limits::UNKNOWN_KEPT
    );
}

#[test]
fn an_ambiguous_or_oversized_broadcast_is_malformed() {
    for bad in [
        &[][..],
        &[0x7a, 9],
        &[0x0a, 0, 0x12, 0],
        &vec![0; limits::BROADCAST_BYTES + 1],
    ] {
        assert!(decode(bad).is_none(), "{bad:?}");
    }
}

#[test]
fn an_implausible_lamport_time_is_refused() {
    let mut machine = machine();
    let name = crate::EventName::new("x").expect("a name");
    let body = EventBody::new(name, Bytes::new(), false).expect("short");
    let far = body.at(crate::LamportTime(u64::MAX));
    assert!(!machine.broadcaster.events.on_gossip(&mut machine.rt, far));
    assert_eq!(machine.stats().broadcasts_refused, 1);
    assert_eq!(machine.clocks(), crate::Clocks::default());
}

#[test]
fn pruning_a_member_forgets_its_round_trip_samples() {
    let mut machine = machine();
    let two = identity(2, 1, 0, "10.0.0.2:1");
    add_member(&mut machine, two);
    let (node, rtt) = (two.node, std::time::Duration::from_millis(1));
    let coordinate = crate::Coordinate::default();
    (machine.vivaldi).update(node, &coordinate, rtt, &mut machine.rt.rng);
    machine.apply_update(Member::new(two, 0, State::Down), false);
    assert!(machine.vivaldi.has_samples(node));
    machine.step(Instant::ZERO, Input::Remove { node, prune: true });
    assert!(!machine.vivaldi.has_samples(node));
}
