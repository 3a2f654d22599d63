//! The status of sites, and `shoal logs` and `shoal exec` at the agents of a site.

pub mod control;
mod from_agent;
mod from_ledger;
mod names;
mod neighbours;
mod settings;
pub mod sharing;
pub mod snapshots;
mod status;
mod tasks;
mod verdict;

pub use status::status;
pub use tasks::tasks;
