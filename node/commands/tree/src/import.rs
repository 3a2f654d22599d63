//! The sources of `shoal import` that need no node.

use clap::Subcommand;
use shoal_cli::setup::import::ImportCommand;
use shoal_host::failure::Failure;

use crate::Invocation;

/// What `shoal import` reads.
#[derive(Debug, Subcommand)]
pub enum ClientImport {
    /// Services or jobs.
    #[command(flatten)]
    Workloads(ImportCommand),
    /// Copy the nodes of a running ZooKeeper ensemble into the key-value store.
    Zookeeper(shoal_cli::kv::ImportFlags),
}

impl ClientImport {
    /// # Errors
    /// The subcommand's.
    pub fn run(&self, call: &Invocation) -> Result<(), Failure> {
        let client = &call.target.client()?;
        match self {
            ClientImport::Workloads(command) => {
                shoal_cli::setup::import::run(client, call.form, command)
            }
            ClientImport::Zookeeper(flags) => flags.run(client, call.form),
        }
    }
}
