//! The lifecycle of homes. A *home* is the reservation and the sized volumes of one instance index on one agent.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, InstanceId, Timestamp};
use shoal_ledger::{Proto, Row};

use super::reservations::has_data;
use super::transfers::Subject;
use crate::fleet::Fleet;
use crate::services::compat::level5;
use crate::services::row::ids_of;
use crate::services::{Claim, Consequence, Context, Due, Moment, ServiceRow, Services, Volumes};

/// The delay before retrying to destroy volumes whose agent is unavailable. Source: ours.
const WIPE_RETRY: Duration = Duration::from_secs(30);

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

/// The index of a home.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct HomeIndexRow {
    #[prost(uint32, tag = "1")]
    index: u32,
    /// When a scale-down last released the index, in nanoseconds since 1970.
    #[prost(int64, tag = "2")]
    released: i64,
}

impl Volumes {
    /// The index that a home belongs to. `None` at format level 1.
    pub fn index_of_home(&self, home: InstanceId) -> Option<u32> {
        self.home_indexes.get(&home).map(|row| row.0.index)
    }

    pub(crate) fn set_home_index(&mut self, home: InstanceId, index: u32) {
        debug_assert!(self.home(home).is_some(), "{home:?} is no home");
        let row = HomeIndexRow { index, released: 0 };
        self.home_indexes.insert(home, Proto(row));
    }

    /// The agent of each index that has volumes. No other agent gets such an index, even while this one is away.
    pub(crate) fn volume_agents(&self, row: &ServiceRow) -> BTreeMap<u32, AgentId> {
        let homes = self.homes_of(row.number);
        let homes = homes.filter(|(_, home)| !home.doomed && row.goal.spec.is_resident());
        homes
            .filter_map(|(id, home)| Some((self.index_of_home(id)?, home.agent)))
            .collect()
    }

    pub(crate) fn homes_of(&self, service: u64) -> impl Iterator<Item = (InstanceId, &HomeRow)> {
        let rows = self.homes.range(ids_of(service));
        rows.map(|(id, row)| (*id, row))
    }

    pub fn home(&self, home: InstanceId) -> Option<&HomeRow> {
        self.homes.get(&home)
    }

    pub fn has_homes(&self) -> bool {
        !self.homes.is_empty()
    }

    /// The home that an instance occupies.
    pub fn home_of(&self, instance: InstanceId) -> Option<InstanceId> {
        let mut all = self.homes_of(instance.service);
        let own = all.find(|(_, row)| row.tenant == Some(instance));
        own.map(|(home, _)| home)
    }

    /// The homes without a tenant that are not marked for removal.
    pub(crate) fn vacant(&self, service: u64) -> impl Iterator<Item = (InstanceId, AgentId)> {
        let all = self.homes_of(service);
        let vacant = all.filter(|(_, row)| row.tenant.is_none() && !row.doomed);
        vacant.map(|(id, row)| (id, row.agent))
    }

    /// Whether the home of a claim is new, or is vacant, unlocked and of the instance's index.
    pub(crate) fn can_occupy(&self, claim: &Claim, index: Option<u32>) -> bool {
        let home = claim.home.and_then(|home| self.homes.get(&home));
        let owner = claim.home.and_then(|home| self.index_of_home(home));
        let is_own = owner.is_none() || owner == index;
        let is_locked = claim.home.is_some_and(|home| self.transfers.locks(home));
        is_own && !is_locked && home.is_none_or(|row| row.tenant.is_none() && !row.doomed)
    }

    pub(crate) fn occupy(&mut self, claim: &Claim, index: Option<u32>, agent: AgentId) {
        if let Some(home) = claim.home {
            let row = HomeRow {
                agent,
                tenant: Some(claim.instance),
                doomed: false,
            };
            self.homes.insert(home, row);
            if let Some(index) = index {
                self.set_home_index(home, index);
            }
        }
    }

    /// Vacates the home of a removed instance, and destroys it if it is marked for removal.
    pub(crate) fn vacate(&mut self, instance: InstanceId, out: &mut Vec<Consequence>) {
        let Some(home) = self.home_of(instance) else {
            return;
        };
        self.homes.update(&home, |row| row.tenant = None);
        self.wipe_home(home, out);
    }

    /// Marks the home of an instance for removal once the instance has stopped.
    pub(crate) fn retire_home_of(&mut self, instance: InstanceId) {
        if let Some(home) = self.home_of(instance) {
            self.retire(home);
        }
    }

    /// Destroys all homes of a service, each as soon as it is vacant.
    pub(crate) fn retire_homes(&mut self, service: u64, out: &mut Vec<Consequence>) {
        let all: Vec<InstanceId> = self.homes_of(service).map(|(home, _)| home).collect();
        for home in all {
            self.retire(home);
            self.wipe_home(home, out);
        }
    }

    /// Gives up the homes on a removed agent, apart from those that can wait for a restore.
    pub(crate) fn give_up_homes_on(&mut self, agent: AgentId, out: &mut Vec<Consequence>) {
        let on_agent = self.homes.iter().filter(|(_, row)| row.agent == agent);
        let on_agent =
            on_agent.filter(|(home, row)| row.doomed || !self.transfers.can_restore(**home));
        let on_agent: Vec<InstanceId> = on_agent.map(|(home, _)| *home).collect();
        for home in on_agent {
            self.retire(home);
            self.wipe_home(home, out);
        }
    }

    /// Requests the destruction of a home, if it is vacant and marked for removal.
    pub(crate) fn wipe_home(&self, home: InstanceId, out: &mut Vec<Consequence>) {
        let row = self.homes.get(&home);
        let empty = row.filter(|row| row.doomed && row.tenant.is_none());
        out.extend(empty.map(|row| Consequence::Wipe(home, row.agent)));
    }

    /// Marks for removal a home that was created, perhaps in part, for a launch that failed.
    pub fn abandon_home(&mut self, home: InstanceId, agent: AgentId) {
        let row = HomeRow {
            agent,
            tenant: None,
            doomed: true,
        };
        self.homes.insert(home, row);
    }

    /// Drops the rows of a home whose volumes and reservation are gone.
    pub fn remove_home(&mut self, home: InstanceId) {
        self.homes.remove(&home);
        self.clear_home_index(home);
        self.generations.remove(&Subject::Home(home).key());
        self.trash.unlabel(home);
        self.transfers.forget(&Subject::Home(home));
    }

    pub(crate) fn homes(&self) -> impl Iterator<Item = (&InstanceId, &HomeRow)> {
        self.homes.iter()
    }

    /// The homes of a service that are not marked for removal.
    pub(crate) fn live_homes(&self, service: u64) -> impl Iterator<Item = (InstanceId, &HomeRow)> {
        self.homes_of(service).filter(|(_, row)| !row.doomed)
    }

    /// Marks a home for removal.
    pub(crate) fn retire(&mut self, home: InstanceId) {
        self.homes.update(&home, |row| row.doomed = true);
    }

    /// Makes the copy on another agent the authoritative one.
    pub(crate) fn relocate(&mut self, home: InstanceId, agent: AgentId) {
        self.homes.update(&home, |row| row.agent = agent);
    }

    /// Records a home that an agent has reported, and that no instance uses.
    pub(crate) fn add_vacant(&mut self, home: InstanceId, agent: AgentId, index: u32) {
        let row = HomeRow {
            agent,
            tenant: None,
            doomed: false,
        };
        self.homes.insert(home, row);
        self.set_home_index(home, index);
    }

    /// Records an orphan as the tenant of a home. A mark for removal stays.
    pub(crate) fn adopt(&mut self, home: InstanceId, agent: AgentId, orphan: InstanceId) {
        let row = HomeRow {
            agent,
            tenant: Some(orphan),
            doomed: self.home(home).is_some_and(|row| row.doomed),
        };
        self.homes.insert(home, row);
    }

    pub(crate) fn has_unindexed_homes(&self) -> bool {
        self.homes.len() != self.home_indexes.len()
    }

    pub(crate) fn clear_home_index(&mut self, home: InstanceId) {
        self.home_indexes.remove(&home);
    }

    /// Records when a scale-down released the homes of these indexes.
    pub(crate) fn mark_released(&mut self, service: u64, indexes: &BTreeSet<u32>, now: Timestamp) {
        let homes = self.home_indexes.range(ids_of(service));
        let homes = homes.filter(|(_, row)| indexes.contains(&row.0.index));
        for home in Vec::from_iter(homes.map(|(home, _)| *home)) {
            let stamp = |row: &mut Proto<HomeIndexRow>| row.0.released = now.as_nanos();
            self.home_indexes.update(&home, stamp);
        }
    }

    /// The indexes of a service that have a home, the most recently released first.
    pub(crate) fn reusable_indexes(&self, service: u64) -> impl Iterator<Item = u32> {
        let homes = self.live_homes(service);
        let mut rows = Vec::from_iter(homes.filter_map(|(home, _)| self.home_indexes.get(&home)));
        rows.sort_by_key(|row| (Reverse(row.0.released), row.0.index));
        rows.into_iter().map(|row| row.0.index)
    }
}

impl Services {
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
                && (row.tenant.is_some()
                    || (self.recovery.was_restored() && exists(*home, row.agent)))
        });
        (homes.filter_map(|(home, _)| self.volumes.index_of_home(home))).collect()
    }

    /// Follows the removal of an agent. The instance of a lost home waits for a restore, or until an operator gives the
    /// data up. The homes of system services belong to their agent, and are dropped with it.
    pub fn lose_homes_on(&mut self, agent: AgentId, now: Context<'_>, out: &mut Vec<Consequence>) {
        let lost = self.volumes.homes().filter(|(home, row)| {
            row.agent == agent
                && !row.doomed
                && !level5::replaces_lost_volumes(now.level)
                && (self.volume_owner(home.service))
                    .is_some_and(|(_, it)| it.spec.kind != ServiceKind::Everywhere)
        });
        for home in Vec::from_iter(lost.map(|(home, _)| *home)) {
            self.note_snapshots(&Subject::Home(home), now.fleet);
        }
        self.volumes.give_up_homes_on(agent, out);
    }

    /// Schedules another attempt to destroy a home.
    pub fn wipe_later(&mut self, home: InstanceId, now: Moment) {
        self.timers.set(now.time + WIPE_RETRY, Due::Home(home));
    }
}
