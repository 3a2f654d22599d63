//! Source: ours. Launching is idempotent: a lost message costs a retry, never a task. A task
//! (framework, id, launch index) is started once, on either side of a partition, and no task id of
//! a framework runs in two places at once. An agent restarts a task that asks for it, but never
//! while it still runs.

use std::collections::BTreeMap;

use shoal_api::{FrameworkId, LaunchIndex, NodeId, TaskId};

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "no task twice";

#[derive(Debug, Default)]
pub(super) struct NoTaskTwice {
    started: BTreeMap<(FrameworkId, TaskId, LaunchIndex), NodeId>,
    running: BTreeMap<(FrameworkId, TaskId), NodeId>,
}

impl Invariant for NoTaskTwice {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Started {
            node,
            task,
            restarts,
            ..
        } = fact
        {
            let name = (task.framework.clone(), task.task.clone());
            let launch = (name.0.clone(), name.1.clone(), task.launch);
            if self.started.insert(launch, *node).is_some() && !restarts {
                return Err(format!("{task} is started again, on node {node}"));
            }
            if let Some(other) = self.running.insert(name, *node) {
                return Err(format!("{task} runs on node {node} and on node {other}"));
            }
        }
        // An agent that lost its disk keeps its node id here, and cannot know what it had started.
        if let Fact::Forgot { node } = fact {
            self.started.retain(|_, own| own != node);
        }
        if let Fact::Stopped { task } = fact {
            self.running
                .remove(&(task.framework.clone(), task.task.clone()));
        }
        Ok(())
    }
}
