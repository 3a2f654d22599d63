//! Rollouts across sites: one definition gives each matching site an ordinary service or job.
//!
//! A rollout is a `record` in the ledger. The routes change what is wanted. The leader `observe`s the sites, lets
//! `decide` advance the record, commits it, and only then acts on it. Each action can be repeated, so a new leader
//! continues from the record alone.

mod act;
mod apply;
mod decide;
pub mod leader;
mod observe;
mod permit;
mod preview;
mod pull;
mod record;
mod routes;

pub(crate) use preview::{dry_run, visible};
pub use routes::answer;
