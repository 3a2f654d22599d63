//! The state machine by which the agents of a site cover for each other without a master.
//!
//! Masters delegate in advance, through a [`Plan`] and through standbys. Members send each other [`note`]s about what
//! they run. From those, [`Site`] decides when a standby of its own agent starts and stops. It never stops an ordinary
//! instance, and it allocates nothing. `docs/internals/sites.md` gives the reasons.
//!
//! # Modules
//!
//! - `machine`, `view`: the state machine, and its view for status, routes and DNS.
//! - `plan`, `settings`, `network`: what masters send to a site.
//! - `note`, `neighbour`: messages between members, and failure detection.
//! - `takeover`, `failures`, `fault`: when standbys start and stop; local failures.
//! - `lease`, `volumes`, `floating`: exclusive leases; the valid copy of a volume; address
//!   elections.
//! - `overrides`, `coverage`: local overrides; the predicted effect of losing a member.

pub mod coverage;
mod failures;
pub mod fault;
pub mod floating;
pub mod lease;
pub mod limits;
mod machine;
mod neighbour;
pub mod network;
pub mod note;
pub mod overrides;
pub mod plan;
mod settings;
mod takeover;
#[cfg(test)]
mod tests;
mod view;
pub mod volumes;

pub use coverage::{Gap, Placement, coverage, needs};
pub use machine::{Config, Input, Local, Output, Site};
pub use note::State;
pub use plan::Plan;
pub use settings::Settings;
pub use view::{JobView, MemberState, MemberView, ProcessView, ServiceView, View};
