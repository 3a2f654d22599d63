//! Finds the volumes that a request names, and checks the caller's permissions for them.

use shoal_auth::authorize::{List, Object};
use shoal_builtin::services::transfers::Subject;
pub use shoal_controllers::volumes::{
    agent_name, is_moving, known_agent, service, services_of, settled_agent, subjects,
};
use shoal_http::reply::Reply;
use shoal_master::State;
use shoal_serve_core::authorization;
use shoal_status::volumes::index_of;
pub use shoal_status::volumes::{is_visible, name_of};

use super::super::{Call, allowed};
use super::{invalid, not_found};

/// A name with one leading slash.
pub fn full_name(name: &str) -> String {
    format!("/{}", name.trim_matches('/'))
}

/// One of each group of subjects that move together.
pub(super) fn one_per_group(state: &State, mut subjects: Vec<Subject>) -> Vec<Subject> {
    let mut seen = std::collections::BTreeSet::new();
    subjects.retain(|it| seen.insert(state.moves_with(it)));
    subjects
}

/// The volumes with this name, at least one. The caller may manage them, and all that move with them.
pub(super) fn select_volumes(
    call: &Call<'_>,
    state: &State,
    name: &str,
    index: Option<u32>,
) -> Result<Vec<Subject>, Box<Reply>> {
    let name = full_name(name);
    allowed(call.caller.may_change(&name))?;
    let mut all = subjects(state, &name);
    if all.is_empty() || !is_visible(state, &call.sight(), &name) {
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
    affected.try_for_each(|it| may_manage_volumes(call, state, &it))?;
    Ok(all)
}

/// As [`select_volumes`], for a request that acts on one instance.
pub(super) fn select_group(
    call: &Call<'_>,
    state: &State,
    name: &str,
    index: Option<u32>,
) -> Result<Subject, Box<Reply>> {
    let mut all = one_per_group(state, select_volumes(call, state, name, index)?);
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
    call: &Call<'_>,
    state: &State,
    subject: &Subject,
) -> Result<(), Box<Reply>> {
    for id in services_of(state, subject) {
        if let Some(row) = state.services.service(&id) {
            allowed(authorization::serve(
                &call.api.policy,
                call.caller,
                &id,
                &row.spec,
            ))?;
        }
    }
    let volumes = state.services.volumes_of(subject, &state.fleet());
    volumes
        .iter()
        .try_for_each(|it| may_change_data(call, &it.owner.service, &it.owner.users))
}

/// Changing data needs the permission to run the tasks that wrote it.
pub(super) fn may_change_data(
    call: &Call<'_>,
    name: &str,
    users: &[String],
) -> Result<(), Box<Reply>> {
    allowed(call.caller.may_change(name))?;
    users.iter().try_for_each(|user| {
        allowed(call.caller.may_use_data_of(user))?;
        call.may(List::RunTasks, Object::Named(user))
    })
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
