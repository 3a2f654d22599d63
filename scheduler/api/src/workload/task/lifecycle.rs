//! What an agent does around a task's command: templates, init steps and the steps before a stop.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::workload::task::demands::find_demand;
use crate::workload::task::{Command, Demand, TaskSpec};

/// The steps before a task starts and before it stops.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifecycle {
    /// Rendered before the first init step.
    pub templates: Vec<Template>,
    /// Run in order before the command. The task fails if one of them fails.
    pub init: Vec<Command>,
    /// How long a task keeps running after its kill is committed, so that it can leave the routes.
    pub shutdown_delay: Duration,
    /// Run in the task after that delay, and before it receives TERM.
    pub pre_stop: Option<Command>,
    /// How long `pre_stop` may run.
    pub pre_stop_timeout: Duration,
}

/// A file that the agent renders for a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Template {
    /// Where the task finds it. A relative path is in its sandbox.
    pub path: Arc<str>,
    /// Its text, with placeholders.
    pub content: Arc<str>,
    /// Its permission bits.
    pub mode: u32,
}

impl TaskSpec {
    /// Its templates and hooks, if it has any.
    pub fn lifecycle(&self) -> Option<&Lifecycle> {
        find_demand!(self.demands, Lifecycle).map(Arc::as_ref)
    }
}
