//! The response of `GET /shoal/v1/backups`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The route.
pub const PATH: &str = "/shoal/v1/backups";

/// The scheduled backups of the master that answers.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScheduledBackups {
    /// The API address of that master.
    pub master: String,
    /// The time between two backups, or null if they are off.
    pub interval_seconds: Option<u64>,
    /// How many it keeps.
    pub keep: usize,
    /// Why its last attempt failed, or null.
    pub error: Option<String>,
    /// The backups, oldest first.
    pub backups: Vec<ScheduledBackup>,
}

/// One verified backup.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScheduledBackup {
    /// Its path on the master.
    pub file: PathBuf,
    /// When it was taken, in seconds since 1970.
    pub taken: f64,
    /// The last ledger index in it.
    pub index: u64,
    /// Its size.
    pub bytes: u64,
}
