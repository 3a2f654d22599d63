//! Keeps tasks with private networks off the agents that can get no subnet.

use std::collections::BTreeMap;

use shoal_api::AgentId;

/// The agents that lack a subnet, in the address ranges that are nearly full. The default excludes no agent.
#[derive(Clone, Debug, Default)]
pub struct Subnets {
    /// For each such agent, the position of its range in `free`.
    lacking: BTreeMap<AgentId, usize>,
    free: Vec<u32>,
}

impl Subnets {
    /// Adds a range in which the `lacking` agents compete for `free` subnets.
    pub fn add_range(&mut self, free: u32, lacking: impl IntoIterator<Item = AgentId>) {
        let at = self.free.len();
        self.lacking.extend(lacking.into_iter().map(|it| (it, at)));
        self.free.push(free);
    }

    /// Whether an agent has a subnet or can get one.
    pub fn allows(&self, agent: AgentId) -> bool {
        self.lacking.get(&agent).is_none_or(|at| self.free[*at] > 0)
    }

    /// Gives an agent a free subnet. Returns false if it already has one, or none is left.
    pub fn take(&mut self, agent: AgentId) -> bool {
        let at = self.allows(agent).then(|| self.lacking.remove(&agent));
        at.flatten().inspect(|at| self.free[*at] -= 1).is_some()
    }
}
