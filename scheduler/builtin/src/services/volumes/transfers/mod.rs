//! Transfers: moves of volumes to another agent, and restores from a snapshot.
//!
//! Only a home's row, or a named volume's binding, defines which copy is authoritative. A transfer fills a second copy,
//! and one entry then switches to it. The other copy becomes *superseded*, and goes to its agent's trash once no task
//! uses it. A restore *in place* has the phases of a move and switches nothing: the agent replaces the data atomically.
//!
//! This file holds the tables. `admit` validates a target and `phases` advances a transfer. `scheduler/master` joins
//! them with the agents' resources, and a controller on the leader runs the passes that copy the data.

mod admit;
mod command;
pub(crate) mod copies;
mod phases;
mod row;
mod sites;

use shoal_api::{AgentId, InstanceId};
use shoal_ledger::{Proto, Table};

use crate::services::section;
use crate::services::snapshot::tables;

pub use command::{
    Restore, RestoreKind, Start, TransferCommand, acknowledge, add_volume, begin_pass, cancel,
    pass_failed, pass_succeeded, progress, set_snapshotted, start,
};
pub use copies::VolumePair;
pub use row::{Phase, Subject, Transfer, VolumeCopy};

/// The tables of transfers. They are empty below format level 3.
///
/// # Invariants
/// - a subject is in at most one active transfer;
/// - no task starts on the volumes of a transfer that is stopping or finishing.
#[derive(Clone, Debug)]
pub struct Transfers {
    active: Table<u64, Proto<Transfer>>,
    ended: Table<u64, Proto<Transfer>>,
    /// By agent and the key of the subject.
    superseded: Table<(AgentId, String), Proto<VolumeCopy>>,
    /// The authoritative copy of each subject that has snapshots, and of each home that is lost. The row outlasts the agent.
    snapshotted: Table<String, Proto<VolumeCopy>>,
}

impl Default for Transfers {
    fn default() -> Transfers {
        Transfers {
            active: Table::new(section(32)),
            ended: Table::new(section(33)),
            superseded: Table::new(section(34)),
            snapshotted: Table::new(section(35)),
        }
    }
}

tables!(Transfers: active = 32, ended = 33, superseded = 34, snapshotted = 35);

impl Transfers {
    /// The transfers that have not ended, oldest first.
    pub fn active(&self) -> impl Iterator<Item = &Transfer> {
        self.active.iter().map(|(_, row)| &row.0)
    }

    /// The most recent ended transfers, and then the active ones.
    pub fn all(&self) -> impl Iterator<Item = &Transfer> {
        self.ended
            .iter()
            .map(|(_, row)| &row.0)
            .chain(self.active())
    }

    /// One transfer, active or ended.
    pub fn get(&self, id: u64) -> Option<&Transfer> {
        Some(&self.active.get(&id).or_else(|| self.ended.get(&id))?.0)
    }

    /// The newest transfer of a subject.
    pub fn latest(&self, subject: &Subject) -> Option<&Transfer> {
        let key = subject.key();
        self.all().filter(|it| it.subjects.contains(&key)).last()
    }

    /// The active transfer of a subject.
    pub fn running(&self, subject: &Subject) -> Option<&Transfer> {
        self.active()
            .find(|it| it.subjects().any(|own| own == *subject))
    }

    /// The subjects whose agent is gone, and which wait for a restore.
    pub fn lost(&self) -> impl Iterator<Item = Subject> {
        let lost = self.snapshotted.iter().filter(|(_, row)| row.0.is_lost);
        lost.map(|(key, _)| Subject::parse(key))
    }

    /// The copies that have yet to go to a trash, each with its agent and the key of its subject.
    pub fn superseded(&self) -> impl Iterator<Item = (AgentId, &str, &VolumeCopy)> {
        self.superseded
            .iter()
            .map(|((agent, key), row)| (*agent, key.as_str(), &row.0))
    }

    /// Whether there is no active transfer and no superseded copy.
    pub fn is_idle(&self) -> bool {
        self.active.is_empty() && self.superseded.is_empty()
    }

    /// Whether a subject has a recorded snapshot.
    pub fn has_snapshots(&self, subject: &Subject) -> bool {
        self.snapshotted.contains(&subject.key())
    }

    /// The last transfer of a subject and the copy on its source, if it is a completed move and that copy still exists.
    pub fn reversible_move(&self, subject: &Subject) -> Option<(&Transfer, &VolumeCopy)> {
        let last = (!self.superseded.is_empty()).then(|| self.latest(subject))??;
        let Proto(copy) = self.superseded.get(&(last.from(), subject.key()))?;
        (last.phase() == Phase::Done && last.snapshot.is_none() && !copy.has_diverged)
            .then_some((last, copy))
    }

    fn mark_diverged(&mut self, agent: AgentId, subject: &Subject) {
        self.superseded
            .update(&(agent, subject.key()), |row| row.0.has_diverged = true);
    }

    /// Whether no instance may start in a home.
    pub(crate) fn locks(&self, home: InstanceId) -> bool {
        self.running(&Subject::Home(home))
            .is_some_and(Transfer::locks)
    }

    /// Whether a home outlasts its agent.
    pub(crate) fn can_restore(&self, home: InstanceId) -> bool {
        self.snapshotted.contains(&Subject::Home(home).key())
    }

    /// Forgets that a removed subject has snapshots.
    pub(super) fn forget(&mut self, subject: &Subject) {
        self.snapshotted.remove(&subject.key());
    }
}
