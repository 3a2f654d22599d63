//! The commands that set up, extend and upgrade a cluster, and import from other systems.

pub mod approve;
pub mod dashboards;
pub mod import;
pub mod join_tokens;
pub mod lifecycle;
pub mod ssh;
pub mod upgrade;
