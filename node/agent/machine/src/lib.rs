//! The agent's state machine: keeps a session with a master, runs its tasks and reports their status.
//!
//! This crate makes every decision of an agent, and uses no sockets, files, processes, clocks or entropy. The shell
//! executes each [`Output`] and answers with an [`Input`]. The simulator does the same with a simulated network, disk
//! and keeper.
//!
//! # Invariants
//! - A process starts only after its task's launch is on disk. A task gets another process only for an offline
//!   restart, a supervised sidecar, a standby's takeover or a local command.
//! - A status update is sent only after it is on disk, and is resent until the ledger has it.
//! - A command whose fence is below the highest accepted one changes nothing.
//! - A task's absence from a list never kills it. Only an explicit kill does.

mod advice;
mod book;
mod boot_order;
mod callers;
mod clock;
mod config;
mod exclusive;
mod executors;
mod follow;
pub mod frames;
mod groups;
mod health;
pub mod image;
mod interim;
mod job_downloads;
mod lanes;
mod lending;
pub mod limits;
mod local;
mod machine;
mod manual;
mod networks;
mod overrides;
mod port;
mod post_start;
mod pre_stop;
mod process;
mod quota;
mod record;
mod restart;
mod session;
mod shrink;
mod shutdown;
mod sidecars;
mod site;
mod site_jobs;
mod site_plan;
mod standby;
mod stop_order;
mod text;
mod timer;
mod turn;
mod updates;
mod usage;
mod view;
mod volumes;

pub use callers::{ExecutorAnswer, ExecutorCall, ExecutorEvent, ExecutorRequest, RequestNumber};
pub use config::{Config, Recovered, Share};
pub use health::explains_checks;
pub use machine::{Agent, Counters};
pub use manual::Manual;
pub use overrides::{OverrideInput, OverrideOutput};
pub use port::{
    ConnectionId, End, Failure, Input, KeeperEvent, KeeperTask, Output, Process, SessionChange,
    Signal, Spawn, Start, Use,
};
pub use record::{BootId, Record, RecordError, Ticket};
pub use view::{AgentView, TaskView};
