//! Formats ledger events as JSON objects and as server-sent events.
//!
//! Source: the HTML standard, "Server-sent events".

use std::time::Duration;

use shoal_api::offer::Offer;
use shoal_api::{Role, Room, Source, TaskState};
use shoal_builtin::services::{DeploymentEvent, InstanceEvent, InstanceEventKind, Part};
use shoal_master::{Event, EventKind, KilledBy, Ordered, Position, Reported};
use shoal_offers::{DisconnectCause, Operated, RemovalCause, RescindCause};
use shoal_v1::events::{
    EventDetails, EventGap, InstanceChange, LedgerEvent, OrderedAction, StatusUpdate,
};

/// Describes the event at a position.
pub fn object(at: Position, event: &Event) -> LedgerEvent {
    LedgerEvent {
        id: at.to_string(),
        index: at.index.0,
        time: event.wall.map(|wall| wall.as_seconds()),
        framework: event.what.framework().map(ToString::to_string),
        task: event.what.task().map(str::to_owned),
        agent: event.what.agent().map(|agent| agent.to_string()),
        details: details(&event.what),
    }
}

/// An event's type, and the fields of that type. It is formatted as a table.
#[rustfmt::skip]
fn details(what: &EventKind) -> EventDetails {
    use EventDetails as D;
    match what {
        EventKind::LeaderElected { term } => D::LeaderElected { term: term.0 },
        EventKind::QuorumChanged { voters, learners } =>
            D::QuorumChanged { voters: ids(voters), learners: ids(learners) },
        EventKind::ClusterFounded => D::ClusterFounded,
        EventKind::MastersChanged => D::MastersChanged,
        EventKind::MasterRestarted { node } => D::MasterRestarted { node: node.to_string() },
        EventKind::AgentConnected { master, .. } => D::AgentConnected { master: master.to_string() },
        EventKind::AgentDisconnected { restarting, .. } =>
            D::AgentDisconnected { restarting: seconds(restarting) },
        EventKind::AgentUnreachable { .. } => D::AgentUnreachable,
        EventKind::AgentRoom { room: Room::ShuttingDown, .. } => D::AgentShuttingDown,
        EventKind::AgentRoom { room, .. } =>
            D::AgentRoom { full: *room == Room::Full, read_only: *room == Room::ReadOnly },
        EventKind::AgentRemoved { by, .. } => D::AgentRemoved { by: by.map(|by| by.to_string()) },
        EventKind::AgentGone { .. } => D::AgentGone,
        EventKind::AgentOrdered { order, .. } => D::AgentOrdered { order: ordered(*order) },
        EventKind::FrameworkSubscribed { name, holder, .. } =>
            D::FrameworkSubscribed { name: name.to_string(), master: holder.to_string() },
        EventKind::FrameworkDisconnected { cause, .. } =>
            D::FrameworkDisconnected { cause: disconnect(*cause).to_owned() },
        EventKind::FrameworkRemoved { cause, .. } =>
            D::FrameworkRemoved { cause: removal(cause).to_owned() },
        EventKind::FrameworkUpdated { .. } => D::FrameworkUpdated,
        EventKind::FrameworkSuppressed { roles, .. } => D::FrameworkSuppressed { roles: names(roles) },
        EventKind::FrameworkRevived { roles, .. } => D::FrameworkRevived { roles: names(roles) },
        EventKind::OfferMade(offer) => made(offer),
        EventKind::OffersAccepted { offers, launched, refused, .. } =>
            D::OffersAccepted { offers: ids(offers), launched: *launched, refused: *refused },
        EventKind::OffersDeclined { offers, refuse, .. } =>
            D::OffersDeclined { offers: ids(offers), refuse_seconds: refuse.as_secs_f64() },
        EventKind::OfferRescinded { offer, cause, .. } =>
            D::OfferRescinded { offer: offer.to_string(), cause: rescind(*cause).to_owned() },
        EventKind::Operation(operated) => operation(operated),
        EventKind::TaskLaunched { task, offers, .. } =>
            D::TaskLaunched { launch: task.launch.to_string(), offers: ids(offers) },
        EventKind::TaskRefused { state, reason, message, .. } => D::TaskRefused {
            state: state.as_str().to_owned(),
            reason: reason.map(|reason| reason.as_str().to_owned()),
            message: message.to_string(),
        },
        EventKind::TaskStatus { task, state, report, .. } => D::TaskStatus {
            launch: task.launch.to_string(),
            status: status(*state, report.as_deref()),
        },
        EventKind::TaskAcknowledged { update, .. } => D::TaskAcknowledged { update: update.to_string() },
        EventKind::TaskKillOrdered { task, by, grace, .. } => D::TaskKillOrdered {
            launch: task.launch.to_string(),
            by: killer(*by).to_owned(),
            grace: seconds(grace),
        },
        EventKind::RunCreated { run, name, count } =>
            D::RunCreated { run: run.0, name: name.to_string(), count: *count },
        EventKind::RunKillOrdered { run } => D::RunKillOrdered { run: run.0 },
        EventKind::Deployment(story) => deployment(story),
        EventKind::Instance(news) => D::Instance { change: instance(news) },
    }
}

fn deployment(story: &DeploymentEvent) -> EventDetails {
    let actions = story.steps.iter().flatten();
    EventDetails::Deployment {
        deployment: story.deployment.to_string(),
        turn: story.turn.as_str().to_owned(),
        step: story.current + 1,
        steps: story.steps.len(),
        services: actions
            .map(|action| action.service.as_str().to_owned())
            .collect(),
    }
}

fn operation(operated: &Operated) -> EventDetails {
    let state = match operated.refused {
        None => "OPERATION_FINISHED",
        Some(_) => "OPERATION_ERROR",
    };
    EventDetails::Operation {
        operation: operated.kind.as_str().to_owned(),
        operation_id: operated.id.as_deref().map(str::to_owned),
        state: state.to_owned(),
        message: operated.refused.as_deref().unwrap_or_default().to_owned(),
    }
}

fn instance(news: &InstanceEvent) -> InstanceChange {
    let mut change = InstanceChange {
        service: news.service.as_str().to_owned(),
        instance: news.instance.name(&news.service),
        version: news.version.to_string(),
        host: news.host.to_string(),
        ports: news.ports.clone(),
        message: news.message.to_string(),
        ..InstanceChange::default()
    };
    if let Part::Container(name) = &news.part {
        change.container = Some(name.to_string());
    }
    match news.what {
        InstanceEventKind::State(state) => change.state = Some(state.as_str().to_owned()),
        InstanceEventKind::Health { healthy } => change.healthy = Some(healthy),
        InstanceEventKind::CheckFailed => change.health_check = Some("failed".to_owned()),
        InstanceEventKind::Condemned => change.health_check = Some("killed".to_owned()),
        InstanceEventKind::Migration(event) => change.migration = Some(event.as_str().to_owned()),
    }
    change
}

fn ordered(order: Ordered) -> OrderedAction {
    match order {
        Ordered::Drain { grace, mark_gone } => OrderedAction::Drain {
            grace: seconds(&grace),
            mark_gone,
        },
        Ordered::Deactivate => OrderedAction::Deactivate,
        Ordered::Reactivate => OrderedAction::Reactivate,
        Ordered::Migrate(options) => OrderedAction::Migrate {
            deadline: options.deadline.as_secs_f64(),
            safe: options.safe,
            mark_gone: options.mark_gone,
        },
    }
}

fn made(offer: &Offer) -> EventDetails {
    EventDetails::OfferMade {
        offer: offer.id.to_string(),
        role: offer.role.as_str().to_owned(),
        resources: offer.resources.to_string(),
    }
}

/// Describes a status update. One without a report is the master's.
pub fn status(state: TaskState, report: Option<&Reported>) -> StatusUpdate {
    let source = report.map_or(&Source::Master, |report| &report.source);
    let reason = report.and_then(|report| report.reason);
    StatusUpdate {
        state: state.as_str().to_owned(),
        source: source.as_str().to_owned(),
        reason: reason.map(|reason| reason.as_str().to_owned()),
        message: report.map_or("", |report| &report.message).to_owned(),
        reported: report.map(|report| report.timestamp.as_seconds()),
        update: report.map(|report| report.update.to_string()),
        exit: report.and_then(|report| report.exit).map(Into::into),
    }
}

fn seconds(duration: &Option<Duration>) -> Option<f64> {
    duration.as_ref().map(Duration::as_secs_f64)
}

fn names(roles: &[Role]) -> Vec<String> {
    roles.iter().map(|role| role.as_str().to_owned()).collect()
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

/// Appends one event as a server-sent event.
pub fn sent(at: Position, event: &Event, out: &mut Vec<u8>) {
    let head = format!("id: {at}\nevent: {}\ndata: ", event.what.name());
    out.extend_from_slice(head.as_bytes());
    serde_json::to_writer(&mut *out, &object(at, event)).expect("an event is plain data");
    out.extend_from_slice(b"\n\n");
}

/// The start of a stream, with the position after which it begins.
pub fn opening(at: Position) -> String {
    format!(
        ": events of the ledger\nretry: 1000\nid: {}\n\n",
        before(at)
    )
}

/// A heartbeat that advances the client's last event id without dispatching an event.
pub fn heartbeat(at: Position) -> String {
    format!(": heartbeat\nid: {}\n\n", before(at))
}

/// The last event id of a client that resumes at `at`.
fn before(at: Position) -> String {
    match at.number.checked_sub(1) {
        Some(number) => Position { number, ..at }.to_string(),
        None => at.index.0.saturating_sub(1).to_string(),
    }
}

/// The last event of a stream whose client has fallen behind the retained events.
pub fn gap(asked: Position, oldest: Position) -> String {
    let gap = EventGap {
        kind: "gap".to_owned(),
        asked: asked.to_string(),
        oldest: oldest.to_string(),
        hint: "events were missed: fetch the lists again, then resume from `oldest`".to_owned(),
    };
    let data = serde_json::to_string(&gap).expect("an event is plain data");
    format!("event: gap\ndata: {data}\n\n")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};
    use shoal_api::{AgentId, FrameworkId, Index, LaunchIndex, Origin, RaftId, TaskId, TaskKey};

    use super::*;

    #[test]
    fn the_schema_has_the_types_that_a_filter_accepts() {
        let document: Value = serde_json::from_str(&shoal_v1::openapi::DOCUMENT).unwrap();
        let event = &document["components"]["schemas"]["LedgerEvent"];
        let types = event["allOf"][0]["anyOf"].as_array().unwrap().iter();
        let types = types.map(|it| it["properties"]["type"]["const"].as_str().unwrap());
        let names = EventKind::NAMES.iter().copied();
        assert_eq!(BTreeSet::from_iter(types), BTreeSet::from_iter(names));
    }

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
        let shown = |what| json!(object(at, &Event { wall: None, what }));
        let launched = shown(EventKind::TaskLaunched {
            task,
            agent,
            offers: Vec::new().into(),
        });
        assert_eq!(launched["launch"], u64::MAX.to_string());
        let changed = shown(EventKind::QuorumChanged {
            voters: vec![RaftId(u64::MAX)],
            learners: vec![RaftId(u64::MAX - 1)],
        });
        assert_eq!(changed["voters"][0], u64::MAX.to_string());
        assert_eq!(changed["learners"][0], (u64::MAX - 1).to_string());
    }
}
