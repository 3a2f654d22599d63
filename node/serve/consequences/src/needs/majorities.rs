//! The majorities of the masters and of sites.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_security::eviction::Voters;
use shoal_v1::consequences::Majority;
use shoal_v1::warning::{Code, Kind, Warning};

use crate::change::Exit;
use crate::definition::Definition;
use crate::index::Link;
use crate::world::{Comparison, Edit, World};

/// The fewest masters, and the fewest agents, for a failover outside a site.
const FAILOVER_MASTERS: usize = 3;
const FAILOVER_AGENTS: usize = 2;

fn majority(site: Option<&str>, remaining: usize, total: usize) -> Majority {
    Majority {
        site: site.map(str::to_owned),
        remaining: remaining as u32,
        total: total as u32,
        holds: remaining * 2 > total,
    }
}

pub(crate) fn of_masters(world: &World<'_>) -> Majority {
    let (voters, departure) = (
        Voters::of(world.context.view),
        world.change.departure.as_ref(),
    );
    let is_lost = |node| departure.is_some_and(|it| it.nodes.contains(&node));
    let (remaining, _) = voters.count(|node| !node.is_some_and(is_lost));
    majority(None, remaining, voters.0.len())
}

/// The agents of a site without an uplink count as up, because masters cannot know better.
pub(crate) fn of_site(world: &World<'_>, site: &Arc<str>) -> Majority {
    let members = world
        .state
        .offers
        .agents()
        .filter(|it| it.1.info.site().as_ref() == Some(site));
    let members =
        Vec::from_iter(members.filter(|it| !world.exit_of(it.0).is_some_and(Exit::is_permanent)));
    let is_dark = members.iter().all(|it| !it.1.is_connected());
    let up = members
        .iter()
        .filter(|it| !world.is_off(it.0) && (is_dark || it.1.is_connected()));
    majority(Some(site), up.count(), members.len())
}

/// The sites of the agents that will be off.
pub(crate) fn sites(world: &World<'_>) -> BTreeSet<Arc<str>> {
    let agents = world
        .change
        .departure
        .iter()
        .flat_map(|it| &it.agents)
        .filter(|it| world.is_off(**it));
    agents
        .filter_map(|it| world.state.offers.agent(*it)?.info.site())
        .collect()
}

pub(super) fn findings(both: &Comparison<'_>) -> Vec<Warning> {
    let (before, after, mut all) = (&both.before, &both.after, Vec::new());
    let masters = of_masters(after);
    if of_masters(before).holds && !masters.holds {
        let Majority {
            remaining, total, ..
        } = masters;
        let except = match after.all_linked(&Link::MasterLease).is_empty() {
            true => "",
            false => " unless they have `snapshots.failover` outside a site",
        };
        let message = format!(
            "the masters lose their majority, with {remaining} of {total} voters left; tasks keep running{except}, but nothing can change and only sites replace instances"
        );
        all.push(
            Warning::new(Code::MajorityLost, message)
                .with_remedy("run three masters on machines that do not fail together"),
        );
    }
    for site in sites(after) {
        let Majority {
            remaining,
            total,
            holds,
            ..
        } = of_site(after, &site);
        if of_site(before, &site).holds && !holds && total > 0 {
            let message = format!(
                "site {site} loses its majority, with {remaining} of {total} agents left, so it runs no exclusive service and fails no volume over"
            );
            all.push(
                Warning::new(Code::MajorityLost, message)
                    .about(Kind::Site, site)
                    .with_remedy("give it at least three agents that do not fail together"),
            );
        }
    }
    all
}

/// Says what a new lease from the masters implies, or refuses it in a cluster that could not fail over.
pub(super) fn new_lease(world: &World<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let (id, new) = edit.new.as_ref()?.service()?;
    let old = edit.old.as_ref().and_then(Definition::spec);
    let lease = new
        .supervision()
        .lease
        .filter(|_| old.is_none_or(|it| it.supervision().lease.is_none()))?;
    // A master that has just joined votes within seconds.
    let members = &world.context.view.membership;
    let (masters, agents) = (
        members.voters.len() + members.learners.len(),
        world.agents().count(),
    );
    let finding = if masters < FAILOVER_MASTERS || agents < FAILOVER_AGENTS {
        let message = format!(
            "`snapshots.failover` of {id} needs {FAILOVER_MASTERS} masters and {FAILOVER_AGENTS} agents, and the cluster has {masters} and {agents}"
        );
        Warning::refusal(Code::CannotStart, message).with_remedy("add machines, or remove the key")
    } else {
        let after = crate::report::period(lease.as_secs());
        let message = format!(
            "with `snapshots.failover`, {id} stops if its agent reaches no majority of the masters for {after}"
        );
        Warning::note(Code::MajorityLost, message)
    };
    Some(finding.about_service(id))
}

/// Refuses a volume that services with and without `snapshots.failover` begin to share, because it could not fail over.
pub(super) fn partial_lease(both: &Comparison<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let is_mixed = |world: &World<'_>, volume: &Arc<str>| {
        let users = world.all_linked(&Link::Volume(volume.clone()));
        let specs = users.iter().filter_map(Definition::spec);
        BTreeSet::from_iter(specs.map(|it| it.supervision().lease.is_some())).len() > 1
    };
    let (id, new) = edit.redefined()?.service()?;
    let mut names = new.named_volumes().map(|it| &it.name);
    let name = names.find(|it| is_mixed(&both.after, it) && !is_mixed(&both.before, it))?;
    let message = format!(
        "the volume {name} could not fail over, because only some of its services have `snapshots.failover`"
    );
    let refusal = Warning::refusal(Code::CannotStart, message).about_service(id);
    Some(refusal.with_remedy("set that key for every service that mounts it, or for none"))
}
