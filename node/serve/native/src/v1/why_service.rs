//! The answer of `/shoal/v1/why` for a service.

use std::collections::BTreeMap;

use shoal_api::ServiceId;
use shoal_builtin::placement::Cause;
use shoal_builtin::services::{Fate, Moment, Placed, RoomGiven, RoomMade, ServiceRow, obstacles};
use shoal_builtin::{Fleet, Services};
use shoal_master::{State, View, is_within_quota};
use shoal_serve_core::visibility::Seen;
use shoal_status::Inspector;
use shoal_v1::deployments::Deployment;
use shoal_v1::why::{
    AgentObstacles, GivenUp, InstanceFailure, InstanceTarget, PreemptionMade, PreemptionSuffered,
    RestoreHold, ServiceDiagnosis,
};

use super::{deployments, scaling};

/// Diagnoses the visible service with this name, if there is one.
pub(super) fn diagnose(
    view: &View,
    seen: &Seen<'_>,
    inspector: &Inspector<'_>,
    name: &str,
) -> Option<ServiceDiagnosis> {
    let (state, services) = (&view.state, &view.state.services);
    let id = ServiceId::new(&format!("/{}", name.trim_matches('/'))).ok()?;
    let row = services.service(&id).filter(|_| seen.service(&id))?;
    let (left, gave_up) = (
        services
            .indexes
            .backoff_end(row, view.time)
            .since(view.time),
        row.delay.is_for_ever(),
    );
    let awaited = services.awaited_check(row.number);
    let counts = inspector.instance_counts(&id, row);
    Some(ServiceDiagnosis {
        service: id.to_string(),
        instances: services.indexes.unfinished(row),
        exhaustion: services.indexes.exhaustion(row),
        awaited_check: awaited
            .filter(|it| seen.service(it))
            .map(ToString::to_string),
        kept: target(services, row),
        deployment: deployment(inspector, &id),
        delay_seconds: (!left.is_zero() && !gave_up).then_some(left.as_secs_f64()),
        hold: services.hold().map(|hold| RestoreHold {
            agents: hold.agents as u32,
            seconds: hold.until.since(view.time).as_secs_f64(),
        }),
        given_up: (gave_up && awaited.is_none()).then_some(GivenUp {
            failures: row.delay.tries.count,
        }),
        priority: row.spec.priority.map(|priority| priority.level),
        room: row.room.as_deref().map(|room| made(state, room)),
        gave_room: row.gave.as_deref().map(|given| suffered(seen, given)),
        last_failure: row.failure.as_ref().map(|failure| InstanceFailure {
            task: failure.task.to_string(),
            state: failure.state.as_str().to_owned(),
            message: failure.message.to_string(),
            host: failure.host.to_string(),
            time: failure.at.as_seconds(),
        }),
        lease_wait: shoal_edge_shell::site::lease::of_service(state, &id, row),
        outage: inspector.wait().and_then(|it| it.for_service(row)),
        scaling: scaling::describe(view, &id, row),
        agents: (counts.waiting > 0).then(|| agents(state, &id)),
        placement: inspector.placement_of_service(name),
        ..counts
    })
}

fn deployment(inspector: &Inspector<'_>, service: &ServiceId) -> Option<Deployment> {
    let (services, seen) = (&inspector.view.state.services, &inspector.seen);
    let all = services.deployments();
    let mut in_progress = all.filter(|(_, row)| row.runs() && seen.covers(row));
    let (id, row) = in_progress.find(|(_, row)| {
        let mut actions = row.steps.iter().flatten();
        actions.any(|action| action.service == *service)
    })?;
    Some(deployments::describe(
        &inspector.view.state,
        &inspector.assessor,
        id,
        row,
    ))
}

fn target(services: &Services, row: &ServiceRow) -> InstanceTarget {
    let old = services.instances_of(row.number).filter(|(_, one)| {
        let stays = |placed: &Placed| placed.fate == Fate::Stays;
        one.configured != row.configured && one.placed().is_none_or(stays)
    });
    InstanceTarget {
        instances: row.goal.instances,
        old: old.count() as u32,
    }
}

fn made(state: &State, room: &RoomMade) -> PreemptionMade {
    let agent = state.offers.agent(room.agent);
    PreemptionMade {
        ended: room.ended,
        host: agent.map(|agent| agent.info.http.host.to_string()),
        time: room.at.as_seconds(),
    }
}

fn suffered(seen: &Seen<'_>, given: &RoomGiven) -> PreemptionSuffered {
    let by = seen.service(&given.to).then(|| given.to.as_str());
    PreemptionSuffered {
        ended: given.ended,
        by: by.unwrap_or("another service").to_owned(),
        time: given.at.as_seconds(),
    }
}

/// What keeps the next instance off each connected agent.
fn agents(state: &State, id: &ServiceId) -> AgentObstacles {
    let offers = &state.offers;
    let connected = offers.agents().filter(|(_, agent)| agent.is_connected());
    let connected: Vec<_> = connected.collect();
    let free = connected.iter().map(|(id, agent)| (*id, &agent.free));
    let fleet = state.fleet();
    let now = Moment::new(state.charter.time(), shoal_host::clock::calendar());
    let found = obstacles(&state.services, id, free, now.with(&fleet));
    let row = state.services.service(id);
    let has_quota = row.is_none_or(|row| is_within_quota(offers, &row.goal.spec));
    let mut counts = BTreeMap::new();
    for ((agent, _), obstacle) in connected.iter().zip(&found) {
        let name = match obstacle {
            None if !fleet.is_schedulable(*agent) => "not_schedulable",
            None if has_quota => "free_enough",
            None => "quota_limit",
            Some(Cause::Constraint) => "excluded_by_constraints",
            Some(Cause::Scarce(name)) => name,
        };
        *counts.entry(name.to_owned()).or_default() += 1;
    }
    AgentObstacles {
        connected: found.len() as u32,
        counts,
    }
}
