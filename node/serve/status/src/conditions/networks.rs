//! The problems of private networks: what agents report, and exhausted ranges.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use crate::conditions::PRIVATE_NETWORK_FAILING;
use shoal_api::{Feature, NodeId};
use shoal_controllers::limits::VIRTUAL_ADDRESSES;
use shoal_controllers::networks::Range;
use shoal_master::State;
use shoal_master::networks::{CLUSTER, Pool, address_of, scope_of};
use shoal_offers::Presence;
use shoal_site::network::Subnet;
use shoal_v1::status::{Problem, Severity};

use super::{Inspector, problem};
use crate::limits::TUNNEL_RECOVERY;

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let (state, reports) = (&inspector.view.state, &inspector.observed.agents.networks);
    let (absent, silent) = (
        absent_agents(inspector),
        &inspector.observed.agents.silent_peers,
    );
    let is_explained = |node| {
        silent
            .get(node)
            .is_some_and(|all| all.iter().all(|it| absent.contains(it.as_str())))
    };
    let reports = reports
        .iter()
        .filter(|(node, _)| !is_explained(node))
        .filter_map(|(node, all)| Some((*node, all.first()?.as_str())));
    let unregistered = unregistered(state).map(|node| {
        (
            node,
            "its tunnel is not registered, so its tasks reach no other agent",
        )
    });
    let mut failing = BTreeMap::from_iter(unregistered.chain(reports))
        .into_iter()
        .filter_map(|(node, first)| {
            let row = state.offers.agent(state.offers.agent_of(node)?)?;
            row.is_connected().then_some((&row.info.name, first))
        });
    let reported = failing.next().map(|(agent, first)| {
        let others = and_more(failing.count());
        let message = format!("private networks have a problem on {agent}{others}: {first}");
        problem(
            Severity::Error,
            PRIVATE_NETWORK_FAILING,
            message,
            "shoal networks agents".to_owned(),
        )
    });
    let pools = state.records.list::<Pool>();
    let full = pools.filter_map(|(scope, pool)| exhausted(state, scope, &pool));
    reported.into_iter().chain(full).collect()
}

fn exhausted(state: &State, scope: &str, pool: &Pool) -> Option<Problem> {
    let range = Range { all: pool.range };
    let resizes = state.level().supports(Feature::SubnetReuse);
    let is_reusable = resizes && pool.leases.iter().any(|it| it.is_released);
    let lacks_subnets = range.unused(pool) == 0 && !is_reusable;
    let lacks_addresses = pool.addresses.len() >= range.services() as usize;
    if !lacks_subnets && !lacks_addresses {
        return None;
    }
    let agents = state.offers.agents().map(|(_, row)| row);
    let agents = Vec::from_iter(agents.filter(|it| *scope_of(&it.info) == *scope));
    let mut message = format!(
        "the range {} of private networks has no room for another {}",
        pool.range,
        if lacks_subnets { "agent" } else { "service" }
    );
    let holders = BTreeSet::from_iter(pool.leases.iter().map(|it| NodeId::from(it.node)));
    let mut lacking = agents
        .iter()
        .filter(|it| it.is_connected() && !holders.contains(&it.info.node));
    if let Some(first) = lacking.next().filter(|_| lacks_subnets) {
        let others = and_more(lacking.count());
        message += &format!(
            ", so no task with a private network starts on {}{others}",
            first.info.name
        );
    }
    let docker = Subnet::around(Ipv4Addr::new(172, 17, 0, 0).into(), 16);
    let hosts = agents
        .iter()
        .filter_map(|it| it.info.http.host.parse::<Ipv4Addr>().ok());
    let wider = range.wider().take_while(|it| {
        !it.all.overlaps(docker) && !hosts.clone().any(|host| it.all.contains(host.into()))
    });
    let mut wider = wider.filter(|it| it.unused(pool) + pool.leases.len() > agents.len());
    let wider = wider.find(|it| lacks_subnets || it.services() > range.services());
    let flag = if scope == CLUSTER { "" } else { " --site " };
    let fix = match wider {
        Some(_) if !resizes => {
            message += "; it can grow without killing tasks once the upgrade is finalized";
            "shoal upgrade finalize".to_owned()
        }
        Some(it) => format!("shoal networks set-range {}{flag}{scope}", it.all),
        None if !lacks_subnets && range.services() == VIRTUAL_ADDRESSES => {
            "shoal networks".to_owned()
        }
        None => format!("shoal networks set-range CIDR --force{flag}{scope}"),
    };
    Some(problem(
        Severity::Warning,
        PRIVATE_NETWORK_FAILING,
        message,
        fix,
    ))
}

fn and_more(count: usize) -> String {
    match count {
        0 => String::new(),
        more => format!(" and {more} more"),
    }
}

/// The agents to which no tunnel is expected. Their absence is a problem of its own.
fn absent_agents<'a>(inspector: &Inspector<'a>) -> BTreeSet<&'a str> {
    let all = inspector.view.state.offers.agents().map(|(_, row)| row);
    let absent = all.filter(|row| match row.presence {
        Presence::Connected { since, .. }
        | Presence::Full { since, .. }
        | Presence::ReadOnly { since, .. } => inspector.observed.now < since + TUNNEL_RECOVERY,
        Presence::Disconnected { .. }
        | Presence::Unreachable { .. }
        | Presence::ShuttingDown { .. } => true,
    });
    absent.map(|row| row.info.name.as_str()).collect()
}

/// The agents that have started tasks although the ledger lacks their key.
fn unregistered(state: &State) -> impl Iterator<Item = NodeId> {
    let leases = state
        .records
        .list::<Pool>()
        .flat_map(|(_, pool)| pool.leases);
    let nodes = leases
        .filter(|it| it.tunnel.is_none())
        .map(|it| it.node.into());
    nodes.filter(|node| {
        let agent = state.offers.agent_of(*node);
        agent.is_some_and(|agent| {
            state
                .private_tasks(agent)
                .any(|it| address_of(&it).is_some())
        })
    })
}
