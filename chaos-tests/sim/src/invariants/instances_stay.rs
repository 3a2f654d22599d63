//! Source: a row of the ledger is accepted once. All tasks of an instance (a pod has several) start
//! on the agent that the instance was accepted for. A replacement is a different instance.

use std::collections::BTreeMap;

use shoal_api::{InstanceId, NodeId};

use super::{Fact, Invariant};

/// The invariant's name in reports.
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
        // The task ids of runs and jobs contain no instance id.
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
