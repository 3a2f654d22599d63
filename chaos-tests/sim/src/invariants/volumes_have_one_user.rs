//! Source: Mesos, persistent volumes: a volume that is not shared is used by one task at a time. So
//! an instance finds its predecessor's data, and no other task writes to it meanwhile.

use std::collections::BTreeSet;

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "a volume has one user";

#[derive(Debug)]
pub(super) struct VolumesHaveOneUser;

impl Invariant for VolumesHaveOneUser {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Started {
            node, task, held, ..
        } = fact
        else {
            return Ok(());
        };
        let all = held.iter().flat_map(|resources| resources.iter());
        let mut volumes = all.filter_map(|resource| resource.terms.as_ref()?.volume());
        let mut seen = BTreeSet::new();
        match volumes.find(|volume| !seen.insert(&volume.id)) {
            None => Ok(()),
            Some(volume) => Err(format!(
                "node {node} starts {task}, and volume {} is used twice there",
                volume.id
            )),
        }
    }
}
