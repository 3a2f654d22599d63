//! Marks instances for migration. Reconciliation treats a marked instance as outdated: it starts a replacement with the
//! same index on another agent, and stops the marked instance once the replacement is serving.

use std::sync::Arc;

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, InstanceId};

use crate::services::{Consequence, Fate, Heard, InstanceRow, MigrationEvent, Services, Stage};

/// The migration of an instance to a given agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub instance: InstanceId,
    /// The agent for its replacement.
    pub to: AgentId,
}

impl Services {
    /// Marks an instance for migration to `to`, or to any other agent. Returns false if it cannot move: it is not
    /// running anywhere, has persistent volumes or belongs to a system service. Reconcile its service afterwards.
    pub fn migrate(&mut self, instance: InstanceId, to: Option<AgentId>) -> bool {
        let spec = self.numbered(instance.service).map(|row| &row.goal.spec);
        let can_move =
            spec.is_some_and(|spec| !spec.has_volumes() && spec.kind != ServiceKind::Everywhere);
        let placed = self.instance(instance).and_then(InstanceRow::placed);
        let stays = placed.is_some_and(|placed| placed.fate == Fate::Stays);
        can_move && stays && self.set_migration(instance, true, to)
    }

    /// Removes the mark. Reconcile the service afterwards, which stops the surplus instance of that index.
    pub fn cancel_migration(&mut self, instance: InstanceId) {
        self.set_migration(instance, false, None);
    }

    fn set_migration(&mut self, id: InstanceId, is_migrating: bool, to: Option<AgentId>) -> bool {
        let updated = self.indexes.identities.update(&id, |row| {
            row.0.is_migrating = is_migrating;
            row.0.destination = to.map(Into::into);
        });
        match updated.and(to) {
            Some(_) => self.indexes.moving.insert(id, ()),
            None => self.indexes.moving.remove(&id),
        };
        updated.is_some()
    }

    /// Whether an instance is marked for migration.
    pub fn is_migrating(&self, instance: InstanceId) -> bool {
        let row = self.indexes.identities.get(&instance);
        row.is_some_and(|row| row.0.is_migrating)
    }

    /// The agent that an instance migrates to, if its migration names one.
    pub fn migration_target(&self, instance: InstanceId) -> Option<AgentId> {
        Some(
            self.indexes
                .identities
                .get(&instance)?
                .0
                .destination?
                .into(),
        )
    }

    /// The migrations that name an agent, as long as the old instance is not stopping.
    pub fn moves(&self) -> impl Iterator<Item = Move> {
        self.indexes.moving.iter().filter_map(|(id, ())| {
            let (instance, to) = (*id, self.migration_target(*id)?);
            let placed = self.instance(instance)?.placed()?;
            (placed.fate == Fate::Stays).then_some(Move { instance, to })
        })
    }

    /// Emits an event about the migration of a placed instance.
    pub fn report_migration(
        &self,
        instance: InstanceId,
        event: MigrationEvent,
        message: &str,
        out: &mut Vec<Consequence>,
    ) {
        if let Some(placed) = self.instance(instance).and_then(InstanceRow::placed) {
            let what = (Heard::Migration(event), &Arc::from(message));
            self.tell_of(instance, placed, what, None, out);
        }
    }

    /// The pending or running instance that takes over the index of `instance`.
    pub fn replacement_of(&self, instance: InstanceId) -> Option<InstanceId> {
        let index = self.index_of(instance)?;
        let mut all = self.identified(instance.service);
        let found = all.find(|(id, row, identity)| {
            *id > instance
                && row.placed().is_none_or(|placed| placed.fate == Fate::Stays)
                && identity.is_some_and(|own| own.index == index && !own.is_migrating)
        });
        found.map(|(id, ..)| id)
    }

    /// Records the new address of an instance's agent, and announces it to load balancers.
    pub fn set_host(&mut self, instance: InstanceId, host: &Arc<str>, out: &mut Vec<Consequence>) {
        let placed = self.instance(instance).and_then(InstanceRow::placed);
        let Some(mut placed) = placed.filter(|placed| placed.host != *host).cloned() else {
            return;
        };
        placed.host = Arc::clone(host);
        let message = Arc::from("the address of its agent changed");
        let what = (Heard::State(placed.state), &message);
        self.tell_of(instance, &placed, what, None, out);
        self.instances
            .update(&instance, |row| row.stage = Stage::Placed(Box::new(placed)));
    }
}
