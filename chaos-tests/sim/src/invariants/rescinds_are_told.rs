//! Source: Mesos: a framework is notified when its offer is rescinded. The master that holds the
//! stream sends that before any later event.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "a framework is told of each offer that is taken back";

#[derive(Debug)]
pub(super) struct RescindsAreTold;

impl Invariant for RescindsAreTold {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Unrescinded(what) = fact {
            return Err(what.clone());
        }
        Ok(())
    }
}
