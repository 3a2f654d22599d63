//! The host directories that keep a service on its agent, or that a move leaves behind.

use std::collections::BTreeSet;

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, Feature, ServiceId, ServiceSpec};
use shoal_builtin::Services;
use shoal_builtin::placement::ANY_INSTANCE;
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::Decoded;

use crate::change::Exit;
use crate::report::{about, listed};
use crate::world::{Comparison, Edit, World};

/// The host directories of a service, unless it says that they are disposable.
pub(super) fn tracked(spec: &ServiceSpec) -> BTreeSet<&str> {
    let all = spec.host_directories();
    match all.is_empty() || Services::tracks_directories(spec) {
        true => all,
        false => BTreeSet::new(),
    }
}

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let world = &both.after;
    for edit in &both.edits {
        out.extend(stays(world, edit));
        out.extend(
            edit.update()
                .and_then(|it| updated(world, it, edit.replaces)),
        );
    }
    for (id, outlook) in world.outlooks.iter().filter(|it| it.1.is_replaced) {
        let spec = world
            .spec(id)
            .filter(|it| world.context.sight.service(id, it));
        // The loss of the directory itself is reported if its agent never returns.
        let from = outlook
            .from
            .iter()
            .filter(|it| world.exit_of(**it).is_some_and(|it| !it.is_permanent()));
        let from = BTreeSet::from_iter(from.copied());
        out.extend(spec.and_then(|it| left(world, (id, it), tracked(it), &from, "will")));
    }
}

/// Notes that a service starts to stay on one agent.
fn stays(world: &World<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let (fleet, services) = (world.state.fleet(), &world.state.services);
    let (id, new) = edit.redefined()?.service()?;
    let stays = |spec: &ServiceSpec| {
        !spec.host_directories().is_empty() && services.stays_on_agent(id, spec, &fleet)
    };
    if !stays(new) || edit.update().is_some_and(|it| stays(it.1)) {
        return None;
    }
    let mut paths = new.host_directories();
    paths.retain(|path| world.agents().any(|it| it.1.is_local_path(path)));
    let agent = services
        .directory_agent(id, new, &fleet)
        .map(|it| world.agent_names([it]));
    let agent = agent.unwrap_or_else(|| "the agent on which it first starts".to_owned());
    paths.first()?;
    let message = format!(
        "{id} stays on {agent}, because it writes to the host directory {}",
        listed(paths)
    );
    let note = Warning::note(Code::StaysOnAgent, message).about_service(id);
    Some(note.with_remedy("to let it move without that data, set `stay_on_agent` to false"))
}

/// Refuses an update if the new instances of a service can start on other agents than its directories.
fn updated(
    world: &World<'_>,
    (id, old, new): (&ServiceId, &ServiceSpec, &ServiceSpec),
    replaces: bool,
) -> Option<Warning> {
    let paths = &tracked(new) & &old.host_directories();
    let adds = new.instances > old.instances && old.instances <= 1;
    if paths.is_empty()
        || new.instances == 0
        || new.kind == ServiceKind::Everywhere
        || !(replaces || adds)
    {
        return None;
    }
    let mut from = world.state.services.directory_agents(id);
    from.extend(world.placed(id).map(|it| it.agent));
    if let Some(tied) = world.tied_agent(id, new) {
        return left(world, (id, new), paths, &from, "will").filter(|_| !from.contains(&tied));
    }
    // Instances return to their sized volumes.
    if new.is_resident() {
        return None;
    }
    let filter = world.filter(id, new);
    let mut allowed = world
        .agents()
        .filter(|(agent, info)| filter.allows(ANY_INSTANCE, *agent, info));
    allowed.find(|it| !from.contains(&it.0))?;
    let may_stay = from.iter().any(|agent| {
        world
            .state
            .offers
            .agent(*agent)
            .is_some_and(|it| filter.allows(ANY_INSTANCE, *agent, &it.info))
    });
    left(
        world,
        (id, new),
        paths,
        &from,
        if may_stay { "may" } else { "will" },
    )
}

fn left(
    world: &World<'_>,
    (id, spec): (&ServiceId, &ServiceSpec),
    mut paths: BTreeSet<&str>,
    from: &BTreeSet<AgentId>,
    verb: &str,
) -> Option<Warning> {
    let agents = || from.iter().filter_map(|it| world.state.offers.agent(*it));
    paths.retain(|path| agents().any(|it| it.info.is_local_path(path)));
    paths.first()?;
    let (paths, names) = (listed(paths), world.agent_names(from.iter().copied()));
    let why = format!(
        "an instance {verb} start on another agent, without the host directory {paths} on {names}"
    );
    let remedy = match spec.instances == 1 && !spec.has_volumes() {
        true => {
            "set `stay_on_agent` to true to keep it there, or to false if the directory is disposable"
        }
        false => "use a volume, or set `stay_on_agent` to false if the directory is disposable",
    };
    let finding = about(id, Code::HostDirectoryLeft, why).with_remedy(remedy);
    let finding = finding.about_all(Kind::Node, agents().map(|it| it.info.name.as_str()));
    // Marathon's form has no key that could say whether the directory matters, and an outage is no request.
    let is_refused = Decoded::of(spec).native().is_some()
        && world.state.level().supports(Feature::Rules6)
        && from
            .iter()
            .all(|it| world.exit_of(*it) != Some(Exit::Outage));
    Some(match is_refused {
        true => finding.unless_accepted(id),
        false => finding,
    })
}
