//! The commands that inspect or act on tasks.
//!
//! `logs` merges the output of several tasks, and `log_order` sorts it by time for `--sort`.

pub(crate) mod access_log;
pub mod copy;
pub mod events;
pub mod exec;
pub mod explain;
pub mod flags;
pub mod fs;
pub mod list;
pub(crate) mod log_order;
pub mod logs;
pub mod port_forward;
pub mod top;
pub(crate) mod top_history;

use std::process::ExitCode;

use clap::Subcommand;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::tasks::KillTask;

use self::flags::{CopyFlags, ExecFlags, FsCommand, PortForwardFlags, StatsFlags, TopFlags};
use crate::flags::{ExplainFlags, KillFlags, LogsFlags};
use crate::list::confirm;
use crate::output::OutputForm;
use crate::response::to_json;
use crate::task_log::task_path;

/// A command for tasks.
#[derive(Clone, Debug, Subcommand)]
pub enum TaskCommand {
    /// Print the logs of a service, a job or a task.
    Logs(LogsFlags),
    /// Run a command inside a running service instance or task.
    Exec(ExecFlags),
    /// Copy files into or out of a running service instance or task.
    Cp(CopyFlags),
    /// Forward a local port to a port of a service or a task.
    PortForward(PortForwardFlags),
    /// List, print or download the files of a task.
    Fs {
        /// The subcommand.
        #[command(subcommand)]
        command: FsCommand,
    },
    /// Show the CPU and memory usage of a task.
    Stats(StatsFlags),
    /// Watch the tasks that use the most CPU or memory, or show past usage.
    Top(TopFlags),
    /// Kill a task.
    Kill(KillFlags),
    /// Show the history of a task, from placement to exit.
    Explain(ExplainFlags),
}

impl TaskCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// The command's.
    pub fn run(&self, client: &Client, form: OutputForm) -> Result<ExitCode, Failure> {
        match self {
            TaskCommand::Exec(flags) => return exec::exec(client, flags).map(ExitCode::from),
            TaskCommand::Cp(flags) => copy::run(client, flags),
            TaskCommand::Logs(flags) => logs::run(client, flags),
            TaskCommand::PortForward(flags) => port_forward::run(client, flags),
            TaskCommand::Fs { command } => fs::run(client, form, command),
            TaskCommand::Stats(flags) => top::stats(client, form, flags),
            TaskCommand::Top(flags) => match flags.history {
                Some(period) => top_history::run(client, form, flags, period),
                None => top::top(client, form, flags),
            },
            TaskCommand::Kill(flags) => kill(client, form, flags),
            TaskCommand::Explain(flags) => explain::explain(client, form, flags),
        }?;
        Ok(ExitCode::SUCCESS)
    }
}

/// `shoal kill`.
fn kill(client: &Client, form: OutputForm, flags: &KillFlags) -> Result<(), Failure> {
    let path = task_path(&flags.task).replacen('?', "/kill?", 1);
    let grace = flags.grace.map(|grace| grace.as_secs_f64());
    let document = client.post(&path, &to_json(&KillTask { grace }))?;
    confirm(form, &document, &format!("stopping {}\n", flags.task))
}
