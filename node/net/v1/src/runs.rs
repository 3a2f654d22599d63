//! The requests and responses of `shoal run`: batches of tasks that run once.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_client::secrets::RunSecret;

use crate::tasks::TaskExit;

/// The body of `POST /shoal/v1/runs`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRun {
    /// The prefix of the task ids.
    pub name: String,
    /// The program and its arguments, run without a shell. With `image` it is optional, as for `docker run`.
    #[serde(default)]
    pub command: Vec<String>,
    /// The container image.
    pub image: Option<String>,
    /// Environment variables.
    #[serde(default)]
    pub environment: Vec<RunVariable>,
    /// Secrets, from format level 2. A master of release 0.1.0 rejects this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<RunSecret>,
    /// The resources of each task, such as `cpus:1;mem:128`.
    pub resources: String,
    /// The user that the tasks run as.
    pub user: Option<String>,
    /// Seconds between TERM and KILL.
    pub kill_grace: Option<f64>,
    /// The number of tasks, from 1 to 100,000.
    #[serde(default = "one")]
    pub count: u32,
    /// Services with a higher priority may preempt the tasks.
    pub priority: Option<i16>,
    /// Placement constraints such as `rack == r1`, from format level 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub constraints: Vec<String>,
    /// The role whose quota and reservations the tasks use, from format level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
}

fn one() -> u32 {
    1
}

/// An environment variable of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunVariable {
    /// Its name.
    pub name: String,
    /// Its value.
    pub value: String,
}

/// A run that was just created.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CreatedRun {
    /// The run id.
    pub run: u64,
    /// The ids of its tasks.
    pub tasks: Vec<String>,
}

/// A run and its tasks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunProgress {
    /// The run id.
    pub run: u64,
    /// The prefix of the task ids.
    pub name: String,
    /// The number of tasks.
    pub count: u32,
    /// How many of them have not ended.
    pub unfinished: u32,
    /// Whether the run was killed.
    pub killed: bool,
    /// Its tasks.
    pub tasks: Vec<RunTask>,
}

/// A task of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunTask {
    /// The task id.
    pub id: Option<String>,
    /// Its state.
    #[serde(flatten)]
    pub slot: RunSlot,
}

/// The state of a task of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunSlot {
    /// `WAITING` until it is placed, then a task state such as `TASK_RUNNING`.
    pub state: String,
    /// Whether it has ended.
    pub terminal: bool,
    /// Whether it is on an agent, or had a process before it ended.
    pub started: bool,
    /// The agent id. Absent while it waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<Option<String>>,
    /// The agent's name. Absent while it waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_name: Option<Option<String>>,
    /// How its process ended. Absent until the task has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit: Option<Option<TaskExit>>,
    /// The message of its terminal state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// When it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<f64>,
}
