//! `shoal cluster`: its subcommands, and the dispatch to their crates.

use clap::Subcommand;
use shoal_cli::setup::ssh::{SiteFlag, SshFlags};
use shoal_commands::Invocation;
use shoal_commands::cluster::{self, ClientCluster};
use shoal_host::failure::Failure;
use shoal_setup::flags::SetupFlags;
use shoal_setup::join::JoinFlags;
use shoal_setup::restore::RestoreFlags;

/// The subcommands of `shoal cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Create a secure cluster with this machine as its first master, and print the commands that add machines.
    Init {
        #[command(flatten)]
        setup: SetupFlags,
        #[command(flatten)]
        remote: SshFlags,
    },
    /// Add this machine to a secure cluster, or other machines over SSH.
    Join {
        #[command(flatten)]
        flags: JoinFlags,
        #[command(flatten)]
        remote: SshFlags,
        #[command(flatten)]
        site: SiteFlag,
    },
    /// Restore a secure cluster from a backup and the recovery key, with this machine as its first master.
    Restore(RestoreFlags),
    /// Create an admin token with the cluster key, and write it to admin.toml. Run it as root on a master.
    AdminToken(shoal_setup::admin_token::AdminTokenFlags),
    /// The subcommands that only call the API.
    #[command(flatten)]
    Client(ClientCluster),
}

/// Runs a subcommand.
///
/// # Errors
/// The subcommand failed.
pub fn run(call: &Invocation, command: &ClusterCommand) -> Result<(), Failure> {
    match command {
        ClusterCommand::Init { setup, remote } if remote.ssh.is_empty() => {
            shoal_setup::init::run(call.form, setup)
        }
        ClusterCommand::Init { remote, .. } => cluster::init(call, remote),
        ClusterCommand::Join { flags, remote, .. } if remote.ssh.is_empty() => {
            shoal_setup::join::run(call.form, flags)
        }
        ClusterCommand::Join { remote, site, .. } => cluster::join(call, remote, site),
        ClusterCommand::Restore(flags) => shoal_setup::restore::run(call.form, flags),
        ClusterCommand::AdminToken(flags) => shoal_setup::admin_token::run(call.form, flags),
        ClusterCommand::Client(command) => command.run(call),
    }
}
