//! Source: docs/internals/sites.md. Agents start only what the ledger has launched on them: an instance, a standby, or
//! a run of a job or a lane whose pin they hold. The pin of a lane or a job has no process.

use std::collections::BTreeMap;

use shoal_api::{AgentId, TaskKey};

use super::{Fact, Invariant, SiteEvent};

/// The invariant's name in reports.
pub const NAME: &str = "each process of a site belongs to a task that the ledger put there";

#[derive(Debug, Default)]
pub(super) struct ProcessesAreDelegated {
    launched: BTreeMap<TaskKey, AgentId>,
}

impl Invariant for ProcessesAreDelegated {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Ledger { state, .. } = fact {
            for task in state.offers.tasks() {
                if !self.launched.contains_key(task.key) {
                    (self.launched).insert(task.key.clone(), task.row.assignment.agent);
                }
            }
        }
        let Fact::Site(_, SiteEvent::Starts(_, task)) = fact else {
            return Ok(());
        };
        if task.spec.lane_pin().is_some() || task.spec.local_job().is_some() {
            return Err(format!("the pin {} has a process", task.key));
        }
        let key = task.spec.local_run().map_or(&task.key, |run| &run.pin);
        let key = task.spec.lane_task().map_or(key, |task| &task.pin);
        match self.launched.get(key) == Some(&task.agent) {
            true => Ok(()),
            false => Err(format!("the ledger did not put {key} on {}", task.agent)),
        }
    }
}
