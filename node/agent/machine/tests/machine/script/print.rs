//! Formats each output as one line, without random values.

use std::sync::Arc;

use shoal_agent::{ExecutorEvent, Output, Record, SessionChange, Signal};
use shoal_api::check::{CheckKind, Findings};
use shoal_api::session::{AgentMessage, TaskReport};
use shoal_api::task::Assignment;
use shoal_api::{Fence, Room, Source, StatusUpdate, TaskKey};

pub fn output(output: &Output) -> String {
    match output {
        Output::Dial { connection, to } => format!("dial {} {to}", connection.0),
        Output::Close { connection } => format!("close {}", connection.0),
        Output::Send {
            connection,
            message: sent,
        } => format!("send {} {}", connection.0, message(sent)),
        Output::Checkpoint { record: what, .. } => format!("write {}", record(what)),
        Output::Spawn(spawn) => match spawn.start {
            shoal_agent::Start::First => format!("spawn {}", key(&spawn.task)),
            shoal_agent::Start::Again => format!("spawn {} again", key(&spawn.task)),
        },
        Output::Signal { task, signal } => match signal {
            Signal::Term => format!("signal {} TERM", key(task)),
            Signal::Kill => format!("signal {} KILL", key(task)),
        },
        Output::Answer { number, answer } => format!("answer {} {answer:?}", number.0),
        Output::ToExecutor { stream, event } => {
            format!("tell {} {}", stream.0, executor_event(event))
        }
        Output::CloseStream { stream } => format!("hang up {}", stream.0),
        Output::Resize {
            executor,
            resources,
            ..
        } => format!("hold {} by {resources}", key(executor)),
        Output::Expect(spawn) => format!("expect {}", key(&spawn.task)),
        Output::Prepare(spawn) => format!("prepare {}", key(&spawn.task)),
        Output::Lease { task, kill_at } => format!("lease {} until {kill_at}", key(task)),
        Output::Note { to, .. } => format!("note to {to}"),
        Output::Cancel { task } => format!("give up {}", key(task)),
        Output::PostStart(task, _) => format!("run post-start of {}", key(&task.key)),
        Output::PreStop { task, .. } => format!("run pre-stop of {}", key(task)),
        Output::Probe { task, kind, .. } => {
            let kind = match kind {
                CheckKind::Health(0) => "Health".to_owned(),
                CheckKind::Health(place) => format!("Health {}", place + 1),
                CheckKind::State => "State".to_owned(),
            };
            format!("look at {} {kind}", key(task))
        }
        Output::TrashVolume(volume, _) => format!("trash volume {}", volume.terms),
        Output::RemoveVolume { terms } => format!("remove volume {terms}"),
        Output::Forget { task } => format!("keeper forget {}", key(task)),
        Output::ReadFile {
            connection,
            read,
            complete,
        } => format!(
            "read file for {}: {} {} at {} up to {} complete {complete}",
            connection.0,
            key(&read.task),
            read.file,
            read.offset,
            read.length
        ),
        Output::Lane(output) => format!("lane {output:?}"),
        Output::OpenTunnel(tunnel) => format!("open tunnel {} to {}", tunnel.number, tunnel.to),
        Output::Session(change) => session(change),
        Output::Fatal(why) => format!("fatal: {why}"),
        Output::Override(output) => format!("{output:?}"),
        Output::Stopped => "stopped".to_owned(),
    }
}

fn session(change: &SessionChange) -> String {
    match change {
        SessionChange::Opened {
            connection, master, ..
        } => format!("session {} open with {master}", connection.0),
        SessionChange::Closed { why } => format!("session closed: {why}"),
        SessionChange::Refused(why) => format!("session refused: {why}"),
    }
}

fn executor_event(event: &ExecutorEvent) -> String {
    let launched = |task: &Arc<Assignment>| key(&task.key);
    match event {
        ExecutorEvent::Subscribed(executor) => format!("SUBSCRIBED {}", key(&executor.key)),
        ExecutorEvent::Launch(task) => format!("LAUNCH {}", launched(task)),
        ExecutorEvent::LaunchGroup { tasks, .. } => {
            let tasks: Vec<String> = tasks.iter().map(launched).collect();
            format!("LAUNCH_GROUP {}", tasks.join(" "))
        }
        ExecutorEvent::Kill { task, grace } => format!("KILL {task} {grace:?}"),
        ExecutorEvent::Acknowledged { task, update } => {
            format!("ACKNOWLEDGED {task} {}", update.0)
        }
        ExecutorEvent::Message(data) => format!("MESSAGE of {} bytes", data.len()),
        ExecutorEvent::Shutdown => "SHUTDOWN".to_owned(),
    }
}

fn message(message: &AgentMessage) -> String {
    match message {
        AgentMessage::Hello(hello) => {
            let tasks: Vec<String> = hello.tasks.iter().map(report).collect();
            let agent = hello.agent.map_or("none", |_| "known");
            let fence = fence(hello.fence);
            format!(
                "hello agent {agent} fence {fence} tasks [{}]",
                tasks.join(", ")
            )
        }
        AgentMessage::Update(what) => format!("update {}", update(what)),
        AgentMessage::Updates(all) => format!(
            "updates {}",
            Vec::from_iter(all.iter().map(update)).join(", ")
        ),
        AgentMessage::Pong => "pong".to_owned(),
        AgentMessage::Stale { fence: ours } => format!("stale, at {}", fence(*ours)),
        AgentMessage::Room(Room::Free) => "the disk has room".to_owned(),
        AgentMessage::Room(Room::ShuttingDown) => "shutting down".to_owned(),
        AgentMessage::Room(Room::Full) => "the disk is full".to_owned(),
        AgentMessage::Room(Room::ReadOnly) => "the disk is read-only".to_owned(),
        AgentMessage::Lends { resources } => format!("lends {resources}"),
        AgentMessage::Generations(_) => "generations".to_owned(),
        AgentMessage::RenewLeases(it) => format!("renew {} leases", it.tasks.len()),
        AgentMessage::SitePlanHeld(_) => "site plan held".to_owned(),
        AgentMessage::Override(_) => "override".to_owned(),
        AgentMessage::VolumeWritten(volume) => format!("written {}", volume.owner.service),
        AgentMessage::VolumeTrashed(volume) => format!("trashed {volume:?}"),
        AgentMessage::Words(words) => {
            format!("words of {} {} bytes", words.executor, words.data.len())
        }
        AgentMessage::Restarting { back_within } => format!("restarting {back_within:?}"),
        AgentMessage::FilePiece { request, piece } => match piece {
            Ok(piece) => format!("piece {request} of {} bytes", piece.bytes.len()),
            Err(error) => format!("piece {request}: {error}"),
        },
    }
}

fn report(report: &TaskReport) -> String {
    let updates: Vec<String> = report
        .updates
        .iter()
        .map(|update| format!(" #{}", update.sequence))
        .collect();
    let state = report.state.as_str();
    format!(
        "{} {state}{}",
        key(&report.assignment.key),
        updates.concat()
    )
}

fn update(update: &StatusUpdate) -> String {
    let mut text = format!(
        "{} #{} {} by {} at {}",
        key(&update.task),
        update.sequence,
        update.state,
        source(&update.source),
        update.timestamp.as_seconds()
    );
    if let Some(reason) = update.reason {
        text.push_str(&format!(" {reason:?}"));
    }
    if !update.message.is_empty() {
        text.push_str(&format!(" '{}'", update.message));
    }
    text
}

fn source(of: &Source) -> String {
    match of {
        Source::Checked(findings) => {
            let healthy = findings.healthy.map_or("unknown", |healthy| match healthy {
                true => "healthy",
                false => "unhealthy",
            });
            let check = findings.check;
            check.map_or_else(
                || format!("Executor ({healthy})"),
                |found| format!("Executor ({healthy}, {found:?})"),
            )
        }
        Source::Told(told) => format!("its executor ({} bytes)", told.raw.len()),
        Source::Attached(attached) => {
            let own = match attached.findings == Findings::default() {
                true => Source::Executor,
                false => Source::Checked(attached.findings),
            };
            let networks = attached.networks.iter();
            let places = networks.map(|one| format!("{} {:?}", one.name, one.addresses));
            let places: Vec<String> = places.collect();
            format!("{} in {}", source(&own), places.join(", "))
        }
        Source::Measured(measured) => format!("{} after {:?}", of.as_str(), measured.used.user),
        Source::Process(_) => source(&of.without_pid()),
        Source::Ran(report) => format!("Agent ({:?})", report.result),
        Source::Master | Source::Agent | Source::Executor => format!("{of:?}"),
    }
}

fn record(record: &Record) -> String {
    match record {
        Record::Booted(boot) => format!("booted {}", boot.0),
        Record::Bound { .. } => "bound".to_owned(),
        Record::Time(time) => format!("time {time}"),
        Record::SitePlan { fence: of, .. } => format!("site plan by {}", fence(*of)),
        Record::Lease { service, .. } => format!("lease {service}"),
        Record::Dependencies(_) => "dependencies".to_owned(),
        Record::Generations(_) => "generations".to_owned(),
        Record::Definition(..) => "definition".to_owned(),
        Record::Override(_) | Record::Followed(..) => "override".to_owned(),
        Record::DoubtedMark { job, mark } => format!("doubted mark {job} {mark:?}"),
        Record::SiteMark { job, taken } => format!("site mark {job} {taken}"),
        Record::Fenced(to) => format!("fence {}", fence(*to)),
        Record::Launched {
            fence: of,
            assignment,
            ..
        } => format!("launched {} by {}", key(&assignment.key), fence(*of)),
        Record::Killed {
            fence: of,
            task,
            grace,
        } => format!("killed {} by {} grace {grace:?}", key(task), fence(*of)),
        Record::Updated(what) => format!("update {}", update(what)),
        Record::Durable { task, sequence } => format!("durable {} #{sequence}", key(task)),
        Record::Forgotten { fence: of, task } => {
            format!("forgotten {} by {}", key(task), fence(*of))
        }
        Record::Heard { task, updates } => format!("heard {} {}", key(task), updates.len()),
        Record::Preempted { task } => format!("preempted {}", key(task)),
        Record::DiskExceeded { task, quota, .. } => {
            format!("exceeded {} disk {}", key(task), quota.as_f64())
        }
        Record::PortTaken { task, port, .. } => format!("exceeded {} port {port}", key(task)),
        Record::Overdue { task } => format!("overdue {}", key(task)),
        Record::Standing { assignment, .. } => format!("standing {}", key(&assignment.key)),
    }
}

fn key(key: &TaskKey) -> String {
    let mark = if key.task.is_executor() { "!" } else { "" };
    format!("{mark}{}@{}", key.task.executor(), key.launch)
}

fn fence(fence: Fence) -> String {
    format!("{}.{}.{}", fence.incarnation, fence.epoch, fence.index)
}
