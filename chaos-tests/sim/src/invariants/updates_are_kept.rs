//! Source: ours. An agent may forget a `TaskStatus` only once it is durable in the ledger. Together
//! with convergence, this means that updates are resent until they are acknowledged.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "an agent forgets an update only when the ledger has it";

#[derive(Debug)]
pub(super) struct UpdatesAreKept;

impl Invariant for UpdatesAreKept {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Confirmed {
            node,
            task,
            sequence,
            recorded: Some(recorded),
        } = fact
            && recorded < sequence
        {
            return Err(format!(
                "node {node} is told that update {sequence} of {task} is durable, the ledger has {recorded}"
            ));
        }
        Ok(())
    }
}
