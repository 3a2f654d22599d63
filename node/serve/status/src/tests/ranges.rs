//! A full range of private networks: what is placed, and the remedy.

use shoal_controllers::networks::Range;
use shoal_master::networks::{CLUSTER, Lease, Pool, Vacancies};

use super::{Cluster, node, service};
use crate::conditions::PRIVATE_NETWORK_FAILING;

const PRIVATE: &str = "private_network = 'default'";

/// The agents `a` to `d`, of which `a` has a subnet.
fn cluster(free: u32) -> Cluster {
    let mut cluster = Cluster::new("");
    for agent in ["b", "c", "d"] {
        cluster.add(agent);
    }
    let holders = vec![node("a").into()];
    cluster.put(CLUSTER, &Vacancies { free, holders });
    cluster
}

#[test]
fn the_services_of_one_file_share_the_last_subnet() {
    let mut cluster = cluster(1);
    let names = ["/b", "/c", "/d"];
    let pinned = |it: &str| {
        service(
            it,
            &format!("{PRIVATE}\nconstraints = ['hostname == {}']", &it[1..]),
        )
    };
    cluster.apply(&names.map(pinned).concat());
    cluster.apply(&service("/plain", "constraints = ['hostname == d']"));
    cluster.run(30);
    assert_eq!(names.map(|it| cluster.agents_of(it).len()), [1, 0, 0]);
    assert_eq!(cluster.agents_of("/plain"), ["d"]);
    let problems = format!("{:?}", cluster.problems());
    assert!(problems.contains("no subnet left"), "{problems}");

    let holders = ["a", "b"].map(|it| node(it).into()).into();
    cluster.put(CLUSTER, &Vacancies { free: 2, holders });
    cluster.run(30);
    assert_eq!(names.map(|it| cluster.agents_of(it).len()), [1, 1, 1]);
}

#[test]
fn instances_with_volumes_and_system_services_also_need_a_subnet() {
    let volume = "instances = 4\nvolumes = [{ path = 'data', size = '1MiB' }]";
    for keys in [volume, "instances = 'all'"] {
        let mut cluster = cluster(1);
        cluster.apply(&service("/web", &format!("{PRIVATE}\n{keys}")));
        cluster.run(30);
        let mut agents = cluster.agents_of("/web");
        agents.sort();
        agents.dedup();
        assert_eq!((agents.len(), &*agents[0]), (2, "a"), "{keys}");
    }
}

#[test]
fn the_remedy_is_a_range_that_contains_the_full_one() {
    let mut cluster = cluster(0);
    let range = Range::parse("10.1.4.0/22").unwrap().all;
    let leases = ["a", "b", "c"]
        .into_iter()
        .zip(5..)
        .map(|(agent, third)| Lease {
            node: node(agent).into(),
            subnet: format!("10.1.{third}.0/24").parse().unwrap(),
            ..Lease::default()
        });
    let mut pool = Pool {
        range,
        leases: leases.collect(),
        ..Pool::default()
    };
    let mut problem = |pool: &Pool| {
        cluster.put(CLUSTER, pool);
        let mut all = cluster.problems().into_iter();
        all.find(|it| it.condition == PRIVATE_NETWORK_FAILING.name)
    };
    let full = format!("{:?}", problem(&pool));
    assert!(
        full.contains("starts on d") && full.contains("set-range 10.1.0.0/21"),
        "{full}"
    );
    pool.leases[0].is_released = true;
    assert!(problem(&pool).is_none());
}
