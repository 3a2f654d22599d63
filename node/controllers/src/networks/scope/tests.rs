//! The allocation of one scope, from round to round.

use shoal_site::network::{DEFAULT_RANGES, SMALL_RANGES, Tunnel};

use super::*;

const START: Timestamp = Timestamp::from_nanos(1);

/// It has three subnets.
fn small() -> Range {
    Range::parse("10.1.0.0/22").unwrap()
}

fn wanted(nodes: &[u128]) -> Scope<'static> {
    let needed = Candidate {
        has_tasks: true,
        is_connected: true,
        ..Candidate::default()
    };
    Scope {
        workloads: ["/db"].into(),
        resizes: true,
        agents: nodes
            .iter()
            .map(|it| (NodeId(*it), needed.clone()))
            .collect(),
        ..Scope::default()
    }
}

fn peers(pool: &Pool) -> Vec<u128> {
    let active = pool.leases.iter().filter(|it| !it.is_released);
    active.map(|it| NodeId::from(it.node).0).collect()
}

#[test]
fn the_default_range_avoids_the_hosts_of_its_scope_unless_tasks_use_it() {
    let [first, second, ..] = DEFAULT_RANGES;
    let occupied = BTreeMap::from([(NodeId(2), Arc::new(vec![first]))]);
    assert_eq!(
        wanted(&[1])
            .default_range(&DEFAULT_RANGES, None, &occupied)
            .all,
        first
    );
    let mut both = wanted(&[1, 2]);
    assert_eq!(
        both.default_range(&DEFAULT_RANGES, None, &occupied).all,
        second
    );
    both.agents.get_mut(&NodeId(1)).unwrap().claim = Some(first.address + 5000);
    assert_eq!(
        both.default_range(&DEFAULT_RANGES, None, &occupied).all,
        first
    );
}

#[test]
fn a_gone_agent_leaves_at_once_and_its_subnet_is_reused_late() {
    let mut first = wanted(&[1, 2, 3]).pool(None, small(), START);
    first.leases[0].tunnel = Some(Tunnel::default());
    let next = |old: &Pool, now| wanted(&[2, 3, 4]).pool(Some(old), small(), now);
    let second = next(&next(&first, START), START + NETWORK_LINGER);
    assert_eq!(
        (peers(&second), &second.leases[0].tunnel),
        (vec![2, 3], &None)
    );
    let third = next(&next(&second, START + SUBNET_REUSE), START + SUBNET_REUSE);
    assert_eq!(
        (peers(&third), third.leases[2].subnet),
        (vec![2, 3, 4], first.leases[0].subnet)
    );
    assert_eq!(third.addresses, first.addresses);
}

#[test]
fn a_calendar_that_is_ahead_frees_no_reserved_subnet() {
    let (busy, mut gone) = (wanted(&[1]).pool(None, small(), START), wanted(&[]));
    gone.reserved.insert(NodeId(1));
    let idle = gone.pool(Some(&busy), small(), START);
    assert_eq!(
        gone.pool(Some(&idle), small(), START + SUBNET_REUSE)
            .leases
            .len(),
        1
    );
}

#[test]
fn an_idle_agent_lingers_only_while_workloads_exist() {
    let mut wanted = wanted(&[1]);
    let busy = wanted.pool(None, small(), START);
    wanted.agents.insert(NodeId(1), Candidate::default());
    let idle = wanted.pool(Some(&busy), small(), START);
    assert_eq!(peers(&idle), [1]);
    assert!(peers(&wanted.pool(Some(&idle), small(), START + NETWORK_LINGER)).is_empty());
    wanted.workloads.clear();
    assert!(peers(&wanted.pool(Some(&idle), small(), START)).is_empty());
}

#[test]
fn after_a_restore_only_one_agent_keeps_a_subnet_that_tasks_use() {
    let mut wanted = wanted(&[1, 2, 3]);
    let contested = small().subnets(NodeId(1)).next().unwrap();
    wanted
        .agents
        .values_mut()
        .skip(1)
        .for_each(|it| it.claim = Some(contested.address + 7));
    let pool = wanted.pool(None, small(), START);
    let holders = pool.leases.iter().filter(|it| it.subnet == contested);
    assert_eq!(
        Vec::from_iter(holders.map(|it| NodeId::from(it.node))),
        [NodeId(2)]
    );
    assert_eq!(pool.leases.len(), 3);
}

#[test]
fn a_full_range_gives_no_address_twice_and_a_new_one_renumbers() {
    let ids = Vec::from_iter((0..300).map(|it| format!("/{it}")));
    let wanted = Scope {
        workloads: ids.iter().map(String::as_str).collect(),
        ..wanted(&[1])
    };
    let full = wanted.pool(None, small(), START);
    assert_eq!(
        (
            full.addresses.len(),
            BTreeSet::from_iter(full.addresses.values()).len()
        ),
        (256, 256)
    );
    let range = Range::parse("100.64.0.0/16").unwrap();
    let pool = wanted.pool(Some(&full), range, START);
    assert_eq!(
        pool.addresses
            .values()
            .filter(|it| range.all.contains(**it))
            .count(),
        300
    );
    assert!(range.all.overlaps(pool.leases[0].subnet));
    for bad in [
        "10.1.0.1/16",
        "10.0.0.0/8",
        "10.1.0.0/24",
        "8.8.0.0/16",
        "192.168.0.0/15",
        "::/16",
        "10.0.0.0/99",
    ] {
        assert!(Range::parse(bad).is_err(), "{bad}");
    }
}

fn subnet(pool: &Pool, node: u128) -> Subnet {
    let mut leases = pool.leases.iter();
    leases
        .find(|it| it.node == NodeId(node).into())
        .unwrap()
        .subnet
}

fn absent(mut scope: Scope<'static>, node: u128, absence: Absence) -> Scope<'static> {
    let agent = scope.agents.get_mut(&NodeId(node)).unwrap();
    (agent.absence, agent.is_connected) = (Some(absence), false);
    scope
}

/// No subnet is leased twice or contains a virtual address, and all addresses are distinct and in the range.
fn assert_disjoint(pool: &Pool) {
    let leased = BTreeSet::from_iter(pool.leases.iter().map(|it| it.subnet.address));
    let addresses = BTreeSet::from_iter(pool.addresses.values().copied());
    assert_eq!(
        (leased.len(), addresses.len()),
        (pool.leases.len(), pool.addresses.len())
    );
    assert!(addresses.iter().all(|it| !leased.contains(&(it & !255))));
    assert!(leased.union(&addresses).all(|it| pool.range.contains(*it)));
}

#[test]
fn a_new_cluster_holds_2000_agents_and_an_upgraded_one_keeps_its_default() {
    let (scope, none) = (wanted(&Vec::from_iter(1..=2000)), BTreeMap::new());
    let range = scope.default_range(&DEFAULT_RANGES, None, &none);
    let pool = scope.pool(None, range, START);
    assert_disjoint(&pool);
    assert_eq!(
        (pool.leases.len(), scope.vacancies(&pool, range)),
        (2000, None)
    );
    let kept = scope.default_range(&DEFAULT_RANGES, Some(SMALL_RANGES[0]), &none);
    assert_eq!(kept.all.to_string(), "10.213.0.0/16");
}

#[test]
fn the_defaults_avoid_each_other_and_those_of_other_container_runtimes() {
    let others = "172.17.0.0/16 172.18.0.0/15 172.20.0.0/14 172.24.0.0/13 192.168.0.0/16 10.0.0.0/11 10.32.0.0/12 \
                  10.88.0.0/13 10.96.0.0/12 10.152.183.0/24 10.224.0.0/11 100.64.0.0/10";
    let mut taken = Vec::from_iter(others.split(' ').map(|it| it.parse::<Subnet>().unwrap()));
    for range in DEFAULT_RANGES {
        assert!(!taken.iter().any(|it| it.overlaps(range)), "{range}");
        taken.push(range);
    }
}

#[test]
fn a_wider_range_keeps_every_address_and_has_more_room() {
    let ids = Vec::from_iter((0..4096).map(|it| format!("/{it}")));
    let scope = Scope {
        workloads: ids.iter().map(String::as_str).collect(),
        ..wanted(&Vec::from_iter(1..=2000))
    };
    for (old, new, agents) in [
        ("10.213.0.0/16", "10.208.0.0/13", 2000),
        ("10.1.0.0/20", "10.1.0.0/16", 225),
        ("10.1.4.0/22", "10.1.0.0/16", 240),
    ] {
        let [old, new] = [old, new].map(|it| Range::parse(it).unwrap());
        assert!(old.wider().any(|it| it == new));
        let before = scope.pool(None, old, START);
        let after = scope.pool(Some(&before), new, START);
        assert_disjoint(&after);
        assert!(after.leases.starts_with(&before.leases));
        assert!(
            before
                .addresses
                .iter()
                .all(|(id, it)| after.addresses[id] == *it)
        );
        assert_eq!(after.addresses.len(), 4096);
        assert!(after.leases.len() >= agents, "{}", after.leases.len());
        assert_eq!(scope.pool(Some(&after), new, START), after);
    }
}

#[test]
fn a_growth_can_be_undone_until_an_address_is_outside_the_old_range() {
    let (scope, wide) = (wanted(&[1, 2, 3]), small().wider().next().unwrap());
    let before = scope.pool(None, small(), START);
    let grown = scope.pool(Some(&before), wide, START);
    assert_eq!(scope.pool(Some(&grown), small(), START), before);
    assert!(!small().holds(&wanted(&[1, 2, 3, 4]).pool(Some(&grown), wide, START)));
}

#[test]
fn an_absent_agent_loses_its_subnet_only_to_a_shortage_and_after_the_quarantine() {
    let full = wanted(&[1, 2, 3]).pool(None, small(), START);
    let next = |scope: &Scope<'_>, old: &Pool| scope.pool(Some(old), small(), START);
    assert_eq!(
        next(&absent(wanted(&[1, 2, 3]), 1, Absence::Dispensable), &full),
        full
    );
    assert_eq!(
        next(&absent(wanted(&[1, 2, 3, 4]), 1, Absence::Awaited), &full),
        full
    );
    assert_eq!(
        peers(&next(
            &absent(wanted(&[1, 2, 3]), 1, Absence::Abandoned),
            &full
        )),
        [2, 3]
    );

    let scope = absent(wanted(&[1, 2, 3, 4]), 1, Absence::Dispensable);
    let mut scope = absent(scope, 2, Absence::Dispensable);
    let released = next(&scope, &next(&scope, &full));
    assert_eq!(peers(&released), [2, 3]);
    assert_eq!(scope.vacancies(&released, small()).unwrap().free, 0);
    scope.reusable.insert(NodeId(1));
    let reused = next(&scope, &released);
    assert_eq!(
        (peers(&reused), subnet(&reused, 4)),
        (vec![2, 3, 4], subnet(&full, 1))
    );

    // A return wins until the subnet is reused, and never afterwards.
    let mut back = Scope {
        reusable: [NodeId(1)].into(),
        ..wanted(&[1, 2, 3, 4])
    };
    back.agents.get_mut(&NodeId(1)).unwrap().claim = Some(subnet(&full, 1).address + 3);
    assert_eq!(next(&back, &released), full);
    assert_eq!(next(&back, &reused), reused);
}

#[test]
fn the_last_subnets_go_to_agents_with_tasks_before_gateways() {
    let mut scope = wanted(&[1, 2, 3, 4, 5]);
    for agent in scope.agents.values_mut().take(4) {
        (agent.has_tasks, agent.is_gateway) = (false, true);
    }
    assert_eq!(peers(&scope.pool(None, small(), START)), [5, 1, 2]);
    scope.waiting = (1..=4).map(NodeId).collect();
    let pool = scope.pool(None, small(), START);
    let vacancies = scope.vacancies(&pool, small()).unwrap();
    assert_eq!(
        (vacancies.free, vacancies.holders),
        (2, vec![NodeId(5).into()])
    );
}
