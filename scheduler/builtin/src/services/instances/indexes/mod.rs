//! Instance indexes: the identity that an instance passes on to its replacement.
//!
//! A service has a set of *active* indexes, one per desired instance. Every instance and every home (a reservation with
//! volumes) belongs to one index. Format level 1 has no indexes.

mod outcomes;
pub(crate) mod partial;

use std::collections::BTreeSet;

use shoal_api::{FormatLevel, InstanceId, Timestamp};
use shoal_ledger::{Proto, Sorted, Table};

use crate::services::compat::level3;
use crate::services::row::{AgentRef, ids_of};
use crate::services::snapshot::tables;
use crate::services::{Fate, InstanceRow, Services, section};
use outcomes::OutcomeRow;
use partial::RangeRow;

/// The index of an instance, and whether the instance is moving to another agent.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct IdentityRow {
    #[prost(uint32, tag = "1")]
    pub(crate) index: u32,
    #[prost(bool, tag = "2")]
    pub(crate) is_migrating: bool,
    /// Where the replacement must run. If absent, any other agent will do.
    #[prost(message, optional, tag = "3")]
    pub(crate) destination: Option<AgentRef>,
}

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

/// The side tables of the services module that hold indexes.
#[derive(Clone, Debug)]
pub(crate) struct IndexTables {
    pub(crate) identities: Table<InstanceId, Proto<IdentityRow>>,
    /// Includes every identity with a destination. It is derived, and neither hashed nor stored.
    pub(crate) moving: Sorted<InstanceId, ()>,
    /// Keyed by service number and index.
    pub(crate) active: Table<(u64, u32), Proto<IndexRow>>,
    /// Keyed by service number.
    pub(crate) ranges: Table<u64, Proto<RangeRow>>,
    /// Keyed by service number and index. Empty below format level 4.
    pub(crate) outcomes: Table<(u64, u32), Proto<OutcomeRow>>,
}

impl Default for IndexTables {
    fn default() -> IndexTables {
        IndexTables {
            identities: Table::new(section(14)),
            moving: Sorted::new(),
            active: Table::new(section(15)),

            ranges: Table::new(section(17)),
            outcomes: Table::new(section(72)),
        }
    }
}

tables!(IndexTables: identities = 14, active = 15, ranges = 17, outcomes = 72);

impl IndexTables {
    /// Derives `moving` after the tables were read from a snapshot.
    pub(crate) fn rebuild_moving(&mut self) {
        let all = self.identities.iter();
        let moving = all.filter(|(_, row)| row.0.destination.is_some());
        self.moving = moving.map(|(id, _)| (*id, ())).collect();
    }
}

impl Services {
    /// The index of an instance. `None` at format level 1.
    pub fn index_of(&self, instance: InstanceId) -> Option<u32> {
        let row = self.indexes.identities.get(&instance);
        row.map(|row| row.0.index)
    }

    /// The active indexes of a service, in ascending order.
    pub fn indexes_of(&self, service: u64) -> impl Iterator<Item = u32> {
        self.index_rows(service).map(|(index, _)| index)
    }

    pub(crate) fn index_rows(&self, service: u64) -> impl Iterator<Item = (u32, IndexRow)> {
        let keys = (service, 0)..=(service, u32::MAX);
        let rows = self.indexes.active.range(keys);
        rows.map(|((_, index), row)| (*index, row.0))
    }

    /// The instances of a service, oldest first, each with its identity if it has one.
    pub(crate) fn identified(
        &self,
        service: u64,
    ) -> impl Iterator<Item = (InstanceId, &InstanceRow, Option<IdentityRow>)> {
        let mut identities = self.indexes.identities.range(ids_of(service)).peekable();
        self.instances_of(service).map(move |(id, row)| {
            let identity = identities.next_if(|(own, _)| **own == id);
            (id, row, identity.map(|(_, identity)| identity.0))
        })
    }

    /// Gives an index to an existing instance and its home, and makes that index active.
    pub fn claim_index(&mut self, instance: InstanceId, index: u32) {
        if !self.instances.contains(&instance) {
            return;
        }
        self.set_index(instance, index);
        if let Some(home) = self.volumes.home_of(instance) {
            self.volumes.set_home_index(home, index);
        }
        if self.definitions.has_number(&instance.service) {
            self.activate(instance.service, index);
        }
    }

    pub(crate) fn set_index(&mut self, instance: InstanceId, index: u32) {
        let row = IdentityRow {
            index,
            ..IdentityRow::default()
        };
        self.indexes.identities.insert(instance, Proto(row));
    }

    pub(crate) fn activate(&mut self, service: u64, index: u32) {
        if !self.indexes.active.contains(&(service, index)) {
            let row = Proto(IndexRow::default());
            self.indexes.active.insert((service, index), row);
        }
    }

    /// Deactivates indexes in a scale-down. Their homes stay.
    pub(crate) fn release(&mut self, service: u64, indexes: &BTreeSet<u32>, now: Timestamp) {
        for index in indexes {
            let (key, outcomes) = ((service, *index), &mut self.indexes.outcomes);
            if outcomes.get(&key).is_some_and(|it| !it.0.is_finished) {
                outcomes.remove(&key);
            }
            self.indexes.active.remove(&key);
        }
        self.volumes.mark_released(service, indexes, now);
    }

    /// The next `count` indexes for a scale-up: those with volumes, the most recently used first, and then the
    /// lowest others.
    pub(crate) fn free_indexes(&self, service: u64, count: usize) -> Vec<u32> {
        let mut taken: BTreeSet<u32> = self.indexes_of(service).collect();
        let all = self.volumes.reusable_indexes(service).chain(0..=u32::MAX);
        let free = all.filter(|index| taken.insert(*index));
        free.take(count).collect()
    }

    /// Forgets the indexes of a service that is removed. Its instances and homes keep theirs until they are gone.
    pub(crate) fn remove_indexes(&mut self, service: u64) {
        let keys = (service, 0)..(service + 1, 0);
        self.indexes.active.remove_range(&keys);
        self.indexes.outcomes.remove_range(&keys);
        self.indexes.ranges.remove(&service);
        self.steady.remove(&service);
        self.volumes.remove_service(service);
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
            if self.identified(service).any(|it| it.2.is_some())
                || self.homes_of(service).next().is_some()
            {
                continue;
            }
            let staying = self
                .instances_of(service)
                .filter(|(_, row)| row.placed().is_none_or(|it| it.fate == Fate::Stays));
            for (id, index) in Vec::from_iter(staying.map(|(id, _)| id).zip(0..)) {
                self.claim_index(id, index);
            }
        }
    }

    /// Gives an index to those instances and homes of a service that have none.
    pub(crate) fn assign_missing_indexes(&mut self, service: u64) {
        if self.volumes.has_unindexed_homes() {
            self.assign_home_indexes(service);
        }
        if self.instances.len() != self.indexes.identities.len() {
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
        let taken: BTreeSet<u32> = known.chain(self.indexes_of(service)).collect();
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
        for (id, row, identity) in self.identified(service) {
            let generation = usize::from(Some(row.configured) == newest);
            let stays = row.placed().is_none_or(|one| one.fate == Fate::Stays);
            match identity {
                Some(identity) if stays => drop(taken[generation].insert(identity.index)),
                Some(_) => {}
                None => missing.push((!stays, row.placed().is_none(), id, generation)),
            }
        }
        missing.sort_unstable();
        let active: Vec<u32> = self.indexes_of(service).collect();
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
                true => self.set_index(id, index.unwrap_or_default()),
                false => self.claim_index(id, index.unwrap_or_default()),
            }
        }
    }

    /// Describes the first row of these tables whose owner is gone.
    pub(crate) fn stray_index_row(&self) -> Option<String> {
        let tables = &self.indexes;
        let instances = tables.identities.iter().map(|(id, _)| id);
        let instances = instances.filter(|id| !self.instances.contains(id));

        let services = tables.active.iter().map(|((service, _), _)| service);
        let services = services.chain(tables.ranges.iter().map(|(service, _)| service));
        let services = services.chain(tables.outcomes.iter().map(|((service, _), _)| service));
        let services = services.chain(self.steady.iter().map(|(service, _)| service));
        let services = services.chain(self.volumes.services_with_layers());
        let services = services.filter(|service| !self.definitions.has_number(service));
        let ids = instances.map(|id| format!("{id:?}"));
        ids.chain(services.map(u64::to_string)).next()
    }
}
