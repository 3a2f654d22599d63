//! Deployments of services: how far each is, how it ended, and whether it goes on.

use std::collections::BTreeMap;

use http::StatusCode;
use serde_json::{Value, json};
use shoal_api::service::DeploymentId;
use shoal_api::{ServiceId, TaskState};
use shoal_builtin::services::{
    Action, ActionKind, DeploymentRow, Done, Fate, Hold, Moment, Obstacle, Placed, RoomGiven,
    RoomMade, ServiceRow, ServicesCommand, Steer, obstacles,
};
use shoal_builtin::{Fleet, Services};
use shoal_http::reply::{self, Reply};
use shoal_master::{Request, State, View, is_within_quota};
use shoal_serve_core::authorization;
use shoal_serve_core::visibility::Seen;

use super::{Call, Outcome, allowed, done, listing, scaling};

impl Call<'_> {
    pub(super) async fn deployments(&self) -> Outcome {
        let (view, sight) = (self.view().await?, self.sight());
        let with_ended = self.parameter("ended").as_deref() == Some("true");
        self.written(view, move |view| {
            let services = &view.state.services;
            let seen = Seen::new(&view.state, &sight);
            let all = services.all_deployments();
            let all = all.filter(|(_, row)| (with_ended || row.runs()) && is_seen(&seen, row));
            let rows: Vec<Value> = all.map(|(id, row)| describe(services, id, row)).collect();
            json!({ "deployments": rows })
        })
        .await
    }

    pub(super) async fn deployment(&self, id: &str) -> Outcome {
        let view = self.view().await?;
        let (services, sight) = (&view.state.services, self.sight());
        let seen = Seen::new(&view.state, &sight);
        let id = DeploymentId::parse(id).ok_or_else(|| unknown(id))?;
        let row = services.deployment(id).filter(|row| is_seen(&seen, row));
        let row = row.ok_or_else(|| unknown(&id.to_string()))?;
        Ok(listing(&view, &describe(services, id, row)))
    }

    pub(super) async fn steer(&self, id: &str, how: Steer) -> Outcome {
        let view = self.view().await?;
        let services = &view.state.services;
        let deployment = DeploymentId::parse(id).ok_or_else(|| unknown(id))?;
        services.deployment(deployment).ok_or_else(|| unknown(id))?;
        let policy = &self.api.policy;
        allowed(authorization::deployment(
            policy,
            self.caller,
            services,
            deployment,
        ))?;
        let command = ServicesCommand::Steer { deployment, how };
        done(&self.master.ask(Request::ChangeServices(command)).await)
    }

    /// Why a service is not as it should be, if there is one of that name.
    pub(super) fn why_service(&self, view: &View, seen: &Seen<'_>, name: &str) -> Option<Value> {
        let state = &view.state;
        let path = format!("/{}", name.trim_matches('/'));
        let id = ServiceId::new(&path).ok()?;
        let row = state.services.service(&id).filter(|_| seen.service(&id))?;
        let mut counts = Counts::default();
        for (_, one) in state.services.instances_of(row.number) {
            match one.placed() {
                None => counts.waiting += 1,
                Some(placed) if placed.serves() => counts.serving += 1,
                Some(placed) => match placed.state {
                    TaskState::Running => counts.not_serving += 1,
                    TaskState::Unreachable => counts.unreachable += 1,
                    _ => counts.starting += 1,
                },
            }
        }
        let left = row.delay.until.since(view.time);
        let gave_up = row.delay.is_for_ever();
        let all = state.services.deployments();
        let under_way = all.filter(|(_, row)| row.runs() && seen.covers(row));
        let mut touching = under_way.filter(|(_, deployment)| {
            let mut actions = deployment.steps.iter().flatten();
            actions.any(|action| action.service == id)
        });
        let deployment = touching.next();
        let failure = row.failure.as_ref().map(|failure| {
            json!({
                "task": &*failure.task,
                "state": failure.state.as_str(),
                "message": &*failure.message,
                "host": &*failure.host,
                "time": failure.at.as_seconds(),
            })
        });
        Some(json!({
            "service": id.as_str(),
            "instances": row.spec.instances,
            "kept": kept(&state.services, row),
            "serving": counts.serving,
            "not_serving": counts.not_serving,
            "starting": counts.starting,
            "unreachable": counts.unreachable,
            "waiting": counts.waiting,
            "deployment": deployment.map(|(id, row)| describe(&state.services, id, row)),
            "delay_seconds": (!left.is_zero() && !gave_up).then_some(left.as_secs_f64()),
            "hold": state.services.hold().map(|hold| describe_hold(hold, view)),
            "given_up": gave_up.then(|| json!({ "failures": row.delay.tries.count })),
            "priority": row.spec.priority.map(|priority| priority.level),
            "room": row.room.as_deref().map(|room| room_made(state, room)),
            "gave_room": row.gave.as_deref().map(|given| room_given(seen, given)),
            "last_failure": failure,
            "scaling": scaling::describe(view, &id, row),
            "agents": (counts.waiting > 0).then(|| agents(state, &id)),
        }))
    }
}

/// The hold on all services after a restore.
fn describe_hold(hold: Hold, view: &View) -> Value {
    json!({ "agents": hold.agents, "seconds": hold.until.since(view.time).as_secs_f64() })
}

/// At how many instances a service is kept, which a deployment that is under way or was ended may not have come to
/// what is wanted, and how many of these are of an earlier definition.
fn kept(services: &Services, row: &ServiceRow) -> Value {
    let old = services.instances_of(row.number).filter(|(_, one)| {
        let stays = |placed: &Placed| placed.fate == Fate::Stays;
        one.configured != row.configured && one.placed().is_none_or(stays)
    });
    json!({ "instances": row.goal.instances, "old": old.count() })
}

#[derive(Debug, Default)]
struct Counts {
    serving: u32,
    not_serving: u32,
    starting: u32,
    unreachable: u32,
    waiting: u32,
}

/// The room that others made for a service last.
fn room_made(state: &State, room: &RoomMade) -> Value {
    let agent = state.offers.agent(room.agent);
    json!({
        "ended": room.ended,
        "host": agent.map(|agent| &*agent.info.http.host),
        "time": room.at.as_seconds(),
    })
}

/// The room that a service made last for another one.
fn room_given(seen: &Seen<'_>, given: &RoomGiven) -> Value {
    let to = seen.service(&given.to).then(|| given.to.as_str());
    json!({
        "ended": given.ended,
        "for": to.unwrap_or("another service"),
        "time": given.at.as_seconds(),
    })
}

/// What keeps the next instance off the agents, each counted once.
fn agents(state: &State, id: &ServiceId) -> Value {
    let offers = &state.offers;
    let connected = offers.agents().filter(|(_, agent)| agent.is_connected());
    let connected: Vec<_> = connected.collect();
    let free = connected.iter().map(|(id, agent)| (*id, &agent.free));
    let fleet = state.fleet();
    let now = Moment::new(state.charter.time(), shoal_host::clock::calendar());
    let found = obstacles(&state.services, id, free, now.with(&fleet));
    let row = state.services.service(id);
    let has_quota = row.is_none_or(|row| is_within_quota(offers, &row.goal.spec));
    let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
    for ((agent, _), obstacle) in connected.iter().zip(&found) {
        let name = match obstacle {
            None if !fleet.is_schedulable(*agent) => "not_schedulable",
            None if has_quota => "free_enough",
            None => "quota_limit",
            Some(Obstacle::Constraint) => "excluded_by_constraints",
            Some(Obstacle::Scarce(name)) => name,
        };
        *counts.entry(name).or_default() += 1;
    }
    let mut document = json!(counts);
    document["connected"] = json!(found.len());
    document
}

pub(super) fn is_seen(seen: &Seen<'_>, row: &DeploymentRow) -> bool {
    let mut actions = row.steps.iter().flatten();
    actions.all(|action| seen.service(&action.service)) && seen.covers(row)
}

fn describe(services: &Services, id: DeploymentId, row: &DeploymentRow) -> Value {
    let (state, why) = match &row.done {
        Done::Not if row.paused.is_some() => ("paused", row.paused.as_deref()),
        Done::Not if services.waits_for_word(id) => ("stopped", None),
        Done::Not => ("running", None),
        Done::Now | Done::All => ("succeeded", None),
        Done::Failed(why) => ("failed", Some(&**why)),
    };
    let touched = row.steps.iter().flatten().map(|action| &action.service);
    let touched: std::collections::BTreeSet<&str> = touched.map(ServiceId::as_str).collect();
    json!({
        "id": id.to_string(),
        "version": row.version.to_string(),
        "state": state,
        "why": why,
        "undoes": row.undoes.as_deref(),
        "step": (row.current as usize + 1).min(row.steps.len()),
        "steps": row.steps.len(),
        "services": touched,
        "under_way": row
            .step()
            .iter()
            .map(|action| progress(services, action))
            .collect::<Vec<Value>>(),
    })
}

/// How far the step under way is with one service.
fn progress(services: &Services, action: &Action) -> Value {
    let row = services.service(&action.service);
    let row = row.filter(|row| row.number == action.number);
    let (mut new, mut old, mut ending) = (0, 0, 0);
    let configured = row.map(|row: &ServiceRow| row.goal.configured);
    for (_, one) in services.instances_of(action.number) {
        let serves = one.placed().is_some_and(|placed| placed.serves());
        let ends = |placed: &Placed| placed.fate == Fate::Ends;
        match configured == Some(one.configured) {
            true if one.placed().is_some_and(ends) => ending += 1,
            true => new += u32::from(serves),
            false => old += 1,
        }
    }
    json!({
        "service": action.service.as_str(),
        "action": match action.kind {
            ActionKind::Start => "start",
            ActionKind::Stop => "stop",
            ActionKind::Scale => "scale",
            ActionKind::Restart => "replace",
        },
        "instances": row.map_or(0, |row| row.goal.instances),
        "serving": new,
        "old": old,
        "ending": ending,
        "stop_at": row.map(|row| row.goal.newest()).filter(|_| services.is_at_stop(action.number)),
        "failures": row.map_or(0, |row| row.goal.failures),
    })
}

pub(super) fn unknown(id: &str) -> Box<Reply> {
    let id: String = id.chars().take(100).collect();
    Box::new(reply::problem(
        StatusCode::NOT_FOUND,
        format!("deployment '{id}' does not exist"),
        "",
        "`shoal deployments --ended` lists recent deployments",
    ))
}
