//! Offer constraints, evaluated once for each client and agent. The results are rebuilt from the ledger.

use std::collections::BTreeMap;

use shoal_api::AgentInfo;
use shoal_api::constraint::RoleConstraints;
use shoal_api::matcher::Matcher;

use crate::allocator::bitset::Bitset;

/// The constraints of all clients, and the clients that they exclude from each agent.
///
/// # Invariants
/// - a client's bit is set for an agent exactly if it has constraints that the agent does not meet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Constraints {
    clients: BTreeMap<u32, Client>,
    excluded: BTreeMap<u32, Bitset>,
}

#[derive(Clone, Debug)]
struct Client {
    constraints: RoleConstraints,
    matcher: Matcher,
}

impl Constraints {
    /// Sets a client's constraints. Returns whether they changed.
    pub(crate) fn set<'a>(
        &mut self,
        client: u32,
        constraints: Option<&RoleConstraints>,
        agents: impl Iterator<Item = (u32, &'a AgentInfo)>,
    ) -> bool {
        let before = self.clients.get(&client).map(|own| &own.constraints);
        if before == constraints {
            return false;
        }
        for excluded in self.excluded.values_mut() {
            excluded.remove(client);
        }
        let Some(constraints) = constraints else {
            self.clients.remove(&client);
            self.excluded.retain(|_, clients| clients.len() > 0);
            return true;
        };
        let matcher = Matcher::new(constraints);
        for (agent, info) in agents {
            if !matcher.takes(info) {
                self.excluded.entry(agent).or_default().insert(client);
            }
        }
        let constraints = constraints.clone();
        let own = Client {
            constraints,
            matcher,
        };
        self.clients.insert(client, own);
        true
    }

    /// Evaluates all constraints for a new or changed agent.
    pub(crate) fn agent_changed(&mut self, agent: u32, info: &AgentInfo) {
        self.excluded.remove(&agent);
        let mut excluded = Bitset::default();
        for (client, own) in &self.clients {
            if !own.matcher.takes(info) {
                excluded.insert(*client);
            }
        }
        if excluded.len() > 0 {
            self.excluded.insert(agent, excluded);
        }
    }

    pub(crate) fn forget_agent(&mut self, agent: u32) {
        self.excluded.remove(&agent);
    }

    pub(crate) fn excludes(&self, agent: u32, client: u32) -> bool {
        let excluded = self.excluded.get(&agent);
        excluded.is_some_and(|excluded| excluded.contains(client))
    }

    /// Removes from `eligible` the clients whose constraints the agent does not meet.
    pub(crate) fn apply(&self, agent: u32, eligible: &mut Bitset) {
        if let Some(excluded) = self.excluded.get(&agent) {
            eligible.subtract(excluded);
        }
    }
}
