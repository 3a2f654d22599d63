//! What becomes of the jobs of format levels up to 5. It must not change: logs replay through it.

use std::sync::Arc;

use serde_json::Value;
use shoal_api::job::{Delivery, JobSpec};
use shoal_api::{Feature, FormatLevel};

use crate::jobs::Jobs;

/// Whether a native job has `once` only because it was the default. It reads plain JSON, so that a change of the
/// workload model cannot change the result.
fn has_former_default(spec: &JobSpec) -> bool {
    let definition: Value = serde_json::from_slice(&spec.definition).unwrap_or_default();
    let job = &definition["workload"]["job"];
    spec.delivery == Delivery::Once && job.is_object() && job["delivery"].is_null()
}

impl Jobs {
    /// Gives native jobs the default `at-most-once`, if the level has just reached it.
    pub fn adopt_default_delivery(&mut self, before: FormatLevel, level: FormatLevel) {
        if before.supports(Feature::AgentProbes) || !level.supports(Feature::AgentProbes) {
            return;
        }
        let former = self.jobs().filter(|(_, row)| has_former_default(&row.spec));
        for number in Vec::from_iter(former.map(|(_, row)| row.number)) {
            self.catalog.update(number, |row| {
                Arc::make_mut(&mut row.spec).delivery = Delivery::AtMostOnce;
            });
        }
    }
}
