//! Runs the confirmed binary in place of the package's. Only the key `data` is read: others may be unknown to this release.

use std::os::unix::process::{CommandExt as _, parent_id};
use std::path::{Path, PathBuf};
use std::process::{self, Command, ExitCode};

use rustix::process::{Signal, set_parent_process_death_signal};
use shoal_cli::output::{say, warn};
use shoal_config::problem::Origin;
use shoal_config::settings::flags::NodeFlags;
use shoal_config::settings::layers::Layers;
use shoal_host::control_socket::PACKAGED_DATA;
use shoal_host::failure::{Exit, Failure};
use shoal_host::trial;
use shoal_upgrade::crashes;
use shoal_upgrade::store::Store;
use shoal_v1::warning::Code;

use crate::address::restart;

/// The id of the process that passed its command on. It ends the loop if the confirmed binary is a wrapper of the package's.
const FORWARDER: &str = "_SHOAL_FORWARDER";

fn is_forwarded_by(pid: u32) -> bool {
    std::env::var(FORWARDER).is_ok_and(|it| it == pid.to_string())
}

fn forward(binary: &Path) -> Command {
    let mut command = restart::command(binary);
    command.env(FORWARDER, process::id().to_string());
    command
}

fn data(layers: &Layers) -> Option<PathBuf> {
    layers.value("data", &mut Vec::new())
}

/// Returns if this binary must run the node.
///
/// # Errors
/// The confirmed binary cannot be executed, this one keeps crashing, or it is a trial whose watcher has exited.
pub fn node(layers: &Layers) -> Result<(), Failure> {
    shoal_program::take_name();
    if std::env::var_os(trial::VARIABLE).is_some() {
        let is_watched =
            set_parent_process_death_signal(Some(Signal::KILL)).is_ok() && trial::is_active();
        let orphaned = || Failure::new(Exit::Failed, "the watcher of this trial has exited", "");
        return is_watched.then_some(()).ok_or_else(orphaned);
    }
    let Some(data) = data(layers) else {
        return Ok(());
    };
    let store = Store::of(&data);
    let successor = store.successor();
    let is_confirmed = store
        .load()
        .confirmed
        .is_some_and(|it| store.is_running(&it));
    if is_confirmed || successor.is_some() {
        match crashes::count_start(&data) {
            // Exit, so that the supervisor starts the package's binary again.
            Ok(Some(why)) => return Err(Failure::new(Exit::Failed, why, "the next start runs it")),
            Ok(None) => {}
            Err(error) => say(format_args!("shoal: cannot record this start: {error}")),
        }
    }
    successor.map_or(Ok(()), |it| Err(execute(&it)))
}

/// Records how the node exited. A stop, an invalid configuration and an eviction do not count as
/// crashes.
pub fn record_exit(layers: &Layers, outcome: &Result<ExitCode, Failure>) {
    let code = outcome
        .as_ref()
        .map_or_else(|it| ExitCode::from(it.exit.code()), |it| *it);
    if code != ExitCode::from(Exit::Failed.code())
        && let Some(data) = data(layers)
    {
        crashes::reset(&data);
    }
}

/// Runs `shoal config check` with the confirmed binary. A crash yields `None`: otherwise the unit
/// would never start the node, which is what reverts the binary.
pub fn check(layers: &Layers) -> Option<ExitCode> {
    if is_forwarded_by(parent_id()) {
        return None;
    }
    let binary = Store::of(&data(layers)?).command_successor()?;
    let code = forward(&binary).status().ok().and_then(|it| it.code());
    let result = [0, Exit::Usage.code()]
        .into_iter()
        .find(|it| code == Some(i32::from(*it)));
    if result.is_none() {
        warn(
            Code::StepFailed,
            format!(
                "{} failed; checking with the package's binary",
                binary.display()
            ),
        );
    }
    result.map(ExitCode::from)
}

/// Returns if this binary must run the command. It precedes parsing, because the command may be unknown to this release.
///
/// # Errors
/// The confirmed binary of this machine's node cannot be executed.
pub fn command() -> Result<(), Failure> {
    let mut words = std::env::args_os().skip(1);
    let (first, second) = (
        words.next().unwrap_or_default(),
        words.next().unwrap_or_default(),
    );
    let names_configuration = first == "node" || (first == "config" && second == "check");
    if names_configuration || is_forwarded_by(process::id()) {
        return Ok(());
    }
    let layers = Layers::gather(&NodeFlags::default(), |name| std::env::var_os(name));
    let data = match layers.origin("data") == Origin::Default {
        // This user may be unable to read the file.
        true => layers.file.as_ref().map(|_| PathBuf::from(PACKAGED_DATA)),
        false => data(&layers),
    };
    let successor = data.and_then(|it| Store::of(&it).command_successor());
    successor.map_or(Ok(()), |it| Err(execute(&it)))
}

fn execute(binary: &Path) -> Failure {
    let error = forward(binary).exec();
    let error = format!("cannot execute {}: {error}", binary.display());
    Failure::new(
        Exit::Failed,
        error,
        "remove that file to run the package's binary",
    )
}
