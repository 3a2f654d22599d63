//! Forwards calls from other crates to the parts of [`Services`].

use shoal_api::site_volumes::VolumeGeneration;
use shoal_api::{AgentId, InstanceId, Terms};

use super::volumes::transfers::Subject;
use super::{Consequence, HomeRow, Services};
use crate::fleet::Fleet;

impl Services {
    pub fn index_of_home(&self, home: InstanceId) -> Option<u32> {
        self.volumes.index_of_home(home)
    }

    pub fn home(&self, home: InstanceId) -> Option<&HomeRow> {
        self.volumes.home(home)
    }

    pub fn has_homes(&self) -> bool {
        self.volumes.has_homes()
    }

    pub fn home_of(&self, instance: InstanceId) -> Option<InstanceId> {
        self.volumes.home_of(instance)
    }

    pub fn lose_homes_on(&mut self, agent: AgentId, out: &mut Vec<Consequence>) {
        self.volumes.lose_homes_on(agent, out)
    }

    pub fn abandoned(&mut self, home: InstanceId, agent: AgentId) {
        self.volumes.abandon_home(home, agent)
    }

    pub fn wiped(&mut self, home: InstanceId) {
        self.volumes.remove_home(home)
    }

    pub fn agent_of(&self, subject: &Subject) -> Option<AgentId> {
        self.volumes.agent_of(subject)
    }

    pub fn release_copy(&mut self, agent: AgentId, key: &str) {
        self.volumes.release_copy(agent, key)
    }

    pub fn reinstate_copy(&mut self, subject: &Subject, agent: AgentId, volume: &Terms) {
        self.volumes.reinstate_copy(subject, agent, volume)
    }

    pub fn mark_lost(&mut self, agent: AgentId) {
        self.volumes.mark_lost(agent)
    }

    pub fn destinations(&self, service: u64) -> impl Iterator<Item = (InstanceId, AgentId)> {
        self.volumes.destinations(service)
    }

    pub fn generation_of(&self, subject: &Subject, fleet: &dyn Fleet) -> Option<VolumeGeneration> {
        self.volumes.generation_of(subject, fleet)
    }
}
