//! `shoal cluster`: its subcommands, and the dispatch to their crates.

use std::process::ExitCode;

use clap::Subcommand;
use shoal_cli::lifecycle::{self, LifecycleCommand};
use shoal_cli::output::OutputForm;
use shoal_client::client::Client;
use shoal_host::failure::Failure;

/// The subcommands of `shoal cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Certificates, evictions and key rotations.
    #[command(flatten)]
    Lifecycle(LifecycleCommand),
}

/// Runs a subcommand. Those that work offline do not call `client`.
///
/// # Errors
/// The subcommand's.
pub fn run(
    client: &dyn Fn() -> Result<Client, Failure>,
    form: OutputForm,
    command: &ClusterCommand,
) -> Result<ExitCode, Failure> {
    match command {
        ClusterCommand::Lifecycle(command) => lifecycle::run(&client()?, form, command)?,
    }
    Ok(ExitCode::SUCCESS)
}
