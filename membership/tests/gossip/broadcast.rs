//! Events, queries and removals under loss, duplication, delay and partitions.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::Name;
use shoal_membership::{
    EventBody, EventName, Input, MemberEvent, MemberStatus, Output, Profile, QueryEnd,
    QueryOptions, QueryRequest, QueryToken,
};

use crate::network::{Link, Network, RELIABLE, address, id, joined, numbers, tags};

const SECOND: Duration = Duration::from_secs(1);

const LOSSY: Link = Link {
    loss_per_mille: 200,
    duplicate_per_mille: 100,
    delay_max: Duration::from_millis(60),
};

fn name(text: &str) -> EventName {
    EventName::new(text).expect("a name")
}

fn publish(network: &mut Network, number: u8, payload: Bytes) {
    let body = EventBody::new(name("deploy"), payload, false).expect("it is short");
    network.input(id(number), Input::PublishEvent(body));
}

fn ask(network: &mut Network, number: u8, token: u64, options: QueryOptions) {
    let request = QueryRequest::new(name("load"), Bytes::from("how much?"), options);
    let (request, token) = (request.expect("it is short"), QueryToken(token));
    network.input(id(number), Input::Ask { token, request });
}

/// Acknowledgements and answers that this node got.
fn replies(network: &Network, number: u8) -> (usize, usize) {
    let replies = &network.nodes[&id(number)].replies;
    let answers = replies.iter().filter(|(_, reply)| reply.answer.is_some());
    let answers = answers.count();
    (replies.len() - answers, answers)
}

fn all_delivered(network: &Network, count: usize) -> bool {
    network
        .nodes
        .values()
        .all(|node| node.user_events.len() == count)
}

#[test]
fn an_event_is_delivered_once_on_each_member() {
    for (link, count, limit) in [
        (RELIABLE, 50, Duration::from_millis(600)),
        (LOSSY, 15, 5 * SECOND),
    ] {
        for seed in 0..shoal_testkit::scaled(1, 3) {
            let mut network = joined(seed, Profile::Lan, count);
            network.link = link;
            let largest = Bytes::from(vec![7; 1_024 - "deploy".len()]);
            publish(&mut network, 3, largest);
            let took = network.run_till(20 * SECOND, |network| all_delivered(network, 1));
            let took = took.expect("all members receive it");
            assert!(took <= limit, "seed {seed}: {took:?}");
            network.run(10 * SECOND);
            assert!(all_delivered(&network, 1), "and none twice, seed {seed}");
            let queued = network.nodes.values().map(|node| node.machine.queued());
            assert!(queued.max() <= Some((0, 0)), "the queues drain");
        }
    }
}

/// The Lamport times of a node's events, in order of delivery.
fn ltimes(network: &Network, number: u8) -> Vec<u64> {
    let user_events = network.nodes[&id(number)].user_events.iter();
    user_events.map(|(_, event)| event.ltime.0).collect()
}

/// The one-byte payloads of a node's events, in order of delivery.
fn payloads(network: &Network, number: u8) -> Vec<u8> {
    let user_events = network.nodes[&id(number)].user_events.iter();
    user_events.map(|(_, event)| event.payload[0]).collect()
}

#[test]
fn events_of_many_publishers_arrive_in_causal_order() {
    // Two events can share a Lamport time, and a missing one then leaves no gap.
    for (link, late) in [(RELIABLE, 0), (LOSSY, 6)] {
        let mut network = joined(7, Profile::Local, 10);
        network.link = link;
        // For each event, those that its publisher had already delivered.
        let mut causes = Vec::new();
        for round in 0..60_u8 {
            let number = 1 + round % 10;
            causes.push(payloads(&network, number));
            publish(&mut network, number, vec![round].into());
            let delivered = payloads(&network, number);
            assert_eq!(
                delivered.last(),
                Some(&round),
                "local delivery is immediate"
            );
            network.run(Duration::from_millis(50));
        }
        let took = network.run_till(60 * SECOND, |network| all_delivered(network, 60));
        assert!(took.is_some(), "all members receive all events");
        let mut back = 0;
        for number in 1..=10 {
            let delivered = payloads(&network, number);
            for (at, event) in delivered.iter().enumerate() {
                let causes = &causes[usize::from(*event)];
                back += usize::from(!causes.iter().all(|cause| delivered[..at].contains(cause)));
            }
        }
        assert!(back <= late, "{back} events of 600 came before a cause");
    }
}

#[test]
fn a_burst_is_delivered_in_order() {
    for (pause, count) in [(Duration::ZERO, 200_u16), (Duration::from_millis(1), 1_500)] {
        let mut network = joined(8, Profile::Lan, 5);
        for number in 0..count {
            publish(&mut network, 1, number.to_be_bytes().to_vec().into());
            network.run(pause);
        }
        let took = network.run_till(60 * SECOND, |network| all_delivered(network, count.into()));
        assert!(took.is_some(), "all members receive all events");
        for number in 1..=5 {
            assert!(ltimes(&network, number).is_sorted(), "{number} of {count}");
        }
    }
}

#[test]
fn a_partitioned_member_catches_up_and_a_new_one_only_with_replay() {
    let mut network = joined(8, Profile::Local, 6);
    network.partition(&[6]);
    for number in 0..20 {
        publish(&mut network, 1 + number % 5, vec![number].into());
        network.run(SECOND / 5);
    }
    assert_eq!(network.nodes[&id(6)].user_events.len(), 0);
    network.partition(&[]);
    let took = network.run_till(60 * SECOND, |network| all_delivered(network, 20));
    assert!(took.is_some(), "the partitioned member catches up");
    assert!(ltimes(&network, 6).is_sorted());
    for (number, replay) in [(7, false), (8, true)] {
        let mut config = network.config(number, 1);
        config.replay_events = replay;
        network.start(config, &[address(2)]);
    }
    let all = numbers(8);
    network.run_till(20 * SECOND, |network| network.agree_alive(&all));
    network.run_till(20 * SECOND, |network| {
        !network.nodes[&id(8)].user_events.is_empty()
    });
    assert_eq!(network.nodes[&id(7)].user_events.len(), 0);
    assert_eq!(ltimes(&network, 8), ltimes(&network, 1));
    let clocks = network.machine(7).clocks();
    assert_eq!(clocks, network.machine(1).clocks());
    // A node that restarts with its clocks delivers only the events that it missed.
    network.crash(7);
    network.run(SECOND);
    publish(&mut network, 1, Bytes::from("while down"));
    network.run(2 * SECOND);
    let mut config = network.config(7, 2);
    config.clocks = clocks;
    network.start(config, &[address(3)]);
    let delivered = |network: &Network| !network.nodes[&id(7)].user_events.is_empty();
    assert!(network.run_till(20 * SECOND, delivered).is_some());
    network.run(10 * SECOND);
    let user_events = &network.nodes[&id(7)].user_events;
    assert_eq!(user_events.len(), 1);
    assert_eq!(user_events[0].1.payload, Bytes::from("while down"));
}

#[test]
fn events_arrive_by_stream_when_datagrams_are_filtered() {
    let mut network = joined(9, Profile::Local, 6);
    network.no_datagrams = true;
    publish(&mut network, 1, Bytes::from("by stream"));
    network.run(2 * SECOND);
    let took = network.run_till(120 * SECOND, |network| all_delivered(network, 1));
    assert!(took.is_some(), "all members receive it");
    network.run(20 * SECOND);
    assert!(all_delivered(&network, 1), "and none twice");
}

#[test]
fn each_target_answers_a_query_once() {
    for (link, relay) in [(RELIABLE, 0), (LOSSY, 0), (LOSSY, 2)] {
        let mut network = joined(9, Profile::Lan, 15);
        network.link = link;
        let options = QueryOptions {
            acks: true,
            relay,
            timeout: Some(15 * SECOND),
            ..QueryOptions::default()
        };
        ask(&mut network, 4, 1, options);
        let took = network.run_till(15 * SECOND, |network| replies(network, 4) == (15, 15));
        assert!(took.is_some(), "{:?}", replies(&network, 4));
        network.run(16 * SECOND);
        assert_eq!(replies(&network, 4), (15, 15));
        for node in network.nodes.values() {
            assert_eq!(node.queries.len(), 1);
            assert_eq!(node.machine.queries_open(), (0, 0));
        }
        let end = QueryEnd::Deadline;
        let token = QueryToken(1);
        assert_eq!(
            network.nodes[&id(4)].outputs,
            [Output::QueryEnded { token, end }]
        );
    }
}

#[test]
fn filters_choose_by_name_and_by_tag() {
    let mut network = joined(10, Profile::Local, 6);
    let tag = |key: &str, value: &str| vec![(Arc::from(key), Arc::from(value))];
    network.input(id(2), Input::SetTags(tags(&[("db", "mongo")])));
    for (nodes, tags, expected) in [
        (vec!["node-3", "node-5", "none"], vec![], 2),
        (vec![], tag("number", "[1-4]"), 3),
        (vec![], tag("db", "mon.*"), 1),
        (vec!["node-3"], tag("db", "mongo"), 0),
    ] {
        let before = replies(&network, 1);
        let options = QueryOptions {
            nodes: (nodes.iter())
                .map(|name| Name::new(name).expect("a name"))
                .collect(),
            tags,
            acks: true,
            ..QueryOptions::default()
        };
        ask(&mut network, 1, 1, options);
        network.run(5 * SECOND);
        let after = replies(&network, 1);
        assert_eq!(
            (after.0 - before.0, after.1 - before.1),
            (expected, expected)
        );
    }
}

#[test]
fn queries_that_are_too_many_or_too_late_are_refused() {
    let mut network = joined(11, Profile::Local, 3);
    network.nodes.get_mut(&id(2)).expect("it runs").answers = false;
    for token in 0..=shoal_membership::limits::QUERIES_ASKED as u64 {
        ask(&mut network, 1, token, QueryOptions::default());
    }
    let refused = Output::QueryEnded {
        token: QueryToken(shoal_membership::limits::QUERIES_ASKED as u64),
        end: QueryEnd::TooMany,
    };
    assert_eq!(network.nodes[&id(1)].outputs, [refused]);
    network.run(20 * SECOND);
    let late = network.nodes[&id(2)].queries[0].key;
    let body = shoal_membership::AnswerBody::new(Bytes::from("late")).expect("short");
    let before = replies(&network, 1);
    network.input(id(2), Input::Answer { query: late, body });
    network.run(SECOND);
    assert_eq!(replies(&network, 1), before);
    assert_eq!(network.machine(2).stats().answers_late, 1);
    network.input(id(1), Input::Leave);
    ask(&mut network, 1, 999, QueryOptions::default());
    let token = QueryToken(999);
    let end = QueryEnd::Leaving;
    let outputs = &network.nodes[&id(1)].outputs;
    assert!(outputs.contains(&Output::QueryEnded { token, end }));
}

#[test]
fn a_failed_member_is_removed_on_all_nodes() {
    for prune in [false, true] {
        let mut network = joined(12, Profile::Local, 8);
        network.input(id(1), Input::Remove { node: id(3), prune });
        network.run(2 * SECOND);
        assert!(network.agree_alive(&numbers(8)), "a live member stays");
        network.crash(3);
        let failed = network.run_till(60 * SECOND, |network| {
            network.all_see(3, MemberStatus::Failed)
        });
        assert!(failed.is_some());
        network.partition(&[8]);
        network.input(id(1), Input::Remove { node: id(3), prune });
        network.run(SECOND);
        network.partition(&[]);
        let gone = |network: &Network| match prune {
            true => network
                .nodes
                .values()
                .all(|node| node.machine.member(id(3)).is_none()),
            false => network.all_see(3, MemberStatus::Left),
        };
        assert!(
            network.run_till(60 * SECOND, gone).is_some(),
            "prune {prune}"
        );
        let since = network.now;
        network.run(20 * SECOND);
        assert!(gone(&network), "it does not come back");
        let reappeared = network.nodes.values().any(|node| {
            let events = node.events.iter();
            events
                .filter(|(at, _)| *at > since)
                .any(|(_, event)| match event {
                    MemberEvent::Joined(member)
                    | MemberEvent::StatusChanged(member)
                    | MemberEvent::Updated(member) => member.id == id(3),
                    MemberEvent::Reaped(_) => false,
                })
        });
        assert!(!reappeared);
        // A higher generation can join.
        let config = network.config(3, 2);
        network.start(config, &[address(2)]);
        let all = numbers(8);
        let back = network.run_till(20 * SECOND, |network| network.agree_alive(&all));
        assert!(back.is_some(), "prune {prune}");
    }
}

#[test]
fn a_partitioned_member_rejoins_after_its_removal() {
    for (prune, status) in [(false, Some(MemberStatus::Left)), (true, None)] {
        let mut network = joined(13, Profile::Local, 6);
        network.partition(&[5]);
        let failed = |network: &Network| {
            (1..=4).all(|at| network.status(at, 5) == Some(MemberStatus::Failed))
        };
        assert!(network.run_till(60 * SECOND, failed).is_some());
        let node = id(5);
        network.input(id(2), Input::Remove { node, prune });
        network.run(2 * SECOND);
        assert_eq!(network.status(4, 5), status);
        network.partition(&[]);
        let all = numbers(6);
        let back = network.run_till(120 * SECOND, |network| network.agree_alive(&all));
        assert!(back.is_some(), "prune {prune}");
    }
}

#[test]
fn an_answer_after_leaving_is_dropped() {
    let mut network = joined(14, Profile::Local, 3);
    network.nodes.get_mut(&id(2)).expect("it runs").answers = false;
    let options = QueryOptions {
        timeout: Some(60 * SECOND),
        ..QueryOptions::default()
    };
    ask(&mut network, 1, 1, options);
    network.run(SECOND);
    network.input(id(2), Input::Leave);
    network.run(3 * SECOND);
    assert!(network.machine(2).has_left());
    let query = network.nodes[&id(2)].queries[0].key;
    let body = shoal_membership::AnswerBody::new(Bytes::new()).expect("short");
    network.input(id(2), Input::Answer { query, body });
    assert_eq!(network.machine(2).next_deadline(), None);
    assert_eq!(network.machine(2).stats().answers_late, 1);
}

#[test]
fn each_reply_uses_as_many_relays_as_the_relay_factor() {
    for relay in [0, 2] {
        let mut network = joined(15, Profile::Local, 8);
        network.run(5 * SECOND);
        let options = QueryOptions {
            relay,
            ..QueryOptions::default()
        };
        ask(&mut network, 1, 1, options);
        network.run(5 * SECOND);
        assert_eq!(replies(&network, 1), (0, 8));
        let relayed: u64 = (network.nodes.values())
            .map(|node| node.machine.stats().answers_relayed)
            .sum();
        assert_eq!(relayed, 7 * u64::from(relay));
    }
}
