//! Marks instances for migration. Reconciliation treats a marked instance as outdated: it starts a replacement with the
//! same index on another agent, and stops the marked instance once the replacement is serving.

use std::sync::Arc;

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, FormatLevel, InstanceId};

use crate::services::compat::level3;
use crate::services::{Consequence, Fate, InstanceEventKind, MigrationEvent, Services};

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
        let placed = self.instances.placed(instance);
        let stays = placed.is_some_and(|placed| placed.fate == Fate::Stays);
        can_move && stays && self.instances.set_migration(instance, true, to)
    }

    /// The agent of another instance that serves the index of `instance` and is not migrating.
    pub fn serving_replacement(&self, instance: InstanceId) -> Option<AgentId> {
        let index = self.index_of(instance)?;
        let mut all = self.instances.identified(instance.service);
        all.find_map(|(id, row, identity)| {
            let is_same_index = identity.is_some_and(|it| it.index == index && !it.is_migrating);
            let placed = row.placed().filter(|it| it.serves())?;
            (id != instance && is_same_index).then_some(placed.agent)
        })
    }

    /// Turns a migration whose replacement is serving into a move to that agent, and returns whether it did.
    /// Cancelling it would stop one of the two at once, although the service's minimum may need both.
    pub fn continue_migration(&mut self, instance: InstanceId, level: FormatLevel) -> bool {
        if level3::cancels_served_migrations(level) || !self.instances.is_migrating(instance) {
            return false;
        }
        let to = self.serving_replacement(instance);
        to.is_some() && self.instances.set_migration(instance, true, to)
    }

    /// Emits an event about the migration of a placed instance.
    pub fn report_migration(
        &self,
        instance: InstanceId,
        event: MigrationEvent,
        message: &str,
        out: &mut Vec<Consequence>,
    ) {
        if let Some(placed) = self.instances.placed(instance) {
            let what = (InstanceEventKind::Migration(event), &Arc::from(message));
            self.emit(instance, placed, what, None, out);
        }
    }

    /// Records the new address of an instance's agent, and announces it to load balancers.
    pub fn set_host(&mut self, instance: InstanceId, host: &Arc<str>, out: &mut Vec<Consequence>) {
        let placed = self.instances.placed(instance);
        let Some(mut placed) = placed.filter(|placed| placed.host != *host).cloned() else {
            return;
        };
        placed.host = Arc::clone(host);
        let message = Arc::from("the address of its agent changed");
        let what = (InstanceEventKind::State(placed.state), &message);
        self.emit(instance, &placed, what, None, out);
        self.instances.update_placed(instance, |it| *it = placed);
    }
}
