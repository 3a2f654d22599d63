//! The commands for what all applications share: images, private networks and the ingress.

use clap::Subcommand;
use shoal_cli::output::OutputForm;
use shoal_client::client::Client;
use shoal_host::failure::Failure;

/// These are top-level commands.
#[derive(Clone, Debug, Subcommand)]
pub enum HostingCommand {
    /// Load container images into the cluster, without a registry.
    Image {
        /// What to do.
        #[command(subcommand)]
        command: shoal_cli::storage::images::ImageCommand,
    },
    /// List private networks, or change their address range.
    Networks {
        /// What to do.
        #[command(subcommand)]
        command: Option<shoal_cli::services::networks::NetworksCommand>,
    },
    /// Route HTTP and HTTPS to services by host name.
    Ingress {
        /// What to do.
        #[command(subcommand)]
        command: shoal_cli::services::ingress::IngressCommand,
    },
}

impl HostingCommand {
    pub(crate) fn run(&self, client: &Client, form: OutputForm) -> Result<(), Failure> {
        match self {
            HostingCommand::Image { command } => {
                shoal_cli::storage::images::run(client, form, command)
            }
            HostingCommand::Networks { command } => {
                shoal_cli::services::networks::run(client, form, command.as_ref())
            }
            HostingCommand::Ingress { command } => {
                shoal_cli::services::ingress::run(client, form, command)
            }
        }
    }
}
