//! Source: ours. Every loop retries until it is acknowledged, or reconciles until both sides are
//! equal. Once faults stop, both kinds must end.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "the world converges after faults stop";

#[derive(Debug)]
pub(super) struct Convergence;

impl Invariant for Convergence {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Unsettled(what) = fact {
            return Err(what.clone());
        }
        Ok(())
    }
}
