//! The native format of services and jobs: its types, its reader, and its translation to the stored definitions.

pub mod apply;
mod defaults;
pub mod export;
pub mod limits;
pub mod model;
pub mod read;
pub mod schema;
pub mod site_rollouts;
pub mod translate;

/// A commented file with a service and a job, which `shoal init` writes.
pub const EXAMPLE: &str = include_str!("example.toml");
