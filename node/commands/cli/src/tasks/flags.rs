//! Flags of the commands that inspect running tasks.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

use crate::flags::{TaskName, seconds};

/// `shoal exec`.
#[derive(Args, Clone, Debug)]
pub struct ExecFlags {
    /// Pass standard input to the command.
    #[arg(short, long)]
    pub interactive: bool,
    /// Allocate a terminal for the command.
    #[arg(short, long)]
    pub tty: bool,
    /// Run as this user of the task's image. Needs the permission to run the task as root.
    #[arg(short, long, value_name = "USER[:GROUP]")]
    pub user: Option<String>,
    /// NAME is an agent, and the command runs on its machine, as root. Needs a token with --allow-host.
    #[arg(long, conflicts_with_all = ["user", "container"])]
    pub host: bool,
    /// The task.
    #[command(flatten)]
    pub target: TaskName,
    /// The command and its arguments.
    #[arg(
        required = true,
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "CMD"
    )]
    pub command: Vec<String>,
}

/// `shoal cp`.
#[derive(Args, Clone, Debug)]
pub struct CopyFlags {
    /// Read or write as this user of the task's image. Needs the permission to run the task as root.
    #[arg(short, long, value_name = "USER[:GROUP]")]
    pub user: Option<String>,
    /// The sidecar, or the container of a pod. Default: `main`, or else the first container.
    #[arg(short, long)]
    pub container: Option<String>,
    /// NAME is an agent, and the path is on its machine. Needs a token with --allow-host.
    #[arg(long, conflicts_with_all = ["user", "container"])]
    pub host: bool,
    /// A local path, NAME:PATH or SERVICE:INDEX:PATH. `DIRECTORY/.` copies a directory's contents.
    pub source: String,
    /// The path of the copy, or an existing directory that receives it, in the same forms.
    pub destination: String,
}

/// `shoal port-forward`.
#[derive(Args, Clone, Debug)]
pub struct PortForwardFlags {
    /// NAME is an agent, and the port is on its machine. Needs a token with --allow-host.
    #[arg(long, conflicts_with_all = ["container"])]
    pub host: bool,
    /// The task.
    #[command(flatten)]
    pub target: TaskName,
    /// PORT is the name or number of a port of the task. LOCAL is the port to listen on at 127.0.0.1: by default
    /// the same number if it is available, otherwise a free port.
    #[arg(value_name = "[LOCAL:]PORT", value_parser = port_spec)]
    pub port: PortSpec,
}

/// `[LOCAL:]PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortSpec {
    /// The port to listen on; 0 is any free port.
    pub local: Option<u16>,
    /// The name or number of the task's port.
    pub remote: String,
}

fn port_spec(text: &str) -> Result<PortSpec, String> {
    let (local, remote) = match text.split_once(':') {
        Some(("", remote)) => (Some(Ok(0)), remote),
        Some((local, remote)) => (Some(local.parse()), remote),
        None => (None, text),
    };
    match local.transpose() {
        Ok(local) if !remote.is_empty() && !remote.contains(':') => Ok(PortSpec {
            local,
            remote: remote.to_owned(),
        }),
        Ok(_) | Err(_) => Err("expected a port such as http, 80, 8080:http or 8080:80".to_owned()),
    }
}

/// `shoal fs`.
#[derive(Clone, Debug, Subcommand)]
pub enum FsCommand {
    /// List a directory of a task's sandbox.
    Ls {
        /// The task.
        #[command(flatten)]
        target: TaskName,
        /// A path relative to the sandbox.
        #[arg(default_value = "", hide_default_value = true)]
        path: String,
    },
    /// Print a file of a task's sandbox.
    Cat {
        /// The task.
        #[command(flatten)]
        target: TaskName,
        /// A path relative to the sandbox.
        path: String,
    },
    /// Download a file or a directory from a task's sandbox.
    Get {
        /// The task.
        #[command(flatten)]
        target: TaskName,
        /// A path relative to the sandbox.
        path: String,
        /// The destination, which must not exist. Default: the same name in the current directory.
        to: Option<PathBuf>,
    },
}

/// `shoal stats`.
#[derive(Args, Clone, Debug)]
pub struct StatsFlags {
    /// The task.
    #[command(flatten)]
    pub target: TaskName,
}

/// `shoal top`.
#[derive(Args, Clone, Debug)]
pub struct TopFlags {
    /// The column to sort by, highest first.
    #[arg(long, value_enum, default_value = "cpu")]
    pub sort: SortBy,
    /// Print the table once and exit. This is the default if standard output is not a terminal.
    #[arg(long)]
    pub once: bool,
    /// The refresh interval.
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = seconds)]
    pub every: Duration,
    /// Print the past usage of a machine or a service, for a period of up to 7d. Without a period: 1d.
    #[arg(long, value_name = "PERIOD", num_args = 0..=1, default_missing_value = "1d", value_parser = history_period)]
    pub history: Option<Duration>,
    /// The agent whose machine --history shows. On a machine of a site, the default is that machine.
    #[arg(long, value_name = "NAME", requires = "history")]
    pub agent: Option<String>,
    /// The service that --history shows, summed over its agents.
    #[arg(
        long,
        value_name = "NAME",
        requires = "history",
        conflicts_with = "agent"
    )]
    pub service: Option<String>,
    /// About the most rows of --history. A row covers at least a minute.
    #[arg(long, value_name = "N", default_value = "30", requires = "history", value_parser = clap::value_parser!(u32).range(1..=1440))]
    pub points: u32,
}

fn history_period(text: &str) -> Result<Duration, String> {
    let period = Some(seconds(text)?).filter(|it| (60..=7 * 86_400).contains(&it.as_secs()));
    period.ok_or_else(|| "must be from 1m to 7d".to_owned())
}

/// The sort order of `shoal top`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SortBy {
    /// CPU usage.
    Cpu,
    /// Memory usage.
    Mem,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_local_port_is_optional() {
        for (text, local, remote) in [
            ("http", None, "http"),
            ("8080:80", Some(8080), "80"),
            (":http", Some(0), "http"),
        ] {
            let remote = remote.to_owned();
            assert_eq!(port_spec(text), Ok(PortSpec { local, remote }));
        }
        for bad in ["", "80:", "http:80", "70000:80", "1:2:3", "0.0.0.0:80"] {
            assert!(port_spec(bad).is_err(), "{bad}");
        }
    }
}
