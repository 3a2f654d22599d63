//! The subcommands of `shoal cluster` that only call the API, or work over SSH.

use clap::Subcommand;
use shoal_cli::setup::approve::{self, ApproveFlags};
use shoal_cli::setup::join_tokens::{self, TokenCommand};
use shoal_cli::setup::lifecycle::{self, LifecycleCommand};
use shoal_cli::setup::ssh::{self, SiteFlag, SshFlags};
use shoal_host::failure::Failure;

use crate::Invocation;

/// Join tokens, backups, certificates, evictions and key rotations.
#[derive(Debug, Subcommand)]
pub enum ClientCluster {
    /// Create, list and revoke join tokens.
    Token {
        /// The token operation.
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// List the machines that ask to join with an enrollment token, and approve or reject one.
    Approve(ApproveFlags),
    /// List the scheduled backups of a master.
    Backups,
    /// Certificates, evictions and key rotations.
    #[command(flatten)]
    Lifecycle(LifecycleCommand),
}

impl ClientCluster {
    /// # Errors
    /// The subcommand's.
    pub fn run(&self, call: &Invocation) -> Result<(), Failure> {
        let (client, form) = (&call.target.client()?, call.form);
        match self {
            ClientCluster::Token { command } => join_tokens::run(client, form, command),
            ClientCluster::Approve(flags) => approve::run(client, form, flags),
            ClientCluster::Backups => shoal_cli::masters::backup::scheduled(client, form),
            ClientCluster::Lifecycle(command) => lifecycle::run(client, form, command),
        }
    }
}

/// `shoal cluster init --ssh`.
///
/// # Errors
/// The command's.
pub fn init(call: &Invocation, flags: &SshFlags) -> Result<(), Failure> {
    ssh::init(call.form, flags, &call.node, call.typed.context.as_deref())
}

/// `shoal cluster join --ssh`.
///
/// # Errors
/// The command's.
pub fn join(call: &Invocation, flags: &SshFlags, site: &SiteFlag) -> Result<(), Failure> {
    ssh::join(&call.target.client()?, call.form, (flags, site), &call.node)
}
