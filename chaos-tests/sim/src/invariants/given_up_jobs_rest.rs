//! Source: docs/how-to/edge.md: a job that is changed, disabled or removed is so on an agent once that can be reached. A run
//! that goes on then may end first; no other one begins.

use std::collections::BTreeSet;

use shoal_api::TaskKey;

use super::{Fact, Invariant};

/// What it says.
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
