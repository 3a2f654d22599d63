//! Source: docs/how-to/edge.md: the times of jobs that agents run by themselves are those of the agent's own clock, or
//! those of other members while it distrusts that clock.

use super::{Fact, Invariant};

/// What it says.
pub const NAME: &str = "an agent takes no time of a job before it has come";

#[derive(Debug)]
pub(super) struct NoTimeEarly;

impl Invariant for NoTimeEarly {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Takes { run, at } = fact
            && *at < run.due
        {
            let (pin, due) = (&run.pin, run.due);
            return Err(format!("at {at} {pin} takes the time {due}"));
        }
        Ok(())
    }
}
