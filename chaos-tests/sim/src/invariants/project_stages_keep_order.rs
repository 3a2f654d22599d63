//! Source: ours. A dependent must not change before its dependency is healthy, whichever master leads.

use std::collections::BTreeMap;

use shoal_builtin::services::Done;
use shoal_controllers::projects::record::Operation;

use super::{Fact, Invariant};

/// The name in reports.
pub const NAME: &str =
    "a stage of a project operation starts once, after the one before it has succeeded";

#[derive(Debug, Default)]
pub(super) struct ProjectStagesKeepOrder {
    /// For each operation, the newest deployment before each of its started stages.
    started: BTreeMap<u64, Vec<u64>>,
}

impl Invariant for ProjectStagesKeepOrder {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let (Fact::Ledger { state, .. } | Fact::Restored(state)) = fact else {
            return Ok(());
        };
        let before = std::mem::take(&mut self.started);
        for operation in Operation::all(&state.records) {
            let (id, now) = (
                operation.id,
                Vec::from_iter(operation.stages.iter().map_while(|it| it.after)),
            );
            let known = before
                .get(&id)
                .filter(|_| matches!(fact, Fact::Ledger { .. }))
                .unwrap_or(&now);
            if !now.starts_with(known) {
                return Err(format!("a stage of operation {id} started again"));
            }
            if now.len() > known.len() && operation.incarnation != state.incarnation().0 {
                return Err(format!("operation {id} continued after a restore"));
            }
            for stage in
                &operation.stages[known.len().saturating_sub(1)..now.len().saturating_sub(1)]
            {
                let made = stage
                    .changes
                    .iter()
                    .filter_map(|it| stage.deployment(it, &state.services));
                let mut rows = made.filter_map(|it| state.services.deployment(it.deployment));
                if rows.any(|it| !matches!(it.done, Done::Now | Done::All)) {
                    return Err(format!(
                        "operation {id} passed a stage that had not succeeded"
                    ));
                }
            }
            self.started.insert(id, now);
        }
        Ok(())
    }
}
