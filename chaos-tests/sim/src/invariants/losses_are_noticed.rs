//! Source: ours. Gossip detects a dead machine within seconds, and its lease expires a few seconds
//! later. This is checked after the faults, when nothing else delays it.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "a lost agent is noticed in time";

#[derive(Debug)]
pub(super) struct LossesAreNoticed;

impl Invariant for LossesAreNoticed {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Unnoticed(what) = fact {
            return Err(what.clone());
        }
        Ok(())
    }
}
