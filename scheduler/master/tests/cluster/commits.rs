//! The order and timing of commits, snapshots and fenced requests.

use super::*;

/// Steps one input with an instant disk. Returns the messages to other masters.
fn step_alone(cluster: &mut Cluster, to: RaftId, input: Input) -> Vec<(RaftId, PeerMessage)> {
    let (now, mut sent) = (cluster.now, Vec::new());
    let master = cluster.masters.get_mut(&to).unwrap();
    let mut inputs = vec![input];
    while let Some(input) = inputs.pop() {
        master.step(now, input);
        while let Some(output) = master.poll_output() {
            match output {
                Output::Persist { ticket, .. } => inputs.push(Input::Persisted(ticket)),
                Output::Send { to, message } => sent.push((to, message)),
                _ => {}
            }
        }
    }
    sent
}

fn from(peer: RaftId, message: PeerMessage) -> Input {
    Input::Peer {
        from: peer,
        node: NodeId(u128::from(peer.0)),
        message,
    }
}

#[test]
fn followers_learn_of_a_commit_before_the_leader_applies_it() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let other = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let asked = Input::Request {
        ask: Ask(1),
        request: run_of_three(),
    };
    let mut answers = Vec::new();
    for (to, message) in step_alone(&mut cluster, leader, asked) {
        if to == other {
            answers.extend(step_alone(&mut cluster, other, from(leader, message)));
        }
    }
    let now = cluster.now;
    let master = cluster.masters.get_mut(&leader).unwrap();
    let before = master.applied();
    for (_, message) in answers {
        master.step(now, from(other, message));
    }
    assert_eq!(master.next_applied(), 0, "messages are queued first");
    let first = master.poll_output();
    assert!(matches!(first, Some(Output::Send { .. })), "{first:?}");
    assert_eq!(master.applied(), before);
    while master.poll_output().is_some() {}
    assert!(master.applied() > before);
}

#[test]
fn a_subscription_that_commits_after_its_timeout_is_closed() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let conn = cluster.conn();
    let sent = step_alone(&mut cluster, leader, subscribing(conn, |_| {}));
    // The request times out before any follower receives the entry.
    cluster.now = cluster.now + Duration::from_secs(11);
    step_alone(&mut cluster, leader, Input::Wake);
    for (to, message) in sent {
        cluster.step(to, from(leader, message));
    }
    cluster.run(Duration::from_secs(1));
    let state = cluster.masters[&leader].state();
    let row = state
        .offers
        .frameworks()
        .find(|(_, row)| &*row.info.name == "test");
    let (_, row) = row.expect("it is in the ledger");
    assert_eq!(row.stream(), None, "the stream is closed");
}

#[test]
fn snapshots_become_rarer_as_the_ledger_grows() {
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

fn fenced(term: Term, request: Request) -> Request {
    Request::Fenced(term, Box::new(request))
}

fn is_refused(answer: &Answer, why: &Refused) -> bool {
    matches!(answer, Answer::Refused(refused) if refused == why)
}

fn runs(cluster: &Cluster) -> usize {
    let leader = &cluster.masters[&cluster.leader()];
    leader.state().runs.runs().count()
}

/// The leader appends a fenced command, and its messages are lost. Returns the leader, its term and the request.
fn strand_a_fenced_command(cluster: &mut Cluster) -> (RaftId, Term, Ask) {
    cluster.run(Duration::from_secs(5));
    let (leader, ask) = (cluster.leader(), Ask(u64::MAX));
    let term = cluster.masters[&leader].leadership().term;
    let request = fenced(term, run_of_three());
    step_alone(cluster, leader, Input::Request { ask, request });
    (leader, term, ask)
}

#[test]
fn only_the_leader_of_its_term_accepts_a_fenced_request() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let follower = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let term = cluster.masters[&leader].leadership().term;
    for (master, term) in [(follower, term), (leader, Term(term.0 - 1))] {
        let answer = cluster.ask(master, fenced(term, run_of_three()));
        assert!(is_refused(&answer, &Refused::Unavailable), "{answer:?}");
    }
    cluster.ask(leader, fenced(term, run_of_three()));
    assert_eq!(runs(&cluster), 1);
}

#[test]
fn a_deposed_leader_does_not_forward_a_fenced_command() {
    let mut cluster = Cluster::new(3);
    let (leader, _, ask) = strand_a_fenced_command(&mut cluster);
    let paused = cluster.masters.remove(&leader).unwrap();
    cluster.run(Duration::from_secs(5));
    cluster.masters.insert(leader, paused);
    cluster.run(Duration::from_secs(3));
    assert_eq!(runs(&cluster), 0);
    assert!(is_refused(&cluster.answers[&ask], &Refused::Unanswered));
}

#[test]
fn a_deposed_leader_does_not_forward_a_fenced_kill() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let (leader, ask) = (cluster.leader(), Ask(u64::MAX));
    let fixture = Fixture::new(&mut cluster, leader);
    cluster.ask(leader, fixture.accept(fixture.offer.id));
    let master = &cluster.masters[&leader];
    let key = master.state().offers.tasks().next().unwrap().key.clone();
    let kill = Request::KillTask {
        framework: key.framework.clone(),
        task: key.task.clone(),
        grace: None,
    };
    let request = fenced(master.leadership().term, kill);
    step_alone(&mut cluster, leader, Input::Request { ask, request });
    let paused = cluster.masters.remove(&leader).unwrap();
    cluster.run(Duration::from_secs(5));
    cluster.masters.insert(leader, paused);
    cluster.run(Duration::from_secs(3));
    assert!(is_refused(&cluster.answers[&ask], &Refused::Unanswered));
    let offers = &cluster.masters[&leader].state().offers;
    assert!(offers.tasks().all(|it| it.row.kill.is_none()));
}

#[test]
fn a_fenced_read_is_refused_while_a_timed_out_command_can_still_apply() {
    let tuning = Tuning {
        request_timeout: Duration::from_millis(1),
        ..Tuning::default()
    };
    let mut cluster = Cluster::tuned(3, &tuning);
    let (leader, term, _) = strand_a_fenced_command(&mut cluster);
    cluster.now = cluster.now + Duration::from_millis(200);
    step_alone(&mut cluster, leader, Input::Wake);
    let answer = cluster.ask(leader, fenced(term, Request::Read));
    assert!(is_refused(&answer, &Refused::Unavailable), "{answer:?}");
    cluster.run(Duration::from_secs(2));
    let Answer::State(view) = cluster.ask(leader, fenced(term, Request::Read)) else {
        panic!("the command is applied, so the read succeeds");
    };
    assert_eq!(view.state.runs.runs().count(), 1);
}
