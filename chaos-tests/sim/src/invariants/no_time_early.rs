//! Source: docs/reference/sites.md: an agent schedules local jobs by its own clock, or by the
//! clocks of other members while it distrusts its own.

use super::{Fact, Invariant};

/// The invariant's name in reports.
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
