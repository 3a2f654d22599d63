//! What a task has used: part of what is said of its end, where that was measured.

use std::sync::Arc;

use shoal_api::network::Attached;
use shoal_api::usage::{Measured, Used};
use shoal_api::{Source, TaskKey};

use crate::agent::Agent;

impl Agent {
    /// A task that is about to be seen ended has used this.
    pub(crate) fn used(&mut self, task: &TaskKey, used: Box<Used>) {
        if let Some(runtime) = self.runtime.get_mut(task) {
            runtime.used = Some(used);
        }
    }

    /// Adds the total usage to the source of a terminal update.
    pub(crate) fn with_usage(&self, task: &TaskKey, source: Source) -> Source {
        let Some(&used) = self.runtime[task].used.as_deref() else {
            return source;
        };
        let executor = match &source {
            Source::Agent => None,
            Source::Executor | Source::Checked(_) | Source::Attached(_) => Some(Attached {
                findings: source.findings(),
                networks: source.networks().to_vec(),
            }),
            Source::Master
            | Source::Told(_)
            | Source::Ran(_)
            | Source::Measured(_)
            | Source::Process(_) => {
                return source;
            }
        };
        Source::Measured(Arc::new(Measured { executor, used }))
    }
}
