//! Persistent volumes, with those that wait for agents that are away.

use serde_json::{Value, json};
use shoal_api::Resource;
use shoal_auth::authorize::Sight;
use shoal_master::State;
use shoal_mesos::resources::to_json;

use super::lists::status;

/// All volumes that the ledger knows, by their agents.
pub(super) fn volumes(state: &State, sight: &Sight) -> Vec<Value> {
    let there = state.offers.agents().map(|(id, row)| {
        let info = &row.info;
        (id, &info.name, status(row), &info.resources)
    });
    let down = state.offers.down_agents();
    let down = down.map(|(id, row)| (id, &row.name, "down", &row.resources));
    let mut volumes = Vec::new();
    for (id, name, status, resources) in there.chain(down) {
        if !resources.iter().any(is_volume) {
            continue;
        }
        let own = sight.resources(resources).filter(is_volume);
        volumes.extend(to_json(&own).iter().map(|volume| {
            let top = volume["reservations"].as_array().and_then(|all| all.last());
            json!({
                "volume": volume["disk"]["persistence"]["id"],
                "agent": name.as_str(),
                "agent_id": id.to_string(),
                "agent_status": status,
                "role": top.map(|top| &top["role"]),
                "principal": volume["disk"]["persistence"]["principal"],
                "path": volume["disk"]["volume"]["container_path"],
                "size_mib": volume["scalar"]["value"],
                "shared": !volume["shared"].is_null(),
                "disk": volume["disk"]["source"],
            })
        }));
    }
    volumes
}

fn is_volume(resource: &Resource) -> bool {
    let terms = resource.terms.as_ref();
    terms.is_some_and(|terms| terms.volume().is_some())
}
