//! Finds the users of loaded images, and the agents that can store them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use shoal_api::{AgentId, Feature};
use shoal_master::State;

use super::record::{Need, id_in, ids_of};
use crate::rollouts::record::Rollout;

/// One user of each image, by the image's id.
pub type Users = BTreeMap<String, String>;

/// The tasks and the definitions that refer to loaded images.
pub fn users(state: &State) -> Users {
    let mut users = Users::from_iter(needs(state).map(|((_, id), _)| (id, "a task".to_owned())));
    let services = state.services.services().flat_map(|(id, row)| {
        let specs = row.goal.former.iter().map(|it| &it.spec).chain([&row.spec]);
        specs.map(move |it| (id.as_str(), &it.definition[..]))
    });
    let jobs = state
        .jobs
        .jobs()
        .map(|(name, row)| (name.as_str(), &row.spec.definition[..]));
    let rollouts = Vec::from_iter(state.records.list::<Rollout>());
    let rollouts = rollouts
        .iter()
        .map(|(name, it)| (*name, it.target.definition.as_bytes()));
    for (name, definition) in services.chain(jobs).chain(rollouts) {
        // All formats store JSON, and searching is much faster than parsing.
        let text = str::from_utf8(definition)
            .ok()
            .filter(|it| it.contains("@sha256:"));
        let ids = text
            .unwrap_or_default()
            .split('"')
            .filter_map(|it| id_in(it).or_else(|| Some(it.strip_prefix('/')?.split_once('@')?.1)));
        users.extend(ids.map(|id| (id.to_owned(), name.to_owned())));
    }
    users
}

/// The loaded images of all live tasks, each with whether its task runs.
pub(super) fn needs(state: &State) -> impl Iterator<Item = (Need, bool)> {
    let tasks = state.offers.tasks().filter(|it| it.row.holds()).map(|it| {
        (
            &it.row.assignment,
            it.row.reported == shoal_api::TaskState::Running,
        )
    });
    tasks.flat_map(|(it, runs)| ids_of(&it.spec).map(move |id| ((it.agent, id), runs)))
}

/// The connected agents that can store images: first those outside sites, then those with the largest disks.
pub fn candidates(state: &State) -> Vec<AgentId> {
    let all = state
        .offers
        .agents()
        .filter(|(_, it)| it.is_connected() && it.info.supports(Feature::LoadedImages));
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|(_, it)| {
        (
            it.info.site().is_some(),
            !it.has_room(),
            Reverse(it.info.resources.scalar("disk").0),
        )
    });
    all.into_iter().map(|(id, _)| id).collect()
}
