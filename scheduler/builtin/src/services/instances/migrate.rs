//! Marks instances for migration. Reconciliation treats a marked instance as outdated: it starts a replacement with the
//! same index on another agent, and stops the marked instance once the replacement is serving.

use std::sync::Arc;

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, InstanceId};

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
