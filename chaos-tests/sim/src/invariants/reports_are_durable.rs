//! Source: design section 8: an agent writes each update down, and sends it only then; else what it said
//! before a crash may differ from what it says after it.

use super::{Fact, Invariant};

/// What it says.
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
