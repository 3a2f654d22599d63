//! Finds the rollouts that will wait for room, although an agent could run their instances.

use std::collections::BTreeSet;

use shoal_api::network::Outside;
use shoal_api::{AgentId, ServiceSpec};
use shoal_builtin::services::Fate;
use shoal_master::State;
use shoal_v1::placement::{Shortfall, Unplaced};
use shoal_v1::warning::{Code, Warning};

use super::{IRRELEVANT, reasons};
use crate::definition::Id;
use crate::placement::plan::{Change, Changes, forecast};
use crate::placement::{Cluster, unavailable};
use crate::world::{Comparison, Edit};

/// Whether the number of agents can limit its instances, however idle they are.
fn is_bound_to_agents(spec: &ServiceSpec) -> bool {
    let is_fixed = |it| matches!(it, Outside::Number(_));
    !spec.task.constraints.is_empty() || spec.ports.iter().any(|it| is_fixed(it.outside()))
}

/// Whether an edit justifies the cost of simulating its placement. Unlike this check, `shoal plan`
/// also simulates the instances that only need free resources.
fn is_tried(edit: &Edit<'_>, new: &ServiceSpec) -> bool {
    let old = edit.update().map_or(0, |it| it.1.instances);
    new.instances > 0
        && (edit.replaces && old > 0 || new.instances > old.max(1) && is_bound_to_agents(new))
}

/// Skips the services that `out` already reports as unable to start.
pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let (state, mut changes, mut needs_trial) = (both.after.state, Changes::default(), false);
    let is_reported = |name: &str| {
        (out.iter()).any(|it| it.code == Code::CannotStart && it.service() == Some(name))
    };
    for edit in &both.edits {
        let Id::Service(id) = &edit.id else { continue };
        let old = edit.old.as_ref().and_then(|_| state.services.service(id));
        match edit.new.as_ref().and_then(|it| it.spec()) {
            None => changes.removed.extend(old),
            Some(_) if is_reported(id.as_str()) => {}
            Some(new) => {
                needs_trial |= is_tried(edit, new);
                changes.services.push(Change {
                    id: id.clone(),
                    spec: new.clone(),
                    old,
                    restarts: edit.replaces,
                });
            }
        }
    }
    if needs_trial {
        let dark = dark_agents(state, &changes);
        let unplaced = forecast(state, Cluster::of(state).reconnected(&dark), changes).unplaced;
        out.extend(unplaced.iter().filter_map(|it| finding(both, it, &dark)));
    }
}

/// The members of the dark sites that the changes are for. Such a site receives a change when it returns.
fn dark_agents(state: &State, changes: &Changes<'_>) -> BTreeSet<AgentId> {
    let policies = changes.services.iter().filter_map(|it| it.spec.site());
    let named = BTreeSet::from_iter(policies.map(|it| &it.site));
    let sites = (!named.is_empty()).then(|| state.sites());
    let dark = (sites.into_iter().flatten()).filter(|it| named.contains(&it.0) && it.1.is_dark());
    dark.flat_map(|it| it.1.members).map(|it| it.0).collect()
}

/// Whether an update stops an instance with data, and only then finds no room for its replacement.
fn stops_database(both: &Comparison<'_>, unplaced: &Unplaced, dark: &BTreeSet<AgentId>) -> bool {
    let Shortfall::Instances { missing, wanted } = unplaced.shortfall else {
        return false;
    };
    let mut edits = both
        .edits
        .iter()
        .filter(|it| it.replaces && it.id.name() == unplaced.name);
    let Some((id, old, _)) = edits.next().and_then(Edit::update) else {
        return false;
    };
    let (world, has_data) = (
        &both.after,
        old.has_volumes() || !old.host_directories().is_empty(),
    );
    let services = &world.state.services;
    let rows = services.service(id).into_iter();
    let instances = rows.flat_map(|it| services.instances_of(it.number));
    // An update keeps the instances on an agent that takes no new tasks. Those of a dark site most likely still run.
    let stopped = instances.filter_map(|(_, it)| it.placed()).filter(|it| {
        let is_reachable = it.lost.is_none() && unavailable(world.state, it.agent).is_none();
        it.fate == Fate::Stays && it.started.is_some() && (is_reachable || dark.contains(&it.agent))
    });
    has_data && stopped.take(wanted as usize).count() > wanted.saturating_sub(missing) as usize
}

fn finding(
    both: &Comparison<'_>,
    unplaced: &Unplaced,
    dark: &BTreeSet<AgentId>,
) -> Option<Warning> {
    let (id, why) = (&unplaced.name, reasons(&unplaced.placement));
    let mut kinds = unplaced.placement.reasons.iter().map(|it| it.kind.as_str());
    if unplaced.may_preempt || kinds.all(|it| IRRELEVANT.contains(&it)) {
        return None;
    }
    if stops_database(both, unplaced, dark) {
        let message =
            format!("the update would stop {id}, and its replacement does not fit: {why}");
        let refusal = Warning::new(Code::CannotStart, message).about_service(id);
        let remedy = "request less, or make room on the agent with its data";
        return Some(refusal.with_remedy(remedy).unless_accepted(id));
    }
    let (message, remedy) = match unplaced.shortfall {
        Shortfall::Run => return None,
        Shortfall::Surge => (
            format!(
                "the update of {id} will stall, because its first new instance does not fit: {why}"
            ),
            "to stop an old instance first, lower `update.min_healthy`; or add an agent",
        ),
        Shortfall::Instances { missing, wanted } => (
            format!("{missing} of the {wanted} instances of {id} will not fit: {why}"),
            "run fewer instances, or add an agent",
        ),
    };
    let warning = Warning::new(Code::CannotStart, message).about_service(id);
    Some(warning.with_remedy(remedy))
}
