//! The instances of all services, and the queue of those that are pending.

use std::iter::successors;
use std::ops::RangeBounds;

use shoal_api::{AgentId, InstanceId, ServiceId};
use shoal_ledger::{Proto, Sorted, Table};

use crate::limits::BALANCE_WAIT;
use crate::services::compat::level1;
use crate::services::row::{AgentRef, ids_of};
use crate::services::snapshot::tables;
use crate::services::{
    Consequence, Context, Fate, HealthRow, InstanceRow, Mark, Moment, Move, Placed, ServiceRow,
    Stage, section,
};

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

/// All instances, including those of removed services.
///
/// # Invariants
/// - an instance is in `queue` exactly if it is pending;
/// - a placed instance never becomes pending again;
/// - only existing instances have a health history or an identity.
#[derive(Clone, Debug)]
pub struct Instances {
    rows: Table<InstanceId, InstanceRow>,
    queue: Table<InstanceId, Mark>,
    health: Table<InstanceId, HealthRow>,
    /// Empty at format level 1.
    identities: Table<InstanceId, Proto<IdentityRow>>,
    /// Includes every identity with a destination. It is derived, and neither hashed nor stored.
    moving: Sorted<InstanceId, ()>,
}

impl Default for Instances {
    fn default() -> Instances {
        Instances {
            rows: Table::new(section(3)),
            queue: Table::new(section(4)),
            health: Table::new(section(12)),
            identities: Table::new(section(14)),
            moving: Sorted::new(),
        }
    }
}

tables!(Instances: rows = 3, queue = 4, health = 12, identities = 14);

impl Instances {
    pub(crate) fn get(&self, id: &InstanceId) -> Option<&InstanceRow> {
        self.rows.get(id)
    }

    pub(crate) fn placed(&self, id: InstanceId) -> Option<&Placed> {
        self.rows.get(&id)?.placed()
    }

    pub(crate) fn contains(&self, id: &InstanceId) -> bool {
        self.rows.contains(id)
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&InstanceId, &InstanceRow)> {
        self.rows.iter()
    }

    pub(crate) fn is_pending(&self, id: &InstanceId) -> bool {
        self.queue.contains(id)
    }

    pub(crate) fn pending(
        &self,
        ids: impl RangeBounds<InstanceId>,
    ) -> impl Iterator<Item = InstanceId> {
        self.queue.range(ids).map(|(id, _)| *id)
    }

    /// The numbers of the services with pending instances. It costs one lookup per service.
    pub(crate) fn pending_services(&self) -> impl Iterator<Item = u64> {
        let first = |service| self.pending(InstanceId { service, number: 0 }..).next();
        successors(first(0), move |id| first(id.service + 1)).map(|id| id.service)
    }

    /// The placed instances that have the configuration of a service's goal.
    pub(crate) fn placed_of_goal(&self, row: &ServiceRow) -> impl Iterator<Item = &Placed> {
        let all = self.of_service(row.number);
        all.filter_map(|(_, it)| it.placed().filter(|_| it.configured == row.goal.configured))
    }

    pub(super) fn has_unindexed(&self) -> bool {
        self.rows.len() != self.identities.len()
    }

    /// Adds an instance, and queues it if it is pending.
    pub(crate) fn insert(&mut self, id: InstanceId, row: InstanceRow) {
        if row.is_pending() {
            self.queue.insert(id, Mark);
        }
        self.rows.insert(id, row);
    }

    /// Gives a pending instance its task.
    pub(crate) fn place(&mut self, id: InstanceId, placed: Placed) {
        let was = self.queue.remove(&id);
        assert!(was.is_some(), "instance {id:?} is placed without waiting");
        let stage = Stage::Placed(Box::new(placed));
        self.rows.update(&id, |row| row.stage = stage);
    }

    /// Changes a placed instance. `None` if it is pending or unknown.
    pub(crate) fn update_placed<R>(
        &mut self,
        id: InstanceId,
        change: impl FnOnce(&mut Placed) -> R,
    ) -> Option<R> {
        self.rows.update(&id, |row| match &mut row.stage {
            Stage::Placed(placed) => Some(change(placed)),
            Stage::Waiting { .. } => None,
        })?
    }

    /// Returns false if the instance is not placed, or is already stopping.
    pub(super) fn mark_stopping(&mut self, id: InstanceId) -> bool {
        self.update_placed(id, |it| std::mem::replace(&mut it.fate, Fate::Ends))
            == Some(Fate::Stays)
    }

    pub(super) fn set_health(&mut self, id: InstanceId, row: HealthRow) {
        debug_assert!(self.placed(id).is_some(), "{id:?} has no task");
        self.health.insert(id, row);
    }

    pub(crate) fn of_service(
        &self,
        service: u64,
    ) -> impl Iterator<Item = (InstanceId, &InstanceRow)> {
        let rows = self.rows.range(ids_of(service));
        rows.map(|(id, row)| (*id, row))
    }

    pub(crate) fn index_of(&self, instance: InstanceId) -> Option<u32> {
        let row = self.identities.get(&instance);
        row.map(|row| row.0.index)
    }

    /// The instances of a service, oldest first, each with its identity if it has one.
    pub(crate) fn identified(
        &self,
        service: u64,
    ) -> impl Iterator<Item = (InstanceId, &InstanceRow, Option<IdentityRow>)> {
        let mut identities = self.identities.range(ids_of(service)).peekable();
        self.of_service(service).map(move |(id, row)| {
            let identity = identities.next_if(|(own, _)| **own == id);
            (id, row, identity.map(|(_, identity)| identity.0))
        })
    }

    /// The number of pending instances.
    pub fn pending_count(&self) -> usize {
        self.queue.len()
    }

    /// The health check history of an instance. `None` until a result counts.
    pub fn health(&self, id: InstanceId) -> Option<&HealthRow> {
        self.health.get(&id)
    }

    pub(crate) fn set_index(&mut self, instance: InstanceId, index: u32) {
        debug_assert!(self.contains(&instance), "{instance:?} does not exist");
        let row = IdentityRow {
            index,
            ..IdentityRow::default()
        };
        self.identities.insert(instance, Proto(row));
    }

    /// Removes the rows of an instance.
    pub(crate) fn remove(&mut self, id: InstanceId) {
        self.queue.remove(&id);
        self.rows.remove(&id);
        self.health.remove(&id);
        self.identities.remove(&id);
        self.moving.remove(&id);
    }

    /// Marks an instance that ended between the backup and the restore, so that its end does not count as a failure.
    pub fn excuse(&mut self, id: InstanceId) {
        self.mark_stopping(id);
    }

    /// Stops the instances of a service that has no row.
    pub(crate) fn stop_removed(
        &mut self,
        path: &ServiceId,
        number: u64,
        out: &mut Vec<Consequence>,
    ) {
        for id in Vec::from_iter(self.of_service(number).map(|(id, _)| id)) {
            let placed = self.placed(id);
            let tasks = placed.into_iter().flat_map(|placed| placed.tasks(id, path));
            out.extend(tasks.map(|task| Consequence::Kill(task, None)));
            self.mark_stopping(id);
        }
    }

    /// Whether all instances of a removed service have stopped. From level 2, unreachable ones are not awaited.
    pub(crate) fn is_stopped(&self, service: u64, now: Moment) -> bool {
        let is_lost = |row: &InstanceRow| row.placed().is_some_and(|placed| placed.lost.is_some());
        let mut all = self.of_service(service);
        all.all(|(_, row)| is_lost(row) && !level1::counts_instances(now.level))
    }

    /// Whether pending instances still wait for a better offer than those at hand.
    pub(crate) fn waits_for_balance(&self, row: &ServiceRow, now: Context<'_>) -> bool {
        let all = self.of_service(row.number);
        let since = all.filter_map(|(_, one)| one.waits_since()).min();
        !since.is_some_and(|it| crate::has_elapsed(it, BALANCE_WAIT, now.wall))
    }

    /// Removes the mark. Reconcile the service afterwards, which stops the surplus instance of that index.
    pub fn cancel_migration(&mut self, instance: InstanceId) {
        self.set_migration(instance, false, None);
    }

    pub(crate) fn set_migration(
        &mut self,
        id: InstanceId,
        is_migrating: bool,
        to: Option<AgentId>,
    ) -> bool {
        let updated = self.identities.update(&id, |row| {
            row.0.is_migrating = is_migrating;
            row.0.destination = to.map(Into::into);
        });
        match updated.and(to) {
            Some(_) => self.moving.insert(id, ()),
            None => self.moving.remove(&id),
        };
        updated.is_some()
    }

    /// Whether an instance is marked for migration.
    pub fn is_migrating(&self, instance: InstanceId) -> bool {
        let row = self.identities.get(&instance);
        row.is_some_and(|row| row.0.is_migrating)
    }

    /// The agent that an instance migrates to, if its migration names one.
    pub fn migration_target(&self, instance: InstanceId) -> Option<AgentId> {
        Some(self.identities.get(&instance)?.0.destination?.into())
    }

    /// The migrations that name an agent, as long as the old instance is not stopping.
    pub fn moves(&self) -> impl Iterator<Item = Move> {
        self.moving.iter().filter_map(|(id, ())| {
            let (instance, to) = (*id, self.migration_target(*id)?);
            let placed = self.placed(instance)?;
            (placed.fate == Fate::Stays).then_some(Move { instance, to })
        })
    }

    /// The pending or running instance that takes over the index of `instance`.
    pub fn replacement_of(&self, instance: InstanceId) -> Option<InstanceId> {
        let index = self.index_of(instance)?;
        let mut all = self.identified(instance.service);
        let found = all.find(|(id, row, identity)| {
            *id > instance
                && row.stays()
                && identity.is_some_and(|own| own.index == index && !own.is_migrating)
        });
        found.map(|(id, ..)| id)
    }

    /// Derives `moving` after the tables were read from a snapshot.
    pub(crate) fn rebuild_moving(&mut self) {
        let all = self.identities.iter();
        let moving = all.filter(|(_, row)| row.0.destination.is_some());
        self.moving = moving.map(|(id, _)| (*id, ())).collect();
    }

    /// The first invariant that does not hold, and what breaks it.
    pub(crate) fn violation(&self) -> Option<(&'static str, String)> {
        let is_pending = |id| self.get(id).is_some_and(|row| row.is_pending());
        let mut all = (self.rows.iter().map(|it| it.0)).chain(self.queue.iter().map(|it| it.0));
        if let Some(id) = all.find(|id| is_pending(id) != self.queue.contains(id)) {
            return Some(("waiting instances are queued", format!("{id:?}")));
        }
        if let Some((id, _)) = self.health.iter().find(|(id, _)| !self.contains(id)) {
            return Some(("health is of instances", format!("{id:?}")));
        }
        let (id, _) = self.identities.iter().find(|(id, _)| !self.contains(id))?;
        Some(("index rows have owners", format!("{id:?}")))
    }

    /// The ids of a service's instances that pass a filter, for changing them afterwards.
    pub(crate) fn select(
        &self,
        service: u64,
        filter: impl Fn(&InstanceRow) -> bool,
    ) -> Vec<InstanceId> {
        let found = self.of_service(service).filter(|(_, row)| filter(row));
        found.map(|(id, _)| id).collect()
    }
}
