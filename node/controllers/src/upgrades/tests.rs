//! The order of turns, and a node's decisions.

use shoal_api::NodeId;
use shoal_master::State;

use super::fleet::Role;
use super::local::{Local, Verdict};
use super::record::{Binary, Order, Release, Report, compare_versions};
use super::*;

fn binary(digest: &str, version: &str) -> Binary {
    Binary {
        digest: digest.to_owned(),
        version: version.to_owned(),
        ..Binary::default()
    }
}

fn upgrade() -> Upgrade {
    let release = Release {
        id: 1,
        binaries: vec![binary("new", "0.4.0")],
        ..Release::default()
    };
    Upgrade {
        release,
        wave_size: 2,
        ..Upgrade::default()
    }
}

fn ready() -> Report {
    Report {
        running: binary("old", "0.3.0"),
        release: 1,
        is_ready: true,
        ..Report::default()
    }
}

/// Names that start with `m` are masters. The first letter of another name is its site.
fn fleet(names: &str) -> Vec<Node> {
    let node = |name: &str| Node {
        id: NodeId(0),
        name: name.to_owned(),
        role: if name.starts_with('m') {
            Role::Follower
        } else {
            Role::Agent
        },
        site: Some(name[..1].to_owned()).filter(|it| it != "m"),
        is_up: true,
        is_in_window: true,
        is_overdue: false,
        record: Some(NodeRecord {
            report: ready(),
            ..NodeRecord::default()
        }),
    };
    names.split(' ').map(node).collect()
}

/// The turns of each round, if all succeed.
fn run(mut upgrade: Upgrade, nodes: &mut [Node]) -> String {
    let rounds = std::iter::from_fn(|| {
        let names = Vec::from_iter(
            decide::decide(&mut upgrade, nodes)
                .iter()
                .map(|it| it.name.clone()),
        );
        for node in nodes.iter_mut().filter(|it| names.contains(&it.name)) {
            node.record.as_mut().unwrap().reached = 1;
        }
        (!names.is_empty()).then(|| names.join("+"))
    });
    Vec::from_iter(rounds).join(" ")
}

#[test]
fn masters_precede_canaries_and_waves() {
    let nodes = || fleet("m1 m2 a1 a2 b1 b2 c1 d1");
    assert_eq!(run(upgrade(), &mut nodes()), "m1 m2 a1 a2 b1+c1 b2 d1");
    let named = Upgrade {
        canaries: vec!["d".to_owned()],
        ..upgrade()
    };
    assert_eq!(run(named.clone(), &mut nodes()), "m1 m2 d1 a1+b1 a2+b2 c1");
    for (down, expected) in [(1, ""), (7, "m1 m2")] {
        let mut nodes = nodes();
        nodes[down].is_up = false;
        assert_eq!(run(named.clone(), &mut nodes), expected);
    }
}

#[test]
fn degraded_sites_and_closed_windows_catch_up() {
    let mut nodes = fleet("a1 a2 a3 b1 c1");
    (nodes[0].is_up, nodes[3].is_in_window) = (false, false);
    assert_eq!(run(upgrade(), &mut nodes), "c1");
    (nodes[0].is_up, nodes[3].is_in_window) = (true, true);
    assert_eq!(run(upgrade(), &mut nodes), "a1+b1 a2 a3");
}

#[test]
fn an_unanswered_turn_shrinks_later_waves() {
    let mut nodes = fleet("a1 b1 b2 c1 d1");
    nodes[0].record.as_mut().unwrap().reached = 1;
    nodes[1].record.as_mut().unwrap().turn = Some(Turn::default());
    nodes[1].is_overdue = true;
    assert_eq!(run(upgrade(), &mut nodes), "c1 d1");
}

#[test]
fn a_turn_is_used_once_and_the_third_interruption_is_a_failure() {
    let mut local = Local {
        report: ready(),
        ..Local::default()
    };
    for revision in 1..=4 {
        let turn = Some(Turn {
            revision,
            ..Turn::default()
        });
        let order = Order {
            release: upgrade().release,
            may_download: true,
            turn,
            may_restart: true,
        };
        local.obey(&order);
        assert_eq!(local.trial.is_some(), revision <= 3);
        local.recover();
        local.obey(&order);
        local.conclude(Verdict::Confirmed);
        assert_eq!((&local.confirmed, local.report.answered), (&None, turn));
        assert_eq!(local.report.failure.is_some(), revision >= 3);
    }
}

#[test]
fn an_upgrade_of_another_incarnation_is_cancelled() {
    let mut state = State::new(Default::default());
    for distance in [0, 1] {
        let mut writes = Transaction::new(&state.records);
        writes.put(
            Upgrade::NAME,
            &Upgrade {
                incarnation: state.incarnation().0 + distance,
                ..upgrade()
            },
        );
        assert!(state.records.apply(writes));
        assert_eq!(Upgrade::of(&state).unwrap().is_active(), distance == 0);
    }
}

#[test]
fn only_a_changed_package_that_is_not_older_wins() {
    let local = Local {
        confirmed: Some(binary("new", "0.4.0")),
        package: "old".to_owned(),
        ..Local::default()
    };
    for (digest, version, wins) in [
        ("old", "0.4.1", false),
        ("other", "0.3.9", false),
        ("other", "0.4.0", true),
    ] {
        assert_eq!(
            local.successor_of(&binary(digest, version)).is_none(),
            wins,
            "{version}"
        );
    }
}

#[test]
fn a_downgrade_needs_a_request() {
    let versions = ["0.4.0-rc.2", "0.4.0-rc.10", "0.4.0+x-1", "0.10.0"];
    assert!(versions.is_sorted_by(|a, b| compare_versions(a, b).is_lt()));
    for allows_downgrade in [false, true] {
        let release = Release {
            allows_downgrade,
            ..upgrade().release
        };
        assert_eq!(
            release.binary_for(&binary("x", "0.10.0")).is_ok(),
            allows_downgrade
        );
    }
}

#[test]
fn a_node_reverts_only_to_a_binary_that_reads_its_data() {
    for (previous, has_run_agent, level, expected) in [
        (Some("0.4.0"), true, None, true),
        (None, false, Some(3), true),
        (None, true, Some(3), false),
        (None, false, Some(4), false),
        (None, false, None, false),
    ] {
        let local = Local {
            report: Report {
                running: binary("new", "0.4.1"),
                ..ready()
            },
            previous: previous.map(|it| binary("old", it)),
            has_run_agent,
            ..Local::default()
        };
        assert_eq!(
            local.may_revert(level.map(shoal_api::FormatLevel)),
            expected,
            "{local:?}"
        );
    }
}

#[test]
fn a_crash_loop_halts_only_the_rollout_of_that_binary() {
    for (running, halts) in [("new", true), ("old", false)] {
        let (mut state, mut upgrade) = (State::new(Default::default()), upgrade());
        let mut local = Local::default();
        local.report.running = binary(running, "0.4.0");
        local.obey(&Order {
            release: upgrade.release.clone(),
            ..Order::default()
        });
        local.blame_confirmed("it crashed".to_owned());
        let mut writes = Transaction::new(&state.records);
        writes.put(Upgrade::NAME, &upgrade);
        assert!(state.records.apply(writes));
        let mut writes = Transaction::new(&state.records);
        NodeRecord::store(&state.records, &mut writes, NodeId(0), &local.report);
        assert!(state.records.apply(writes));
        let mut nodes = fleet("a1 b1");
        nodes[0].record = state.records.get(&NodeId(0).to_string());
        decide::decide(&mut upgrade, &nodes);
        assert_eq!(upgrade.halted.is_some(), halts);
    }
}
