//! Source: ours. An instance whose usage is unknown may use everything that it requested.

use super::{Fact, Invariant};
use crate::cluster::whole::autoscaler::{NEEDED, has_load};

pub(crate) const NAME: &str = "autoscaling removes no instance that the load needs";

#[derive(Debug, Default)]
pub(super) struct ScalingKeepsCapacity;

impl Invariant for ScalingKeepsCapacity {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        for (id, row, _) in state
            .services
            .definitions
            .autoscaled()
            .filter(|(_, row, _)| has_load(row))
        {
            let changed = state.services.scale(row.number).and_then(|it| it.changed);
            if let Some(resized) = changed.filter(|it| it.to < it.from.min(NEEDED)) {
                return Err(format!("{id} needs {NEEDED} instances: {resized:?}"));
            }
        }
        Ok(())
    }
}
