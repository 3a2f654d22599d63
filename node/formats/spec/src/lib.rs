//! Files in the native format: their reader, their schema, and conversions between workloads and stored definitions.
//!
//! # Modules
//!
//! - `read`, `schema`: the strict reader; the JSON Schema.
//! - `store`, `export`: conversion to and from stored definitions.
//! - `apply`, `operations`, `site_rollouts`: API types for applies, project operations and
//!   rollouts.
//! - `stability`: detects crash loops in a deployment.

pub mod apply;
pub mod export;
pub mod limits;
pub mod operations;
pub mod origin;
pub mod read;
pub mod schema;
pub mod site_rollouts;
pub mod stability;
pub mod store;

use shoal_workload::defaults;
pub use shoal_workload::model;

/// A commented file with a service and a job, which `shoal init` writes.
pub const EXAMPLE: &str = include_str!("example.toml");
