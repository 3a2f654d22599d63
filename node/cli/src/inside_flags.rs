//! Flags of the commands that look into running tasks.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

use crate::flags::seconds;

/// `shoal exec`.
#[derive(Args, Clone, Debug)]
pub struct ExecFlags {
    /// Hand on standard input.
    #[arg(short, long)]
    pub interactive: bool,
    /// Give the command a terminal.
    #[arg(short, long)]
    pub tty: bool,
    /// The task's id, or FRAMEWORK/TASK.
    pub task: String,
    /// The command and its arguments.
    #[arg(
        required = true,
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "CMD"
    )]
    pub command: Vec<String>,
}

/// `shoal enter`, which an agent starts.
#[derive(Args, Clone, Debug)]
pub struct EnterFlags {
    /// What to become.
    #[arg(long = "become", value_name = "ENTRY")]
    pub entry: Option<String>,
}

/// `shoal fs`.
#[derive(Clone, Debug, Subcommand)]
pub enum FsCommand {
    /// List a folder of a sandbox.
    Ls {
        /// The task's id, or FRAMEWORK/TASK.
        task: String,
        /// From the sandbox on.
        #[arg(default_value = "")]
        path: String,
    },
    /// Print a file of a sandbox.
    Cat {
        /// The task's id, or FRAMEWORK/TASK.
        task: String,
        /// From the sandbox on.
        path: String,
    },
    /// Copy a file or a folder of a sandbox to this machine.
    Get {
        /// The task's id, or FRAMEWORK/TASK.
        task: String,
        /// From the sandbox on.
        path: String,
        /// Where to; by default its own name, here. Nothing may be there.
        to: Option<PathBuf>,
    },
}

/// `shoal stats`.
#[derive(Args, Clone, Debug)]
pub struct StatsFlags {
    /// The task's id, or FRAMEWORK/TASK.
    pub task: String,
}

/// `shoal top`.
#[derive(Args, Clone, Debug)]
pub struct TopFlags {
    /// Who comes first.
    #[arg(long, value_enum, default_value = "cpu")]
    pub sort: SortBy,
    /// Print it once, as it is done where nobody looks.
    #[arg(long)]
    pub once: bool,
    /// How often to look again.
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = seconds)]
    pub every: Duration,
}

/// By what tasks are ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SortBy {
    /// Who uses most of processors.
    Cpu,
    /// Who uses most memory.
    Mem,
}
