//! The agent: a machine that keeps a session with a master, runs what it is told to, and reports.
//!
//! What lives here is every decision of an agent: whom to dial, which command is too old, what must be
//! on disk before a process starts or a word is said, which state an exit means, when to send again.
//! What deliberately does not: sockets, files, processes, clocks and dice. The driver in `node` does
//! what [`Output`] asks and answers with [`Input`]; the simulator does the same with its own network,
//! disk and processes.
//!
//! # Rules that hold at every step
//! - a task's process is asked for only once its launch is on disk, and never again once it ran, unless the task asks
//!   for that and no master hears of its end, or it is a standby;
//! - an update is sent only once it is on disk, and until the ledger has it;
//! - a command with a fence below the highest one obeyed changes nothing;
//! - absence never ends a task: only an explicit kill does.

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
