//! Rollouts across sites: one definition gives each matching site an ordinary service or job.
//!
//! The routes change what is wanted, and `shoal_controllers::rollouts` carries it out.

pub(crate) mod apply;
pub mod leader;
pub(crate) mod permit;
pub mod prefetch;
mod preview;
mod pull;
mod routes;

pub(crate) use preview::{dry_run, visible};
pub use routes::answer;
