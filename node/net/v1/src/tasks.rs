//! The documents of tasks: their list, their sandboxes, their resource usage and their terminals.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_api::task::Exit;
use shoal_api::{Resources, Timestamp};
use shoal_client::exec::Size;

use crate::responses::ErrorBody;

/// The response of `GET /shoal/v1/tasks` and `GET /shoal/v1/tasks/{task}`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TaskList {
    /// The tasks of the requested page.
    pub tasks: Vec<TaskSummary>,
    /// The number of matching tasks on all pages.
    #[serde(default)]
    pub total: usize,
}

/// A task that waits, is active or has ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TaskSummary {
    /// Its id, which is unique within its framework.
    pub id: String,
    /// The name that its framework gave it.
    pub name: String,
    /// The id of its framework.
    pub framework: String,
    /// The name of its framework, or the id of a removed one.
    pub framework_name: String,
    /// A Mesos task state such as `TASK_RUNNING`, or `WAITING` for a task of a run that is not placed.
    pub state: String,
    /// Whether it has ended.
    pub terminal: bool,
    /// Its resources in the text form of Mesos.
    pub resources: String,
    /// The sums of its main resources.
    #[serde(default)]
    pub allocation: TaskAllocation,
    /// The service that it belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The job that it belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// Absent while it waits.
    #[serde(flatten)]
    pub launched: Option<LaunchedTask>,
    /// Absent while it waits, and after its framework has acknowledged its end.
    #[serde(flatten)]
    pub active: Option<ActiveTask>,
}

/// The fields of a task that has been launched.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LaunchedTask {
    /// The id of its agent.
    pub agent: String,
    /// The name of its agent. Null if the agent was removed.
    pub agent_name: Option<String>,
    /// A string of digits that distinguishes launches with the same id.
    pub launch: String,
    /// How its process ended.
    pub exit: Option<TaskExit>,
    /// The last result of its health check.
    pub healthy: Option<bool>,
    /// The message of its last status update.
    pub message: Option<String>,
    /// The time of its first status update, or else of its launch.
    pub start_time: Option<f64>,
    /// The time of its terminal status update.
    pub end_time: Option<f64>,
}

/// The fields of a task whose end has not been acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActiveTask {
    /// A kill was requested.
    pub killed: bool,
    /// Its agent reported it and the ledger did not know it, as after a restore.
    pub orphan: bool,
    /// The index of its service instance.
    pub index: Option<u32>,
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TaskExit {
    /// It exited with this code.
    Code(u8),
    /// This signal ended it.
    Signal(u8),
}

impl From<Exit> for TaskExit {
    fn from(exit: Exit) -> TaskExit {
        match exit {
            Exit::Code(code) => TaskExit::Code(code),
            Exit::Signal(signal) => TaskExit::Signal(signal),
        }
    }
}

/// The resources that are allocated to a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TaskAllocation {
    /// CPUs.
    pub cpus: f64,
    /// Memory in MiB.
    pub mem: f64,
    /// Disk space in MiB.
    pub disk: f64,
}

impl TaskAllocation {
    /// The sums over all of these resources.
    pub fn of(all: &[&Resources]) -> TaskAllocation {
        let sum = |name| {
            let amounts = all.iter().map(|resources| resources.scalar(name).0);
            shoal_api::Amount(amounts.sum()).as_f64()
        };
        TaskAllocation {
            cpus: sum("cpus"),
            mem: sum("mem"),
            disk: sum("disk"),
        }
    }
}

/// The body of `POST /shoal/v1/tasks/{task}/kill`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct KillTask {
    /// Seconds between SIGTERM and SIGKILL. The task's own grace period by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub grace: Option<f64>,
}

/// The response of `GET /shoal/v1/tasks/{task}/files`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SandboxListing {
    /// The kind of the requested path.
    pub kind: SandboxFileKind,
    /// The entries of a directory. Any other path lists only itself.
    pub entries: Vec<SandboxFile>,
}

/// An entry of a directory in a sandbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SandboxFile {
    /// Its name in the directory.
    pub name: String,
    /// Its kind.
    pub kind: SandboxFileKind,
    /// Such as `-rw-r--r--`.
    pub mode: String,
    /// In bytes.
    pub size: i64,
    /// The time of its last change.
    pub modified: i64,
    /// Its owner.
    pub user: String,
    /// Its group.
    pub group: String,
}

/// The kinds of file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SandboxFileKind {
    /// A directory.
    Folder,
    /// A regular file.
    File,
    /// A symbolic link.
    Link,
    /// A socket, a pipe or a device.
    #[serde(other)]
    Other,
}

/// An agent's response to a master that looks for the output since some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOffset {
    /// The first byte of that output.
    pub offset: u64,
}

/// The response of `GET /shoal/v1/tasks/{task}/logs?times=true`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogTimes {
    /// Ordered by size. A line was written no later than the first sample that includes its last byte.
    pub samples: Vec<LogSample>,
}

/// When a log reached a size.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogSample {
    /// The size in bytes.
    pub size: u64,
    /// Seconds since 1970, by the agent's clock.
    pub time: f64,
}

impl LogTimes {
    /// The samples that date the bytes from `offset` on.
    pub fn after(offset: u64, sizes: &[(Timestamp, u64)]) -> LogTimes {
        let later = sizes.iter().filter(|(_, size)| *size > offset);
        let samples = later.map(|&(time, size)| LogSample {
            size,
            time: time.as_seconds(),
        });
        LogTimes {
            samples: samples.collect(),
        }
    }

    /// The time by which the log had `size` bytes, if it is known.
    pub fn reached(&self, size: u64) -> Option<Timestamp> {
        let at = self.samples.partition_point(|sample| sample.size < size);
        Some(Timestamp::from_seconds(self.samples.get(at)?.time))
    }
}

/// The response of `GET /shoal/v1/usage` and `GET /shoal/v1/tasks/{task}/usage`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UsageList {
    /// The running tasks. Those of a framework's executor form one row, with the executor's id.
    pub tasks: Vec<TaskUsage>,
    /// The ids of the agents that are disconnected or did not respond.
    pub missing: Vec<String>,
    /// The number of agents that were not contacted, because the filter selects too many.
    #[serde(default)]
    pub skipped_agents: usize,
}

/// The usage and the allocation of one task.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TaskUsage {
    /// What its agent measured.
    #[serde(flatten)]
    pub measured: MeasuredUsage,
    /// The id of its agent.
    pub agent: String,
    /// The name of its agent.
    pub agent_name: Option<String>,
    /// Its allocation.
    pub has: TaskAllocation,
}

/// The measurements that an agent returns to a master.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AgentUsage {
    /// One for each running task.
    pub tasks: Vec<MeasuredUsage>,
}

/// The resource usage of one task. A value that the agent cannot measure is null.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MeasuredUsage {
    /// The id of its framework.
    pub framework: String,
    /// Its id.
    pub task: String,
    /// The id of its first process.
    pub pid: u32,
    /// The CPUs in use, averaged over half a second.
    pub cpus: f64,
    /// Its CPU time so far.
    pub cpu_seconds: f64,
    /// How long its CPU limit has throttled it.
    pub throttled_seconds: Option<f64>,
    /// How long at least one process has waited for a CPU.
    pub cpu_stalled_seconds: Option<f64>,
    /// How long at least one process has waited for memory.
    pub memory_stalled_seconds: Option<f64>,
    /// How long at least one process has waited for a disk.
    pub io_stalled_seconds: Option<f64>,
    /// Its resident memory.
    pub memory_bytes: u64,
    /// Its page cache.
    pub cache_bytes: Option<u64>,
    /// Its swapped memory.
    pub swap_bytes: Option<u64>,
}

/// A text message from the client of a terminal. Binary messages are the command's input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TerminalControl {
    /// Changes the size of the terminal.
    Resize(Size),
    /// Suspends or resumes the output, because a browser cannot stop reading a WebSocket.
    Pause(bool),
}

/// The last message of a terminal, and its only text message. Binary messages are the command's output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TerminalEnd {
    /// The command ended.
    Exit(TaskExit),
    /// The command was refused or interrupted.
    Error(ErrorBody),
}
