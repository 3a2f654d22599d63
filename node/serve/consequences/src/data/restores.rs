//! The new volumes that may hide older ones, because an agent has not reconnected since the ledger was restored.

use shoal_api::{AgentId, Feature};
use shoal_builtin::placement::ANY_INSTANCE;
use shoal_v1::warning::{Code, Warning};

use crate::definition::Definition;
use crate::world::{Comparison, Edit, World};

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let (world, state) = (&both.after, both.after.state);
    if !state.services.recovery.was_restored() || !state.level().supports(Feature::Rules6) {
        return;
    }
    let agents = state.offers.agents();
    let absent = agents.filter(|(_, row)| row.incarnation < state.incarnation());
    let absent = Vec::from_iter(absent.map(|(id, _)| id));
    out.extend(
        both.edits
            .iter()
            .filter_map(|it| hidden(world, it, &absent)),
    );
}

/// Whether a workload gets a volume that the ledger does not have, and that its present definition would not create.
fn creates_volume(world: &World<'_>, edit: &Edit<'_>, new: &Definition<'_>) -> bool {
    let services = &world.state.services;
    let running = edit.old.as_ref().filter(|it| world.runs(it));
    let has_named = new.named_volumes().any(|mount| {
        let mut known = running.into_iter().flat_map(Definition::named_volumes);
        services.volumes.named.get(&mount.name).is_none() && known.all(|it| it.name != mount.name)
    });
    let has_sized = new.service().is_some_and(|(id, spec)| {
        let row = services.service(id).or(services.volumes.stopped.get(id));
        let homes = row.map_or(0, |it| services.homes_of(it.number).count());
        let pending = running
            .and_then(Definition::spec)
            .filter(|it| it.is_resident());
        spec.is_resident()
            && spec.instances as usize > homes.max(pending.map_or(0, |it| it.instances as usize))
            && services.unmanaged().all(|it| it.path != *id)
    });
    has_named || has_sized
}

fn hidden(world: &World<'_>, edit: &Edit<'_>, absent: &[AgentId]) -> Option<Warning> {
    let new = edit.new.as_ref().filter(|it| world.runs(it))?;
    let filter = new.service().map(|(id, spec)| world.filter(id, spec));
    let candidates = world.agents().filter(|(agent, info)| {
        absent.contains(agent)
            && filter.as_ref().map_or(info.site().is_none(), |it| {
                it.allows(ANY_INSTANCE, *agent, info)
            })
    });
    let candidates = Vec::from_iter(candidates.map(|it| it.0));
    if candidates.is_empty() || !creates_volume(world, edit, new) {
        return None;
    }
    let (id, agents) = (&edit.id, world.agent_names(candidates));
    let message = format!(
        "{id} gets a new, empty volume, but may have one from after the backup on {agents}, which has not \
         reconnected since the restore"
    );
    let finding = id.tag(Warning::new(Code::VolumeReplaced, message));
    let object = finding.objects.first()?.name.clone();
    let remedy = "wait for the agent, or run `shoal gone` if it will not return";
    Some(finding.with_remedy(remedy).unless_accepted(object))
}
