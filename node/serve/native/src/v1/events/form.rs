//! How an event looks: a JSON object, and the same as a server-sent event.
//!
//! Source of the latter: the HTML standard's "Server-sent events".

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Map, Value, json};
use shoal_api::offer::Offer;
use shoal_api::{Reason, Role, Room, Source, TaskKey, TaskState};
use shoal_builtin::services::{Heard, News, Part, Story as DeploymentStory};
use shoal_master::{Event, KilledBy, Ordered, Position, Reported, What};
use shoal_offers::{DisconnectCause, Operated, RemovalCause, RescindCause};

/// One event as JSON; every kind has `id`, `index`, `time` and `type`.
pub fn object(at: Position, event: &Event) -> Value {
    let mut object = Map::new();
    let mut put = |key: &str, value: Value| object.insert(key.to_owned(), value);
    put("id", json!(at.to_string()));
    put("index", json!(at.index.0));
    put("time", json!(event.wall.map(|wall| wall.as_seconds())));
    put("type", json!(event.what.name()));
    if let Some(framework) = event.what.framework() {
        put("framework", json!(framework.as_str()));
    }
    if let Some(task) = event.what.task() {
        put("task", json!(task));
    }
    if let Some(agent) = event.what.agent() {
        put("agent", json!(agent.to_string()));
    }
    if let Value::Object(details) = details(&event.what) {
        object.extend(details);
    }
    Value::Object(object)
}

/// What an event says beside its kind and whom it is about.
fn details(what: &What) -> Value {
    match what {
        What::ClusterFounded
        | What::MastersChanged
        | What::AgentUnreachable { .. }
        | What::AgentGone { .. }
        | What::FrameworkUpdated { .. } => json!({}),
        What::LeaderElected { term } => json!({ "term": term.0 }),
        What::QuorumChanged { voters, learners } => {
            json!({ "voters": ids(voters), "learners": ids(learners) })
        }
        What::MasterRestarted { node } => json!({ "node": node.to_string() }),
        What::AgentConnected { master, .. } => json!({ "master": master.to_string() }),
        What::AgentDisconnected { restarting, .. } => json!({ "restarting": seconds(restarting) }),
        What::AgentRemoved { by, .. } => json!({ "by": by.map(|by| by.to_string()) }),
        What::AgentRoom { room, .. } => {
            json!({ "full": *room == Room::Full, "read_only": *room == Room::ReadOnly })
        }
        What::AgentOrdered { order, .. } => ordered(*order),
        What::FrameworkSubscribed { name, holder, .. } => {
            json!({ "name": &**name, "master": holder.to_string() })
        }
        What::FrameworkDisconnected { cause, .. } => json!({ "cause": disconnect(*cause) }),
        What::FrameworkRemoved { cause, .. } => json!({ "cause": removal(cause) }),
        What::FrameworkSuppressed { roles, .. } | What::FrameworkRevived { roles, .. } => {
            json!({ "roles": names(roles) })
        }
        What::RunCreated { run, name, count } => {
            json!({ "run": run.0, "name": &**name, "count": count })
        }
        What::RunKillOrdered { run } => json!({ "run": run.0 }),
        What::Deployment(story) => deployment(story),
        What::Instance(news) => instance(news),
        What::Operation(operated) => operation(operated),
        What::OfferMade(offer) => made(offer),
        What::OffersAccepted {
            offers,
            launched,
            refused,
            ..
        } => json!({ "offers": ids(offers), "launched": launched, "refused": refused }),
        What::OffersDeclined { offers, refuse, .. } => {
            json!({ "offers": ids(offers), "refuse_seconds": refuse.as_secs_f64() })
        }
        What::OfferRescinded { offer, cause, .. } => {
            json!({ "offer": offer.to_string(), "cause": rescind(*cause) })
        }
        What::TaskLaunched { task, offers, .. } => {
            json!({ "launch": task.launch.to_string(), "offers": ids(offers) })
        }
        What::TaskRefused {
            state,
            reason,
            message,
            ..
        } => refused(*state, *reason, message),
        What::TaskStatus {
            task,
            state,
            report,
            ..
        } => status(task, *state, report.as_deref()),
        What::TaskAcknowledged { update, .. } => json!({ "update": update.to_string() }),
        What::TaskKillOrdered {
            task, by, grace, ..
        } => {
            json!({ "launch": task.launch.to_string(), "by": killer(*by), "grace": seconds(grace) })
        }
    }
}

fn deployment(story: &DeploymentStory) -> Value {
    let actions = story.steps.iter().flatten();
    let services: BTreeSet<&str> = actions.map(|action| action.service.as_str()).collect();
    json!({
        "deployment": story.deployment.to_string(),
        "turn": story.turn.as_str(),
        "step": story.current + 1,
        "steps": story.steps.len(),
        "services": services,
    })
}

fn operation(operated: &Operated) -> Value {
    let state = match operated.refused {
        None => "OPERATION_FINISHED",
        Some(_) => "OPERATION_ERROR",
    };
    json!({
        "operation": operated.kind.as_str(),
        "operation_id": operated.id.as_deref(),
        "state": state,
        "message": operated.refused.as_deref().unwrap_or_default(),
    })
}

fn instance(news: &News) -> Value {
    let mut object = json!({
        "service": news.service.as_str(),
        "instance": news.instance.name(&news.service),
        "version": news.version.to_string(),
        "host": &*news.host,
        "ports": news.ports,
        "message": &*news.message,
    });
    if let Part::Container(name) = &news.part {
        object["container"] = json!(&**name);
    }
    match news.what {
        Heard::State(state) => object["state"] = json!(state.as_str()),
        Heard::Health { healthy } => object["healthy"] = json!(healthy),
        Heard::CheckFailed => object["health_check"] = json!("failed"),
        Heard::Condemned => object["health_check"] = json!("killed"),
        Heard::Migration(event) => object["migration"] = json!(event.as_str()),
    }
    object
}

fn ordered(order: Ordered) -> Value {
    match order {
        Ordered::Drain { grace, mark_gone } => {
            json!({ "order": "drain", "grace": seconds(&grace), "mark_gone": mark_gone })
        }
        Ordered::Deactivate => json!({ "order": "deactivate" }),
        Ordered::Reactivate => json!({ "order": "reactivate" }),
        Ordered::Migrate(options) => json!({
            "order": "migrate",
            "deadline": options.deadline.as_secs_f64(),
            "safe": options.safe,
            "mark_gone": options.mark_gone,
        }),
    }
}

fn made(offer: &Offer) -> Value {
    json!({
        "offer": offer.id.to_string(),
        "role": offer.role.as_str(),
        "resources": offer.resources.to_string(),
    })
}

fn refused(state: TaskState, reason: Option<Reason>, message: &str) -> Value {
    json!({
        "state": state.as_str(),
        "reason": reason.map(|reason| reason.as_str()),
        "message": message,
    })
}

fn status(task: &TaskKey, state: TaskState, report: Option<&Reported>) -> Value {
    json!({
        "launch": task.launch.to_string(),
        "state": state.as_str(),
        "source": report.map_or(&Source::Master, |report| &report.source).as_str(),
        "reason": report.and_then(|report| report.reason).map(|reason| reason.as_str()),
        "message": report.map_or("", |report| &report.message),
        "reported": report.map(|report| report.timestamp.as_seconds()),
        "update": report.map(|report| report.update.to_string()),
        "exit": report.and_then(|report| report.exit).map(shoal_v1::tasks::TaskExit::from),
    })
}

fn seconds(duration: &Option<Duration>) -> Option<f64> {
    duration.as_ref().map(Duration::as_secs_f64)
}

fn names(roles: &[Role]) -> Vec<&str> {
    roles.iter().map(Role::as_str).collect()
}

fn ids<T: ToString>(ids: &[T]) -> Vec<String> {
    ids.iter().map(T::to_string).collect()
}

fn disconnect(cause: DisconnectCause) -> &'static str {
    match cause {
        DisconnectCause::StreamClosed => "stream_closed",
        DisconnectCause::HolderDied => "master_died",
    }
}

fn removal(cause: &RemovalCause) -> &'static str {
    match cause {
        RemovalCause::Teardown { .. } => "teardown",
        RemovalCause::FailoverTimeout { .. } => "failover_timeout",
        RemovalCause::Operator => "operator",
    }
}

fn rescind(cause: Option<RescindCause>) -> &'static str {
    match cause {
        Some(RescindCause::Timeout) => "timeout",
        Some(RescindCause::Wanted) => "wanted",
        Some(RescindCause::RoleGivenUp) => "role_given_up",
        Some(RescindCause::Hoarded) => "hoarded",
        None => "agent",
    }
}

fn killer(by: KilledBy) -> &'static str {
    match by {
        KilledBy::Framework => "framework",
        KilledBy::Operator => "operator",
        KilledBy::Run => "run",
        KilledBy::Service => "service",
        KilledBy::Job => "job",
        KilledBy::Removal => "framework_removal",
        KilledBy::Drain => "drain",
    }
}

/// One event for a client of server-sent events.
pub fn sent(at: Position, event: &Event, out: &mut Vec<u8>) {
    let head = format!("id: {at}\nevent: {}\ndata: ", event.what.name());
    out.extend_from_slice(head.as_bytes());
    serde_json::to_writer(&mut *out, &object(at, event)).expect("a JSON value has a text");
    out.extend_from_slice(b"\n\n");
}

/// The first words of a stream, with the position that it begins after.
pub fn opening(at: Position) -> String {
    format!(
        ": events of the ledger\nretry: 1000\nid: {}\n\n",
        before(at)
    )
}

/// A sign of life that moves the client's position on though nothing is dispatched.
pub fn heartbeat(at: Position) -> String {
    format!(": heartbeat\nid: {}\n\n", before(at))
}

/// What a client that goes on at a position has seen.
fn before(at: Position) -> String {
    match at.number.checked_sub(1) {
        Some(number) => Position { number, ..at }.to_string(),
        None => at.index.0.saturating_sub(1).to_string(),
    }
}

/// The end of a stream whose client fell behind what is kept.
pub fn gap(asked: Position, oldest: Position) -> String {
    let data = json!({
        "type": "gap",
        "asked": asked.to_string(),
        "oldest": oldest.to_string(),
        "hint": "events were missed: fetch the lists again, then resume from `oldest`",
    });
    format!("event: gap\ndata: {data}\n\n")
}

#[cfg(test)]
mod tests {
    use shoal_api::{AgentId, FrameworkId, Index, LaunchIndex, Origin, RaftId, TaskId};

    use super::*;

    #[test]
    fn ids_of_64_bits_are_texts() {
        let agent = AgentId {
            origin: Origin(1),
            number: 1,
        };
        let task = TaskKey {
            framework: FrameworkId::new("f").unwrap(),
            task: TaskId::new("t").unwrap(),
            launch: LaunchIndex(u64::MAX),
        };
        let at = Position {
            index: Index(7),
            number: 0,
        };
        let shown = |what| object(at, &Event { wall: None, what });
        let launched = shown(What::TaskLaunched {
            task,
            agent,
            offers: Vec::new().into(),
        });
        assert_eq!(launched["launch"], u64::MAX.to_string());
        let changed = shown(What::QuorumChanged {
            voters: vec![RaftId(u64::MAX)],
            learners: vec![RaftId(u64::MAX - 1)],
        });
        assert_eq!(changed["voters"][0], u64::MAX.to_string());
        assert_eq!(changed["learners"][0], (u64::MAX - 1).to_string());
    }
}
