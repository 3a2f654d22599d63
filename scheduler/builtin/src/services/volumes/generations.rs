//! The generations of volumes, from format level 4. A volume that has never changed its agent has no row.

use shoal_api::site_volumes::VolumeGeneration;
use shoal_ledger::Proto;

use super::transfers::Subject;
use crate::Fleet;
use crate::services::Volumes;

impl Volumes {
    /// The current generation of a subject. Its owner is node 0 if the agent is not registered.
    pub fn generation_of(&self, subject: &Subject, fleet: &dyn Fleet) -> Option<VolumeGeneration> {
        let (key, agent, named) = (subject.key(), self.agent_of(subject)?, &self.named);
        let stored = self.generations.get(&key).map(|it| it.0.clone());
        Some(VolumeGeneration {
            origin: named.origin(&key).unwrap_or_default(),
            owner: fleet
                .agent(agent)
                .map(|it| it.node.into())
                .unwrap_or_default(),
            copy: named.get(&key).map_or(0, |it| it.created),
            subject: key,
            ..stored.unwrap_or_default()
        })
    }

    /// The subjects that have unacknowledged losses.
    pub fn with_losses(&self) -> impl Iterator<Item = Subject> {
        let all = self
            .generations
            .iter()
            .filter(|it| !it.1.0.unacknowledged.is_empty());
        all.map(|it| Subject::parse(it.0))
    }

    /// Forgets the losses that ended at or before `until`.
    pub(super) fn acknowledge_losses(&mut self, key: &str, until: u64) {
        if let Some(mut generation) = self.generations.get(&key.to_owned()).map(|it| it.0.clone()) {
            generation.unacknowledged.retain(|it| it.until > until);
            self.store_generation(generation);
        }
    }

    pub(super) fn store_generation(&mut self, generation: VolumeGeneration) {
        let key = generation.subject.clone();
        debug_assert!(self.exists(&key), "volume {key} does not exist");
        self.generations.insert(key, Proto(generation));
    }
}
