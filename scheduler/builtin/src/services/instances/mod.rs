//! The actual state: instances, their indexes, and the status updates that change them.

pub(super) mod containers;
pub(super) mod dependents;
pub(super) mod failures;
mod health;
pub(super) mod indexes;
pub(super) mod migrate;
pub(super) mod status;
pub(super) mod table;
pub(super) mod unreachable;

use shoal_api::service::Unreachable;
use shoal_api::{InstanceId, Instant, ServiceSpec};

use super::{Consequence, Placed, Services};

impl Services {
    /// Kills the tasks of a placed instance, or removes a pending one.
    pub(super) fn stop(&mut self, id: InstanceId, out: &mut Vec<Consequence>) {
        let Some(row) = self.instances.get(&id) else {
            return;
        };
        let Some(placed) = row.placed() else {
            self.instances.remove(id);
            return;
        };
        let grace = self.definition_of(id).and_then(|spec| spec.task.kill_grace);
        let found = self.service_of(id);
        let tasks = found.map(|(service, _)| placed.tasks(id, service));
        let is_first = self.instances.mark_stopping(id);
        if let Some(tasks) = tasks.filter(|_| is_first) {
            let kills = tasks.into_iter();
            out.extend(kills.map(|task| Consequence::Kill(task, grace)));
        }
    }

    /// Kills and removes an instance without waiting for its terminal status.
    pub(super) fn expunge(&mut self, id: InstanceId, out: &mut Vec<Consequence>) {
        self.stop(id, out);
        self.instances.remove(id);
        self.volumes.vacate(id, out);
    }
}

/// Whether an instance has been unreachable for longer than `inactiveAfterSeconds`.
pub(super) fn is_inactive(placed: &Placed, spec: &ServiceSpec, now: Instant) -> bool {
    match (placed.lost, spec.unreachable) {
        (Some(since), Unreachable::Replace { inactive, .. }) => since + inactive <= now,
        (Some(_), Unreachable::Wait) | (None, _) => false,
    }
}
