//! Source: ours. A bug asserts and crashes. A state that only a bug can cause fails the run.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "no assertion fails";

#[derive(Debug)]
pub(super) struct NoFailedAssertion;

impl Invariant for NoFailedAssertion {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Panicked(why) = fact {
            return Err(why.clone());
        }
        Ok(())
    }
}
