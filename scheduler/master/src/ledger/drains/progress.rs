//! Derives from the ledger what each instance on a draining agent waits for. Writes nothing.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, InstanceId, Instant};
use shoal_builtin::Fleet;
use shoal_builtin::placement::Cause;
use shoal_builtin::services::{Fate, Forecast, InstanceRow, Move, NoPlacement, Placed};

use crate::ledger::built_in::services_framework;
use crate::ledger::built_in::usage::is_within_quota;
use crate::ledger::state::State;

/// An instance that has to leave its agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceProgress {
    pub instance: InstanceId,
    /// The agent that it runs on.
    pub agent: AgentId,
    /// What it waits for.
    pub step: Step,
}

/// What an instance that has to leave its agent waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Its service's upgrade strategy allows no further replacement yet.
    Queued,
    /// Its replacement waits for an offer.
    Placing,
    /// Its service is in a launch backoff.
    Backoff,
    /// Its replacement on that agent is not healthy yet.
    Starting(AgentId),
    /// Its replacement on that agent is healthy, but is still watched or needed for the minimum.
    Replaced(AgentId),
    /// No agent can take its replacement.
    Unplaceable(NoPlacement),
    /// A replacement would exceed the quota of its role.
    OverQuota,
    /// Its service launches nothing after too many failures.
    GivenUp,
    /// It has persistent volumes.
    Volumes,
    /// It stays with the host directories of the service with this number.
    Directories(u64),
    /// It belongs to a system service.
    System,
}

impl Step {
    /// Whether the instance cannot migrate as the cluster is now. A system instance does not need to.
    pub fn is_blocked(self) -> bool {
        match self {
            Step::Unplaceable(_)
            | Step::OverQuota
            | Step::GivenUp
            | Step::Volumes
            | Step::Directories(_) => true,
            Step::Queued
            | Step::Placing
            | Step::Backoff
            | Step::Starting(_)
            | Step::Replaced(_)
            | Step::System => false,
        }
    }

    /// A sentence fragment for operators.
    pub fn describe(self, state: &State) -> String {
        let name = |agent| match state.offers.agent(agent) {
            Some(row) => row.info.name.to_string(),
            None => AgentId::to_string(&agent),
        };
        let text = match self {
            Step::Starting(agent) => {
                return format!("its replacement on {} is not healthy yet", name(agent));
            }
            Step::Replaced(agent) => {
                let name = name(agent);
                return format!(
                    "its replacement on {name} is healthy; waiting for the service's watch period or minimum healthy"
                );
            }
            Step::Unplaceable(cause) => match cause.obstacle {
                None => "no other agent is schedulable",
                Some(Cause::Constraint) => "no other agent satisfies its constraints",
                Some(Cause::Scarce(name)) => {
                    return format!("no other agent has enough free {name}");
                }
            },
            Step::Directories(service) => {
                let row = state.services.numbered(service);
                let paths = row.iter().flat_map(|it| it.goal.spec.host_directories());
                return format!(
                    "it stays with its host directory {:.200} on this agent; to move it without that data, set \
                     `stay_on_agent = false`",
                    Vec::from_iter(paths).join(", ")
                );
            }
            Step::Queued => "waiting until the service's upgrade strategy allows a replacement",
            Step::Placing => "its replacement is waiting for an offer",
            Step::Backoff => "its replacement is delayed, because instances of the service failed",
            Step::OverQuota => "a replacement would exceed the quota of its role",
            Step::GivenUp => "the service launches no instances after repeated failures",
            Step::Volumes => "it has persistent volumes on this agent",
            Step::System => "it belongs to a system service, and stops last",
        };
        text.to_owned()
    }
}

/// Why an instance never migrates, if so.
pub(crate) fn pinned(state: &State, instance: InstanceId) -> Option<Step> {
    let services = &state.services;
    let spec = &services.numbered(instance.service)?.goal.spec;
    if spec.kind == ServiceKind::Everywhere {
        Some(Step::System)
    } else if services.is_tied_by_directories(instance, &state.fleet()) {
        Some(Step::Directories(instance.service))
    } else {
        spec.has_volumes().then_some(Step::Volumes)
    }
}

/// The placement of an instance that is not being stopped.
pub(crate) fn staying(row: &InstanceRow) -> Option<&Placed> {
    row.placed().filter(|placed| placed.fate == Fate::Stays)
}

/// The service instances on an agent that are not being stopped.
pub(crate) fn instances_on(state: &State, agent: AgentId) -> BTreeSet<InstanceId> {
    let framework = services_framework();
    let tasks = state.offers.tasks_of_agent(agent);
    let tasks = tasks.filter(|task| task.key.framework == framework);
    let instances = tasks.filter_map(|task| InstanceId::parse(task.key.task.as_str()));
    let stays = |id: &InstanceId| state.services.instance(*id).and_then(staying).is_some();
    instances.filter(stays).collect()
}

/// The services that would have fewer healthy instances than their minimum without this agent, by number.
pub fn below_minimum(state: &State, agent: AgentId) -> BTreeSet<u64> {
    let services = &state.services;
    let serves = |id: &InstanceId| {
        let placed = services.instance(*id).and_then(InstanceRow::placed);
        placed.is_some_and(Placed::serves)
    };
    let here = instances_on(state, agent).into_iter().filter(serves);
    let goals = here.filter_map(|id| Some((id.service, &services.service_of(id)?.1.goal)));
    let goals: BTreeMap<_, _> = goals.collect();
    let below = goals.into_iter().filter(|(service, goal)| {
        let placed = services
            .instances_of(*service)
            .filter_map(|(_, row)| row.placed());
        let remaining = placed.filter(|placed| {
            placed.serves()
                && placed.agent != agent
                && state.offers.drain_state(placed.agent).is_none()
        });
        goal.spec.kind != ServiceKind::Everywhere && remaining.count() < goal.bounds().0 as usize
    });
    below.map(|(service, _)| service).collect()
}

/// The instances of all migrating drains. With `candidate`, also those of a drain of that agent which would start
/// now; they get the capacity that the other drains leave.
pub fn progress(state: &State, now: Instant, candidate: Option<AgentId>) -> Vec<InstanceProgress> {
    let running = state.migrating_drains().map(|(agent, _)| agent);
    let running: Vec<AgentId> = running.collect();
    let candidate = candidate.filter(|agent| {
        state.drains.get(*agent).is_none() && state.offers.drain_state(*agent).is_none()
    });
    let fleet = state.fleet();
    let (mut all, mut forecast) = (Vec::new(), None);
    for agents in [&running[..], candidate.as_slice()] {
        let (first, mut open) = (all.len(), Vec::new());
        for &agent in agents {
            for instance in instances_on(state, agent) {
                let step = step_of(state, instance, now);
                if matches!(step, Step::Queued | Step::Placing | Step::Backoff) {
                    open.push(instance);
                }
                all.push(InstanceProgress {
                    instance,
                    agent,
                    step,
                });
            }
        }
        if open.is_empty() {
            continue;
        }
        let forecast = forecast.get_or_insert_with(|| {
            // An agent that reconnects, for example after a leader change, is about to be offered again.
            Forecast::new(&state.services, &fleet, now, |id| {
                let row = state
                    .offers
                    .agent(id)
                    .filter(|_| state.offers.orders(id).is_none());
                let reconnects =
                    row.is_some_and(|row| !row.is_connected() && !row.is_unreachable());
                Some(id) != candidate && (fleet.is_schedulable(id) || reconnects)
            })
        });
        let unplaced = forecast.replace(&open);
        for one in &mut all[first..] {
            if let Some(cause) = unplaced.get(&one.instance) {
                one.step = Step::Unplaceable(*cause);
            }
        }
    }
    all
}

/// The step of an instance, apart from whether an agent has room for its replacement.
pub(crate) fn step_of(state: &State, instance: InstanceId, now: Instant) -> Step {
    let services = &state.services;
    let Some((_, service)) = services.service_of(instance) else {
        return Step::Queued;
    };
    if let Some(step) = pinned(state, instance) {
        return step;
    }
    let replacement = services.instances.replacement_of(instance);
    let replacement = replacement.and_then(|id| services.instance(id));
    match replacement.map(InstanceRow::placed) {
        Some(Some(placed)) if placed.serves() => Step::Replaced(placed.agent),
        Some(Some(placed)) => Step::Starting(placed.agent),
        _ if service.delay.is_for_ever() => Step::GivenUp,
        _ if !is_within_quota(&state.offers, &service.goal.spec) => Step::OverQuota,
        _ if service.delay.until > now => Step::Backoff,
        Some(None) => Step::Placing,
        None => Step::Queued,
    }
}

/// The moves that spread these services evenly, up to [`crate::limits::REBALANCE_MOVES`].
pub fn rebalance(state: &State, now: Instant, services: &[u64]) -> Vec<Move> {
    let fleet = state.fleet();
    let mut forecast = Forecast::new(&state.services, &fleet, now, |id| fleet.is_schedulable(id));
    let mut moves = Vec::new();
    for service in services {
        let limit = crate::limits::REBALANCE_MOVES - moves.len();
        moves.extend(forecast.rebalance(*service, limit));
    }
    moves
}
