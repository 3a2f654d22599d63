//! The leases of services that fail over without a site. `docs/internals/leases.md` explains why they never overlap.

use std::time::Duration;

use shoal_api::{AgentId, Epoch, TaskKey, TaskSpec};
use shoal_builtin::services::ServiceRow;
use shoal_builtin::services::transfers::Subject;

use crate::ledger::state::State;

impl State {
    /// Whether a session may extend the lease of a task. Call it after a linearizable read.
    pub(crate) fn grants_lease(&self, (agent, epoch): (AgentId, Epoch), task: &TaskKey) -> bool {
        let is_open =
            (self.offers.agent(agent)).is_some_and(|it| it.is_connected() && it.epoch == epoch);
        let row = self
            .offers
            .task(task)
            .filter(|it| it.holds() && it.assignment.agent == agent);
        let has_current_copies = |spec: &TaskSpec| {
            spec.named_volumes().iter().all(|mount| {
                let volume = self.services.volumes.named.get(&mount.name);
                volume.is_none_or(|it| (it.agent, it.created) == (agent, mount.created))
            })
        };
        // During the hold, a restored ledger may name a superseded copy.
        is_open
            && self.services.hold().is_none()
            && row.is_some_and(|it| has_current_copies(&it.assignment.spec))
    }

    /// The services that use a subject, or a volume that moves with it.
    pub fn group_users(&self, subject: &Subject) -> Vec<&ServiceRow> {
        let numbers = self.services.services_using(self.moves_with(subject));
        Vec::from_iter(
            numbers
                .into_iter()
                .filter_map(|it| self.services.numbered(it)),
        )
    }

    /// The tasks that may have a process on the current copies of a subject's group.
    pub fn group_tasks(&self, subject: &Subject) -> Vec<&TaskSpec> {
        let Some(agent) = self.services.volumes.agent_of(subject) else {
            return Vec::new();
        };
        let group = self.moves_with(subject);
        let volumes = Vec::from_iter(
            group
                .iter()
                .flat_map(|it| self.services.volumes_of(it, &self.fleet())),
        );
        let keys = self
            .holders(agent, &volumes)
            .into_iter()
            .filter(|it| !it.task.is_executor());
        Vec::from_iter(keys.filter_map(|it| Some(&*self.offers.task(&it)?.assignment.spec)))
    }

    /// The longest lease that masters may have granted for a subject's group.
    pub fn longest_lease(&self, subject: &Subject) -> Option<Duration> {
        let specs = self
            .group_users(subject)
            .into_iter()
            .flat_map(|it| [&it.spec, &it.goal.spec]);
        let running = self
            .group_tasks(subject)
            .into_iter()
            .map(|it| it.supervision().lease);
        specs
            .map(|it| it.supervision().lease)
            .chain(running)
            .max()?
    }
}
