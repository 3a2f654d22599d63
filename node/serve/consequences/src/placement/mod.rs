//! Explains and predicts placement, for `shoal why`, `shoal plan` and `shoal status`.
//!
//! A [`Cluster`] is a copy of the agents' capacity, on which placements can be tried. The rules and the ranking are those of
//! [`shoal_builtin::placement`]. Preemption and the guarantees of other roles are not modelled.

mod obstacle;
pub mod plan;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, Amount, Amounts, Resources, Role};
use shoal_builtin::Fleet;
pub use shoal_builtin::placement::Unavailable;
use shoal_builtin::placement::{ANY_INSTANCE, Candidate, Filter, Needs, Obstacle, Target};
use shoal_master::{State, jobs_framework, runs_framework, services_framework};
use shoal_offers::DrainState;
use shoal_v1::placement::{Placement, Reason};

use crate::limits::NAMED_AGENTS;
use obstacle::{describe, kind, quantity};

/// The agents and quotas at one moment.
#[derive(Debug, Default)]
pub struct Cluster<'a> {
    agents: Vec<Agent<'a>>,
    /// The limits and the consumption of each top-level role that has a quota.
    quotas: BTreeMap<Role, (Amounts, Amounts)>,
    /// Whether reasons may name agents.
    names_agents: bool,
}

#[derive(Debug)]
struct Agent<'a> {
    /// Its free resources include what is offered and what stopping tasks hold.
    target: Target<'a>,
    unavailable: Option<Unavailable>,
    /// The free resources that are offered to external frameworks.
    offered: Resources,
}

/// Why an agent accepts no new task, if that is so.
pub fn unavailable(state: &State, id: AgentId) -> Option<Unavailable> {
    let row = state.offers.agent(id)?;
    match state.offers.drain_state(id) {
        Some(DrainState::Drained) => Some(Unavailable::Drained),
        _ if !row.is_connected() => Some(Unavailable::Disconnected),
        _ if matches!(row.presence, shoal_offers::Presence::ShuttingDown { .. }) => {
            Some(Unavailable::ShuttingDown)
        }
        Some(DrainState::Draining) => Some(Unavailable::Draining),
        None if state.drains.get(id).is_some() => Some(Unavailable::Draining),
        None if state.offers.orders(id).is_some() => Some(Unavailable::Cordoned),
        None => (!row.has_room()).then_some(Unavailable::DiskFull),
    }
}

impl<'a> Cluster<'a> {
    /// The cluster as the ledger knows it. Its reasons do not name agents.
    pub fn of(state: &'a State) -> Cluster<'a> {
        let (fleet, offers) = (state.fleet(), &state.offers);
        let built_in = [services_framework(), jobs_framework(), runs_framework()];
        let agents = offers.agents().map(|(id, row)| {
            let mut offered = Resources::new();
            let external = offers.offers_on(id).map(|row| &row.offer);
            for offer in external.filter(|offer| !built_in.contains(&offer.framework)) {
                // Offers of one agent do not overlap, so adding them cannot fail.
                let _ = offered.add(&offer.resources);
            }
            Agent {
                target: Target {
                    agent: id,
                    info: &row.info,
                    free: fleet.available(id, None),
                },
                unavailable: unavailable(state, id),
                offered,
            }
        });
        let quotas = offers.quotas();
        let quotas = quotas
            .map(|(role, quota)| (role.clone(), (quota.limits.clone(), offers.consumed(role))));
        Cluster {
            agents: agents.collect(),
            quotas: quotas.collect(),
            names_agents: false,
        }
    }

    /// The same cluster without some agents.
    pub(crate) fn without(mut self, agents: &BTreeSet<AgentId>) -> Cluster<'a> {
        self.agents.retain(|it| !agents.contains(&it.target.agent));
        self
    }

    /// The same cluster after these agents have reconnected.
    pub(crate) fn reconnected(mut self, agents: &BTreeSet<AgentId>) -> Cluster<'a> {
        for agent in &mut self.agents {
            if agents.contains(&agent.target.agent) {
                agent
                    .unavailable
                    .take_if(|it| *it == Unavailable::Disconnected);
            }
        }
        self
    }

    /// Lets reasons name agents, for a caller that may list them.
    pub fn naming_agents(self) -> Cluster<'a> {
        Cluster {
            names_agents: true,
            ..self
        }
    }

    /// Every reason that keeps the workload's next task off each agent.
    pub fn explain(&self, filter: &Filter<'_>) -> Placement {
        self.summarize(&filter.needs, |target| {
            filter.check(ANY_INSTANCE, target).err().unwrap_or_default()
        })
    }

    /// The unavailable agents that could start a task, or that hold what it needs.
    pub fn awaited(
        &self,
        diagnose: impl Fn(&Target<'_>) -> Vec<(Obstacle, Amount)>,
    ) -> Vec<AgentId> {
        let is_elsewhere = |it: &Obstacle| {
            use Obstacle::{AssignedElsewhere, HostDirectory, NamedVolume, VolumesElsewhere};
            matches!(
                it,
                VolumesElsewhere | NamedVolume(..) | HostDirectory | AssignedElsewhere
            )
        };
        let unavailable = self.agents.iter().filter(|it| it.unavailable.is_some());
        let awaited = unavailable.filter(|agent| {
            let mut obstacles = diagnose(&agent.target).into_iter();
            obstacles.all(|(it, _)| !it.is_permanent() && !is_elsewhere(&it))
        });
        awaited.map(|it| it.target.agent).collect()
    }

    /// Groups the agents by the obstacles that `diagnose` finds.
    pub fn summarize(
        &self,
        needs: &Needs<'_>,
        diagnose: impl Fn(&Target<'_>) -> Vec<(Obstacle, Amount)>,
    ) -> Placement {
        let mut groups: BTreeMap<Obstacle, (Vec<&str>, Amount)> = BTreeMap::new();
        let (mut feasible, mut excluded) = (0, 0);
        for agent in &self.agents {
            let obstacles = agent.obstacles(&diagnose);
            feasible += u32::from(obstacles.is_empty());
            excluded += usize::from(obstacles.iter().any(|(one, _)| one.is_permanent()));
            for (obstacle, amount) in obstacles {
                let (names, most) = groups.entry(obstacle).or_insert((Vec::new(), amount));
                names.push(agent.target.info.name.as_str());
                *most = amount.max(*most);
            }
        }
        let reasons = groups.into_iter().map(|(obstacle, (mut names, most))| {
            names.sort_unstable();
            let shown = if self.names_agents { NAMED_AGENTS } else { 0 };
            Reason {
                kind: kind(&obstacle).to_owned(),
                permanent: obstacle.is_permanent(),
                message: describe(&obstacle, needs, most, names.len() == self.agents.len()),
                agents: names.len() as u32,
                names: names.into_iter().take(shown).map(str::to_owned).collect(),
            }
        });
        let quota = self.over_quota(needs);
        let feasible = if quota.is_empty() { feasible } else { 0 };
        let mut reasons: Vec<Reason> = reasons.chain(quota).collect();
        reasons.sort_by_key(|reason| !reason.permanent);
        Placement {
            agents: self.agents.len() as u32,
            feasible,
            permanent: excluded > 0 && excluded == self.agents.len(),
            reasons,
        }
    }

    /// One reason for each limit of the role's quota that another task would exceed.
    fn over_quota(&self, needs: &Needs<'_>) -> Vec<Reason> {
        let role = needs.role.top();
        let Some((limits, consumed)) = self.quotas.get(&role) else {
            return Vec::new();
        };
        let exceeded = limits.iter().filter_map(|(name, limit)| {
            let needed = needs.resources.scalar(name);
            let used = consumed.get(name).unwrap_or_default();
            (needed.0 > 0 && used.0.saturating_add(needed.0) > limit.0).then(|| Reason {
                kind: "quota".to_owned(),
                permanent: needed > limit,
                message: format!(
                    "needs {}, role `{role}` uses {used} of its quota of {limit}",
                    quantity(name, needed)
                ),
                agents: 0,
                names: Vec::new(),
            })
        });
        exceeded.collect()
    }

    /// Counts a task that starts (1) or stops (-1) against its role's quota.
    fn charge(&mut self, needs: &Needs<'_>, tasks: i64) {
        if let Some((limits, consumed)) = self.quotas.get_mut(&needs.role.top()) {
            for (name, _) in limits.iter() {
                let used = consumed.get(name).unwrap_or_default().0;
                let change = needs.resources.scalar(name).0 * tasks;
                consumed.set(name, Amount(used.saturating_add(change).max(0)));
            }
        }
    }
}

impl Candidate for Agent<'_> {
    fn target(&self) -> &Target<'_> {
        &self.target
    }

    fn is_open_to(&self, _: &Role) -> bool {
        self.unavailable.is_none()
    }
}

impl Agent<'_> {
    /// Adds why the agent makes no offer to the filter's obstacles, and omits those that follow from others.
    fn obstacles(
        &self,
        diagnose: impl Fn(&Target<'_>) -> Vec<(Obstacle, Amount)>,
    ) -> Vec<(Obstacle, Amount)> {
        let mut found = diagnose(&self.target);
        let has = |test: fn(&Obstacle) -> bool| found.iter().any(|(one, _)| test(one));
        if has(|it| *it == Obstacle::VolumesElsewhere) {
            return found;
        }
        if has(|it| matches!(it, Obstacle::NamedVolume(..))) {
            found.retain(|(it, _)| matches!(it, Obstacle::NamedVolume(..)));
            return found;
        }
        let is_occupied = has(|it| *it == Obstacle::Occupied);
        let is_excluded = has(|it| matches!(it, Obstacle::Mismatch(_) | Obstacle::Remote));
        if found.is_empty() && !self.offered.is_empty() {
            let mut rest = self.target.clone();
            let is_held = rest.free.subtract(&self.offered).is_ok() && !diagnose(&rest).is_empty();
            found.extend(is_held.then_some((Obstacle::Offered, Amount(0))));
        }
        found.extend((self.unavailable).map(|why| (Obstacle::Unavailable(why), Amount(0))));
        let is_ruled_out = is_excluded || self.unavailable.is_some();
        let has_several = found.len() > 1;
        found.retain(|(it, _)| {
            let is_shortage = matches!(
                it,
                Obstacle::Short(..) | Obstacle::Port(..) | Obstacle::NoDisk
            );
            let is_implied = (is_occupied && is_shortage)
                || (is_excluded && *it == Obstacle::Confined)
                || (is_ruled_out && *it == Obstacle::NoSubnet)
                || (has_several && *it == Obstacle::AssignedElsewhere);
            !is_implied
        });
        found
    }
}
