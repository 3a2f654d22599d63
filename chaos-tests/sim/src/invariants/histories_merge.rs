//! Source: docs/reference/sites.md: the outcome of each scheduled time that an agent claimed is in
//! the history once, as soon as the agent has reported it. So the ledger's history merges those of
//! all agents. It has no duplicate and no invented run, and eventually has every run.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::job::JobRunId;
use shoal_api::{AgentId, NodeId};
use shoal_builtin::Jobs;

use super::{Fact, Firing, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "the history has what agents ran by themselves, each run once";

#[derive(Debug, Default)]
pub(super) struct HistoriesMerge {
    fired: BTreeSet<Firing>,
    told: BTreeMap<Firing, JobRunId>,
    /// The local jobs in the newest ledger. The history of removed jobs is not kept.
    jobs: BTreeSet<u64>,
    /// The runs that a wrong clock started before their time.
    early: BTreeSet<Firing>,
    nodes: BTreeMap<AgentId, NodeId>,
}

impl HistoriesMerge {
    /// Whether the agent's node has started this run. A restore gives a node the agent id that it had in the backup.
    fn has_fired(&self, firing: Firing) -> bool {
        let node = self.nodes.get(&firing.agent);
        let mut aliases = self.nodes.iter().filter(|(_, own)| Some(*own) == node);
        self.fired.contains(&firing)
            || aliases.any(|(&agent, _)| self.fired.contains(&Firing { agent, ..firing }))
    }

    fn compare(&mut self, jobs: &Jobs) -> Result<(), String> {
        self.jobs = jobs.locals().collect();
        for (id, row) in jobs.locals().flat_map(|job| jobs.ended_of(job)) {
            let Some(firing) = Firing::told(id, row) else {
                continue;
            };
            let started = row.place.as_ref().and_then(|place| place.started);
            if started.is_some() && !self.has_fired(firing) {
                return Err(format!("{firing} is in the history, and never began"));
            }
            let first = *self.told.entry(firing).or_insert(id);
            if first != id && !self.early.contains(&firing) {
                return Err(format!(
                    "{firing} is in the history twice, as {first:?} and {id:?}"
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for HistoriesMerge {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Fired(firing) = fact {
            self.fired.insert(*firing);
        }
        if let Fact::FiredEarly(firing) = fact {
            self.early.insert(*firing);
        }
        if let Fact::Restored(_) = fact {
            // Agents report their runs again, and the restored ledger assigns them new numbers.
            self.told.clear();
        }
        if let Fact::Ledger { state, .. } = fact {
            let agents = state.offers.agents();
            self.nodes
                .extend(agents.map(|(id, row)| (id, row.info.node)));
            return self.compare(&state.jobs);
        }
        if let Fact::AllTold = fact {
            let is_missing =
                |run: &&Firing| self.jobs.contains(&run.job) && !self.told.contains_key(*run);
            if let Some(firing) = self.fired.iter().find(is_missing) {
                return Err(format!("{firing} is not in the history"));
            }
        }
        Ok(())
    }
}
