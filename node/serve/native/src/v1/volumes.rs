//! Persistent volumes, including those of agents that are down.

use shoal_api::{AgentId, InstanceId, Resource, Resources};
use shoal_auth::authorize::Sight;
use shoal_builtin::services::transfers::Subject;
use shoal_master::State;
use shoal_mesos::resources::to_json;
use shoal_offers::AgentRow;
use shoal_v1::agents::AgentVolume;

use super::agent_list::status;

/// All volumes that the ledger knows, by their agents.
pub(super) fn all(state: &State, sight: &Sight) -> Vec<AgentVolume> {
    let agents = state.offers.agents();
    let present = agents.flat_map(|(id, row)| of_agent(state, sight, id, row));
    let down = state.offers.down_agents();
    let down = down
        .flat_map(|(id, row)| among(state, &row.resources, sight, id, row.name.as_str(), "down"));
    present.chain(down).collect()
}

pub(super) fn of_agent(
    state: &State,
    sight: &Sight,
    id: AgentId,
    row: &AgentRow,
) -> Vec<AgentVolume> {
    let info = &row.info;
    among(
        state,
        &info.resources,
        sight,
        id,
        info.name.as_str(),
        status(row),
    )
}

/// The id of a service's volume is `HOME-POSITION`.
fn home_of(volume: &str) -> Option<InstanceId> {
    Subject::parse(volume.rsplit_once('-')?.0).home()
}

fn among(
    state: &State,
    resources: &Resources,
    sight: &Sight,
    agent: AgentId,
    name: &str,
    status: &str,
) -> Vec<AgentVolume> {
    let describe = |resource: &Resource| {
        let terms = resource.terms.as_ref()?;
        let volume = terms.volume()?;
        let alone = resources.filter(|other| other == resource);
        let wire = to_json(&alone).pop()?;
        let owner = home_of(&volume.id).and_then(|it| state.services.volume_owner(it.service));
        let owner = owner.filter(|(id, row)| sight.service(id, &row.spec));
        Some(AgentVolume {
            volume: volume.id.to_string(),
            agent: name.to_owned(),
            agent_id: agent.to_string(),
            agent_status: status.to_owned(),
            role: terms.role().map(|role| role.as_str().to_owned()),
            principal: volume.principal.as_ref().map(ToString::to_string),
            path: volume.container_path.to_string(),
            size_mib: alone.scalar(&resource.name).as_f64(),
            shared: terms.shared,
            disk: wire.pointer("/disk/source").cloned(),
            service: owner.map(|(id, _)| id.to_string()),
        })
    };
    let visible = sight.resources(resources);
    visible.iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_a_volume_names_its_home() {
        let home = InstanceId {
            service: 7,
            number: 3,
        };
        assert_eq!(
            home_of(&shoal_builtin::services::volume_id(home, 1)),
            Some(home)
        );
        assert_eq!(home_of("kafka-1"), None);
    }
}
