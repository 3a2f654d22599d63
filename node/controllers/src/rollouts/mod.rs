//! Rollouts across sites: one definition gives each matching site an ordinary service or job.
//!
//! A rollout is a [`record`] in the ledger. The API changes what is wanted. The controller `observe`s the sites, lets
//! `decide` advance the record, commits it, and only then `act`s on it. Each action can be repeated.

mod act;
mod controller;
mod decide;
pub(crate) mod observe;
pub mod record;

pub use act::{Member, Pull, change_to};
pub use controller::{Effect, Key, PortCheck, Rollouts};
pub use decide::{Action, Object, Outcome};
pub use observe::{object, select};
