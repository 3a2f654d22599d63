//! Flags of the commands about agents.

use std::time::Duration;

use clap::Args;

use crate::flags::{ago, seconds};
use crate::review::ReviewFlags;

/// `shoal agents`.
#[derive(Args, Clone, Debug)]
#[command(mut_args(|it| match it.get_id().as_str() {
    "dry_run" | "classes" => it.requires("end_wait"),
    _ => it,
}))]
pub struct AgentsFlags {
    /// List only the agents that were marked gone.
    #[arg(long, conflicts_with_all = ["end_wait", "dry_run", "classes"])]
    pub gone: bool,
    /// Stop waiting for agents that disconnected together, and replace their work. Tasks that still run there can get a second copy.
    #[arg(long)]
    pub end_wait: bool,
    /// What to do about the consequences of `--end-wait`.
    #[command(flatten)]
    pub review: ReviewFlags,
}

/// `shoal gone`.
#[derive(Args, Clone, Debug)]
pub struct GoneFlags {
    /// What to do about its consequences.
    #[command(flatten)]
    pub review: ReviewFlags,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    pub yes: bool,
    /// The agent's id, or its name if that is unique.
    pub agent: String,
}

/// `shoal drain`.
#[derive(Args, Clone, Debug)]
#[command(mut_args(|it| match it.get_id().as_str() {
    "dry_run" | "classes" => it.conflicts_with_all(["status", "keep_tasks"]),
    _ => it,
}))]
pub struct DrainFlags {
    /// What to do about its consequences.
    #[command(flatten)]
    pub review: ReviewFlags,
    /// Refuse if an instance cannot migrate, and never take a service below its minimum healthy.
    #[arg(long, conflicts_with_all = ["now", "grace", "keep_tasks"])]
    pub safe: bool,
    /// Stop the remaining tasks after this time, such as 90s or 30m. The default is 10m, or less to meet --timeout.
    #[arg(long, value_name = "TIME", value_parser = ago, conflicts_with_all = ["now", "grace", "keep_tasks"])]
    pub deadline: Option<Duration>,
    /// Also move volumes to other agents, as `shoal volumes move` does. Each move briefly stops its instance.
    #[arg(long, conflicts_with_all = ["now", "grace", "keep_tasks", "status"])]
    pub move_volumes: bool,
    /// Stop all tasks at once, without migrating services first.
    #[arg(long, conflicts_with = "keep_tasks")]
    pub now: bool,
    /// Show the progress of the agent's drain, and change nothing.
    #[arg(long, conflicts_with_all = ["safe", "deadline", "now", "grace", "keep_tasks", "mark_gone", "wait"])]
    pub status: bool,
    /// Allow at most this long between TERM and KILL. Implies --now.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, conflicts_with = "keep_tasks")]
    pub grace: Option<Duration>,
    /// Only stop scheduling on the agent, as `shoal cordon` does.
    #[arg(long)]
    pub keep_tasks: bool,
    /// Permanently mark the agent as gone once it is empty.
    #[arg(long, conflicts_with = "keep_tasks")]
    pub mark_gone: bool,
    /// Do not ask for confirmation of --mark-gone.
    #[arg(short, long)]
    pub yes: bool,
    /// Wait until the agent is empty.
    #[arg(long, conflicts_with = "keep_tasks")]
    pub wait: bool,
    /// Wait at most this long.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "wait")]
    pub timeout: Option<Duration>,
    /// The agent's id, or its name if that is unique.
    pub agent: String,
}

/// `shoal undrain`, `cordon` and `uncordon`.
#[derive(Args, Clone, Debug)]
pub struct UndrainFlags {
    /// The agent's id, or its name if that is unique.
    pub agent: String,
}
