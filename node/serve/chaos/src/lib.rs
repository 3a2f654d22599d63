//! `/shoal/v1/chaos`: injects and halts faults, and stores the reports of experiments.
//!
//! An injection takes a snapshot of the `fleet`, `select`s the targets and checks the `blast_radius`. It then commits a
//! `record` of the fault, and only afterwards orders the nodes to start it. The commit fails if another record has
//! changed meanwhile, so concurrent injections cannot exceed the limit together. `shoal-chaos` is the nodes' side.
//!
//! # Other modules
//!
//! - `routes`, `replies`: authorization and dispatch; errors.
//! - `inject`, `halt`, `janitor`: start faults; end them early; delete their records.
//! - `nodes`, `ledger`: calls to nodes; reads and commits.
//! - `observe`, `reports`: the routes for probes; the reports of experiments.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod blast_radius;
mod fleet;
mod halt;
mod inject;
pub mod janitor;
mod ledger;
pub mod limits;
mod nodes;
mod observe;
mod record;
mod replies;
mod reports;
mod routes;
mod select;
#[cfg(test)]
mod tests;

pub use routes::answer;
