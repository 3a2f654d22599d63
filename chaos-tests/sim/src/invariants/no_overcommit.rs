//! Source: ours. Resources stay allocated until the agent confirms the end of their task, so the
//! running processes of an agent fit into its resources. Revocable resources are counted
//! separately, and also must not exceed the total.

use shoal_api::{Resources, Terms};

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "what runs on an agent fits into it";

#[derive(Debug)]
pub(super) struct NoOvercommit;

impl Invariant for NoOvercommit {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Started {
            node,
            task,
            held,
            total,
            ..
        } = fact
        else {
            return Ok(());
        };
        let mut sum = Resources::new();
        for part in *held {
            sum.add(part)
                .map_err(|error| format!("node {node} starts {task}: {error}"))?;
        }
        let borrowed = sum.revocable().on_terms(|_| Terms::default());
        let fits = borrowed.is_ok_and(|borrowed| total.contains(&borrowed));
        // Reservations and volumes count against the agent's configured resources.
        if fits && total.contains(&sum.non_revocable().as_configured()) {
            Ok(())
        } else {
            Err(format!(
                "node {node} has {total}, with {task} {sum} runs there"
            ))
        }
    }
}
