//! Source: a row of the ledger is accepted once. All tasks of an instance of a service, which are several where that
//! is a pod, begin on the agent that it was accepted for, and whoever takes its place is another instance.

use std::collections::BTreeMap;

use shoal_api::{InstanceId, NodeId};

use super::{Fact, Invariant};

/// What it says.
pub const NAME: &str = "an instance is on one agent";

#[derive(Debug, Default)]
pub(super) struct InstancesStay {
    nodes: BTreeMap<InstanceId, NodeId>,
}

impl Invariant for InstancesStay {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Started { node, task, .. } = fact else {
            return Ok(());
        };
        // Tasks of runs and jobs have no such name.
        let Some(instance) = InstanceId::parse(task.task.as_str()) else {
            return Ok(());
        };
        let first = *self.nodes.entry(instance).or_insert(*node);
        match first == *node {
            true => Ok(()),
            false => Err(format!(
                "{task} is started on node {node}, its instance is on {first}"
            )),
        }
    }
}
