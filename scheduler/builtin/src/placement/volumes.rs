//! Keeps the users of a named volume on the agent that has it.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::AgentId;

use super::spread::Spread;
use super::{Needs, Obstacle, VolumeState};
use crate::fleet::Fleet;

/// For each named volume of a workload: its agent, `None` if it is new, or why no agent can mount it.
#[derive(Clone, Debug, Default)]
pub(crate) struct VolumeAffinity(BTreeMap<Arc<str>, Result<Option<AgentId>, VolumeState>>);

impl VolumeAffinity {
    pub(super) fn new(needs: &Needs<'_>, fleet: &dyn Fleet) -> VolumeAffinity {
        let all = needs.volumes.iter().filter_map(|mount| {
            let table = fleet.volumes()?;
            let agent = match table.get(&mount.name) {
                None if table.is_full() => Err(VolumeState::OverLimit),
                Some(own) if own.is_locked => Err(VolumeState::Locked),
                Some(own) if fleet.agent(own.agent).is_none() => Err(VolumeState::Absent),
                Some(own) => Ok(Some(own.agent)),
                None => {
                    let doubt = fleet.recovery().and_then(|it| {
                        let spread = Spread::new(needs.constraints).in_fleet(fleet);
                        it.doubt(&mount.name, &spread, fleet)
                    });
                    doubt.map_or(Ok(None), Err)
                }
            };
            Some((mount.name.clone(), agent))
        });
        VolumeAffinity(all.collect())
    }

    /// Excludes every agent, because of the state of this host directory or seeded volume.
    pub(crate) fn hold_back(&mut self, path: &str, state: VolumeState) {
        self.0.insert(path.into(), Err(state));
    }

    /// Records that a planned task creates the new volumes on this agent.
    pub(super) fn create_on(&mut self, agent: AgentId) {
        for own in self.0.values_mut().flatten() {
            own.get_or_insert(agent);
        }
    }

    /// The first volume that an agent cannot mount.
    pub(crate) fn obstacle(&self, agent: AgentId) -> Option<Obstacle> {
        self.0.iter().find_map(|(name, own)| {
            let state = match own {
                Ok(own) => ((*own)? != agent).then_some(VolumeState::Elsewhere)?,
                Err(state) => state.clone(),
            };
            Some(Obstacle::NamedVolume(name.clone(), state))
        })
    }
}
