//! Joining, failure detection, leaving, partitions and name conflicts.

use std::time::Duration;

use crate::network::{Link, Network, RELIABLE, address, id, joined, numbers, tags};
use shoal_api::Generation;
use shoal_membership::{Input, MemberEvent, MemberStatus, Output, Profile, limits};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn fifty_nodes_join_within_seconds() {
    for (profile, limit) in [(Profile::Lan, 5), (Profile::Local, 3)] {
        let mut network = Network::new(1, profile);
        network.start_all(50);
        let all = numbers(50);
        let took = network.run_till(20 * SECOND, |network| network.agree_alive(&all));
        let took = took.expect("the cluster converges");
        assert!(took <= limit * SECOND, "{profile:?} took {took:?}");
        network.run(20 * SECOND);
        assert!(network.failures().is_empty());
    }
}

#[test]
fn a_joining_node_learns_all_members_quickly() {
    let mut network = joined(2, Profile::Lan, 30);
    network.run(30 * SECOND);
    network.begin(31, &[address(7)]);
    let all = numbers(31);
    let took = network.run_till(10 * SECOND, |network| network.agree_alive(&all));
    let took = took.expect("the joiner and the others agree");
    assert!(took <= 2 * SECOND, "took {took:?}");
}

#[test]
fn dead_seeds_are_evicted_for_new_ones() {
    let mut network = Network::new(3, Profile::Lan);
    let gone: Vec<_> = (100..100 + shoal_membership::limits::SEEDS as u8)
        .map(address)
        .collect();
    network.begin(1, &gone);
    network.begin(2, &[]);
    network.run(120 * SECOND);
    network.input(
        id(1),
        Input::Join {
            seeds: vec![address(2)],
        },
    );
    let met = network.run_till(10 * SECOND, |network| network.agree_alive(&numbers(2)));
    assert!(met.is_some(), "the new seed is asked");
}

#[test]
fn a_crash_is_seen_by_all_within_its_bound() {
    for (profile, count, limit) in [
        (Profile::Local, 6, Duration::from_millis(4_200)),
        (Profile::Local, 50, Duration::from_millis(4_200)),
        (Profile::Lan, 6, Duration::from_millis(4_500)),
        // In one run of twenty, no member probes it within three periods.
        (Profile::Lan, 50, Duration::from_millis(8_000)),
    ] {
        for seed in 0..shoal_testkit::scaled(1, 3) {
            let mut network = joined(seed, profile, count);
            network.run(5 * SECOND);
            network.crash(3);
            let took = network.run_till(60 * SECOND, |network| {
                network.all_see(3, MemberStatus::Failed)
            });
            let took = took.expect("a crash is seen");
            assert!(took <= limit, "{profile:?} {count} seed {seed}: {took:?}");
            assert!(network.failures().iter().all(|(_, _, of)| *of == id(3)));
        }
    }
}

#[test]
fn loss_delay_and_duplication_cause_no_false_positives() {
    for (profile, count, minutes) in [
        (Profile::Lan, 20, 5),
        (Profile::Lan, 3, 15),
        (Profile::Local, 6, 10),
    ] {
        let mut network = joined(4, profile, count);
        network.link = Link {
            loss_per_mille: 100,
            duplicate_per_mille: 50,
            delay_max: Duration::from_millis(30),
        };
        network.no_streams = true;
        network.run(minutes * 60 * SECOND);
        assert_eq!(network.failures(), [], "{profile:?} {count}");
        let third_stages: u64 = (network.nodes.values())
            .map(|node| node.machine.stats().vouched + node.machine.stats().suspicions)
            .sum();
        assert!(third_stages > 0, "some probes reached their third stage");
        let renewals: u64 = (network.nodes.values())
            .map(|node| node.machine.stats().renewals)
            .sum();
        assert_eq!(renewals, 0, "a refuted suspicion costs no identity");
        network.link = RELIABLE;
        let all = numbers(count);
        let converged = network.run_till(30 * SECOND, |network| network.agree_alive(&all));
        assert!(converged.is_some());
    }
}

#[test]
fn joining_works_under_loss() {
    for seed in 0..5 {
        let mut network = Network::new(seed, Profile::Local);
        network.link.loss_per_mille = 200;
        network.start_all(12);
        let all = numbers(12);
        let took = network.run_till(30 * SECOND, |network| network.agree_alive(&all));
        assert!(took.is_some(), "seed {seed}");
    }
}

#[test]
fn leaving_is_left_and_never_failed() {
    for loss_per_mille in [0, 100] {
        let mut network = joined(5, Profile::Local, 12);
        network.link.loss_per_mille = loss_per_mille;
        network.input(id(4), Input::Leave);
        let left = |network: &Network| network.nodes[&id(4)].outputs == [Output::Left];
        let took = network.run_till(5 * SECOND, left).expect("it leaves");
        assert!(took <= 2 * SECOND, "took {took:?}");
        assert_eq!(network.machine(4).next_deadline(), None);
        network.crash(4);
        let seen = network.run_till(10 * SECOND, |network| {
            network.all_see(4, MemberStatus::Left)
        });
        assert!(seen.is_some());
        assert_eq!(network.failures(), []);
        let leaving_first = network.nodes.values().all(|node| {
            let statuses = node.events.iter().filter_map(|(_, event)| match event {
                MemberEvent::StatusChanged(member) if member.id == id(4) => Some(member.status),
                _ => None,
            });
            statuses.eq([MemberStatus::Leaving, MemberStatus::Left])
        });
        assert!(leaving_first || loss_per_mille > 0);
    }
}

#[test]
fn a_single_node_leaves_immediately() {
    let mut network = Network::new(6, Profile::Lan);
    network.start_all(1);
    network.input(id(1), Input::Leave);
    network.run(Duration::from_millis(1));
    assert_eq!(network.nodes[&id(1)].outputs, [Output::Left]);
    assert!(network.machine(1).has_left());
}

#[test]
fn a_restart_is_the_same_member_with_a_higher_generation() {
    let mut network = joined(7, Profile::Local, 6);
    // First before the crash is detected, then after.
    for (generation, away) in [(2, SECOND / 10), (3, 10 * SECOND)] {
        network.crash(5);
        network.run(away);
        let mut config = network.config(5, generation);
        config.tags = tags(&[("life", &generation.to_string())]);
        network.start(config, &[address(2)]);
        let life = generation.to_string();
        let seen = network.run_till(5 * SECOND, |network| {
            network.agree_alive(&numbers(6))
                && network.nodes.values().all(|node| {
                    let member = node.machine.member(id(5)).expect("known");
                    member.generation == Generation(generation)
                        && member.tags.get("life").is_some_and(|tag| **tag == *life)
                })
        });
        assert!(seen.is_some(), "generation {generation}");
    }
    network.run(20 * SECOND);
    assert!(network.agree_alive(&numbers(6)));
    assert_eq!(network.machine(1).members().count(), 6);
}

#[test]
fn a_lower_generation_is_refused_and_superseded() {
    let mut network = joined(8, Profile::Local, 4);
    network.crash(4);
    let newer = network.config(4, 2);
    network.start(newer, &[address(1)]);
    network.run(5 * SECOND);
    let newer = network.crash(4);
    // The lower generation returns at another address.
    let mut older = network.config(4, 1);
    older.gossip = address(44);
    network.start(older, &[address(1)]);
    network.run(2 * SECOND);
    assert_eq!(
        network.nodes[&id(4)].outputs,
        [Output::Superseded { by: Generation(2) }]
    );
    assert_eq!(network.machine(4).next_deadline(), None);
    network.nodes.insert(id(4), newer);
    network.run(15 * SECOND);
    assert!(network.agree_alive(&numbers(4)));
    for at in 1..=3 {
        let member = network.machine(at).member(id(4)).expect("known");
        assert_eq!(
            (member.generation, member.gossip),
            (Generation(2), address(4))
        );
    }
}

#[test]
fn an_address_may_belong_to_another_node_later() {
    let mut network = joined(9, Profile::Local, 5);
    network.crash(5);
    let mut other = network.config(6, 1);
    other.gossip = address(5);
    network.start(other, &[address(1)]);
    let settled = network.run_till(10 * SECOND, |network| {
        network.all_see(5, MemberStatus::Failed) && network.agree_alive(&[1, 2, 3, 4, 6])
    });
    assert!(settled.is_some());
    network.run(60 * SECOND);
    assert!(network.agree_alive(&[1, 2, 3, 4, 6]));
    let others = network.failures();
    assert!(others.iter().all(|(_, _, of)| *of == id(5)), "{others:?}");
}

#[test]
fn a_partition_heals() {
    for (profile, count, cut, apart, limit) in [
        (Profile::Local, 6, 1, 60, 15),
        (Profile::Local, 6, 3, 60, 15),
        (Profile::Local, 6, 3, 3, 15),
        (Profile::Local, 30, 10, 60, 30),
        (Profile::Lan, 6, 2, 60, 60),
    ] {
        for seed in 0..shoal_testkit::scaled(1, 3) {
            let mut network = joined(seed, profile, count);
            network.run(5 * SECOND);
            network.partition(&numbers(cut));
            network.run(apart * SECOND);
            if apart > 10 {
                assert_eq!(network.status(count, 1), Some(MemberStatus::Failed));
                assert_eq!(network.status(1, count), Some(MemberStatus::Failed));
            }
            let healed_at = network.now;
            network.partition(&[]);
            let all = numbers(count);
            let took = network.run_till(limit * SECOND, |network| network.agree_alive(&all));
            assert!(took.is_some(), "{profile:?} {count} seed {seed}");
            network.run(30 * SECOND);
            assert!(network.agree_alive(&all));
            if apart > 10 {
                let within_a_side: Vec<_> = network
                    .failures()
                    .into_iter()
                    .filter(|(time, _, _)| *time > healed_at)
                    .collect();
                assert_eq!(
                    within_a_side,
                    [],
                    "healing fails no member: {profile:?} {count} {seed} {healed_at}"
                );
            }
        }
    }
}

#[test]
fn tags_reach_all_within_seconds() {
    for (profile, loss_per_mille, limit) in [
        (Profile::Lan, 0, 3),
        (Profile::Local, 0, 2),
        (Profile::Lan, 100, 6),
    ] {
        let mut network = joined(10, profile, 40);
        network.run(5 * SECOND);
        network.link.loss_per_mille = loss_per_mille;
        for round in 0..5 {
            let tag = round.to_string();
            network.input(id(9), Input::SetTags(tags(&[("round", &tag)])));
            let took = network.run_till(30 * SECOND, |network| {
                network.nodes.values().all(|node| {
                    let member = node.machine.member(id(9)).expect("known");
                    member.tags.get("round").is_some_and(|seen| **seen == *tag)
                })
            });
            let took = took.expect("all see the tags");
            assert!(took <= limit * SECOND, "{profile:?} took {took:?}");
        }
    }
}

#[test]
fn a_name_is_taken_until_its_holder_fails() {
    let mut network = joined(11, Profile::Local, 4);
    let mut twin = network.config(9, 1);
    twin.name = network.machine(3).me().name.clone().expect("a name");
    let name = twin.name.clone();
    network.start(twin, &[address(1)]);
    network.run(3 * SECOND);
    let holder = id(3);
    assert_eq!(
        network.nodes[&id(9)].outputs,
        [Output::NameRefused { name, holder }]
    );
    assert_eq!(network.machine(9).name_holder(), Some(holder));
    network.run(20 * SECOND);
    assert!(network.machine(9).stats().name_conflicts > 10, "it retries");
    assert_eq!(network.machine(9).silent_seeds(), None, "it was answered");
    assert_eq!(network.machine(1).member(id(9)), None, "it has not joined");
    network.crash(3);
    let taken = network.run_till(10 * SECOND, |network| network.agree_alive(&[1, 2, 4, 9]));
    assert!(taken.is_some(), "the name is free once its holder failed");
    assert_eq!(network.machine(9).name_holder(), None);
}

#[test]
fn a_seed_counts_a_conflict_over_its_own_name() {
    let mut network = joined(11, Profile::Local, 2);
    let mut twin = network.config(9, 1);
    twin.name = network.machine(1).me().name.clone().expect("a name");
    network.start(twin, &[address(1)]);
    network.run(3 * SECOND);
    assert!(network.machine(1).stats().name_conflicts > 0);
    assert_eq!(network.machine(2).stats().name_conflicts, 0);
}

#[test]
fn one_of_two_concurrent_joins_with_the_same_name_is_refused() {
    let mut network = Network::new(12, Profile::Local);
    network.start_all(2);
    for number in [8, 7] {
        let mut config = network.config(number, 1);
        config.name = "twin".parse().expect("a name");
        network.start(config, &[address(number - 6)]);
    }
    network.run(5 * SECOND);
    let refused = |network: &Network, number| network.nodes[&id(number)].outputs.len();
    // The seed refuses the second node. If both have joined, the higher id loses.
    assert_eq!(refused(&network, 7) + refused(&network, 8), 1);
}

#[test]
fn one_of_two_bootstrapping_nodes_with_the_same_name_loses_it() {
    for seed in 0..8 {
        for started in [&[7, 8][..], &[8, 7], &[7, 8, 9], &[9, 8, 7], &[8, 9, 7]] {
            let mut network = Network::new(seed, Profile::Local);
            let seeds: Vec<_> = started.iter().map(|number| address(*number)).collect();
            for number in started {
                let mut config = network.config(*number, 1);
                if *number != 9 {
                    config.name = "twin".parse().expect("a name");
                }
                network.start(config, &seeds);
            }
            network.run(30 * SECOND);
            let lost = [7, 8].map(|number| network.machine(number).name_lost_to());
            let count = lost.iter().flatten().count();
            assert_eq!(count, 1, "seed {seed}, started {started:?}: {lost:?}");
        }
    }
}

#[test]
fn a_name_conflict_after_a_merge_is_counted_while_it_lasts() {
    let mut network = Network::new(19, Profile::Local);
    for (number, seed) in [(1, 1), (2, 1), (3, 3), (4, 3)] {
        let mut config = network.config(number, 1);
        if number % 2 == 0 {
            config.name = "twin".parse().expect("a name");
        }
        network.start(config, &[address(seed)]);
    }
    network.run(5 * SECOND);
    assert!(network.agree_alive(&[1, 2]) && network.agree_alive(&[3, 4]));
    let seeds = vec![address(3)];
    network.input(id(1), Input::Join { seeds });
    let met = network.run_till(10 * SECOND, |network| network.agree_alive(&numbers(4)));
    assert!(met.is_some());
    // The lower id keeps the name.
    let (name, holder) = ("twin".parse().expect("a name"), id(2));
    let refused = Output::NameRefused { name, holder };
    assert_eq!(network.nodes[&id(4)].outputs, [refused]);
    assert_eq!(network.nodes[&id(2)].outputs, []);
    let counted = |network: &Network| network.machine(4).stats().name_conflicts;
    let before = counted(&network);
    network.run(60 * SECOND);
    assert!(counted(&network) > before, "the alert stays");
}

#[test]
fn departed_members_are_reaped_exactly_once() {
    let mut network = Network::new(13, Profile::Local);
    network.keep = 30 * SECOND;
    network.start_all(5);
    network.run(5 * SECOND);
    network.crash(5);
    network.input(id(4), Input::Leave);
    network.run(3 * SECOND);
    network.crash(4);
    network.run(7 * SECOND);
    // A node that joins later learns of both, and reaps them when the others do.
    network.begin(6, &[address(1)]);
    network.run(3 * SECOND);
    assert_eq!(network.status(6, 4), Some(MemberStatus::Left));
    assert_eq!(network.status(6, 5), Some(MemberStatus::Failed));
    let name = network
        .machine(6)
        .member(id(5))
        .and_then(|m| m.name.clone());
    assert_eq!(name, Some("node-5".parse().expect("a name")));
    network.run(60 * SECOND);
    for at in [1, 2, 3, 6] {
        assert_eq!(network.machine(at).members().count(), 4);
        let reaped = (network.nodes[&id(at)].events.iter())
            .filter(|(_, event)| matches!(event, MemberEvent::Reaped(_)))
            .count();
        assert_eq!(reaped, 2, "each is reaped once at {at}");
    }
}

#[test]
fn short_lived_members_are_reaped_early() {
    let mut network = joined(18, Profile::Local, 4);
    network.run(limits::SHORT_LIFETIME);
    network.crash(4);
    network.begin(5, &[address(1)]);
    network.run(10 * SECOND);
    network.crash(5);
    network.run(10 * SECOND);
    // A node that joins later learns of both, and that one was short-lived.
    network.begin(6, &[address(1)]);
    network.run(5 * SECOND);
    for (at, gone) in [(1, 4), (1, 5), (6, 4), (6, 5)] {
        assert_eq!(network.status(at, gone), Some(MemberStatus::Failed));
    }
    network.run(limits::SHORT_RETENTION + 20 * SECOND);
    for at in [1, 2, 3, 6] {
        assert_eq!(network.status(at, 4), Some(MemberStatus::Failed), "{at}");
        assert_eq!(network.status(at, 5), None, "{at}");
    }
}

#[test]
fn separately_formed_clusters_merge() {
    let mut network = Network::new(14, Profile::Local);
    for number in 1..=6 {
        let config = network.config(number, 1);
        let seeds: Vec<_> = (1..=6).map(address).collect();
        network.start(config, &seeds);
    }
    network.partition(&[1, 2, 3]);
    network.run(10 * SECOND);
    assert!(network.agree_alive(&[1, 2, 3]) && network.agree_alive(&[4, 5, 6]));
    network.partition(&[]);
    let met = network.run_till(10 * SECOND, |network| network.agree_alive(&numbers(6)));
    assert!(met.is_some());
}

#[test]
fn a_join_reports_which_seeds_answer() {
    for (loss_per_mille, no_datagrams) in [(0, false), (300, false), (0, true)] {
        let mut network = joined(16, Profile::Local, 4);
        network.link.loss_per_mille = loss_per_mille;
        network.no_datagrams = no_datagrams;
        network
            .nodes
            .values_mut()
            .for_each(|node| node.answered.clear());
        // A seed that is already a member answers the join. A crashed one does not, though still listed as alive.
        network.crash(4);
        let seeds = vec![address(2), address(4), address(77)];
        network.input(id(3), Input::Join { seeds });
        network.run(3 * SECOND);
        assert_eq!(network.nodes[&id(3)].answered, [address(2)]);
        let seeds = vec![address(2)];
        network.input(id(3), Input::Join { seeds });
        network.run(3 * SECOND);
        assert_eq!(network.nodes[&id(3)].answered, [address(2); 2]);
    }
}

#[test]
fn a_node_can_start_before_its_seed() {
    let mut network = Network::new(15, Profile::Local);
    network.begin(2, &[address(1), address(2)]);
    network.run(7 * SECOND);
    network.begin(1, &[]);
    let met = network.run_till(2 * SECOND, |network| network.agree_alive(&[1, 2]));
    assert!(met.is_some());
}

#[test]
fn seeds_are_retried_indefinitely_with_backoff() {
    let mut network = Network::new(15, Profile::Lan);
    network.recording = Some(Vec::new());
    network.begin(2, &[address(1)]);
    let mut asked = Vec::new();
    for _ in 0..10 {
        network.run(60 * SECOND);
        asked.push(
            network
                .recording
                .replace(Vec::new())
                .map_or(0, |recording| recording.len()),
        );
    }
    assert!(asked[0] > 15 && asked[0] < 40, "{asked:?}");
    assert!(asked[9] >= 1 && asked[9] <= 3, "{asked:?}");
    network.begin(1, &[]);
    let met = network.run_till(60 * SECOND, |network| network.agree_alive(&[1, 2]));
    assert!(met.is_some(), "it still retries");
    // Losing the last member resets the backoff.
    network.crash(1);
    network.run(10 * SECOND);
    let config = network.config(1, 2);
    network.start(config, &[]);
    let met = network.run_till(3 * SECOND, |network| network.agree_alive(&[1, 2]));
    assert!(met.is_some());
}

#[test]
fn all_members_learn_the_new_address_of_a_restarted_node() {
    let mut network = joined(17, Profile::Local, 6);
    // First before the crash is detected, then after.
    for (generation, away, elsewhere) in [(2, SECOND / 10, 44), (3, 10 * SECOND, 45)] {
        network.crash(5);
        network.run(away);
        let mut config = network.config(5, generation);
        config.gossip = address(elsewhere);
        network.start(config, &[address(2)]);
        let seen = network.run_till(10 * SECOND, |network| {
            let there = |node: &crate::network::Node| {
                let member = node.machine.member(id(5));
                member.is_some_and(|member| member.gossip == address(elsewhere))
            };
            network.agree_alive(&numbers(6)) && network.nodes.values().all(there)
        });
        assert!(seen.is_some(), "generation {generation}");
    }
    network.run(30 * SECOND);
    assert!(network.agree_alive(&numbers(6)));
    let failed = network.failures();
    assert!(failed.iter().all(|(_, _, of)| *of == id(5)), "{failed:?}");
}

#[test]
fn a_stalled_node_declares_no_failures() {
    let mut network = joined(16, Profile::Local, 6);
    for _ in 0..10 {
        network.pause(2, Duration::from_millis(1_700));
        network.run(4 * SECOND);
    }
    assert_eq!(network.failures(), []);
    // The node does not notice a pause between two of its deadlines.
    assert!(network.machine(2).stats().stalls >= 5);
    assert_eq!(network.machine(2).stats().declared, 0);
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let run = |seed| {
        let mut network = Network::new(seed, Profile::Local);
        network.link = Link {
            loss_per_mille: 50,
            duplicate_per_mille: 20,
            delay_max: Duration::from_millis(20),
        };
        network.start_all(8);
        network.run(10 * SECOND);
        network.partition(&[1, 2]);
        network.run(10 * SECOND);
        network.partition(&[]);
        network.crash(7);
        network.input(id(6), Input::Leave);
        network.run(10 * SECOND);
        network.trace()
    };
    assert_eq!(run(17), run(17));
    assert_ne!(run(17), run(18));
}

#[test]
fn streams_replace_filtered_datagrams() {
    let mut network = Network::new(8, Profile::Local);
    network.no_datagrams = true;
    network.start_all(4);
    let all = numbers(4);
    let took = network.run_till(60 * SECOND, |network| network.agree_alive(&all));
    assert!(took.is_some(), "they join by stream");
    network.run(60 * SECOND);
    assert!(network.agree_alive(&all), "and answer probes by stream");
    assert_eq!(network.failures(), []);
}

#[test]
fn datagrams_replace_filtered_streams() {
    let mut network = Network::new(9, Profile::Local);
    network.no_streams = true;
    network.start_all(8);
    let all = numbers(8);
    let took = network.run_till(20 * SECOND, |network| network.agree_alive(&all));
    assert!(took.is_some(), "they join by datagram");
    let synced = network.run_till(30 * SECOND, |network| {
        let machines = network.nodes.values().map(|node| &node.machine);
        machines
            .map(|machine| machine.stats().syncs_with_changes)
            .sum::<u64>()
            > 0
    });
    assert!(synced.is_some(), "and synchronise by datagram");
}

#[test]
fn a_node_that_receives_nothing_spreads_no_false_failures() {
    let mut network = joined(11, Profile::Lan, 12);
    network.deaf = Some(id(5));
    network.run(180 * SECOND);
    let failures = network.failures();
    let wrong: Vec<_> = failures
        .iter()
        .filter(|(_, at, of)| *at != id(5) && *of != id(5))
        .collect();
    assert!(wrong.is_empty(), "{wrong:?}");
    assert!(network.all_see(5, MemberStatus::Failed));
    network.deaf = None;
    let all = numbers(12);
    let back = network.run_till(60 * SECOND, |network| network.agree_alive(&all));
    assert!(back.is_some(), "the cluster recovers");
    let renewed = network
        .nodes
        .values()
        .map(|node| node.machine.stats().renewals);
    assert_eq!(
        renewed.sum::<u64>(),
        0,
        "a death that is refuted costs no identity"
    );
}

#[test]
fn round_trip_times_are_estimated_for_all_pairs() {
    let mut network = joined(12, Profile::Local, 5);
    network.run(60 * SECOND);
    for a in 1..=5 {
        for b in 1..a {
            let estimate = network
                .machine(1)
                .rtt(id(a), id(b))
                .expect("both are known");
            assert!(
                estimate < Duration::from_millis(4),
                "{a} to {b}: {estimate:?}"
            );
        }
    }
    assert_eq!(network.machine(1).rtt(id(1), id(77)), None);
}
