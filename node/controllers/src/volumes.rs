//! Finds volumes, their services and their agents in the ledger.

use shoal_api::{AgentId, ServiceId};
use shoal_builtin::services::ServiceRow;
use shoal_builtin::services::transfers::Subject;
use shoal_master::State;

/// The service with this full name.
pub fn service<'a>(state: &'a State, name: &str) -> Option<&'a ServiceRow> {
    state.services.service(&ServiceId::new(name).ok()?)
}

/// The volumes that a name refers to. For a service, those are the sized volumes of each instance
/// and then its named volumes. Otherwise it is the named volume with this full name.
pub fn subjects(state: &State, name: &str) -> Vec<Subject> {
    let services = &state.services;
    let named = |name: &str| {
        services
            .volumes
            .named
            .get(name)
            .map(|_| Subject::Named(name.to_owned()))
    };
    let Some(row) = service(state, name).filter(|row| row.spec.has_volumes()) else {
        return Vec::from_iter(named(name));
    };
    let homes = services.homes_of(row.number).filter(|(_, it)| !it.doomed);
    let mut all = Vec::from_iter(homes.map(|(home, _)| Subject::Home(home)));
    all.extend(row.spec.named_volumes().filter_map(|it| named(&it.name)));
    all.sort();
    all.dedup();
    all
}

/// The services that mount it.
pub fn services_of(state: &State, subject: &Subject) -> Vec<ServiceId> {
    match subject {
        Subject::Home(home) => {
            Vec::from_iter(state.services.service_of(*home).map(|it| it.0.clone()))
        }
        Subject::Named(name) => state.volume_users(name).services,
    }
}

/// The name of an agent, unless it is gone.
pub fn known_agent(state: &State, agent: AgentId) -> Option<String> {
    let up = state.offers.agent(agent).map(|row| &row.info.name);
    let down = || state.offers.down_agents().find(|(id, _)| *id == agent);
    up.or_else(|| down().map(|(_, row)| &row.name))
        .map(ToString::to_string)
}

/// The name of an agent, or its id if it is gone.
pub fn agent_name(state: &State, agent: AgentId) -> String {
    known_agent(state, agent).unwrap_or_else(|| agent.to_string())
}

/// Whether a move or a restore of it is in progress.
pub fn is_moving(state: &State, subject: &Subject) -> bool {
    state.services.volumes.transfers.running(subject).is_some()
}

/// The agent of volumes whose data can be read or replaced now.
pub fn settled_agent(state: &State, subject: &Subject) -> Result<AgentId, String> {
    match state.services.volumes.agent_of(subject) {
        _ if is_moving(state, subject) => {
            Err("a move or a restore of the volumes is in progress".to_owned())
        }
        Some(agent) if state.has_session(agent) => Ok(agent),
        Some(agent) => Err(format!(
            "the volumes' agent {} is not connected",
            agent_name(state, agent)
        )),
        None => Err("the volumes' agent is gone".to_owned()),
    }
}
