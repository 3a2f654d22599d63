//! Instances that are presumed unreachable during a mass outage, while the lease of their agent still runs.
//!
//! Only the services module learns of it. The rows of tasks do not change, so Mesos clients and other frameworks see nothing.

use std::collections::BTreeSet;

use shoal_api::{AgentId, Feature, InstanceId, TaskKey};
use shoal_offers::Presence;

use super::services_framework;
use crate::ledger::apply::Applier;
use crate::ledger::state::State;

impl State {
    /// The live tasks of services on an agent, each with its instance.
    pub(crate) fn instances_on(
        &self,
        agent: AgentId,
    ) -> impl Iterator<Item = (InstanceId, &TaskKey)> {
        let services = services_framework();
        let tasks = self.offers.tasks_of_agent(agent);
        let live = tasks.filter(move |it| it.key.framework == services && it.row.holds());
        live.filter_map(|it| Some((InstanceId::parse(it.key.task.as_str())?, it.key)))
    }
}

impl Applier<'_> {
    /// Reports instances as unreachable, unless their agents have reconnected since the leader chose them.
    pub(super) fn presume_unreachable(&mut self, instances: &[InstanceId]) {
        let (state, chosen) = (&*self.state, BTreeSet::from_iter(instances));
        let placed = (chosen.iter()).filter_map(|id| state.services.instance(**id)?.placed());
        let mut agents: BTreeSet<AgentId> = placed.map(|it| it.agent).collect();
        agents.retain(|agent| {
            let row = state.offers.agent(*agent);
            row.is_some_and(|it| matches!(it.presence, Presence::Disconnected { .. }))
        });
        let tasks = agents.into_iter().flat_map(|it| state.instances_on(it));
        for (_, key) in tasks.filter(|(id, _)| chosen.contains(id)) {
            (state.offers).presume_unreachable(key, self.header.wall, &mut self.applied.effects);
        }
    }

    /// Reports the state of an agent's unreachable instances once it has a session. The offers module does that only for
    /// an agent whose lease had expired.
    pub(super) fn report_returned_instances(&mut self, agent: AgentId) {
        let state = &*self.state;
        let has_session =
            (state.offers.agent(agent)).is_some_and(|it| it.presence.master().is_some());
        if !has_session || !self.header.level().supports(Feature::MassOutages) {
            return;
        }
        for (id, key) in state.instances_on(agent) {
            let placed = state.services.instance(id).and_then(|it| it.placed());
            if placed.is_some_and(|it| it.lost.is_some()) {
                (state.offers).report_return(key, self.header.wall, &mut self.applied.effects);
            }
        }
    }
}
