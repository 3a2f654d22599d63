//! The table of homes. A *home* is the reservation and the sized volumes of one instance index on one agent.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::{AgentId, InstanceId};
use shoal_ledger::{Row, Table};

use super::reservations::has_data;
use crate::fleet::Fleet;
use crate::services::snapshot::tables;
use crate::services::{Claim, Consequence, Due, Moment, Services, section};

/// The delay before retrying to destroy volumes whose agent is unavailable. Source: ours.
const WIPE_AGAIN: Duration = Duration::from_secs(30);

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
pub(crate) struct Homes {
    rows: Table<InstanceId, HomeRow>,
}

impl Default for Homes {
    fn default() -> Homes {
        Homes {
            rows: Table::new(section(13)),
        }
    }
}

tables!(Homes: rows = 13);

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

    pub(crate) fn remove(&mut self, home: InstanceId) {
        self.rows.remove(&home);
    }
}

impl Services {
    pub fn homes_of(&self, service: u64) -> impl Iterator<Item = (InstanceId, &HomeRow)> {
        self.volumes.homes.of_service(service)
    }

    /// The homes without a tenant that are not marked for removal.
    pub(crate) fn vacant(&self, service: u64) -> impl Iterator<Item = (InstanceId, AgentId)> {
        let all = self.homes_of(service);
        let vacant = all.filter(|(_, row)| row.tenant.is_none() && !row.doomed);
        vacant.map(|(id, row)| (id, row.agent))
    }

    /// The indexes that must not get new volumes. Theirs are in use, or exist in a restored cluster, where a service
    /// may have taken over volumes that are too small for its definition.
    pub fn indexes_with_volumes(&self, service: u64, fleet: &dyn Fleet) -> BTreeSet<u32> {
        let exists = |home: InstanceId, agent: AgentId| {
            fleet
                .agent(agent)
                .is_none_or(|info| has_data(&info.resources, home))
        };
        let homes = self.homes_of(service).filter(|(home, row)| {
            !row.doomed
                && (row.tenant.is_some() || (self.was_restored() && exists(*home, row.agent)))
        });
        (homes.filter_map(|(home, _)| self.index_of_home(home))).collect()
    }

    /// Whether the home of a claim is new, or is vacant, unlocked and of the instance's index.
    pub(crate) fn can_move_in(&self, claim: &Claim) -> bool {
        let home = claim.home.and_then(|home| self.volumes.homes.get(&home));
        let index = claim.home.and_then(|home| self.index_of_home(home));
        let is_own = index.is_none() || index == self.index_of(claim.instance);
        let is_locked = claim
            .home
            .is_some_and(|home| self.volumes.transfers.locks(home));
        is_own && !is_locked && home.is_none_or(|row| row.tenant.is_none() && !row.doomed)
    }

    pub(crate) fn move_in(&mut self, claim: &Claim, agent: AgentId) {
        if let Some(home) = claim.home {
            let row = HomeRow {
                agent,
                tenant: Some(claim.instance),
                doomed: false,
            };
            self.volumes.homes.insert(home, row);
            if let Some(index) = self.index_of(claim.instance) {
                self.set_home_index(home, index);
            }
        }
    }

    /// Vacates the home of a removed instance, and destroys it if it is marked for removal.
    pub(crate) fn move_out(&mut self, instance: InstanceId, out: &mut Vec<Consequence>) {
        let Some(home) = self.home_of(instance) else {
            return;
        };
        let left = self.volumes.homes.vacate(home);
        let left = left.filter(|row| row.doomed);
        out.extend(left.map(|row| Consequence::Wipe(home, row.agent)));
    }

    /// The home that an instance occupies.
    pub fn home_of(&self, instance: InstanceId) -> Option<InstanceId> {
        let mut all = self.homes_of(instance.service);
        let own = all.find(|(_, row)| row.tenant == Some(instance));
        own.map(|(home, _)| home)
    }

    /// Marks the home of an instance for removal once the instance has stopped.
    pub(crate) fn doom_home_of(&mut self, instance: InstanceId) {
        if let Some(home) = self.home_of(instance) {
            self.volumes.homes.retire(home);
        }
    }

    /// Destroys all homes of a service, each as soon as it is vacant.
    pub(crate) fn doom_homes(&mut self, service: u64, out: &mut Vec<Consequence>) {
        let all: Vec<InstanceId> = self.homes_of(service).map(|(home, _)| home).collect();
        for home in all {
            self.volumes.homes.retire(home);
            self.wipe_home(home, out);
        }
    }

    /// Gives up the homes on a removed agent. Those with snapshots wait for a restore.
    pub fn lose_homes_on(&mut self, agent: AgentId, out: &mut Vec<Consequence>) {
        let there = self
            .volumes
            .homes
            .iter()
            .filter(|(_, row)| row.agent == agent);
        let there =
            there.filter(|(home, row)| row.doomed || !self.volumes.transfers.can_restore(**home));
        let there: Vec<InstanceId> = there.map(|(home, _)| *home).collect();
        for home in there {
            self.volumes.homes.retire(home);
            self.wipe_home(home, out);
        }
    }

    /// Requests the destruction of a home, if it is vacant and marked for removal.
    pub(crate) fn wipe_home(&mut self, home: InstanceId, out: &mut Vec<Consequence>) {
        let row = self.volumes.homes.get(&home);
        let empty = row.filter(|row| row.doomed && row.tenant.is_none());
        out.extend(empty.map(|row| Consequence::Wipe(home, row.agent)));
    }

    /// Marks for removal a home that was created, perhaps in part, for a launch that failed.
    pub fn abandoned(&mut self, home: InstanceId, agent: AgentId) {
        let row = HomeRow {
            agent,
            tenant: None,
            doomed: true,
        };
        self.volumes.homes.insert(home, row);
    }

    pub fn has_homes(&self) -> bool {
        self.volumes.homes.count() > 0
    }

    pub fn home(&self, home: InstanceId) -> Option<&HomeRow> {
        self.volumes.homes.get(&home)
    }

    /// Drops the rows of a home whose volumes and reservation are gone.
    pub fn wiped(&mut self, home: InstanceId) {
        self.volumes.forget_home(home);
        self.indexes.homes.remove(&home);
    }

    /// Schedules another attempt to destroy a home.
    pub fn wipe_later(&mut self, home: InstanceId, now: Moment) {
        self.remind(now.time + WIPE_AGAIN, Due::Home(home));
    }
}
