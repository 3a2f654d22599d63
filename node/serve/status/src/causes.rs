//! Links each problem to its root cause.
//!
//! A rule names the *suspects* of a problem: conditions of particular objects that would explain it. The first suspect
//! that is itself a problem is the cause. A problem that no rule explains is a root, so a wrong guess is never needed.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::job::JobName;
use shoal_api::{AgentId, ServiceId};
use shoal_builtin::placement::{ANY_INSTANCE, Filter, Needs};
use shoal_builtin::services::{Moment, ServiceRow};
use shoal_controllers::images::record::ImageRecord;
use shoal_controllers::rollouts::record::Rollout;
use shoal_controllers::snapshots::record::SnapshotRecord;
use shoal_controllers::volumes::subjects;
use shoal_master::State;
use shoal_v1::status::{Object, ObjectKind, Problem};
use shoal_workload::Decoded;

use crate::conditions::*;
use crate::inspector::{Examined, Inspector, blocker};

/// The name of a condition, and the object that would have it.
type Suspect = (&'static str, Object);

/// The names of a problem's possible causes.
type Rule = fn(&Inspector<'_>, &Problem) -> Vec<Suspect>;

/// The conditions that can be effects, each with its rule.
const RULES: &[(&[Condition], Rule)] = &[
    (&[NO_LEADER], lost_majority),
    (&[NO_LEADER], |inspector, _| {
        let all = inspector.observed.voters.iter();
        all.map(|it| {
            (
                MASTER_STALLED.name,
                Object::new(ObjectKind::Master, &it.name),
            )
        })
        .collect()
    }),
    (&[AGENT_REMOVAL_PAUSED], |inspector, _| {
        let agents = inspector.wait().into_iter().flat_map(|it| it.agents.keys());
        of_agents(inspector, agents.copied())
    }),
    (&[MASTER_MISSING], |inspector, it| {
        same_nodes(inspector, it, AGENT_DISCONNECTED)
    }),
    (&[MASTER_DISK_FULL, BACKUP_FAILING], |inspector, it| {
        same_nodes(inspector, it, AGENT_DISK_FULL)
    }),
    (&[BACKUP_FAILING], |_, it| {
        same_object(it, &[MASTER_DISK_FULL, MASTER_STALLED])
    }),
    (
        &[SERVICE_DOWN, SERVICE_DEGRADED, SERVICE_UNPLACEABLE],
        missing_instances,
    ),
    (
        &[SERVICE_DOWN, SERVICE_DEGRADED, SERVICE_UNREACHABLE],
        dependencies,
    ),
    (
        &[SERVICE_UNREACHABLE, SITE_INSTANCE_UNREACHABLE],
        lost_instances,
    ),
    (
        &[
            SERVICE_UNREACHABLE,
            ROLLOUT_FAILED,
            ROLLOUT_WAITING,
            STANDBYS_MISSING,
        ],
        |_, it| same_object(it, &[SERVICE_DOWN]),
    ),
    (&[ROLLOUT_FAILED], rollout_of_site),
    (&[SERVICE_DOWN, SERVICE_DEGRADED], lost_volumes),
    (&[SERVICE_DOWN, SERVICE_DEGRADED], |_, it| {
        same_object(it, &[LEASE_WAITING])
    }),
    (&[ROUTE_AUTH_UNAVAILABLE], authentication_services),
    (&[STANDBYS_MISSING, LEASE_WAITING], members_of_site),
    (
        &[
            SNAPSHOT_FAILING,
            SNAPSHOT_UNAVAILABLE,
            VOLUME_MOVE_STALLED,
            OFFSITE_STALE,
        ],
        holders_of_volumes,
    ),
    (&[IMAGE_UNAVAILABLE], holders_of_image),
    (&[JOB_UNPLACEABLE], agents_for_job),
];

/// Sets the `id` and the `cause` of each problem.
pub(crate) fn assign(inspector: &Inspector<'_>, problems: &mut [Problem]) {
    let mut present = BTreeMap::new();
    for (position, problem) in problems.iter().enumerate() {
        for object in &problem.objects {
            present
                .entry((problem.condition.as_str(), object.clone()))
                .or_insert(position);
        }
    }
    let roots = roots(problems.len(), |position| {
        let (problem, present) = (&problems[position], &present);
        let rules = RULES
            .iter()
            .filter(|(all, _)| all.iter().any(|it| it.name == problem.condition));
        let suspects = rules.flat_map(move |(_, rule)| rule(inspector, problem));
        suspects.filter_map(|it| present.get(&it).copied())
    });
    let ids = Vec::from_iter(problems.iter().map(id));
    for (position, problem) in problems.iter_mut().enumerate() {
        problem.id.clone_from(&ids[position]);
        problem.cause.clone_from(&ids[roots[position]]);
    }
}

/// The root of each of `count` problems. Each follows the first of its suspects that does not close a cycle.
pub(crate) fn roots<I>(count: usize, suspects: impl Fn(usize) -> I) -> Vec<usize>
where
    I: Iterator<Item = usize>,
{
    let mut parents = Vec::from_iter(0..count);
    for position in (0..count).filter(|_| count > 1) {
        let cause = suspects(position).find(|it| root(&parents, *it) != position);
        parents[position] = cause.unwrap_or(position);
    }
    (0..count).map(|it| root(&parents, it)).collect()
}

fn root(parents: &[usize], mut position: usize) -> usize {
    while parents[position] != position {
        position = parents[position];
    }
    position
}

/// One entry lists all nodes with a condition, so its id must not change with them.
fn id(problem: &Problem) -> String {
    match problem.objects.first().filter(|it| !it.kind.is_node()) {
        Some(object) => format!("{}/{}", problem.condition, object.name),
        None => problem.condition.clone(),
    }
}

fn same_object(problem: &Problem, conditions: &[Condition]) -> Vec<Suspect> {
    let pairs = conditions
        .iter()
        .flat_map(|it| Some((it.name, problem.objects.first()?.clone())));
    pairs.collect()
}

/// The agents on the nodes of masters, if each of those agents has the condition.
fn same_nodes(inspector: &Inspector<'_>, problem: &Problem, condition: Condition) -> Vec<Suspect> {
    let agents = inspector.view.state.offers.agents().map(|(id, _)| id);
    let failing = of_agents(inspector, agents);
    let own = problem
        .objects
        .iter()
        .map(|it| (condition.name, Object::agent(&it.name)));
    let own = Vec::from_iter(own);
    match own.iter().all(|it| failing.contains(it)) {
        true => own,
        false => Vec::new(),
    }
}

fn lost_majority(inspector: &Inspector<'_>, _: &Problem) -> Vec<Suspect> {
    let voters = &inspector.observed.voters;
    let missing = Vec::from_iter(voters.iter().filter(|it| !it.is_alive));
    let first = missing
        .first()
        .filter(|_| missing.len() * 2 >= voters.len());
    Vec::from_iter(first.map(|it| {
        (
            MASTER_MISSING.name,
            Object::new(ObjectKind::Master, &it.name),
        )
    }))
}

/// The problems that keep each of these agents from working.
fn of_agents(inspector: &Inspector<'_>, agents: impl IntoIterator<Item = AgentId>) -> Vec<Suspect> {
    let (offers, mut all) = (&inspector.view.state.offers, Vec::new());
    for row in agents.into_iter().filter_map(|it| offers.agent(it)) {
        let agent = Object::agent(&row.info.name);
        if !row.is_connected() {
            all.push((AGENT_DISCONNECTED.name, agent));
            all.extend(row.info.site().map(|it| (SITE_DARK.name, Object::site(it))));
        } else if !row.has_room() {
            all.push((AGENT_DISK_FULL.name, agent));
        }
    }
    all
}

fn service_id(problem: &Problem) -> Option<ServiceId> {
    let object = problem.objects.first();
    ServiceId::new(&object.filter(|it| it.kind == ObjectKind::Service)?.name).ok()
}

fn service_of<'a>(inspector: &Inspector<'a>, problem: &Problem) -> Option<&'a ServiceRow> {
    inspector.view.state.services.service(&service_id(problem)?)
}

fn is_blocked<T>(examined: Option<&Examined<T>>) -> bool {
    examined
        .and_then(|it| blocker(it.placement.as_ref()?))
        .is_some()
}

/// The disconnected agents that have instances of the service.
fn lost_instances(inspector: &Inspector<'_>, problem: &Problem) -> Vec<Suspect> {
    let state = &inspector.view.state;
    let instances = service_of(inspector, problem)
        .into_iter()
        .flat_map(|it| state.services.instances_of(it.number));
    let agents = instances.filter_map(|(_, it)| Some(it.placed()?.agent));
    of_agents(inspector, agents.filter(|it| !state.has_session(*it)))
}

/// The agents that have lost instances or could start the pending ones, unless the service crashes anyway.
fn missing_instances(inspector: &Inspector<'_>, problem: &Problem) -> Vec<Suspect> {
    let Some(row) = service_of(inspector, problem).filter(|it| !inspector.assessor.is_crashing(it))
    else {
        return Vec::new();
    };
    let (state, mut all) = (&inspector.view.state, lost_instances(inspector, problem));
    let mut examined = inspector.examined_services().iter();
    if is_blocked(examined.find(|it| it.summary.service == problem.objects[0].name)) {
        let (fleet, now) = (
            state.fleet(),
            Moment::new(inspector.view.time, inspector.observed.now),
        );
        let diagnose = state.services.diagnose(row, now.with(&fleet));
        all.extend(of_agents(inspector, inspector.capacity().awaited(diagnose)));
    }
    all
}

/// The rollout across sites that has failed to update this site's service.
fn rollout_of_site(inspector: &Inspector<'_>, problem: &Problem) -> Vec<Suspect> {
    let found = || {
        let (name, site) = problem.object.as_ref()?.rsplit_once('/')?;
        let rollout = inspector.view.state.records.get::<Rollout>(name)?;
        let has_failed = rollout.sites.get(site)?.has_failed(rollout.target.number);
        has_failed.then(|| Object::new(ObjectKind::Rollout, name))
    };
    let conditions = [SITE_ROLLOUT_PAUSED, SITE_ROLLOUT_FAILED];
    let all = found().map(|object| conditions.map(|it| (it.name, object.clone())));
    all.into_iter().flatten().collect()
}

fn lost_volumes(inspector: &Inspector<'_>, problem: &Problem) -> Vec<Suspect> {
    let all = problem.objects.iter();
    let all = all.flat_map(|it| inspector.volumes_of(&it.name));
    all.map(|it| (VOLUME_LOST.name, it)).collect()
}

fn dependencies(inspector: &Inspector<'_>, problem: &Problem) -> Vec<Suspect> {
    let Some(id) = service_id(problem) else {
        return Vec::new();
    };
    let all = inspector.view.state.services.definitions.upstream(&id);
    let suspects = all.into_iter().flat_map(|id| {
        [SERVICE_DOWN, SERVICE_UNREACHABLE].map(|it| (it.name, Object::service(id)))
    });
    suspects.collect()
}

fn authentication_services(inspector: &Inspector<'_>, problem: &Problem) -> Vec<Suspect> {
    let all = service_of(inspector, problem).into_iter();
    let all = all.flat_map(|row| authenticators(&inspector.view.state, row));
    all.map(|id| (SERVICE_DOWN.name, Object::service(id)))
        .collect()
}

/// The services that approve the requests to a service's routes.
fn authenticators(state: &State, row: &ServiceRow) -> Vec<ServiceId> {
    let decoded = Decoded::of(&row.spec);
    let all = decoded.exposures().iter().filter_map(|(port, _)| {
        let auth = &decoded.http(port)?.forward_auth.as_ref()?.0;
        Some(state.auth_service(&row.spec, auth).ok()?.0)
    });
    all.collect()
}

/// A service, and those whose problems can be causes of its own.
pub(crate) fn related(state: &State, id: ServiceId) -> BTreeSet<ServiceId> {
    let Some(row) = state.services.service(&id) else {
        return BTreeSet::new();
    };
    let mut all = BTreeSet::new();
    for id in authenticators(state, row).into_iter().chain([id]) {
        all.extend(
            state
                .services
                .definitions
                .upstream(&id)
                .into_iter()
                .cloned(),
        );
        all.insert(id);
    }
    all
}

fn members_of_site(inspector: &Inspector<'_>, problem: &Problem) -> Vec<Suspect> {
    let site = service_of(inspector, problem).and_then(|it| inspector.site_of(it));
    of_agents(
        inspector,
        site.iter()
            .flat_map(|(_, it)| it.members.iter().map(|(id, _)| *id)),
    )
}

/// The agents that have the volumes, store their snapshots or receive them.
fn holders_of_volumes(inspector: &Inspector<'_>, problem: &Problem) -> Vec<Suspect> {
    let state = &inspector.view.state;
    let own = Vec::from_iter(
        problem
            .objects
            .iter()
            .flat_map(|it| subjects(state, &it.name)),
    );
    let mut agents = Vec::from_iter(
        own.iter()
            .filter_map(|it| state.services.volumes.agent_of(it)),
    );
    if problem.condition == VOLUME_MOVE_STALLED.name {
        let moves = state.services.volumes.transfers.active();
        let moves = moves.filter(|it| it.subjects().any(|it| own.contains(&it)));
        agents.extend(moves.flat_map(|it| [it.sender(), it.to()]));
    } else if problem.condition != OFFSITE_STALE.name {
        let snapshots = inspector
            .snapshots()
            .iter()
            .filter(|it| it.subjects().any(|it| own.contains(&it)));
        agents.extend(snapshots.map(SnapshotRecord::agent));
    }
    of_agents(inspector, agents)
}

fn holders_of_image(inspector: &Inspector<'_>, problem: &Problem) -> Vec<Suspect> {
    let records = ImageRecord::all(&inspector.view.state.records);
    let own = records
        .iter()
        .filter(|(_, it)| problem.object.as_ref() == Some(&it.name));
    of_agents(inspector, own.flat_map(|(_, it)| it.agents()))
}

fn agents_for_job(inspector: &Inspector<'_>, problem: &Problem) -> Vec<Suspect> {
    let state = &inspector.view.state;
    let name = problem.object.as_ref().and_then(|it| JobName::new(it).ok());
    let Some(row) = name.and_then(|it| state.jobs.job(&it)) else {
        return Vec::new();
    };
    let needs = Needs::job(&row.spec, state.jobs.demands_of(row.number));
    let filter = Filter::new(needs, &state.fleet(), []);
    let awaited = (inspector.capacity())
        .awaited(|it| filter.check(ANY_INSTANCE, it).err().unwrap_or_default());
    of_agents(inspector, awaited)
}
