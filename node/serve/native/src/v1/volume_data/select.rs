//! Finds the volumes that a request names, and checks the caller's permissions for them.

use shoal_api::{AgentId, ServiceId};
use shoal_auth::authorize::{List, Object, Sight};
use shoal_builtin::services::ServiceRow;
use shoal_builtin::services::transfers::Subject;
use shoal_http::reply::Reply;
use shoal_master::State;
use shoal_serve_core::authorization;

use super::super::{Call, allowed};
use super::{invalid, not_found};

/// A name with one leading slash.
pub(super) fn full_name(name: &str) -> String {
    format!("/{}", name.trim_matches('/'))
}

pub(super) fn service<'a>(state: &'a State, name: &str) -> Option<&'a ServiceRow> {
    state.services.service(&ServiceId::new(name).ok()?)
}

/// The homes of a service and then its named volumes; or else the named volume with this full name.
pub fn subjects(state: &State, name: &str) -> Vec<Subject> {
    let services = &state.services;
    let named = |name: &str| {
        services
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

/// One of each group of subjects that move together.
pub(super) fn one_per_group(state: &State, mut subjects: Vec<Subject>) -> Vec<Subject> {
    let mut seen = std::collections::BTreeSet::new();
    subjects.retain(|it| seen.insert(state.moves_with(it)));
    subjects
}

fn index_of(state: &State, subject: &Subject) -> Option<u32> {
    match subject {
        Subject::Home(home) => state.services.index_of_home(*home),
        Subject::Named(_) => None,
    }
}

/// The service or named volume, and the instance index. `None` once the service is removed.
pub fn name_of(state: &State, subject: &Subject) -> Option<(String, Option<u32>)> {
    let name = match subject {
        Subject::Home(home) => state.services.service_of(*home)?.0.to_string(),
        Subject::Named(name) => name.clone(),
    };
    Some((name, index_of(state, subject)))
}

/// The services that mount it.
pub(super) fn services_of(state: &State, subject: &Subject) -> Vec<ServiceId> {
    match subject {
        Subject::Home(home) => {
            Vec::from_iter(state.services.service_of(*home).map(|it| it.0.clone()))
        }
        Subject::Named(name) => state.volume_users(name).services,
    }
}

/// Whether a caller sees the service or named volume with this full name.
pub fn is_visible(state: &State, sight: &Sight, name: &str) -> bool {
    let sees_tasks = match service(state, name) {
        Some(row) => row.spec.users().all(|user| sight.built_in(user)),
        None => sight.built_in(None),
    };
    sight.covers(name) && sees_tasks
}

/// The name of an agent, unless it is gone.
pub(super) fn known_agent(state: &State, agent: AgentId) -> Option<String> {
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
    state.services.transfers.running(subject).is_some()
}

/// The agent of volumes whose data can be read or replaced now.
pub(super) fn settled_agent(state: &State, subject: &Subject) -> Result<AgentId, String> {
    match state.services.agent_of(subject) {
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

impl Call<'_> {
    /// The volumes with this name, at least one. The caller may manage them, and all that move with them.
    pub(super) fn select_volumes(
        &self,
        state: &State,
        name: &str,
        index: Option<u32>,
    ) -> Result<Vec<Subject>, Box<Reply>> {
        let name = full_name(name);
        allowed(self.caller.may_change(&name))?;
        let mut all = subjects(state, &name);
        if all.is_empty() || !is_visible(state, &self.sight(), &name) {
            let why = format!("{name:.200} is neither a service with volumes nor a named volume");
            let hint =
                "`shoal volumes` lists the volumes; they are created when their first task starts";
            return Err(not_found(why, hint));
        }
        if let Some(index) = index {
            if all.iter().all(|it| index_of(state, it) != Some(index)) {
                let why = format!("{name} has no volumes with instance index {index}");
                return Err(not_found(why, &index_hint(state, &all)));
            }
            all.retain(|it| index_of(state, it).is_none_or(|own| own == index));
        }
        let mut affected = all.iter().flat_map(|it| state.moves_with(it));
        affected.try_for_each(|it| self.may_manage_volumes(state, &it))?;
        Ok(all)
    }

    /// As [`Self::select_volumes`], for a request that acts on one instance.
    pub(super) fn select_group(
        &self,
        state: &State,
        name: &str,
        index: Option<u32>,
    ) -> Result<Subject, Box<Reply>> {
        let mut all = one_per_group(state, self.select_volumes(state, name, index)?);
        if all.len() > 1 {
            let why = format!(
                "{} instances of {} have volumes",
                all.len(),
                full_name(name)
            );
            return Err(invalid(why, &index_hint(state, &all)));
        }
        Ok(all.remove(0))
    }

    pub(super) fn may_manage_volumes(
        &self,
        state: &State,
        subject: &Subject,
    ) -> Result<(), Box<Reply>> {
        for id in services_of(state, subject) {
            if let Some(row) = state.services.service(&id) {
                allowed(authorization::serve(
                    &self.api.policy,
                    self.caller,
                    &id,
                    &row.spec,
                ))?;
            }
        }
        let volumes = state.services.volumes_of(subject, &state.fleet());
        volumes
            .iter()
            .try_for_each(|it| self.may_change_data(&it.owner.service, &it.owner.users))
    }

    /// Changing data needs the permission to run the tasks that wrote it.
    pub(super) fn may_change_data(&self, name: &str, users: &[String]) -> Result<(), Box<Reply>> {
        allowed(self.caller.may_change(name))?;
        users.iter().try_for_each(|user| {
            allowed(self.caller.may_use_data_of(user))?;
            self.may(List::RunTasks, Object::Named(user))
        })
    }
}

fn index_hint(state: &State, subjects: &[Subject]) -> String {
    let mut known = Vec::from_iter(subjects.iter().filter_map(|it| index_of(state, it)));
    known.sort_unstable();
    match Vec::from_iter(known.iter().map(u32::to_string))
        .join(", ")
        .as_str()
    {
        "" => "omit --index: a named volume has none".to_owned(),
        list => format!("set --index to one of: {list}"),
    }
}
