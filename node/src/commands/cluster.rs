//! `shoal cluster`: its subcommands, and the dispatch to their crates.

use std::process::ExitCode;

use clap::Subcommand;
use shoal_cli::join_tokens::TokenCommand;
use shoal_cli::lifecycle::{self, LifecycleCommand};
use shoal_cli::output::OutputForm;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_setup::flags::SetupFlags;
use shoal_setup::join::JoinFlags;
use shoal_setup::restore::RestoreFlags;

/// The subcommands of `shoal cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Create a secure cluster with this machine as its first master, and print the commands that add machines.
    Init(SetupFlags),
    /// Add this machine to a secure cluster.
    Join(JoinFlags),
    /// Create, list and revoke join tokens.
    Token {
        /// The token operation.
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// List the scheduled backups of a master.
    Backups,
    /// Restore a secure cluster from a backup and the recovery key, with this machine as its first master.
    Restore(RestoreFlags),
    /// Create an admin token with the cluster key, and write it to admin.toml. Run it as root on a master.
    AdminToken(shoal_setup::admin_token::AdminTokenFlags),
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
        ClusterCommand::Init(flags) => shoal_setup::init::run(form, flags)?,
        ClusterCommand::Join(flags) => shoal_setup::join::run(form, flags)?,
        ClusterCommand::Token { command } => {
            shoal_cli::join_tokens::run(&client()?, form, command)?
        }
        ClusterCommand::Backups => shoal_cli::backup::scheduled(&client()?, form)?,
        ClusterCommand::Restore(flags) => shoal_setup::restore::run(form, flags)?,
        ClusterCommand::AdminToken(flags) => shoal_setup::admin_token::run(form, flags)?,
        ClusterCommand::Lifecycle(command) => lifecycle::run(&client()?, form, command)?,
    }
    Ok(ExitCode::SUCCESS)
}
