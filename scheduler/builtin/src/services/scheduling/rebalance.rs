//! Plans the moves that spread a service evenly. Writes nothing.
//!
//! The *load* of an agent lists the service's instances in each of the agent's GROUP_BY groups, and then on the agent
//! itself. A move is taken only if it lowers the sums of the squares of these counts, compared in that order. So
//! planning terminates, groups outrank agents, and a balanced service has no move.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, InstanceId, ServiceSpec};

use crate::fleet::Fleet;
use crate::placement::spread::groups_of;
use crate::services::volumes::reserved;
use crate::services::{Forecast, Move};

/// The loads of the agents for one service.
struct Loads {
    /// For each agent, the indexes into `counts` of its groups and of itself.
    domains: BTreeMap<AgentId, Vec<usize>>,
    counts: Vec<i64>,
}

impl Loads {
    fn new(spec: &ServiceSpec, fleet: &dyn Fleet) -> Loads {
        let mut indexes = BTreeMap::new();
        let agents = fleet.agents().into_iter();
        let domains = agents
            .filter_map(|id| Some((id, fleet.agent(id)?)))
            .map(|(id, info)| {
                let values = groups_of(&spec.task.constraints, info);
                let values = values.chain([(usize::MAX, id.to_string())]);
                let own = values.map(|key| {
                    let next = indexes.len();
                    *indexes.entry(key).or_insert(next)
                });
                (id, own.collect())
            });
        let domains = domains.collect();
        let counts = vec![0; indexes.len()];
        Loads { domains, counts }
    }

    fn add(&mut self, agent: AgentId, count: i64) {
        for at in self.domains.get(&agent).into_iter().flatten() {
            self.counts[*at] += count;
        }
    }

    fn of(&self, agent: AgentId) -> Vec<i64> {
        self.domains[&agent]
            .iter()
            .map(|at| self.counts[*at])
            .collect()
    }

    /// The groups of an agent, and its own count: agents that agree in these are interchangeable.
    fn class(&self, agent: AgentId) -> (&[usize], i64) {
        let (own, groups) = self.domains[&agent]
            .split_last()
            .expect("an agent is a domain");
        (groups, self.counts[*own])
    }

    fn improves(&self, from: AgentId, to: AgentId) -> bool {
        let pairs = self.domains[&from].iter().zip(&self.domains[&to]);
        let pairs = pairs.filter(|(from, to)| from != to);
        let mut gains = pairs.map(|(from, to)| self.counts[*from] - self.counts[*to] - 1);
        gains.find(|gain| *gain != 0).is_some_and(|gain| gain > 0)
    }
}

impl<'a> Forecast<'a> {
    /// Up to `limit` moves between schedulable agents that even out a service.
    pub fn rebalance(&mut self, service: u64, limit: usize) -> Vec<Move> {
        let Some(row) = self.services.numbered(service) else {
            return Vec::new();
        };
        let spec = &*row.goal.spec;
        let mut loads = Loads::new(spec, self.fleet);
        let mut movable: BTreeMap<AgentId, Vec<InstanceId>> = BTreeMap::new();
        for (id, placed) in self.placements(service, spec) {
            loads.add(placed.agent, 1);
            // Any other instance would stop before its replacement is placed.
            if placed.serves() {
                movable.entry(placed.agent).or_default().push(id);
            }
        }
        let mut moves = Vec::new();
        while moves.len() < limit
            && let Some((from, at)) = self.next_move(spec, &loads, &movable)
            && let Some(instance) = movable.get_mut(&from).and_then(Vec::pop)
        {
            let to = self.targets[at].agent;
            self.take(at, spec, instance);
            loads.add(from, -1);
            loads.add(to, 1);
            moves.push(Move { instance, to });
        }
        moves
    }

    /// The most loaded agent from which a move helps, and the index of the least loaded target that allows it.
    fn next_move(
        &self,
        spec: &'a ServiceSpec,
        loads: &Loads,
        movable: &BTreeMap<AgentId, Vec<InstanceId>>,
    ) -> Option<(AgentId, usize)> {
        let mut order: Vec<usize> = (0..self.targets.len()).collect();
        order.sort_by_cached_key(|at| loads.of(self.targets[*at].agent));
        let mut balanced = BTreeSet::new();
        order.iter().rev().find_map(|source| {
            let from = self.targets[*source].agent;
            let instance = *movable.get(&from)?.last()?;
            if balanced.contains(&loads.class(from)) {
                return None;
            }
            let better = order.iter().copied().filter(|at| {
                let target = &self.targets[*at];
                loads.improves(from, target.agent)
                    && reserved::fit(&target.free, spec, instance).is_some()
            });
            let mut better = better.peekable();
            if better.peek().is_none() {
                balanced.insert(loads.class(from));
                return None;
            }
            let filter = self.filter(instance.service, spec, |id| id == instance);
            let at = better.find(|at| filter.fit(instance, &self.targets[*at]).is_some())?;
            Some((from, at))
        })
    }
}
