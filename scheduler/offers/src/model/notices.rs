//! Builds the task statuses that frameworks receive, and the effects of task changes.

use std::sync::Arc;

use shoal_api::call::AgentName;
use shoal_api::check::Findings;
use shoal_api::network::Joined;
use shoal_api::notice::{Notice, TaskStatus, Within};
use shoal_api::{
    AgentId, Capability, ContainerId, FrameworkId, FrameworkInfo, Reason, Resource, Resources,
    Role, Source, TaskKey, TaskState, Timestamp,
};

use crate::model::{Context, Effect, FrameworkRow, Report, TaskRow};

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
pub(crate) struct Word {
    pub(crate) task: Arc<str>,
    pub(crate) agent: Option<AgentName>,
    pub(crate) state: TaskState,
    pub(crate) reason: Reason,
    pub(crate) message: Arc<str>,
    pub(crate) wall: Timestamp,
    pub(crate) unreachable_since: Option<Timestamp>,
    /// Of a task that has a row.
    pub(crate) container: Option<ContainerId>,
    /// What its checks found last.
    pub(crate) findings: Findings,
    /// Its executor.
    pub(crate) within: Option<Within>,
    /// The networks that it is in.
    pub(crate) networks: Vec<Joined>,
}

impl Word {
    pub(crate) fn status(self, info: &FrameworkInfo) -> TaskStatus {
        TaskStatus {
            task: self.task,
            agent: self.agent,
            state: self.state.seen_by(info.can(Capability::PartitionAware)),
            source: Source::Master,
            reason: Some(self.reason),
            message: self.message,
            timestamp: self.wall,
            update: None,
            unreachable_since: self.unreachable_since,
            exit: None,
            container: self.container,
            findings: self.findings,
            within: self.within,
            networks: self.networks,
        }
    }
}

/// Addresses a notice to a framework's stream; without a stream nobody is told.
pub(crate) fn tell(
    framework: &FrameworkId,
    row: Option<&FrameworkRow>,
    effects: &mut Vec<Effect>,
    notice: impl FnOnce(&FrameworkInfo) -> Notice,
) {
    let Some(row) = row else {
        return;
    };
    let Some((stream, holder)) = row.stream() else {
        return;
    };
    effects.push(Effect::Notice {
        framework: framework.clone(),
        stream,
        holder,
        notice: Box::new(notice(&row.info)),
    });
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

/// The loss of a task, or its return if the caller says so.
pub(crate) fn word(context: &Context<'_>, key: &TaskKey, row: &TaskRow, state: TaskState) -> Word {
    Word {
        task: Arc::from(key.task.as_str()),
        agent: Some(AgentName::Id(row.assignment.agent)),
        state,
        reason: Reason::AgentRemoved,
        message: Arc::from("Agent is unreachable"),
        wall: context.wall(),
        unreachable_since: row.unreachable_since,
        container: Some(row.assignment.container()),
        findings: row.findings(),
        within: row.assignment.within(),
        networks: row.networks().to_vec(),
    }
}
