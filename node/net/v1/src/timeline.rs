//! The history of one task.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::events::{LedgerEvent, StatusUpdate};
use crate::runs::RunSlot;
use crate::tasks::TaskSummary;

/// The history of one task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TaskTimeline {
    /// The task id.
    pub id: String,
    /// The id of its framework.
    pub framework: String,
    /// Its current state. Null if the ledger does not have the task.
    pub task: Option<TimelineTask>,
    /// Its events and their causes, in order: its run, its offers, the accept, and its agent's sessions.
    pub timeline: Vec<TimelineEntry>,
    /// The states that its framework has not acknowledged. The first one has been sent to the framework.
    pub unacknowledged: Vec<String>,
    /// Null, except for an unplaced task of a run.
    pub waits: Option<TaskFit>,
    /// Notes on what is no longer known.
    pub unknown: Vec<String>,
    /// The position of the oldest retained event.
    pub oldest: String,
}

/// What the ledger has of a task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum TimelineTask {
    /// A task that was launched.
    Task(Box<TaskSummary>),
    /// A task of a run that was not launched, or whose record is no longer retained.
    Slot(RunSlot),
}

/// One step in the history of a task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "known_by", rename_all = "snake_case")]
pub enum TimelineEntry {
    /// A retained event.
    Event {
        /// The event.
        #[serde(flatten)]
        event: Box<LedgerEvent>,
    },
    /// A step from the task's record that is older than the oldest retained event.
    Row {
        /// It has no position.
        id: (),
        /// It has no ledger index.
        index: (),
        /// For a status update, the time is by the agent's clock.
        time: f64,
        /// Its type, and the fields of that type.
        #[serde(flatten)]
        step: RecordedStep,
    },
}

/// The steps that a task's record keeps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum RecordedStep {
    /// Its run was created.
    RunCreated,
    /// It was launched.
    TaskLaunched,
    /// Its kill was requested.
    TaskKillOrdered,
    /// It had a status update.
    TaskStatus {
        /// The update.
        #[serde(flatten)]
        status: StatusUpdate,
    },
    /// A type that this release does not know.
    #[serde(untagged)]
    #[schemars(skip)]
    Unknown {
        /// The name of the type.
        #[serde(rename = "type")]
        kind: String,
    },
}

/// How many agents could run a task that waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TaskFit {
    /// The resources that it requests.
    pub resources: String,
    /// The number of connected agents.
    pub agents: usize,
    /// How many of them have these resources in total.
    pub large_enough: usize,
    /// How many of them have these resources free.
    pub free_enough: usize,
}
