//! The services of a project that use the host's network, and so may expect each other at 127.0.0.1.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, ServiceId, ServiceSpec};
use shoal_builtin::placement::{ANY_INSTANCE, Target};
use shoal_builtin::{Fleet, Services};
use shoal_v1::warning::{Code, Kind, Warning};

use crate::change::Exit;
use crate::definition::Definition;
use crate::placement::unavailable;
use crate::report::listed;
use crate::world::{Comparison, World};

/// Each service of a group, with its agent unless placement is still to choose one.
type Group<'a> = BTreeMap<ServiceId, (&'a ServiceSpec, Option<AgentId>)>;

/// The companions of a service, and the service itself. `is_replaced` selects those that get a new instance.
fn group<'a>(
    world: &World<'a>,
    id: &ServiceId,
    is_replaced: impl Fn(&ServiceId) -> bool,
) -> Group<'a> {
    let all = world.siblings(id).into_iter().filter(|it| {
        it.spec()
            .is_some_and(|it| Services::shares_loopback(it) && !it.supervision().is_oneshot)
            && world.runs(it)
            && it.native().is_some_and(|it| it.colocate != Some(false))
    });
    let located = all.filter_map(|own| {
        let (id, spec) = own.service()?;
        let present = world
            .placed(id)
            .map(|it| it.agent)
            .next()
            .filter(|_| !is_replaced(id));
        let agent = present
            .or_else(|| world.tied_agent(id, spec))
            .filter(|it| world.exit_of(*it).is_none());
        Some((id.clone(), (spec, agent)))
    });
    located.collect()
}

/// Whether no agent has or can now take all services of a group.
fn is_split(world: &World<'_>, group: &Group<'_>) -> bool {
    is_split_among(world, group, |it| unavailable(world.state, it).is_none())
}

fn is_split_among(
    world: &World<'_>,
    group: &Group<'_>,
    is_usable: impl Fn(AgentId) -> bool,
) -> bool {
    let fixed = BTreeSet::from_iter(group.values().filter_map(|it| it.1));
    // A service whose volumes move follows its companions, and has a consequence of its own if they fit nowhere.
    let follows = |id, spec| {
        let exit = world.tied_agent(id, spec).and_then(|it| world.exit_of(it));
        spec.has_volumes() && exit.is_some_and(Exit::moves_volumes)
    };
    let open = Vec::from_iter(
        group
            .iter()
            .filter(|(id, it)| it.1.is_none() && !follows(id, it.0)),
    );
    if group.len() < 2 || fixed.len() > 1 || open.is_empty() {
        return fixed.len() > 1;
    }
    let (fleet, services) = (world.state.fleet(), &world.state.services);
    let takes_all = |agent: AgentId| {
        let mut target = Target::of(&fleet, agent)?;
        for (id, (spec, _)) in &open {
            let mut filter = world.filter(id, spec);
            // An instance that is replaced in place keeps its room.
            let mut own = services
                .service(id)
                .into_iter()
                .flat_map(|it| services.instances_of(it.number));
            match own.find(|it| it.1.placed().is_some_and(|it| it.agent == agent)) {
                Some((instance, _)) => {
                    let free = fleet.available(agent, Some(instance));
                    filter.fit(ANY_INSTANCE, &Target { free, ..target })?;
                }
                None => target.take(&filter.fit(ANY_INSTANCE, &target)?, &mut filter),
            }
        }
        Some(())
    };
    let mut candidates = world.agents().map(|it| it.0).filter(|it| {
        (fixed.is_empty() || fixed.contains(it)) && world.exit_of(*it).is_none() && is_usable(*it)
    });
    // A service that fits nowhere is not split from its companions, and has a consequence of its own.
    let is_placeable = |(id, (spec, _)): &(&ServiceId, &(&ServiceSpec, _))| {
        services.start_obstacle(id, spec, &fleet).is_none()
    };
    !candidates.any(|it| takes_all(it).is_some())
        && open.iter().all(is_placeable)
        && world.agents().nth(1).is_some()
}

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let world = &both.after;
    let edited = both.edits.iter().filter(|it| it.replaces);
    let mut replaced = BTreeSet::from_iter(edited.filter_map(|it| Some(it.update()?.0)));
    replaced.extend(world.outlooks.keys());
    let written = both
        .edits
        .iter()
        .filter_map(|it| Some(it.new.as_ref()?.service()?.0));
    let touched = written
        .chain(world.outlooks.keys())
        .filter(|id| world.spec(id).is_some_and(Services::shares_loopback));
    for id in BTreeMap::from_iter(touched.map(|it| (it.parent(), it))).into_values() {
        let after = group(world, id, |it| replaced.contains(it));
        if is_split(world, &after) && !is_split(&both.before, &group(&both.before, id, |_| false)) {
            let finding = split(&after, "will run");
            let mut updates = both.edits.iter().filter_map(|it| it.update());
            let cause = updates.find(|it| it.1.config != it.2.config && after.contains_key(it.0));
            // A split that ends when an agent returns is not the fault of the update.
            let is_cut = first_client(&after).is_some() && is_split_among(world, &after, |_| true);
            out.push(match cause.filter(|_| is_cut) {
                Some((id, ..)) => finding.unless_accepted(id),
                None => finding,
            });
        }
    }
}

/// The first service whose configuration names the loopback address.
fn first_client<'a>(group: &'a Group<'_>) -> Option<&'a ServiceId> {
    let found = group.iter().find(|(id, (spec, _))| {
        let words = Definition::Service((*id).clone(), spec).words();
        words.contains("localhost") || words.contains("127.0.0.1")
    });
    found.map(|it| it.0)
}

/// Reports the companions that stay behind when these services follow their volumes to an agent.
pub(crate) fn of_move(world: &World<'_>, moving: &BTreeSet<u64>, to: AgentId) -> Option<Warning> {
    let services = &world.state.services;
    let moves = |id: &ServiceId| {
        services
            .service(id)
            .is_some_and(|it| moving.contains(&it.number))
    };
    let (id, _) = (services.services())
        .find(|(id, row)| moves(id) && Services::shares_loopback(&row.spec))?;
    let before = group(world, id, |_| false);
    let mut after = before.clone();
    (after.iter_mut().filter(|it| moves(it.0))).for_each(|(_, it)| it.1 = Some(to));
    let remedy = "afterwards, move the volumes of the others there too and restart the rest, or cancel the move";
    (is_split(world, &after) && !is_split(world, &before))
        .then(|| split(&after, "will run").with_remedy(remedy))
}

/// Reports a split once, for its first client.
pub(super) fn standing(world: &World<'_>, own: &Definition<'_>) -> Option<Warning> {
    let (id, _) = own.service().filter(|it| Services::shares_loopback(it.1))?;
    let all = group(world, id, |_| false);
    let agents = BTreeSet::from_iter(all.values().filter_map(|it| it.1));
    let is_reported = agents.len() > 1 && first_client(&all)? == id;
    let finding = is_reported.then(|| split(&all, "run"))?;
    Some(match stray(world, id) {
        Some(stray) => finding.with_remedy(format!("restart {stray}, which then joins the others")),
        None => finding,
    })
}

/// A service of a split group that would join the others if it restarted, such as one that left during a reboot.
pub(crate) fn stray(world: &World<'_>, id: &ServiceId) -> Option<ServiceId> {
    let all = group(world, id, |_| false);
    let tied = all.iter().find_map(|(id, it)| world.tied_agent(id, it.0));
    let home = tied.or_else(|| all.values().find_map(|it| it.1))?;
    let is_away = |id: &ServiceId| all.get(id).is_some_and(|it| it.1 != Some(home));
    let first = all.keys().find(|it| is_away(it))?;
    (!is_split(world, &group(world, id, is_away))).then(|| first.clone())
}

fn split(group: &Group<'_>, verb: &str) -> Warning {
    let message = format!(
        "{} use the host's network, but {verb} on different agents, where they do not reach each other at 127.0.0.1",
        listed(group.keys())
    );
    let remedy = "give them the same `constraints` and an agent with room for all, or set `colocate` to false if they do not connect";
    Warning::new(Code::LoopbackSplit, message)
        .about_all(Kind::Service, group.keys())
        .with_remedy(remedy)
}
