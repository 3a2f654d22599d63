//! Flags of the commands about agents.

use std::time::Duration;

use clap::Args;

use crate::flags::seconds;

/// `shoal agents`.
#[derive(Args, Clone, Debug)]
pub struct AgentsFlags {
    /// Those instead that were marked gone.
    #[arg(long)]
    pub gone: bool,
}

/// `shoal gone`.
#[derive(Args, Clone, Debug)]
pub struct GoneFlags {
    /// Do not ask.
    #[arg(short, long)]
    pub yes: bool,
    /// The agent's id, or its name if no other has it.
    pub agent: String,
}

/// `shoal drain`.
#[derive(Args, Clone, Debug)]
pub struct DrainFlags {
    /// At most so long between TERM and KILL; each task's own time without it.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, conflicts_with = "keep_tasks")]
    pub grace: Option<Duration>,
    /// Only take no new work: tasks go on until somebody ends them.
    #[arg(long)]
    pub keep_tasks: bool,
    /// Mark it as gone for ever once it is empty.
    #[arg(long, conflicts_with = "keep_tasks")]
    pub mark_gone: bool,
    /// Do not ask whether it may be marked as gone.
    #[arg(short, long)]
    pub yes: bool,
    /// Wait until it is empty.
    #[arg(long, conflicts_with = "keep_tasks")]
    pub wait: bool,
    /// Wait at most so long.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "wait")]
    pub timeout: Option<Duration>,
    /// The agent's id, or its name if no other has it.
    pub agent: String,
}

/// `shoal undrain`.
#[derive(Args, Clone, Debug)]
pub struct UndrainFlags {
    /// The agent's id, or its name if no other has it.
    pub agent: String,
}
