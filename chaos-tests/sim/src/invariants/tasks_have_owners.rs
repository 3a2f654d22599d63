//! Source: ours. A removed framework's tasks are killed. They stay in the ledger until their agent
//! confirms their end. No other task lacks a framework.

use shoal_offers::Standing;

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "a task has a framework or is being killed";

#[derive(Debug)]
pub(super) struct TasksHaveOwners;

impl Invariant for TasksHaveOwners {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { index, state } = fact else {
            return Ok(());
        };
        for task in state.offers.tasks() {
            let owned = match task.row.standing {
                Standing::Launched => state.offers.framework(&task.key.framework).is_some(),
                Standing::Abandoned => task.row.kill.is_some(),
                Standing::Orphan => true,
            };
            if !owned {
                return Err(format!("at {index} nobody answers for {}", task.key));
            }
        }
        Ok(())
    }
}
