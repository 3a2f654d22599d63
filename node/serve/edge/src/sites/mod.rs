//! The status of sites, and `shoal logs` and `shoal exec` at the agents of a site.

mod from_agent;
mod from_ledger;
mod names;
mod neighbours;
mod status;
mod tasks;

pub use status::status;
pub use tasks::tasks;
