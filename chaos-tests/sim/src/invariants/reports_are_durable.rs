//! Source: ours. An agent persists each update before it sends it. Otherwise its reports before and
//! after a crash could differ.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "an agent reports only what is on its disk";

#[derive(Debug)]
pub(super) struct ReportsAreDurable;

impl Invariant for ReportsAreDurable {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Reported {
            node,
            task,
            sequence,
            written: false,
        } = fact
        {
            return Err(format!(
                "node {node} sends update {sequence} of {task}, which is not on its disk"
            ));
        }
        Ok(())
    }
}
