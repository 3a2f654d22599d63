//! The needs model: the agents, secrets, images and majorities without which a workload does not start.

pub(crate) mod fates;
pub(crate) mod hosts;
pub(crate) mod ingress;
pub(crate) mod majorities;
mod room;
mod secrets;

use std::collections::BTreeMap;

use shoal_api::image::Rules;
use shoal_api::job::{JobName, JobSpec, Switch};
use shoal_api::task::Demand;
use shoal_api::{Command, Feature, ServiceId, ServiceSpec};
use shoal_builtin::placement::{ANY_INSTANCE, Filter, Needs, Target};
use shoal_builtin::services::StartObstacle;
use shoal_controllers::images::record::{ImageRecord, id_in};
use shoal_v1::consequences::Outcome;
use shoal_v1::placement::Placement;
use shoal_v1::warning::{Code, Kind, Warning};

use crate::definition::{Definition, Id};
use crate::index::Link;
use crate::placement::Cluster;
use crate::report::listed;
use crate::world::{Comparison, Edit, World};

/// The kinds of reasons for agents that were never candidates.
const IRRELEVANT: [&str; 2] = ["agent_state", "site"];

/// The reasons of a failed placement in one phrase. They name no agent.
pub(crate) fn reasons(placement: &Placement) -> String {
    let relevant = placement.reasons.iter().filter(|it| {
        !IRRELEVANT.contains(&it.kind.as_str()) && (it.permanent || !placement.permanent)
    });
    let all = Vec::from_iter(relevant.map(|it| it.message.as_str()).take(3));
    match all.is_empty() {
        true => "no other agent is available".to_owned(),
        false => all.join(", or "),
    }
}

/// A loaded image of a workload that no remaining agent stores.
pub(crate) fn missing_image<'a>(world: &World<'_>, spec: &'a ServiceSpec) -> Option<&'a str> {
    let tasks = spec
        .containers()
        .iter()
        .map(|it| &it.task)
        .chain([&spec.task]);
    let mut names = tasks.filter_map(|it| Some(&*it.image.as_ref()?.name));
    let name = names.find(|name| {
        id_in(name).is_some_and(|id| {
            let mut records = world
                .state
                .records
                .list::<ImageRecord>()
                .filter(|it| it.1.id == id);
            !records.any(|(_, it)| {
                it.agents()
                    .any(|it| world.state.offers.agent(it).is_some() && !world.is_off(it))
            })
        })
    })?;
    name.split_once('/')?.1.split('@').next()
}

pub(crate) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let world = &both.after;
    for edit in &both.edits {
        out.extend(match &edit.new {
            Some(Definition::Service(id, new)) => service(world, edit, (id, new)),
            Some(Definition::Job(name, new, demands)) => job(world, name, (new, demands)),
            None => Vec::new(),
        });
        out.extend(pod_command(edit));
        out.extend(majorities::new_lease(world, edit));
        out.extend(majorities::partial_lease(both, edit));
    }
    hosts::compare(world, out);
    room::compare(both, out);
    secrets::compare(both, out);
    ingress::compare(both, out);
    if world.change.departure.is_some() {
        out.extend(majorities::findings(both));
        departed(world, out);
        out.extend(stranded_jobs(both));
    }
}

/// Warns when a pod first gets a list of arguments, to which Mesos' rule applies instead of Docker's.
fn pod_command(edit: &Edit<'_>) -> Option<Warning> {
    let has_arguments = |spec: &ServiceSpec| {
        spec.containers().iter().map(|it| &it.task).any(|task| {
            matches!(&task.command, Command::Image { arguments } if !arguments.is_empty())
                && (task.image.as_ref()).is_some_and(|it| it.rules == Rules::Mesos)
        })
    };
    let (id, new) = edit.new.as_ref()?.service()?;
    let old = edit.old.as_ref().and_then(Definition::spec);
    (has_arguments(new) && !old.is_some_and(has_arguments)).then(|| {
        let message = format!(
            "{id} is a pod, where an image without an entrypoint passes a `command` list to the first word of its own \
             command, and cannot start if it has none"
        );
        let remedy = "to run the list as it is, set `image.override_entrypoint = true`";
        (Warning::new(Code::ContainerRules, message).about_service(id)).with_remedy(remedy)
    })
}

fn service(
    world: &World<'_>,
    edit: &Edit<'_>,
    (id, new): (&ServiceId, &ServiceSpec),
) -> Vec<Warning> {
    let old = edit.old.as_ref().and_then(Definition::spec);
    if new.instances == 0 || !edit.replaces && old.is_some_and(|it| it.instances > 0) {
        return Vec::new();
    }
    let obstacle = world
        .state
        .services
        .start_obstacle(id, new, &world.state.fleet());
    let (why, remedy) = match (&obstacle, missing_image(world, new)) {
        (Some(StartObstacle::NoAgent { cause }), _) => (
            cause.clone(),
            "change its definition, or add an agent that fits",
        ),
        (
            Some(StartObstacle::SiteTooSmall {
                site,
                agents,
                needed,
            }),
            _,
        ) => (
            format!(
                "`exclusive` and `snapshots.failover` need {needed} agents, and site {site} has {agents}"
            ),
            "add agents to the site, or remove the key",
        ),
        (None, Some(image)) if old.is_some() => (
            format!("no agent stores the loaded image {image}"),
            "run `shoal image load FILE`",
        ),
        (None, Some(_) | None) => return Vec::new(),
    };
    let is_checked = obstacle.is_some()
        && world.state.level().supports(Feature::StartChecks)
        && world.placed(id).next().is_some()
        && edit
            .new
            .as_ref()
            .and_then(Definition::native)
            .is_none_or(|it| it.update.check_start != Some(false));
    let message = match is_checked {
        true => format!(
            "the update of {id} will fail and keep its instances, because no agent can start it: {why}"
        ),
        false => format!("{id} cannot start: {why}"),
    };
    vec![
        Warning::new(Code::CannotStart, message)
            .about_service(id)
            .with_remedy(remedy),
    ]
}

/// Whether a remaining agent could run a job if it were idle.
fn can_run(world: &World<'_>, spec: &JobSpec, demands: &[Demand]) -> bool {
    let filter = Filter::new(Needs::job(spec, demands), &world.state.fleet(), []);
    world
        .agents()
        .filter(|it| world.exit_of(it.0).is_none())
        .any(|(agent, info)| {
            let free = info.resources.clone();
            filter
                .fit(ANY_INSTANCE, &Target { agent, info, free })
                .is_some()
        })
}

fn job(world: &World<'_>, name: &JobName, (new, demands): (&JobSpec, &[Demand])) -> Vec<Warning> {
    let (id, mut all) = (Id::Job(name.clone()), Vec::new());
    if !can_run(world, new, demands) {
        let filter = Filter::new(Needs::job(new, demands), &world.state.fleet(), []);
        let message = format!(
            "{id} cannot run: {}",
            reasons(&Cluster::of(world.state).explain(&filter))
        );
        all.push(
            id.tag(Warning::new(Code::CannotStart, message))
                .with_remedy("change its definition, or add an agent that fits"),
        );
    }
    all
}

/// The jobs that only the departing agents can run.
fn stranded_jobs(both: &Comparison<'_>) -> Option<Warning> {
    let world = &both.after;
    let named = world.state.services.volumes.named.iter();
    let volumes = named.filter(|(_, it)| {
        world
            .exit_of(it.agent)
            .is_some_and(|it| !it.moves_volumes())
    });
    let links = volumes
        .map(|it| Link::Volume(it.0.into()))
        .chain([Link::Selective]);
    let stranded = links
        .flat_map(|it| world.linked(&it))
        .filter_map(|own| match own {
            Definition::Job(name, spec, demands) => {
                let is_lost = spec.switch == Switch::On
                    && can_run(&both.before, spec, demands)
                    && !can_run(world, spec, demands);
                is_lost.then_some(name)
            }
            Definition::Service(..) => None,
        });
    let names = std::collections::BTreeSet::from_iter(stranded);
    names.first()?;
    let message = format!(
        "no other agent can run {}",
        listed(names.iter().cloned().map(Id::Job))
    );
    let finding = Warning::new(Code::CannotStart, message).about_all(Kind::Job, &names);
    Some(finding.with_remedy(
        "move its volumes with `shoal drain --move-volumes`, or change its constraints",
    ))
}

/// One finding for all services that stop or move for the same reason.
fn departed(world: &World<'_>, out: &mut Vec<Warning>) {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (id, outlook) in &world.outlooks {
        if world
            .spec(id)
            .is_some_and(|it| world.context.sight.service(id, it))
        {
            groups
                .entry((outlook.outcome(), &outlook.detail, outlook.remedy))
                .or_default()
                .push(id);
        }
    }
    for ((outcome, detail, remedy), ids) in groups {
        let names = listed(&ids);
        let finding = match outcome {
            Outcome::Stops => {
                Warning::new(Code::ServiceStops, format!("{names} will stop: {detail}"))
            }
            Outcome::Shrinks if remedy.is_empty() => Warning::note(
                Code::ServiceStops,
                format!("{names} will have fewer instances: {detail}"),
            ),
            Outcome::Shrinks => Warning::new(
                Code::ServiceStops,
                format!("{names} will have fewer instances: {detail}"),
            ),
            Outcome::FailsOver => Warning::note(
                Code::InstancesMove,
                format!("{names} will fail over: {detail}"),
            ),
            Outcome::Moves => {
                Warning::note(Code::InstancesMove, format!("{names} will move: {detail}"))
            }
        };
        out.push(finding.about_all(Kind::Service, ids).with_remedy(remedy));
    }
}
