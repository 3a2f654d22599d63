//! Instance indexes: the identity that an instance passes on to its replacement.
//!
//! A service has a set of *active* indexes, one per desired instance. Every instance and every home (a reservation with
//! volumes) belongs to one index. Format level 1 has no indexes.

mod outcomes;
pub(crate) mod partial;

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, FormatLevel, InstanceId};
use shoal_ledger::{Proto, Table};

use crate::services::compat::level3;
use crate::services::row::AgentRef;
use crate::services::snapshot::tables;
use crate::services::{InstanceRow, Services, section};
use outcomes::OutcomeRow;
use partial::RangeRow;

/// Whether the instance of an index can be started or replaced. Only system services use more than `Ready`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Readiness {
    Ready = 0,
    /// The agent lacks the resources for the newest definition.
    NoRoom = 1,
    /// The agent takes no new tasks, or matches only the definition that is being replaced.
    Frozen = 2,
}

/// An active index.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct IndexRow {
    /// The agent that this index of a system service belongs to.
    #[prost(message, optional, tag = "1")]
    pub(crate) agent: Option<AgentRef>,
    #[prost(enumeration = "Readiness", tag = "2")]
    pub(crate) readiness: i32,
}

/// The active indexes of each service, their outcomes, and the ranges of partial updates.
///
/// # Invariants
/// - every row belongs to an existing service;
/// - the spans of a range are sorted and disjoint.
#[derive(Clone, Debug)]
pub struct Indexes {
    /// Keyed by service number and index.
    active: Table<(u64, u32), Proto<IndexRow>>,
    /// Keyed by service number.
    ranges: Table<u64, Proto<RangeRow>>,
    /// Keyed by service number and index. Empty below format level 4.
    outcomes: Table<(u64, u32), Proto<OutcomeRow>>,
}

impl Default for Indexes {
    fn default() -> Indexes {
        Indexes {
            active: Table::new(section(15)),
            ranges: Table::new(section(17)),
            outcomes: Table::new(section(72)),
        }
    }
}

tables!(Indexes: active = 15, ranges = 17, outcomes = 72);

impl Indexes {
    /// The active indexes of a service, in ascending order.
    pub fn active(&self, service: u64) -> impl Iterator<Item = u32> {
        self.rows(service).map(|(index, _)| index)
    }

    /// The agent of each active index. Only system services bind their indexes to agents.
    pub fn agents(&self, service: u64) -> impl Iterator<Item = Option<AgentId>> {
        let rows = self.rows(service);
        rows.map(|(_, row)| row.agent.map(AgentId::from))
    }

    pub(crate) fn rows(&self, service: u64) -> impl Iterator<Item = (u32, IndexRow)> {
        let keys = (service, 0)..=(service, u32::MAX);
        let rows = self.active.range(keys);
        rows.map(|((_, index), row)| (*index, row.0))
    }

    pub(crate) fn activate(&mut self, service: u64, index: u32) {
        if !self.active.contains(&(service, index)) {
            let row = Proto(IndexRow::default());
            self.active.insert((service, index), row);
        }
    }

    /// Deactivates indexes in a scale-down. Their homes stay.
    pub(crate) fn release(&mut self, service: u64, indexes: &BTreeSet<u32>) {
        for index in indexes {
            let (key, outcomes) = ((service, *index), &mut self.outcomes);
            if outcomes.get(&key).is_some_and(|it| !it.0.is_finished) {
                outcomes.remove(&key);
            }
            self.active.remove(&key);
        }
    }

    /// Forgets the indexes of a service that is removed. Its instances and homes keep theirs until they are gone.
    pub(crate) fn remove_service(&mut self, service: u64) {
        let keys = (service, 0)..(service + 1, 0);
        self.active.remove_range(&keys);
        self.outcomes.remove_range(&keys);
        self.ranges.remove(&service);
    }

    pub(crate) fn is_active(&self, service: u64, index: u32) -> bool {
        self.active.contains(&(service, index))
    }

    /// Makes `rows` the active indexes of a system service, and writes only those that differ.
    pub(crate) fn replace(&mut self, service: u64, rows: &BTreeMap<u32, IndexRow>) {
        let stored = BTreeMap::from_iter(self.rows(service));
        for index in stored.keys().filter(|key| !rows.contains_key(key)) {
            self.active.remove(&(service, *index));
        }
        for (index, row) in rows {
            if stored.get(index) != Some(row) {
                self.active.insert((service, *index), Proto(*row));
            }
        }
    }
}

impl Services {
    /// Gives an index to an existing instance and its home, and makes that index active.
    pub fn claim_index(&mut self, instance: InstanceId, index: u32) {
        if !self.instances.contains(&instance) {
            return;
        }
        self.instances.set_index(instance, index);
        if let Some(home) = self.volumes.home_of(instance) {
            self.volumes.set_home_index(home, index);
        }
        if self.definitions.has_number(&instance.service) {
            self.indexes.activate(instance.service, index);
        }
    }

    /// The next `count` indexes for a scale-up: those with volumes, the most recently used first, and then the
    /// lowest others.
    pub(crate) fn free_indexes(&self, service: u64, count: usize) -> Vec<u32> {
        let mut taken: BTreeSet<u32> = self.indexes.active(service).collect();
        let all = self.volumes.reusable_indexes(service).chain(0..=u32::MAX);
        let free = all.filter(|index| taken.insert(*index));
        free.take(count).collect()
    }

    /// Gives every instance and home an index. Called when the ledger leaves format level 1; restarts nothing.
    pub fn assign_all_indexes(&mut self, level: FormatLevel) {
        if !level3::pairs_system_instances(level) {
            self.assign_system_indexes();
        }
        let instances = self.instances.iter().map(|(id, _)| id.service);
        let homes = self.volumes.homes().map(|(id, _)| id.service);
        let services: BTreeSet<u64> = instances.chain(homes).collect();
        for service in services {
            self.assign_home_indexes(service);
            self.assign_instance_indexes(service);
        }
    }

    /// An index of a system service belongs to one agent, so instances must not share one, even during an update.
    fn assign_system_indexes(&mut self) {
        for service in Vec::from_iter(
            self.definitions
                .system_services()
                .map(|(service, _)| service),
        ) {
            if self.instances.identified(service).any(|it| it.2.is_some())
                || self.homes_of(service).next().is_some()
            {
                continue;
            }
            let staying = self.instances.select(service, InstanceRow::stays);
            for (id, index) in staying.into_iter().zip(0..) {
                self.claim_index(id, index);
            }
        }
    }

    /// Gives an index to those instances and homes of a service that have none.
    pub(crate) fn assign_missing_indexes(&mut self, service: u64) {
        if self.volumes.has_unindexed_homes() {
            self.assign_home_indexes(service);
        }
        if self.instances.has_unindexed() {
            self.assign_instance_indexes(service);
        }
    }

    /// Occupied homes get the lowest indexes.
    fn assign_home_indexes(&mut self, service: u64) {
        let homes = self.homes_of(service);
        let mut homes: Vec<_> = homes.map(|(home, row)| (row.tenant, home)).collect();
        homes.sort_by_key(|(tenant, home)| (tenant.is_none(), *home));
        let known = homes
            .iter()
            .filter_map(|(_, id)| self.volumes.index_of_home(*id));
        let taken: BTreeSet<u32> = known.chain(self.indexes.active(service)).collect();
        let mut free = (0..=u32::MAX).filter(|index| !taken.contains(index));
        for (tenant, home) in homes {
            if self.volumes.index_of_home(home).is_none() {
                let own = tenant.and_then(|tenant| self.index_of(tenant));
                let index = own.or_else(|| free.next()).unwrap_or_default();
                self.volumes.set_home_index(home, index);
            }
        }
    }

    /// Instances of the newest definition and outdated ones are numbered separately, so that in a running
    /// update each new instance shares its index with the one that it replaces.
    fn assign_instance_indexes(&mut self, service: u64) {
        let goal = self.numbered(service).map(|row| &row.goal);
        let newest = goal.map(|goal| goal.configured);
        let is_resident = goal.is_some_and(|goal| goal.spec.is_resident());
        let (mut taken, mut missing) = ([BTreeSet::new(), BTreeSet::new()], Vec::new());
        for (id, row, identity) in self.instances.identified(service) {
            let generation = usize::from(Some(row.configured) == newest);
            let stays = row.stays();
            match identity {
                Some(identity) if stays => drop(taken[generation].insert(identity.index)),
                Some(_) => {}
                None => missing.push((!stays, row.is_pending(), id, generation)),
            }
        }
        missing.sort_unstable();
        let active: Vec<u32> = self.indexes.active(service).collect();
        let mut free = taken.map(|mut taken| {
            let all = active.clone().into_iter().chain(0..=u32::MAX);
            all.filter(move |index| taken.insert(*index))
        });
        for (is_stopping, _, id, generation) in missing {
            let index = match self.volumes.home_of(id) {
                Some(home) => self.volumes.index_of_home(home),
                None if is_resident => self.free_indexes(service, 1).pop(),
                None => free[generation].next(),
            };
            match is_stopping {
                true => self.instances.set_index(id, index.unwrap_or_default()),
                false => self.claim_index(id, index.unwrap_or_default()),
            }
        }
    }

    /// Describes the first row of these tables whose owner is gone.
    pub(crate) fn stray_index_row(&self) -> Option<String> {
        let tables = &self.indexes;
        let services = tables.active.iter().map(|((service, _), _)| service);
        let services = services.chain(tables.ranges.iter().map(|(service, _)| service));
        let services = services.chain(tables.outcomes.iter().map(|((service, _), _)| service));
        let services = services.chain(self.steady.iter().map(|(service, _)| service));
        let services = services.chain(self.volumes.services_with_layers());
        let mut stray = services.filter(|it| !self.definitions.has_number(it));
        stray.next().map(u64::to_string)
    }
}
