//! A master with a full disk sheds the clients that other masters can serve.

use super::*;

#[test]
fn a_full_disk_sends_agents_and_callers_to_other_masters() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let mut others = cluster.masters.keys().copied().filter(|id| *id != leader);
    let (full, good) = (others.next().unwrap(), others.next().unwrap());
    let fixture = Fixture::new(&mut cluster, full);
    cluster.step(full, Input::DiskFull);
    cluster.run(Duration::from_secs(1));
    let sees = |cluster: &Cluster| {
        let row = cluster.masters[&good].state().offers.agent(fixture.agent);
        row.unwrap().presence.master()
    };
    assert_eq!(sees(&cluster), None, "its session is closed");

    // It immediately refuses writes, linearizable reads and new sessions.
    let refused = cluster.ask(full, Request::ReadStale);
    assert!(
        matches!(refused, Answer::State(_)),
        "stale reads still work"
    );
    let kill = Request::KillRun(RunId(1));
    let refused = cluster.ask(full, kill.clone());
    assert!(
        matches!(refused, Answer::Refused(Refused::NoRoom)),
        "{refused:?}"
    );
    let refused = cluster.ask(full, Request::Read);
    assert!(
        matches!(refused, Answer::Refused(Refused::NoRoom)),
        "{refused:?}"
    );
    cluster.agent(full, 100);
    assert_eq!(sees(&cluster), None);
    cluster.agent(good, 100);
    assert_eq!(sees(&cluster), Some(NodeId(u128::from(good.0))));

    cluster.step(full, Input::DiskHasRoom);
    let answer = cluster.ask(full, kill);
    assert!(
        !matches!(answer, Answer::Refused(Refused::NoRoom)),
        "{answer:?}"
    );
}

#[test]
fn a_lone_master_with_a_full_disk_refuses_writes_at_once_and_serves_reads() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let lone = cluster.leader();
    cluster.step(lone, Input::DiskFull);
    let refused = cluster.ask(lone, run_of_three());
    assert!(
        matches!(refused, Answer::Refused(Refused::NoRoom)),
        "{refused:?}"
    );
    assert!(matches!(cluster.ask(lone, Request::Read), Answer::State(_)));
    cluster.step(lone, Input::DiskHasRoom);
    let created = cluster.ask(lone, run_of_three());
    assert!(matches!(created, Answer::RunCreated(_)), "{created:?}");
}

#[test]
fn a_master_names_the_full_disks_that_block_its_quorum() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let mut write_after = |id: u64, is_full: bool| {
        let mut tags = tags(id, env!("CARGO_PKG_VERSION"));
        tags.extend(is_full.then(|| (shoal_api::member::DISK_FULL_TAG.into(), "true".into())));
        let member = Member {
            id: NodeId(u128::from(id)),
            generation: Generation(1),
            name: Some(Name::new(&format!("m{id}")).unwrap()),
            gossip: "127.0.0.1:7946".parse().unwrap(),
            status: MemberStatus::Alive,
            tags,
        };
        cluster.step(RaftId(1), Input::Member(MemberEvent::Updated(member)));
        cluster.run(Duration::from_secs(1));
        cluster.ask(RaftId(1), run_of_three())
    };
    assert!(matches!(write_after(2, true), Answer::RunCreated(_)));
    let Answer::Refused(refused) = write_after(3, true) else {
        panic!("two of three disks are full");
    };
    assert_eq!(refused, Refused::QuorumDiskFull("masters m2, m3".into()));
    assert!(matches!(write_after(2, false), Answer::RunCreated(_)));
}
