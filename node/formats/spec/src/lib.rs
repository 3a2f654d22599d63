//! Files in the native format: their reader, their schema, and conversions between workloads and stored definitions.

pub mod apply;
pub mod export;
pub mod limits;
pub mod operations;
pub mod read;
pub mod schema;
pub mod site_rollouts;
pub mod stability;
pub mod store;

use shoal_workload::defaults;
pub use shoal_workload::model;

/// A commented file with a service and a job, which `shoal init` writes.
pub const EXAMPLE: &str = include_str!("example.toml");
