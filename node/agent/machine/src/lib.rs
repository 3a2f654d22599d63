//! The agent's state machine: keeps a session with a master, runs its tasks and reports their status.
//!
//! This crate decides the life cycle of tasks, and uses no sockets, files, processes, clocks or entropy. The shell
//! executes each [`Output`] and answers with an [`Input`]. The simulator does the same with a simulated network, disk
//! and keeper.
//!
//! # Layout
//! Start at [`Agent::step`]. Each module depends only on those above it.
//!
//! | Module | Contents |
//! | --- | --- |
//! | [`image`] | OCI references, manifests and process defaults |
//! | `checkpoint` | The log's records, and the state that they describe |
//! | `io` | Inputs, outputs, timers and counters |
//! | `store` | The checkpointed state, and how much of it is on disk |
//! | `session` | Dialling, the handshake and the silence timeout |
//! | `status` | Reliable delivery of status updates |
//! | `tasks` | Process stages, kills in progress, exit statuses and allocated resources |
//! | `checks` | Health and readiness checks |
//! | `executors` | Executors, task groups and pods |
//! | `oversubscription` | The estimate of revocable resources, and the tasks to preempt |
//! | `offline` | Local jobs, lanes, leases, overrides and the other state of work without a master |
//! | `agent` | [`Agent`], which owns these parts, and the steps that span several of them |
//!
//! # Invariants
//! - A process starts only after its task's launch is on disk. A task gets another process only for an offline
//!   restart, a supervised sidecar, a standby's takeover or a local command.
//! - A status update is sent only after it is on disk, and is resent until the ledger has it.
//! - A command whose fence is below the highest accepted one changes nothing.
//! - A task's absence from a list never kills it. Only an explicit kill does.

mod agent;
mod checkpoint;
mod checks;
mod config;
mod executors;
pub mod image;
mod io;
pub mod limits;
mod offline;
mod oversubscription;
mod session;
mod status;
mod store;
mod tasks;

pub use agent::{Agent, AgentView};
pub use checkpoint::{BootId, Record, RecordError, Ticket, frames};
pub use checks::explains_checks;
pub use config::{Config, Recovered, Share};
pub use io::{
    ConnectionId, Counters, End, ExecutorAnswer, ExecutorCall, ExecutorEvent, ExecutorRequest,
    Failure, Input, KeeperEvent, KeeperTask, Manual, Output, OverrideInput, OverrideOutput,
    Process, RequestNumber, SessionChange, Signal, Spawn, Start, Use,
};
pub use tasks::TaskView;

/// What an agent reports for a scheduled time that it skips because of an active run. `shoal status` looks for it.
pub const OVERLAP_MESSAGE: &str = "the previous run had not ended";
