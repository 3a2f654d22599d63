//! The generations of volumes, from format level 4. A volume that has never changed its agent has no row.

use shoal_api::site_volumes::VolumeGeneration;
use shoal_ledger::{Proto, Table};

use super::transfers::Subject;
use crate::Fleet;
use crate::services::snapshot::tables;
use crate::services::{Services, section};

const TABLE: u16 = 71;

/// Keyed by subject. The location of the copy is in the home or the binding, not in this row.
#[derive(Clone, Debug)]
pub(crate) struct Generations {
    rows: Table<String, Proto<VolumeGeneration>>,
}

impl Default for Generations {
    fn default() -> Generations {
        Generations {
            rows: Table::new(section(TABLE)),
        }
    }
}

tables!(Generations: rows = TABLE);

impl Generations {
    pub fn store(&mut self, generation: VolumeGeneration) {
        self.rows
            .insert(generation.subject.clone(), Proto(generation));
    }

    pub fn forget(&mut self, subject: &Subject) {
        self.rows.remove(&subject.key());
    }

    pub fn subjects(&self) -> impl Iterator<Item = Subject> {
        self.rows.iter().map(|(key, _)| Subject::parse(key))
    }
}

impl Services {
    /// The current generation of a subject. Its owner is node 0 if the agent is not registered.
    pub fn generation_of(&self, subject: &Subject, fleet: &dyn Fleet) -> Option<VolumeGeneration> {
        let (key, agent, named) = (subject.key(), self.agent_of(subject)?, &self.volumes.named);
        let stored = self
            .volumes
            .generations
            .rows
            .get(&key)
            .map(|it| it.0.clone());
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
}
