//! Builds the task reports of the hello that opens a session.

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::session::TaskReport;
use shoal_api::task::Assignment;
use shoal_api::{Source, TaskKey, TaskSpec, TaskState};

use crate::limits;
use crate::status::StatusUpdates;
use crate::store::Store;

impl StatusUpdates {
    /// The task reports of a hello, and the highest pending update of each task that they include.
    pub fn task_reports(
        &self,
        store: &Store,
        was_taken_down: bool,
        is_overridden: impl Fn(&TaskKey) -> bool,
    ) -> (Vec<TaskReport>, Vec<(TaskKey, u64)>) {
        let mut tasks = Vec::with_capacity(store.tasks.len());
        let mut reported = Vec::new();
        let mut raw_bytes = 0;
        for (key, stored) in store.tasks.iter().filter(|(_, it)| !it.is_local()) {
            let written = self.written_sequence(store, key);
            let mut updates = Vec::new();
            for update in stored.pending.iter().filter(|u| u.sequence <= written) {
                // Updates from executors can be large. The rest are sent individually after the welcome.
                if let Source::Told(told) = &update.source {
                    raw_bytes += told.raw.len();
                    if raw_bytes > limits::HELLO_RAW_BYTES {
                        break;
                    }
                }
                // A local job can have many pending reports.
                if updates.len() >= limits::UPDATES_PER_TASK {
                    break;
                }
                updates.push(update.clone());
            }
            // A launch that is not on disk yet runs once it is, so the hello must include it.
            let latest = match was_taken_down {
                // Masters refuse the session until every task has ended, and that update may not fit into a hello.
                true => (stored.pending.iter()).rfind(|update| update.sequence <= written),
                false => updates.last(),
            };
            let latest = latest.or(stored.durable.as_ref());
            let state = latest.map_or(TaskState::Staging, |latest| latest.state);
            if let Some(last) = updates.last() {
                reported.push((key.clone(), last.sequence));
            } else {
                // A restored ledger lacks a job's progress, a suspension, or a container's addresses. Any other ledger
                // ignores the repeated update.
                let is_overridden = is_overridden(key);
                let last = stored.durable.iter();
                let last = last.filter(|it| {
                    let has_addresses = !it.state.is_terminal() && !it.source.networks().is_empty();
                    is_overridden || has_addresses || matches!(it.source, Source::Ran(_))
                });
                updates.extend(last.cloned());
            }
            raw_bytes += stored.spec().raw.len();
            let assignment = if raw_bytes <= limits::HELLO_RAW_BYTES {
                Arc::clone(&stored.launched)
            } else {
                without_raw(&stored.launched)
            };
            tasks.push(TaskReport {
                assignment,
                state,
                updates,
            });
        }
        (tasks, reported)
    }
}

/// Drops the framework's original message to keep a hello within its size limit. Masters need it only for a task that
/// the ledger lacks.
fn without_raw(assignment: &Assignment) -> Arc<Assignment> {
    let mut spec = TaskSpec::clone(&assignment.spec);
    spec.raw = Bytes::new();
    Arc::new(Assignment {
        spec: Arc::new(spec),
        ..assignment.clone()
    })
}
