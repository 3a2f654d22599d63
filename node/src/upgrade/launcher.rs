//! Runs the confirmed binary in place of the package's. Only the key `data` is read: others may be unknown to this release.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use rustix::process::{Signal, set_parent_process_death_signal};
use shoal_cli::output::say;
use shoal_config::settings::layers::Layers;
use shoal_host::failure::{Exit, Failure};
use shoal_host::trial;
use shoal_upgrade::crashes;
use shoal_upgrade::store::Store;

use crate::address::restart;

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
            // The supervisor that drove the crash loop starts the package again.
            Ok(Some(why)) => return Err(Failure::new(Exit::Failed, why, "the next start runs it")),
            Ok(None) => {}
            Err(error) => say(format_args!("shoal: cannot record this start: {error}")),
        }
    }
    successor.map_or(Ok(()), |it| Err(execute(&it)))
}

/// Notes how the node has ended. A stop, an invalid configuration and an eviction are no crashes.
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

/// The confirmed binary's result of `shoal config check`. A crash is none: the unit would never start the node, which reverts.
pub fn check(layers: &Layers) -> Option<ExitCode> {
    let binary = Store::of(&data(layers)?).successor()?;
    let code = restart::command(&binary)
        .status()
        .ok()
        .and_then(|it| it.code());
    let result = [0, Exit::Usage.code()]
        .into_iter()
        .find(|it| code == Some(i32::from(*it)));
    if result.is_none() {
        say(format_args!(
            "warning: {} failed; checking with the package's binary",
            binary.display()
        ));
    }
    result.map(ExitCode::from)
}

fn execute(binary: &Path) -> Failure {
    let error = restart::command(binary).exec();
    let error = format!("cannot execute {}: {error}", binary.display());
    Failure::new(
        Exit::Failed,
        error,
        "remove that file to run the package's binary",
    )
}
