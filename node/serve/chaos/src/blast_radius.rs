//! The blast-radius limit: how much of a service, a site, the agents and the quorum may be down after a fault.
//!
//! What is down, draining or under another fault counts too. A group that the fault does not touch is not checked.

use std::collections::{BTreeMap, BTreeSet};

use crate::fleet::{Fleet, Node, NodeKey};
use crate::select::{Hits, Refusal};

/// Checks the `new` hits on top of the `active` ones. Without `percent`, the limit is a third.
pub(crate) fn check(
    fleet: &Fleet,
    active: &Hits,
    new: &Hits,
    percent: Option<u32>,
) -> Result<(), Refusal> {
    let limit = |total: usize| {
        percent
            .map_or(total / 3, |it| total * it as usize / 100)
            .max(1)
    };
    let is_out = |key: &NodeKey, node: &Node| {
        !node.is_up() || active.nodes.contains(key) || new.nodes.contains(key)
    };
    let is_draining = |node: &Node| node.agent.as_ref().is_some_and(|it| it.is_draining);
    let mut groups = BTreeMap::<Group<'_>, (usize, usize)>::new();
    let mut touched = BTreeSet::new();
    for (key, node) in &fleet.nodes {
        let memberships = [
            node.is_voter().then_some(Group::Quorum),
            node.site().map(Group::Site),
            node.agent.as_ref().map(|_| Group::Agents),
        ];
        for group in memberships.into_iter().flatten() {
            let (down, total) = groups.entry(group).or_default();
            *down +=
                usize::from(is_out(key, node) || (group != Group::Quorum && is_draining(node)));
            *total += 1;
            touched.extend(new.nodes.contains(key).then_some(group));
        }
    }
    for group in touched {
        let (down, total) = groups[&group];
        match group {
            Group::Quorum => within(down, total, (total - 1) / 2, "voting masters"),
            Group::Site(site) => {
                within(down, total, limit(total), &format!("agents of site {site}"))
            }
            Group::Agents => within(down, total, limit(total), "agents"),
        }?;
    }
    for service in &fleet.services {
        let healthy = || service.instances.iter().filter(|it| it.is_healthy);
        if healthy().any(|instance| new.has(instance)) {
            let left = healthy().filter(|instance| {
                let node = &fleet.nodes[&instance.node];
                node.is_up() && !is_draining(node) && !active.has(instance) && !new.has(instance)
            });
            let total = service.wanted as usize;
            let down = total.saturating_sub(left.count());
            within(
                down,
                total,
                limit(total),
                &format!("instances of {}", service.id),
            )?;
        }
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group<'a> {
    Quorum,
    Site(&'a str),
    Agents,
}

fn within(down: usize, total: usize, limit: usize, what: &str) -> Result<(), Refusal> {
    match down <= limit {
        true => Ok(()),
        false => Err(Refusal::BlastRadius(format!(
            "{down} of {total} {what} would be down, draining or under a fault, and the limit is {limit}"
        ))),
    }
}
