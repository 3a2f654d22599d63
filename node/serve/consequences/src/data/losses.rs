//! The data that a change moves to the trash, or that leaves with an agent.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, Feature, ServiceId};
use shoal_builtin::services::transfers::Subject;
use shoal_client::trash::Entry;
use shoal_controllers::volumes::{agent_name, known_agent};
use shoal_master::drains::{VolumeStep, volume_step};
use shoal_v1::consequences::DataCopy;
use shoal_v1::warning::{Code, Kind, Severity, Warning};

use super::copies;
use crate::change::Exit;
use crate::report::listed;
use crate::world::{Comparison, World};

/// A volume or a host directory on one agent.
pub(crate) struct Holding {
    /// Such as `volume /shop/data`.
    pub name: String,
    pub agent: AgentId,
    /// Its newest copy after the change.
    pub copy: Option<DataCopy>,
    /// `None` for a host directory.
    subject: Option<Subject>,
    /// The named volume, or the service.
    object: (Kind, String),
}

impl Holding {
    /// `None` if the caller cannot see it.
    fn of(world: &World<'_>, subject: Subject) -> Option<Holding> {
        let (services, sight) = (&world.state.services, world.context.sight);
        let (name, object) = match &subject {
            Subject::Named(name) => {
                let users = services.volumes.named.owned(name)?.owner.users;
                (sight.covers(name) && users.iter().all(|it| sight.built_in(Some(it))))
                    .then_some(())?;
                (format!("volume {name}"), (Kind::Volume, name.clone()))
            }
            Subject::Home(home) => {
                let (id, _) = services
                    .volume_owner(home.service)
                    .filter(|(id, row)| sight.service(id, &row.spec))?;
                let index = services
                    .volumes
                    .index_of_home(*home)
                    .map(|it| format!(":{it}"));
                (
                    format!("sized volume of {id}{}", index.unwrap_or_default()),
                    (Kind::Service, id.to_string()),
                )
            }
        };
        Some(Holding {
            name,
            agent: services.volumes.agent_of(&subject)?,
            copy: copies::newest(world, &subject),
            subject: Some(subject),
            object,
        })
    }

    /// `fate` completes a sentence about it.
    fn finding(&self, world: &World<'_>, fate: &str) -> Warning {
        let (name, copy) = (&self.name, copies::describe(self.copy.as_ref()));
        let agent = agent_name(world.state, self.agent);
        Warning::new(
            Code::VolumesLost,
            format!("the {name} on {agent} {fate}, and {copy}"),
        )
        .about(self.object.0, &self.object.1)
        .about(Kind::Node, agent)
    }
}

fn homes<'a>(world: &World<'a>, id: &ServiceId) -> impl Iterator<Item = Subject> + use<'a> {
    let services = &world.state.services;
    let all = services
        .service(id)
        .or_else(|| services.volumes.stopped.get(id))
        .into_iter()
        .flat_map(|it| services.homes_of(it.number));
    all.filter(|it| !it.1.doomed).map(|it| Subject::Home(it.0))
}

/// The visible data on the departing agents, apart from the volumes that a drain moves.
pub(crate) fn departing(world: &World<'_>) -> Vec<Holding> {
    let (state, services) = (world.state, &world.state.services);
    let named = services
        .volumes
        .named
        .iter()
        .map(|it| Subject::Named(it.0.to_owned()));
    let all = services.services().chain(services.volumes.stopped.iter());
    let resident = all.filter(|it| it.1.spec.is_resident());
    let subjects = named
        .chain(resident.flat_map(|it| homes(world, it.0)))
        .filter(|it| {
            let exit = services
                .volumes
                .agent_of(it)
                .and_then(|agent| Some((agent, world.exit_of(agent)?)));
            exit.is_some_and(|(agent, exit)| !exit.moves_volumes() || !can_move(world, agent, it))
        });
    let mut all = Vec::from_iter(subjects.filter_map(|it| Holding::of(world, it)));
    let mut directories = BTreeMap::new();
    for (id, row) in services.services() {
        let paths = super::directories::tracked(&row.spec);
        if paths.is_empty() || !world.context.sight.service(id, &row.spec) {
            continue;
        }
        // A service that is suspended, or that waits for its agent, has its directories there too.
        let mut agents = services.directory_agents(id);
        agents.extend(world.placed(id).map(|it| it.agent));
        agents.retain(|it| world.exit_of(*it).is_some());
        for (agent, path) in agents
            .iter()
            .flat_map(|agent| paths.iter().map(|it| (*agent, *it)))
        {
            if state
                .offers
                .agent(agent)
                .is_none_or(|it| it.info.is_local_path(path))
            {
                directories.entry((agent, path)).or_insert(id);
            }
        }
    }
    all.extend(directories.into_iter().map(|((agent, path), id)| Holding {
        name: format!("host directory {path} of {id}"),
        agent,
        copy: None,
        subject: None,
        object: (Kind::Service, id.to_string()),
    }));
    all
}

/// Whether `drain --move-volumes` finds another agent for a volume.
pub(crate) fn can_move(world: &World<'_>, agent: AgentId, subject: &Subject) -> bool {
    let service = subject
        .home()
        .and_then(|it| world.state.services.volume_owner(it.service));
    service.is_none_or(|(_, it)| it.spec.kind != ServiceKind::Everywhere)
        && !matches!(
            volume_step(world.state, agent, subject),
            VolumeStep::Blocked(_)
        )
}

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let world = &both.after;
    let removed = both.edits.iter().filter(|it| it.new.is_none());
    let removed = removed.filter_map(|it| Some(it.old.as_ref()?.service()?.0));
    let mut discarded = BTreeSet::from_iter(&world.change.discarded);
    for id in removed.filter(|it| !world.change.discarded.contains(*it)) {
        match world.state.level().supports(Feature::Rules6) {
            true => out.extend(kept(world, id)),
            false => _ = discarded.insert(id),
        }
    }
    let named = world
        .change
        .removed_volumes
        .iter()
        .cloned()
        .map(Subject::Named);
    let subjects = discarded
        .into_iter()
        .flat_map(|it| homes(world, it))
        .chain(named);
    for own in subjects.filter_map(|it| Holding::of(world, it)) {
        out.extend(trashed(world, &own));
    }
    let exit = world.change.departure.as_ref().map(|it| it.exit);
    if let Some(exit) = exit.filter(|it| it.ends_agent() && *it != Exit::Reboot) {
        out.extend(departing(world).iter().map(|it| lost(world, it, exit)));
        out.extend(lost_snapshots(both).filter(|_| exit.is_permanent()));
    }
}

fn trashed(world: &World<'_>, own: &Holding) -> Option<Warning> {
    known_agent(world.state, own.agent)?;
    if !world.state.level().supports(Feature::Trash) {
        let finding = own.finding(world, "will be deleted permanently");
        return Some(finding.with_remedy("the trash needs `shoal upgrade finalize`"));
    }
    let finding = own.finding(
        world,
        "will move to the trash for `trash_retention` (7 days by default)",
    );
    let (state, name) = (world.state, &own.object.1);
    let volumes = state
        .services
        .volumes_of(own.subject.as_ref()?, &state.fleet());
    let ids = volumes.iter().filter_map(|it| Entry::id_of(&it.terms));
    let commands = Vec::from_iter(ids.map(|id| format!("`shoal trash restore {id}`")));
    let agent = state.offers.agent(own.agent);
    // An older agent chooses the id at random.
    let remedy = match agent.is_some_and(|it| it.info.supports(Feature::Rules6))
        && !commands.is_empty()
    {
        true => format!(
            "to get it back, apply its service, scale that to 0, and run {}",
            commands.join(" and ")
        ),
        false => format!("`shoal trash list --service {name}` shows it with the reason `removed`"),
    };
    Some(finding.with_remedy(remedy))
}

/// Notes that a removed service leaves its sized volumes.
fn kept(world: &World<'_>, id: &ServiceId) -> Option<Warning> {
    let volumes = &world.state.services.volumes;
    let agents = BTreeSet::from_iter(homes(world, id).filter_map(|it| volumes.agent_of(&it)));
    agents.first()?;
    let message = format!(
        "the sized volumes of {id} stay on {}, and its next apply uses them",
        world.agent_names(agents)
    );
    let note = Warning::note(Code::VolumeUnused, message).about_service(id);
    Some(note.with_remedy(format!(
        "`shoal volumes remove {id}` moves them to the trash"
    )))
}

fn lost(world: &World<'_>, own: &Holding, exit: Exit) -> Warning {
    let (agent, name) = (agent_name(world.state, own.agent), &own.object.1);
    let remedy = match (&own.subject, &own.copy) {
        (None, _) if exit.is_permanent() && !world.state.has_session(own.agent) => {
            "if its disk is intact, start the agent again instead".to_owned()
        }
        (None, _) if exit.is_permanent() => "copy it to another machine first".to_owned(),
        (None, _) => {
            "Shoal does not copy it; back it up yourself, or use a named volume".to_owned()
        }
        (Some(_), _) if exit.is_permanent() && world.state.has_session(own.agent) => {
            format!("to keep it, first run `shoal drain --move-volumes {agent}`")
        }
        (Some(_), Some(DataCopy { agent: Some(_), .. })) => {
            format!("`shoal volumes restore {name}` restores that")
        }
        (Some(_), Some(DataCopy { agent: None, .. })) => {
            format!("`shoal backup restore {name}` restores that")
        }
        (Some(_), None) if exit.is_permanent() => {
            "if its disk is intact, start the agent again instead".to_owned()
        }
        (Some(_), None) => {
            "set `snapshots.every` in its service, or run `shoal backup set`".to_owned()
        }
    };
    let finding = match exit.is_permanent() {
        true => own.finding(world, "will be lost"),
        false if own.copy.is_some() => own
            .finding(world, "will be unavailable")
            .with_severity(Severity::Note),
        false => own.finding(world, "will be unavailable"),
    };
    // A disconnected machine may only be rebooting, and even a snapshot lacks its last writes.
    match exit.is_permanent() {
        true => finding.with_remedy(remedy).unless_accepted(agent),
        false => finding.with_remedy(remedy),
    }
}

/// The volumes on other agents whose only copies are on the departing ones.
fn lost_snapshots(both: &Comparison<'_>) -> Option<Warning> {
    let world = &both.after;
    let held = world
        .context
        .snapshots()
        .iter()
        .filter(|it| world.is_off(it.agent()));
    let subjects = BTreeSet::from_iter(held.flat_map(|it| it.subjects()));
    let subjects = subjects
        .into_iter()
        .filter(|it| copies::newest(&both.before, it).is_some());
    let all = subjects.filter_map(|it| Holding::of(world, it));
    let all = Vec::from_iter(all.filter(|it| it.copy.is_none() && !world.is_off(it.agent)));
    let first = &all.first()?.object.1;
    let message = format!(
        "the only snapshots of the {} will be lost",
        listed(all.iter().map(|it| &it.name))
    );
    let finding = Warning::new(Code::SnapshotsLost, message);
    let mut departing = world.change.departure.iter().flat_map(|it| &it.agents);
    let finding = match departing.find(|it| world.state.has_session(**it)) {
        Some(agent) => {
            let agent = agent_name(world.state, *agent);
            let remedy =
                format!("first run `shoal cordon {agent}` and `shoal volumes snapshot {first}`");
            finding.with_remedy(remedy).unless_accepted(agent)
        }
        None => finding.with_remedy(format!("afterwards, run `shoal volumes snapshot {first}`")),
    };
    Some(all.iter().fold(finding, |finding, it| {
        finding.about(it.object.0, &it.object.1)
    }))
}
