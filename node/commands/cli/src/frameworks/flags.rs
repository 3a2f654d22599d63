//! The flags of `shoal reserve`, `unreserve` and `volumes`.

use clap::{Args, Subcommand};

/// `shoal reserve` and `shoal unreserve`.
#[derive(Args, Clone, Debug)]
pub struct ReserveFlags {
    /// The role that the reservation is for.
    #[arg(long, value_name = "ROLE")]
    pub role: String,
    /// The principal recorded in the reservation; by default, that of `--credential`. A framework can release only its
    /// own reservations.
    #[arg(long, value_name = "NAME")]
    pub principal: Option<String>,
    /// The agent's id or name.
    pub agent: String,
    /// The resources, such as `cpus:2;mem:512;disk:1000`.
    pub resources: String,
}

/// `shoal volumes`.
#[derive(Clone, Debug, Subcommand)]
pub enum VolumesCommand {
    /// List the persistent volumes of all agents.
    List,
    /// Create a persistent volume on disk that is reserved for a role.
    Create(CreateVolumeFlags),
    /// Destroy an unused persistent volume and its data.
    Destroy(DestroyVolumeFlags),
    /// The subcommands that copy data.
    #[command(flatten)]
    Data(crate::storage::volumes::DataCommand),
    /// Move an unused named volume, or the sized volumes of a stopped service, to the trash.
    Remove {
        /// The volume's full name, such as shop/pgdata, or a stopped service. The name of an existing service gives up its sized volumes on agents that are gone.
        volume: String,
        /// What to do about its consequences.
        #[command(flatten)]
        review: crate::review::ReviewFlags,
    },
}

/// `shoal volumes create`.
#[derive(Args, Clone, Debug)]
pub struct CreateVolumeFlags {
    /// The role that the disk is reserved for.
    #[arg(long, value_name = "ROLE")]
    pub role: String,
    /// The size in MiB.
    #[arg(long, value_name = "MIB")]
    pub size: f64,
    /// The path of the volume in a task's sandbox.
    #[arg(long, value_name = "PATH", default_value = "data")]
    pub path: String,
    /// The principal recorded in the volume; by default, that of `--credential`.
    #[arg(long, value_name = "NAME")]
    pub principal: Option<String>,
    /// Allow several tasks to use the volume at once.
    #[arg(long)]
    pub shared: bool,
    /// The agent's id or name.
    pub agent: String,
    /// The volume's id, which must be unique for the role on this agent.
    pub volume: String,
}

/// `shoal volumes destroy`.
#[derive(Args, Clone, Debug)]
pub struct DestroyVolumeFlags {
    /// The role that the disk is reserved for. Required if two roles have a volume with this id.
    #[arg(long, value_name = "ROLE")]
    pub role: Option<String>,
    /// The agent's id or name.
    pub agent: String,
    /// The volume's id.
    pub volume: String,
}
