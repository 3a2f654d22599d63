//! Source: docs/how-to/services.md. With `kill_first = "highest_index"`, each index below the declared count is either
//! active or finished, and no other index is active.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "the indexes of shards have no gaps";

#[derive(Debug)]
pub(super) struct IndexesAreDense;

impl Invariant for IndexesAreDense {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let services = &state.services;
        for (id, row) in services.services() {
            if !row.goal.spec.has_dense_indexes()
                || services.hold().is_some()
                || services.gate(row.number).is_some()
            {
                continue;
            }
            let count = row.goal.spec.instances;
            let finished = services
                .indexes
                .finished(row.number)
                .filter(|it| *it < count);
            let mut all = Vec::from_iter(services.indexes.active(row.number).chain(finished));
            all.sort_unstable();
            if !all.iter().copied().eq(0..count) {
                return Err(format!(
                    "{id} has {count} instances, but the indexes {all:?}"
                ));
            }
        }
        Ok(())
    }
}
