//! The table of homes. A *home* is the reservation and the sized volumes of one instance index on one agent.

use serde::{Deserialize, Serialize};
use shoal_api::{AgentId, InstanceId};
use shoal_ledger::{Row, Snapshot, SnapshotError, StateHash, Table, Writer};

use crate::services::{VERSION, section};

/// One home. Its key is the id of its first instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeRow {
    /// The agent with the authoritative copy.
    pub agent: AgentId,
    /// The instance that uses it.
    pub tenant: Option<InstanceId>,
    /// Whether it is removed, with its data, once no instance uses it.
    pub doomed: bool,
}

impl Row for HomeRow {}

#[derive(Clone, Debug)]
pub(in crate::services) struct Homes {
    rows: Table<InstanceId, HomeRow>,
}

impl Default for Homes {
    fn default() -> Homes {
        Homes {
            rows: Table::new(section(13)),
        }
    }
}

impl Homes {
    pub fn get(&self, home: &InstanceId) -> Option<&HomeRow> {
        self.rows.get(home)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&InstanceId, &HomeRow)> {
        self.rows.iter()
    }

    pub fn of_service(&self, service: u64) -> impl Iterator<Item = (InstanceId, &HomeRow)> {
        let id = |number| InstanceId { service, number };
        self.rows
            .range(id(0)..=id(u64::MAX))
            .map(|(id, row)| (*id, row))
    }

    pub fn count(&self) -> usize {
        self.rows.len()
    }

    pub fn insert(&mut self, home: InstanceId, row: HomeRow) {
        self.rows.insert(home, row);
    }

    /// Marks a home for removal.
    pub fn retire(&mut self, home: InstanceId) {
        self.rows.update(&home, |row| row.doomed = true);
    }

    /// Makes the copy on another agent the authoritative one.
    pub fn relocate(&mut self, home: InstanceId, agent: AgentId) {
        self.rows.update(&home, |row| row.agent = agent);
    }

    /// Records that the instance in a home has ended.
    pub fn vacate(&mut self, home: InstanceId) -> Option<HomeRow> {
        self.rows.update(&home, |row| {
            row.tenant = None;
            *row
        })
    }

    pub(super) fn remove(&mut self, home: InstanceId) {
        self.rows.remove(&home);
    }

    pub(super) fn hash(&self) -> StateHash {
        self.rows.hash()
    }

    pub fn write(&self, writer: &mut Writer) {
        self.rows.write(VERSION, writer);
    }

    pub(super) fn read(snapshot: &mut Snapshot) -> Result<Homes, SnapshotError> {
        Ok(Homes {
            rows: Table::read(section(13), VERSION, snapshot)?,
        })
    }
}
