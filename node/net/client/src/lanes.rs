//! The routes of lanes, and their documents. Every node answers them, with or without masters.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_http::query::encode;

/// `GET` returns [`Lanes`]. `DELETE` of `/NAME` deletes a lane, and needs a master.
pub const PATH: &str = "/shoal/v1/lanes";
/// `GET` returns the [`Usage`] of each lane on the agent that receives it.
pub const USAGE_PATH: &str = "/shoal/v1/lane-usage";
/// The query parameter with the id of the node that a client means. Another node answers 503.
pub const NODE_PARAMETER: &str = "node";

/// `POST` of a [`Run`] returns one [`Line`] of JSON after the other.
pub fn run_path(lane: &str) -> String {
    format!("{PATH}/{}/run", encode(lane))
}

/// The route by which a node opens a stream to an agent.
pub fn stream_path(lane: &str) -> String {
    format!("{PATH}/{}/stream", encode(lane))
}

/// A batch of tasks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "LaneBatch")]
pub struct Run {
    /// The program and its arguments, or more arguments if the lane has a command.
    pub command: Vec<String>,
    /// More environment variables.
    pub env: BTreeMap<String, String>,
    /// The number of tasks, at most 100,000. Default: 1.
    pub count: Option<u32>,
    /// Batches with the same key prefer the same agents.
    pub key: Option<String>,
    /// How many times a task is attempted again if it fails or its result is unknown.
    pub retry: u32,
    /// How long the batch may wait while none of its tasks runs. Default: 30.
    pub wait_seconds: Option<f64>,
}

/// One line of the response to a batch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
#[schemars(rename = "LaneBatchLine")]
pub enum Line {
    /// The process of a task is running. The result of a short task can come without this line.
    Started {
        /// The task's position in the batch, from 0.
        index: u32,
        /// The name of its agent.
        agent: String,
    },
    /// The result of one task.
    Task(TaskResult),
    /// Follows 5 seconds of silence, to keep the connection open.
    Heartbeat,
    /// The last line. Without it, the tasks that have no result are unknown.
    Done(Summary),
}

/// What became of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "LaneTaskFate")]
pub enum Fate {
    /// Its process started and has ended.
    Ended,
    /// It did not run, and will not.
    NotStarted,
    /// It may have run, and may still be running.
    Unknown,
}

/// The result of one task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LaneTaskResult")]
pub struct TaskResult {
    /// Its position in the batch, from 0.
    pub index: u32,
    /// What became of it.
    pub result: Fate,
    /// The name of the agent that took it.
    pub agent: Option<String>,
    /// The number of its attempts. The other fields describe the last one.
    pub attempts: u32,
    /// The exit code of its process.
    pub exit_code: Option<u32>,
    /// The signal that killed its process.
    pub signal: Option<u32>,
    /// Why it failed, did not start or is unknown. It may be empty.
    pub message: String,
    /// The last 4 KiB of its standard output.
    pub stdout: Output,
    /// The last 4 KiB of its standard error.
    pub stderr: Output,
    /// Whether the start of either output is missing.
    pub truncated: bool,
}

/// What a task wrote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "LaneTaskOutput")]
pub enum Output {
    /// Valid UTF-8.
    Text(String),
    /// Anything else.
    Binary {
        /// The bytes.
        base64: String,
    },
}

impl Output {
    /// The form that keeps these bytes.
    pub fn new(bytes: &[u8]) -> Output {
        match std::str::from_utf8(bytes) {
            Ok(text) => Output::Text(text.to_owned()),
            Err(_) => Output::Binary {
                base64: STANDARD.encode(bytes),
            },
        }
    }

    /// The bytes that the task wrote.
    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            Output::Text(text) => text.clone().into_bytes(),
            Output::Binary { base64 } => STANDARD.decode(base64).unwrap_or_default(),
        }
    }
}

/// The totals of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LaneBatchSummary")]
pub struct Summary {
    /// The tasks that ended, successfully or not.
    pub ended: u32,
    /// The tasks that did not start.
    pub not_started: u32,
    /// The tasks whose result is unknown.
    pub unknown: u32,
    /// A few agents that a client can ask when the masters are down.
    pub nodes: Vec<Node>,
}

/// A node that answers the routes of lanes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LaneNode")]
pub struct Node {
    /// Its id, for the parameter `node`.
    pub id: String,
    /// Its API, as `HOST:PORT`.
    pub address: String,
}

/// The lanes that a node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Lanes {
    /// By name.
    pub lanes: Vec<LaneRow>,
    /// The number of matching lanes, on all pages.
    #[serde(default)]
    pub total: usize,
    /// What is missing from the totals.
    pub warnings: Vec<String>,
    /// A few agents that a client can ask when the masters are down.
    pub nodes: Vec<Node>,
}

/// One lane, summed over the agents that the node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LaneRow {
    /// Its name.
    pub name: String,
    /// The agents that hold slots of it.
    pub agents: u32,
    /// Those of them that still have an earlier definition. Only a master knows this.
    pub outdated: u32,
    /// All slots.
    pub slots: u32,
    /// The slots that run a task.
    pub busy: u32,
    /// The reservations that wait for a slot.
    pub queued: u32,
}

/// One lane on one agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LaneUsage")]
pub struct Usage {
    /// The lane's name.
    pub name: String,
    /// Identifies the definition.
    pub version: u64,
    /// Its slots.
    pub slots: u32,
    /// The slots that run a task.
    pub busy: u32,
    /// The reservations that wait for a slot.
    pub queued: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_survives_json_whatever_its_bytes() {
        for (bytes, json) in [
            (&b"hi\n"[..], r#""hi\n""#),
            (b"\xff", r#"{"base64":"/w=="}"#),
        ] {
            assert_eq!(serde_json::to_string(&Output::new(bytes)).unwrap(), json);
            let read: Output = serde_json::from_str(json).unwrap();
            assert_eq!(read.to_bytes(), bytes);
        }
    }
}
