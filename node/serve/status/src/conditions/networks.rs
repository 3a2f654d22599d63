//! The problems of private networks: what agents report, and exhausted ranges.

use std::collections::{BTreeMap, BTreeSet};

use crate::conditions::PRIVATE_NETWORK_FAILING;
use shoal_api::NodeId;
use shoal_controllers::networks::Range;
use shoal_master::State;
use shoal_master::networks::{CLUSTER, Pool, address_of};
use shoal_offers::Presence;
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
        let others = match failing.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let message = format!("private networks have a problem on {agent}{others}: {first}");
        problem(
            Severity::Error,
            PRIVATE_NETWORK_FAILING,
            message,
            "shoal networks agents".to_owned(),
        )
    });
    let full = state.records.list::<Pool>().filter_map(|(scope, pool)| {
        let range = Range { all: pool.range };
        let what = match () {
            () if pool.leases.len() >= range.agents() as usize => "agent",
            () if pool.addresses.len() >= range.services() as usize => "service",
            () => return None,
        };
        let flag = if scope == CLUSTER { "" } else { " --site " };
        let message = format!(
            "the range {} of private networks has no room for another {what}",
            pool.range
        );
        Some(problem(
            Severity::Warning,
            PRIVATE_NETWORK_FAILING,
            message,
            format!("shoal networks set-range CIDR{flag}{scope}"),
        ))
    });
    reported.into_iter().chain(full).collect()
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
