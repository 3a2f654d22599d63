//! Source: docs/reference/sites.md: a change, disabling or removal of a job takes effect on an
//! agent once the agent is reachable. A run in progress may finish, but no other run starts.

use std::collections::BTreeSet;

use shoal_api::TaskKey;

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "an agent begins nothing of a job that it gave up";

#[derive(Debug, Default)]
pub(super) struct GivenUpJobsRest {
    doomed: BTreeSet<TaskKey>,
}

impl Invariant for GivenUpJobsRest {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Doomed { task } = fact {
            self.doomed.insert((*task).clone());
        }
        if let Fact::Takes { run, .. } = fact
            && self.doomed.contains(&run.pin)
        {
            let (pin, due) = (&run.pin, run.due);
            return Err(format!("{pin} was given up, and takes the time {due}"));
        }
        Ok(())
    }
}
