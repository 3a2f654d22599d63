//! The flags of `shoal reserve`, `unreserve` and `volumes`.

use clap::{Args, Subcommand};

/// `shoal reserve` and `shoal unreserve`.
#[derive(Args, Clone, Debug)]
pub struct ReserveFlags {
    /// For which role.
    #[arg(long, value_name = "ROLE")]
    pub role: String,
    /// Who the reservation says made it, if not who `--credential` names; a framework can only undo its own.
    #[arg(long, value_name = "NAME")]
    pub principal: Option<String>,
    /// The agent's id, or its name.
    pub agent: String,
    /// What: `cpus:2;mem:512;disk:1000`.
    pub resources: String,
}

/// `shoal volumes`.
#[derive(Clone, Debug, Subcommand)]
pub enum VolumesCommand {
    /// List the persistent volumes of all agents.
    List,
    /// Make one of disk that is reserved for its role.
    Create(CreateVolumeFlags),
    /// Destroy one, with its data. No task may use it.
    Destroy(DestroyVolumeFlags),
}

/// `shoal volumes create`.
#[derive(Args, Clone, Debug)]
pub struct CreateVolumeFlags {
    /// For whom its disk is reserved.
    #[arg(long, value_name = "ROLE")]
    pub role: String,
    /// Its size in MiB.
    #[arg(long, value_name = "MIB")]
    pub size: f64,
    /// Where tasks see it, in their sandbox.
    #[arg(long, value_name = "PATH", default_value = "data")]
    pub path: String,
    /// Who the volume says made it, if not who `--credential` names.
    #[arg(long, value_name = "NAME")]
    pub principal: Option<String>,
    /// Let several tasks use it at once.
    #[arg(long)]
    pub shared: bool,
    /// The agent's id, or its name.
    pub agent: String,
    /// Its id: one volume of a role on an agent has it.
    pub volume: String,
}

/// `shoal volumes destroy`.
#[derive(Args, Clone, Debug)]
pub struct DestroyVolumeFlags {
    /// For whom its disk is reserved; needed where two roles have a volume of that id.
    #[arg(long, value_name = "ROLE")]
    pub role: Option<String>,
    /// The agent's id, or its name.
    pub agent: String,
    /// Its id.
    pub volume: String,
}
