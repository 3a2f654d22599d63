//! Source: docs/reference/scheduling.md: each scheduled time of a job is claimed once. For local
//! jobs that holds for each agent, across its crashes and any change to its clock.

use std::collections::BTreeSet;

use super::{Fact, Firing, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "an agent runs a job once for each time";

#[derive(Debug, Default)]
pub(super) struct TimesRunOnce {
    fired: BTreeSet<Firing>,
}

impl Invariant for TimesRunOnce {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::FiredEarly(firing) = fact {
            self.fired.remove(firing);
        }
        if let Fact::Fired(firing) = fact
            && !self.fired.insert(*firing)
        {
            return Err(format!("{firing} is started again"));
        }
        Ok(())
    }
}
