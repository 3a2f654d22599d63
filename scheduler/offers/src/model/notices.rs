//! Builds the task statuses that frameworks receive, and the effects of task changes.

use std::sync::Arc;

use shoal_api::call::AgentName;
use shoal_api::check::Findings;
use shoal_api::notice::TaskStatus;
use shoal_api::{
    AgentId, Capability, FrameworkInfo, Reason, Resource, Resources, Role, Source, TaskKey,
    TaskState, Timestamp,
};

use crate::model::{Effect, Report, TaskRow};

/// A status update that the framework must acknowledge.
pub(crate) fn update_status(
    info: &FrameworkInfo,
    key: &TaskKey,
    row: &TaskRow,
    report: &Report,
) -> TaskStatus {
    TaskStatus {
        task: Arc::from(key.task.as_str()),
        agent: Some(AgentName::Id(row.assignment.agent)),
        state: report.state.seen_by(info.can(Capability::PartitionAware)),
        source: report.source.clone(),
        reason: report.reason,
        message: Arc::clone(&report.message),
        timestamp: report.timestamp,
        update: Some(report.id),
        unreachable_since: None,
        exit: report.exit,
        container: Some(row.assignment.container()),
        findings: report.source.findings(),
        within: row.assignment.within(),
        networks: report.source.networks().to_vec(),
    }
}

/// A status update that the master generates. It is sent once and needs no acknowledgement.
pub(crate) fn master_status(
    task: Arc<str>,
    agent: Option<AgentName>,
    state: TaskState,
    reason: Reason,
    message: Arc<str>,
    timestamp: Timestamp,
) -> TaskStatus {
    TaskStatus {
        task,
        agent,
        state,
        source: Source::Master,
        reason: Some(reason),
        message,
        timestamp,
        update: None,
        unreachable_since: None,
        exit: None,
        container: None,
        findings: Findings::default(),
        within: None,
        networks: Vec::new(),
    }
}

/// As [`master_status`], with the details from the task's row.
pub(crate) fn row_status(
    row: &TaskRow,
    state: TaskState,
    reason: Reason,
    message: &str,
    timestamp: Timestamp,
) -> TaskStatus {
    let task = Arc::from(row.assignment.key.task.as_str());
    let agent = Some(AgentName::Id(row.assignment.agent));
    TaskStatus {
        unreachable_since: row.unreachable_since,
        container: Some(row.assignment.container()),
        findings: row.findings(),
        within: row.assignment.within(),
        networks: row.networks().to_vec(),
        ..master_status(task, agent, state, reason, Arc::from(message), timestamp)
    }
}

/// Translates the state for a framework that is not partition-aware.
pub(crate) fn seen_by(info: &FrameworkInfo, status: TaskStatus) -> TaskStatus {
    let state = status.state.seen_by(info.can(Capability::PartitionAware));
    TaskStatus { state, ..status }
}

/// Emits [`Effect::TaskChanged`], except for executors, which only agents treat as tasks.
pub(crate) fn task_changed(
    agent: AgentId,
    task: &TaskKey,
    state: TaskState,
    running: Option<Box<Report>>,
    effects: &mut Vec<Effect>,
) {
    if !task.task.is_executor() {
        effects.push(Effect::TaskChanged {
            task: task.clone(),
            agent,
            state,
            running,
        });
    }
}

/// Emits [`Effect::AgentRunsChanged`], merging consecutive effects for one agent.
pub(crate) fn runs_changed(agent: AgentId, task: TaskKey, effects: &mut Vec<Effect>) {
    if let Some(Effect::AgentRunsChanged { agent: last, tasks }) = effects.last_mut()
        && *last == agent
    {
        tasks.push(task);
        return;
    }
    effects.push(Effect::AgentRunsChanged {
        agent,
        tasks: vec![task],
    });
}

/// Formats allocated resources as Mesos does.
pub(crate) fn allocated(resources: &Resources, role: &Role) -> String {
    if resources.is_empty() {
        return "{}".to_owned();
    }
    let parts: Vec<String> = resources
        .iter()
        .map(|resource| allocated_one(resource, role))
        .collect();
    parts.join("; ")
}

/// Formats one allocated resource as Mesos does.
pub(crate) fn allocated_one(resource: &Resource, role: &Role) -> String {
    let terms = resource.terms.as_ref();
    let terms = terms.map(ToString::to_string).unwrap_or_default();
    let Resource { name, value, .. } = resource;
    format!("{name}(allocated: {role}){terms}:{value}")
}
