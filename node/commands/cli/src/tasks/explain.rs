//! `shoal explain`: the history of one task.

use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::events::{EventDetails, LedgerEvent, StatusUpdate};
use shoal_v1::tasks::TaskExit;
use shoal_v1::timeline::{RecordedStep, TaskFit, TaskTimeline, TimelineEntry, TimelineTask};

use crate::flags::ExplainFlags;
use crate::names::{self, Need};
use crate::output::{OutputForm, calendar, optional, print_json, print_text, printable};
use crate::response::{read, to_json};
use crate::task_log::task_path;

/// `shoal explain`.
///
/// # Errors
/// Any error of the API.
pub fn explain(client: &Client, form: OutputForm, flags: &ExplainFlags) -> Result<(), Failure> {
    let document = names::with_task(client, &flags.target, Need::Any, |task| {
        client.get(&task_path(task).replacen('?', "/timeline?", 1))
    })?;
    match form {
        OutputForm::Json => print_json(&document),
        OutputForm::Table => print_text(&render(&read(&document)?)),
    }
}

fn render(history: &TaskTimeline) -> String {
    let (state, agent, resources) = match &history.task {
        Some(TimelineTask::Task(task)) => {
            let agent = task.launched.as_ref().and_then(|it| it.agent_name.clone());
            (task.state.as_str(), agent, task.resources.as_str())
        }
        Some(TimelineTask::Slot(slot)) => {
            (slot.state.as_str(), slot.agent_name.clone().flatten(), "")
        }
        None => ("", None, ""),
    };
    let agent = agent.as_deref();
    let [id, framework, state] = [&history.id, &history.framework, state].map(printable);
    let mut text = format!("task {id} of framework {framework}: {state}\n");
    for (label, value) in [
        ("agent", agent.unwrap_or_default()),
        ("resources", resources),
    ] {
        if !value.is_empty() {
            text += &format!("{label:<10}{}\n", printable(value));
        }
    }
    text.push('\n');
    for entry in &history.timeline {
        let (time, position, sentence) = match entry {
            TimelineEntry::Event { event } => (
                event.time,
                event.id.as_str(),
                of_event(event, agent, history),
            ),
            TimelineEntry::Row { time, step, .. } => (Some(*time), "", of_step(step, agent)),
        };
        let [time, position, sentence] = [&calendar(time), position, &sentence].map(printable);
        text += &format!("{time:<24} {position:<9} {sentence}\n");
    }
    if !history.unacknowledged.is_empty() {
        let states = history.unacknowledged.join(", ");
        text += &format!("\nnot acknowledged by its framework: {states}\n");
    }
    text.extend(history.waits.as_ref().map(waits));
    for unknown in &history.unknown {
        text += &format!("\nunknown: {unknown}\n");
    }
    text
}

/// Why a task waits.
fn waits(fit: &TaskFit) -> String {
    let why = match (fit.agents, fit.large_enough, fit.free_enough) {
        (0, ..) => "no agent is connected".to_owned(),
        (agents, 0, _) => format!("none of {agents} agents is large enough"),
        (_, large, 0) => {
            format!("{large} agents are large enough, but none has enough free resources")
        }
        (.., free) => format!("{free} agents have enough free resources; it should start shortly"),
    };
    format!("\nwaits for {}: {why}\n", printable(&fit.resources))
}

fn of_step(step: &RecordedStep, agent: Option<&str>) -> String {
    match step {
        RecordedStep::RunCreated => "its run was created".to_owned(),
        RecordedStep::TaskLaunched => format!("launched on agent {}", optional(agent)),
        RecordedStep::TaskKillOrdered => "kill requested".to_owned(),
        RecordedStep::TaskStatus { status } => of_status(status),
        RecordedStep::Unknown { kind } => kind.replace('_', " "),
    }
}

fn of_event(event: &LedgerEvent, agent_name: Option<&str>, history: &TaskTimeline) -> String {
    let agent_id = event.agent.as_deref().unwrap_or_default();
    let agent = agent_name.unwrap_or(agent_id);
    match &event.details {
        EventDetails::RunCreated { .. } => "its run was created".to_owned(),
        EventDetails::RunKillOrdered { .. } => "kill requested for its run".to_owned(),
        EventDetails::OfferMade { resources, .. } => {
            format!("offered: {resources} of agent {agent_id}")
        }
        EventDetails::OffersAccepted {
            launched, refused, ..
        } => format!("the framework accepted: {launched} tasks launched, {refused} refused"),
        EventDetails::TaskLaunched { .. } => format!("launched on agent {agent}"),
        EventDetails::TaskRefused {
            state,
            reason,
            message,
        } => format!("refused: {state} {} {message}", optional(reason.as_ref())),
        EventDetails::TaskStatus { status, .. } => of_status(status),
        EventDetails::TaskAcknowledged { update } => {
            format!("the framework acknowledged {}", state_of(update, history))
        }
        EventDetails::TaskKillOrdered { by, .. } => {
            format!("kill requested by: {}", by.replace('_', " "))
        }
        EventDetails::AgentConnected { .. } => format!("agent {agent} connected"),
        EventDetails::AgentDisconnected { .. } => {
            format!("agent {agent} disconnected; the task is presumed running")
        }
        EventDetails::AgentUnreachable => format!("agent {agent} became unreachable"),
        EventDetails::AgentShuttingDown => format!("the machine of agent {agent} is shutting down"),
        EventDetails::AgentRoom { full, read_only } => match (full, read_only) {
            (true, _) => format!("the disk of agent {agent} is full; it starts no tasks"),
            (_, true) => format!("the disk of agent {agent} is read-only; it starts no tasks"),
            (false, false) => format!("agent {agent} can write to its disk again"),
        },
        EventDetails::AgentRemoved { .. } => {
            format!("agent {agent} was removed, because another agent replaced it")
        }
        // Every other type, known or not, is shown by its name.
        other => optional(to_json(other)["type"].as_str()).replace('_', " "),
    }
}

fn of_status(status: &StatusUpdate) -> String {
    let source = status
        .source
        .trim_start_matches("SOURCE_")
        .to_ascii_lowercase();
    let mut text = format!("{}, reported by the {source}", status.state);
    text.extend(status.exit.map(|exit| match exit {
        TaskExit::Code(code) => format!(", exit code {code}"),
        TaskExit::Signal(signal) => format!(", signal {signal}"),
    }));
    for detail in [
        status.reason.as_deref().unwrap_or_default(),
        &status.message,
    ] {
        if !detail.is_empty() {
            text += &format!(": {detail}");
        }
    }
    text
}

/// The state in the status update with this id, or the id if the timeline lacks that update.
fn state_of<'a>(update: &'a str, history: &'a TaskTimeline) -> &'a str {
    for entry in &history.timeline {
        let status = if let TimelineEntry::Event { event } = entry
            && let EventDetails::TaskStatus { status, .. } = &event.details
        {
            status
        } else if let TimelineEntry::Row { step, .. } = entry
            && let RecordedStep::TaskStatus { status } = step
        {
            status
        } else {
            continue;
        };
        if status.update.as_deref() == Some(update) {
            return &status.state;
        }
    }
    update
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_event_is_one_line() {
        let document = json!({
            "id": "t", "framework": "f",
            "task": { "state": "TASK_FAILED", "terminal": true, "started": true, "agent_name": "a1" },
            "timeline": [
                { "known_by": "row", "type": "task_launched", "time": 0.0, "id": null, "index": null },
                { "known_by": "event", "type": "task_status", "time": 1.0, "id": "8.0", "index": 8,
                  "launch": "1", "state": "TASK_FAILED", "source": "SOURCE_EXECUTOR",
                  "exit": { "code": 3 }, "message": "x\u{1b}", "update": "u" },
                { "known_by": "event", "type": "task_acknowledged", "id": "9.0", "index": 9, "update": "u" },
                { "known_by": "event", "type": "task_moved", "id": "9.1", "index": 9, "to": "a2" },
            ],
            "unacknowledged": [], "unknown": ["the rest"], "oldest": "8.0",
            "waits": { "resources": "cpus:9", "agents": 2, "large_enough": 0, "free_enough": 0 },
        });
        let text = render(&read(&document).unwrap());
        for wanted in [
            "task t of framework f: TASK_FAILED\nagent     a1\n",
            "1970-01-01T00:00:00.000Z -         launched on agent a1\n",
            "8.0       TASK_FAILED, reported by the executor, exit code 3: x?\n",
            "the framework acknowledged TASK_FAILED\n",
            "9.1       task moved\n",
            "\nwaits for cpus:9: none of 2 agents is large enough\n",
            "\nunknown: the rest\n",
        ] {
            assert!(text.contains(wanted), "{text}");
        }
    }
}
