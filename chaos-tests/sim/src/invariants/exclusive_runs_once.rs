//! Source: docs/internals/leases.md. All processes of an exclusive service belong to one instance or standby.

use shoal_api::task::Assignment;

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "an exclusive service never runs twice";

#[derive(Debug)]
pub(super) struct ExclusiveRunsOnce;

impl Invariant for ExclusiveRunsOnce {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Exclusive([first, others @ ..]) = fact else {
            return Ok(());
        };
        let pod = |task: &Assignment| task.host().unwrap_or_else(|| task.key.clone());
        match others.iter().find(|other| pod(other) != pod(first)) {
            Some(other) => Err(format!("{} runs beside {}", other.key, first.key)),
            None => Ok(()),
        }
    }
}
