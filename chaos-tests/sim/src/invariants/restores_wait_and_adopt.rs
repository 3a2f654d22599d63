//! Source: docs/how-to/recovery.md: after a restore, services launch nothing until every known agent has reported or
//! 60 s have passed, and each running orphan of a service counts as an instance.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::{InstanceId, Instant, TaskKey};
use shoal_master::{State, services_framework};
use shoal_offers::Standing;

use super::{Fact, Invariant};

/// The name in reports.
pub const NAME: &str = "a restore waits for agents and adopts orphans";

const HOLD: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct RestoresWaitAndAdopt {
    /// The ledger time of the backup that was restored last, and its tasks.
    backup: Option<(Instant, BTreeSet<TaskKey>)>,
}

impl RestoresWaitAndAdopt {
    fn look(&self, state: &State) -> Result<(), String> {
        let Some((taken, known)) = &self.backup else {
            return Ok(());
        };
        let mut agents = state.offers.agents();
        let silent = agents.find(|(_, row)| row.incarnation < state.incarnation());
        let silent = silent.filter(|_| state.charter.time() < *taken + HOLD);
        let tasks = state.offers.tasks_of_framework(&services_framework());
        for task in tasks.filter(|task| task.row.holds() && !known.contains(task.key)) {
            let key = task.key;
            if let (Standing::Launched, Some((agent, _))) = (task.row.standing, silent) {
                return Err(format!("{key} is launched before agent {agent} reports"));
            }
            let instance = InstanceId::parse(key.task.as_str());
            let row = instance.and_then(|id| state.services.instance(id));
            if task.row.kill.is_none() && row.is_none() {
                return Err(format!("{key} runs and is no instance"));
            }
        }
        Ok(())
    }
}

impl Invariant for RestoresWaitAndAdopt {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Restored(state) = fact {
            let tasks = state.offers.tasks().map(|task| task.key.clone());
            self.backup = Some((state.charter.time(), tasks.collect()));
        }
        if let Fact::Ledger { state, .. } = fact {
            return self.look(state);
        }
        Ok(())
    }
}
