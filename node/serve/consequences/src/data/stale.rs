//! The services that a machine can run on its own after the cluster has given up its volumes.

use std::collections::BTreeSet;

use shoal_api::policy::Offline;
use shoal_api::{AgentId, ServiceId, ServiceSpec};
use shoal_controllers::volumes::{agent_name, subjects};
use shoal_master::State;
use shoal_v1::warning::{Code, Kind, Warning};

use crate::change::Exit;
use crate::report::listed;
use crate::world::World;

/// The finding for those of the wanted services that a disconnected agent would start without asking anyone.
pub fn stale_copy(
    state: &State,
    agent: AgentId,
    is_wanted: impl Fn(&ServiceId, &ServiceSpec) -> bool,
) -> Option<Warning> {
    let all = state.services.services().filter(|(id, row)| {
        let is_here = |it: &_| state.services.volumes.agent_of(it) == Some(agent);
        row.spec.restarts.offline == Offline::Restart
            && !row.spec.is_exclusive()
            && is_wanted(id, &row.spec)
            && subjects(state, id.as_str()).iter().any(is_here)
    });
    let ids = BTreeSet::from_iter(all.map(|it| it.0));
    (!ids.is_empty() && !state.has_session(agent)).then(|| {
        let (agent, names) = (agent_name(state, agent), listed(&ids));
        let message = format!("if {agent} runs where it reaches no master and no neighbour, it starts {names} on its old volumes");
        Warning::note(Code::OldCopyMayStart, message)
            .about_all(Kind::Service, ids)
            .with_remedy("keep it off until it is connected or wiped; `snapshots.failover` prevents such a start")
    })
}

pub(super) fn compare(world: &World<'_>, out: &mut Vec<Warning>) {
    let departure = world
        .change
        .departure
        .iter()
        .filter(|it| it.exit == Exit::Gone);
    let sees = |id: &ServiceId, spec: &ServiceSpec| world.context.sight.service(id, spec);
    out.extend(
        departure
            .flat_map(|it| &it.agents)
            .filter_map(|it| stale_copy(world.state, *it, sees)),
    );
}
