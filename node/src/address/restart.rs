//! Restarts a node in the same process, so that it needs no supervisor and keeps its standard streams.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{self, Command};
use std::{env, fs};

use rustix::process::{Pid, WaitOptions, waitpid};
use shoal_host::descriptors;
use shoal_host::failure::{Exit, Failure};
use tokio::signal::unix::{SignalKind, signal};

/// Holds the id of a process that has restarted. A child that inherits it has another id.
const MARKER: &str = "_SHOAL_RESTARTED";

/// Whether this process ran as the node before, at another address or with another binary.
pub fn is_restarted() -> bool {
    env::var(MARKER).is_ok_and(|pid| pid == process::id().to_string())
}

/// A command that runs a program with the arguments of this process.
pub fn command(program: &Path) -> Command {
    let (mut command, mut arguments) = (Command::new(program), env::args_os());
    command
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments);
    command
}

/// Executes the running build again, even if an upgrade has replaced its file. Returns only on failure.
pub fn exec(variables: &[(&str, &str)]) -> Failure {
    descriptors::restore(process::id());
    let error = command(Path::new("/proc/self/exe"))
        .envs(variables.iter().copied())
        .env(MARKER, process::id().to_string())
        .exec();
    let error = format!("cannot restart the node: {error}");
    Failure::new(Exit::Failed, error, "start the node again")
}

/// After a restart, restores the process name and reaps earlier children, such as the keeper, when they exit. It must
/// run on the main thread before any child is spawned.
pub fn resume() {
    if !is_restarted() {
        return;
    }
    shoal_program::take_name();
    let listed = fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
    let pids = listed.split_whitespace().flat_map(str::parse);
    let mut children: Vec<Pid> = pids.filter_map(Pid::from_raw).collect();
    let Ok(mut exits) = signal(SignalKind::child()) else {
        return;
    };
    tokio::spawn(async move {
        loop {
            children.retain(|pid| matches!(waitpid(Some(*pid), WaitOptions::NOHANG), Ok(None)));
            if children.is_empty() || exits.recv().await.is_none() {
                return;
            }
        }
    });
}
