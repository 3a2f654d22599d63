//! Source: SWIM: a suspect that learns of the suspicion refutes it, and is not declared dead. This
//! is checked only while no fault is active or has just ended.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "nobody who answers is declared dead";

#[derive(Debug)]
pub(super) struct TheLivingAreNotFailed;

impl Invariant for TheLivingAreNotFailed {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::DeclaredDead(what) = fact {
            return Err(what.clone());
        }
        Ok(())
    }
}
