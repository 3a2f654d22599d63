//! The description of a running task that periodic work receives.

use std::sync::Arc;

use shoal_api::task::Assignment;
use shoal_api::{ContainerId, Resources};

/// A snapshot of a task, for work outside the event loop.
#[derive(Clone, Debug)]
pub struct Running {
    pub task: Arc<Assignment>,
    pub container: ContainerId,
    /// For an executor, its resources including those of its tasks.
    pub holds: Option<Resources>,
    /// Its first process, if that is known.
    pub pid: Option<u32>,
}
