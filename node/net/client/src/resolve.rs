//! The documents of name resolution: the service, job or task that a name refers to.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_api::TaskState;

/// The route that resolves `name=`.
pub const PATH: &str = "/shoal/v1/resolve";
/// The route that lists the names of services and jobs.
pub const NAMES_PATH: &str = "/shoal/v1/names";
/// The start of the error for an unknown name. It distinguishes that 404 from the one of a master without the route.
pub const UNKNOWN: &str = "no service, job or task";

/// What a name refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Resolved {
    /// The kind of object.
    pub kind: Kind,
    /// Its full name: a service's path with the leading slash, a job's name, or a task's id or `FRAMEWORK/TASK`.
    pub name: String,
    /// The index of `NAME:INDEX`. `tasks` then has only tasks with this index.
    pub index: Option<u32>,
    /// The containers of a pod, in the order of its definition. Empty for anything else.
    pub containers: Vec<String>,
    /// Oldest first. For a service, the tasks that ended most recently come before the active ones.
    pub tasks: Vec<ResolvedTask>,
}

/// The kinds of object that have a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// One task, given by its id or by a unique prefix of it.
    Task,
    /// A service or a pod.
    Service,
    /// A job.
    Job,
}

/// One task of a resolved name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ResolvedTask {
    /// The task's id.
    pub id: String,
    /// The id of its framework.
    pub framework: String,
    /// Its state, in short.
    pub phase: Phase,
    /// The index of its service instance. Absent at format level 1.
    pub index: Option<u32>,
    /// The serial number of its service instance or job run.
    pub number: Option<u64>,
    /// Its container, if it belongs to a pod.
    pub container: Option<String>,
    /// Its TCP ports, while it runs.
    pub ports: Vec<TaskPort>,
}

/// The states of a task that matter for choosing one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// It is placed, and its command has not started.
    Starting,
    /// Its command runs.
    Running,
    /// It is being stopped.
    Stopping,
    /// Its agent is unreachable.
    Unreachable,
    /// It finished, or was stopped on request.
    Stopped,
    /// It crashed, failed its health check or was lost.
    Failed,
}

/// A TCP port of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TaskPort {
    /// Its name in the service's definition.
    pub name: Option<String>,
    /// The port on the agent's host, if there is one.
    pub host: Option<u16>,
    /// The port inside the task's own network, if the task has one.
    pub container: Option<u16>,
}

/// The names of the services and jobs that the caller may see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Names {
    /// With the leading slash.
    pub services: Vec<String>,
    /// Without one.
    pub jobs: Vec<String>,
}

impl Resolved {
    /// A name that resolves to the same object, even if a service and a job share a name.
    pub fn qualified(&self) -> String {
        match (self.kind, self.index) {
            (Kind::Job, _) => format!("job:{}", self.name),
            (Kind::Service, Some(index)) => format!("{}:{index}", self.name),
            (Kind::Service | Kind::Task, _) => self.name.clone(),
        }
    }
}

impl ResolvedTask {
    /// `FRAMEWORK/TASK`.
    pub fn reference(&self) -> String {
        format!("{}/{}", self.framework, self.id)
    }
}

impl Phase {
    /// The phase of a task in a state, with the last result of its health check.
    pub fn of(state: TaskState, healthy: Option<bool>) -> Phase {
        match state {
            TaskState::Staging | TaskState::Starting => Phase::Starting,
            TaskState::Running => Phase::Running,
            TaskState::Killing => Phase::Stopping,
            TaskState::Unreachable | TaskState::Unknown => Phase::Unreachable,
            TaskState::Killed if healthy == Some(false) => Phase::Failed,
            TaskState::Finished | TaskState::Killed => Phase::Stopped,
            TaskState::Failed
            | TaskState::Error
            | TaskState::Lost
            | TaskState::Dropped
            | TaskState::Gone
            | TaskState::GoneByOperator => Phase::Failed,
        }
    }

    /// Whether the task has reached a terminal state.
    pub fn has_ended(self) -> bool {
        matches!(self, Phase::Stopped | Phase::Failed)
    }
}
