//! Explains and predicts placement, for `shoal why`, `shoal plan` and `shoal status`.
//!
//! A [`Cluster`] is a copy of the agents' capacity, on which placements can be tried. The rules come from the planner in
//! `shoal_builtin`. Preemption and the guarantees of other roles are not modelled.

mod obstacle;
pub mod plan;
#[cfg(test)]
mod tests;
mod workload;

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, AgentInfo, Amount, Amounts, FormatLevel, Resources, Role};
use shoal_builtin::{Fleet, Spread};
use shoal_master::{State, jobs_framework, runs_framework, services_framework};
use shoal_offers::DrainState;
use shoal_v1::placement::{Placement, Reason};

use crate::limits::NAMED_AGENTS;
pub use obstacle::Unavailable;
use obstacle::{Obstacle, quantity};
pub use workload::Workload;

/// The agents and quotas at one moment.
#[derive(Debug, Default)]
pub struct Cluster<'a> {
    agents: Vec<Agent<'a>>,
    home_region: Option<&'a str>,
    /// The limits and the consumption of each top-level role that has a quota.
    quotas: BTreeMap<Role, (Amounts, Amounts)>,
    /// Whether reasons may name agents.
    names_agents: bool,
}

#[derive(Debug)]
struct Agent<'a> {
    id: AgentId,
    info: &'a AgentInfo,
    unavailable: Option<Unavailable>,
    /// Includes what is offered and what stopping tasks hold.
    free: Resources,
    /// The part of `free` that is offered to external frameworks.
    offered: Resources,
}

/// What a service's other instances mean for the next one.
#[derive(Debug)]
pub struct Siblings<'a> {
    /// The state of the constraints.
    pub spread: Spread<'a>,
    /// The agents that already run an instance of a system service.
    pub occupied: BTreeSet<AgentId>,
    /// The agents that hold the next instance's volumes.
    pub volumes: Vec<AgentId>,
}

/// Why an agent accepts no new task, if that is so.
pub fn unavailable(state: &State, id: AgentId) -> Option<Unavailable> {
    let row = state.offers.agent(id)?;
    match state.offers.drain_state(id) {
        Some(DrainState::Drained) => Some(Unavailable::Drained),
        _ if !row.is_connected() => Some(Unavailable::Disconnected),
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
                id,
                info: &row.info,
                unavailable: unavailable(state, id),
                free: fleet.available(id, None),
                offered,
            }
        });
        let quotas = offers.quotas();
        let quotas = quotas
            .map(|(role, quota)| (role.clone(), (quota.limits.clone(), offers.consumed(role))));
        Cluster {
            agents: agents.collect(),
            home_region: state.charter.region(),
            quotas: quotas.collect(),
            names_agents: false,
        }
    }

    /// Lets reasons name agents, for a caller that may list them.
    pub fn naming_agents(self) -> Cluster<'a> {
        Cluster {
            names_agents: true,
            ..self
        }
    }

    /// The siblings of a workload's first task.
    pub fn no_siblings<'w>(&self, workload: Workload<'w>) -> Siblings<'w>
    where
        'a: 'w,
    {
        Siblings {
            spread: Spread::new(workload.constraints(), []).in_region(self.home_region),
            occupied: BTreeSet::new(),
            volumes: Vec::new(),
        }
    }

    /// Every reason that keeps the workload's next task off each agent.
    pub fn explain(&self, workload: Workload<'_>, siblings: &Siblings<'_>) -> Placement {
        let alone = self.no_siblings(workload).spread;
        let mut groups: BTreeMap<Obstacle, (Vec<&str>, Amount)> = BTreeMap::new();
        let (mut feasible, mut excluded) = (0, 0);
        for agent in &self.agents {
            let obstacles = agent.obstacles(workload, &alone, siblings);
            feasible += u32::from(obstacles.is_empty());
            excluded += usize::from(obstacles.iter().any(|(one, _)| one.is_permanent()));
            for (obstacle, amount) in obstacles {
                let (names, most) = groups.entry(obstacle).or_insert((Vec::new(), amount));
                names.push(agent.info.name.as_str());
                *most = amount.max(*most);
            }
        }
        let reasons = groups.into_iter().map(|(obstacle, (mut names, most))| {
            names.sort_unstable();
            let shown = if self.names_agents { NAMED_AGENTS } else { 0 };
            Reason {
                kind: obstacle.kind().to_owned(),
                permanent: obstacle.is_permanent(),
                message: obstacle.describe(workload, most, names.len() == self.agents.len()),
                agents: names.len() as u32,
                names: names.into_iter().take(shown).map(str::to_owned).collect(),
            }
        });
        let quota = self.over_quota(workload);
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
    fn over_quota(&self, workload: Workload<'_>) -> Vec<Reason> {
        let role = workload.role().top();
        let Some((limits, consumed)) = self.quotas.get(&role) else {
            return Vec::new();
        };
        let exceeded = limits.iter().filter_map(|(name, limit)| {
            let needed = workload.resources().scalar(name);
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
    fn charge(&mut self, workload: Workload<'_>, tasks: i64) {
        if let Some((limits, consumed)) = self.quotas.get_mut(&workload.role().top()) {
            for (name, _) in limits.iter() {
                let used = consumed.get(name).unwrap_or_default().0;
                let change = workload.resources().scalar(name).0 * tasks;
                consumed.set(name, Amount(used.saturating_add(change).max(0)));
            }
        }
    }
}

impl Agent<'_> {
    fn supports(&self, workload: Workload<'_>) -> bool {
        let level = workload.level();
        level == FormatLevel::FIRST || FormatLevel::of_agent(&self.info.version) >= level
    }

    /// Each obstacle, with the amount that the agent has if it is about a resource.
    fn obstacles(
        &self,
        workload: Workload<'_>,
        alone: &Spread<'_>,
        siblings: &Siblings<'_>,
    ) -> Vec<(Obstacle, Amount)> {
        let mismatches = alone.violations(self.info);
        let mut crowded = siblings.spread.violations(self.info);
        crowded.retain(|at| !mismatches.contains(at));
        let mut found: Vec<Obstacle> = mismatches.into_iter().map(Obstacle::Mismatch).collect();
        found.extend(crowded.into_iter().map(Obstacle::Crowded));
        found.extend(alone.is_remote(self.info).then_some(Obstacle::Remote));
        // Work of another site already fails its constraint.
        let is_confined = found.is_empty() && alone.is_foreign(self.info);
        found.extend(is_confined.then_some(Obstacle::Confined));
        found.extend((!self.supports(workload)).then_some(Obstacle::Outdated));
        found.extend(self.unavailable.map(Obstacle::Unavailable));
        let is_occupied = siblings.occupied.contains(&self.id);
        found.extend(is_occupied.then_some(Obstacle::Occupied));
        let mut shortages = Vec::new();
        if siblings.volumes.is_empty() && !is_occupied {
            shortages = workload.shortages(&self.info.resources, &self.free);
            found.extend(
                (shortages.is_empty() && self.is_held(workload)).then_some(Obstacle::Offered),
            );
        } else if !is_occupied && !siblings.volumes.contains(&self.id) {
            // The resources of an instance with volumes stay reserved on their agent.
            found = vec![Obstacle::VolumesElsewhere];
        }
        shortages.extend(found.into_iter().map(|one| (one, Amount(0))));
        shortages
    }

    /// Whether a task fits only with resources that are offered to an external framework.
    fn is_held(&self, workload: Workload<'_>) -> bool {
        let mut rest = self.free.clone();
        !self.offered.is_empty()
            && rest.subtract(&self.offered).is_ok()
            && workload.claim(&rest).is_none()
    }
}
