//! Source: docs/reference/scheduling.md: each time of a job is taken once. Where agents take the times by themselves, that holds
//! for each agent, through its crashes and whatever is done to its clock.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, Machine, NodeId};
use shoal_offers::MachineMode;

use super::{Fact, Firing, Invariant};

/// What it says.
pub const NAME: &str = "an agent runs a job once for each time";

#[derive(Debug, Default)]
pub(super) struct TimesRunOnce {
    fired: BTreeSet<Firing>,
    agents: BTreeMap<NodeId, AgentId>,
    /// The agents whose machine an operator has declared down. Masters discard what such an agent reports of its runs.
    taken_down: BTreeSet<AgentId>,
    machines: BTreeMap<Machine, AgentId>,
}

impl Invariant for TimesRunOnce {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Ledger { state, .. } = fact {
            for (id, row) in state.offers.agents() {
                self.agents.insert(row.info.node, id);
                self.machines.insert(row.info.machine(), id);
            }
            let down = state
                .offers
                .machines()
                .filter(|row| row.mode == MachineMode::Down);
            self.taken_down
                .extend(down.filter_map(|row| self.machines.get(&row.machine)));
        }
        // A real node that loses its disk returns as a new agent. Here it keeps its id.
        if let Fact::Forgot { node } = fact {
            let agent = self.agents.get(node);
            self.fired.retain(|firing| Some(&firing.agent) != agent);
        }
        if let Fact::ClockWasAhead(horizon) = fact {
            self.fired.retain(|firing| firing.due <= *horizon);
        }
        if let Fact::Fired(firing) = fact
            && !self.fired.insert(*firing)
            && !self.taken_down.contains(&firing.agent)
        {
            return Err(format!("{firing} is started again"));
        }
        Ok(())
    }
}
