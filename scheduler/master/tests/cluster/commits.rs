//! Commits: who hears of them, and when.

use super::*;

/// One input, a disk that is done at once, and what the master says to others.
fn give(cluster: &mut Cluster, to: RaftId, input: Input) -> Vec<(RaftId, PeerMessage)> {
    let (now, mut said) = (cluster.now, Vec::new());
    let master = cluster.masters.get_mut(&to).unwrap();
    let mut inputs = vec![input];
    while let Some(input) = inputs.pop() {
        master.step(now, input);
        while let Some(output) = master.poll_output() {
            match output {
                Output::Persist { ticket, .. } => inputs.push(Input::Persisted(ticket)),
                Output::Send { to, message } => said.push((to, message)),
                _ => {}
            }
        }
    }
    said
}

fn from(peer: RaftId, message: PeerMessage) -> Input {
    Input::Peer {
        from: peer,
        node: NodeId(u128::from(peer.0)),
        message,
    }
}

#[test]
fn others_hear_of_a_commit_before_it_is_applied() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let other = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let asked = Input::Request {
        ask: Ask(1),
        request: run_of_three(),
    };
    let mut answers = Vec::new();
    for (to, message) in give(&mut cluster, leader, asked) {
        if to == other {
            answers.extend(give(&mut cluster, other, from(leader, message)));
        }
    }
    let now = cluster.now;
    let master = cluster.masters.get_mut(&leader).unwrap();
    let before = master.applied();
    for (_, message) in answers {
        master.step(now, from(other, message));
    }
    assert_eq!(master.next_applied(), 0, "something is to be said before");
    let first = master.poll_output();
    assert!(matches!(first, Some(Output::Send { .. })), "{first:?}");
    assert_eq!(master.applied(), before);
    while master.poll_output().is_some() {}
    assert!(master.applied() > before);
}

#[test]
fn a_subscription_that_is_committed_too_late_is_over() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let conn = cluster.conn();
    let said = give(&mut cluster, leader, subscribing(conn, |_| {}));
    // Nobody hears of it before the framework is told that nobody answers.
    cluster.now = cluster.now + Duration::from_secs(11);
    give(&mut cluster, leader, Input::Wake);
    for (to, message) in said {
        cluster.step(to, from(leader, message));
    }
    cluster.run(Duration::from_secs(1));
    let state = cluster.masters[&leader].state();
    let row = state
        .offers
        .frameworks()
        .find(|(_, row)| &*row.info.name == "test");
    let (_, row) = row.expect("it is in the ledger");
    assert_eq!(row.stream(), None, "nobody holds it");
}

#[test]
fn a_ledger_that_grows_is_written_ever_more_seldom() {
    let snapshots = |snapshot_expansion| {
        let tuning = Tuning {
            snapshot_entries: 10,
            snapshot_expansion,
            ..Tuning::default()
        };
        let mut cluster = Cluster::tuned(1, &tuning);
        cluster.run(Duration::from_secs(5));
        let leader = cluster.leader();
        for _ in 0..1_000 {
            cluster.ask(leader, run_of_three());
        }
        cluster.masters[&leader].stats().images
    };
    assert!(snapshots(0) >= 100);
    let seldom = snapshots(Tuning::default().snapshot_expansion);
    assert!((2..10).contains(&seldom), "{seldom}");
}
