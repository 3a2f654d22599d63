//! The Mesos master's state as a ledger module: agents, frameworks, offers and tasks.
//!
//! [`Offers`] is the state. Its only writer is [`Offers::apply`], which applies one [`OffersCommand`]
//! deterministically and emits [`Effect`]s. Each module depends only on those above it:
//!
//! | Module | Contents |
//! | --- | --- |
//! | `compat`, [`limits`] | Rules of earlier format levels; bounds |
//! | `resources` | Quantities, and the conversions that offer operations make |
//! | [`allocator`] | Plans offers by dominant resource fairness; soft state of the leader |
//! | `model` | Commands, outcomes, effects and rows |
//! | `state` | The parts that own the tables; queries, reconciliation, snapshots and invariants |
//! | `apply` | Command handlers: registration, SUBSCRIBE, ACCEPT, status updates, quota, maintenance |
//!
//! Services and jobs use this module as any framework does. Connections and timers belong to the master, and API
//! dialects to their own crates.

pub mod allocator;
mod apply;
mod compat;
pub mod limits;
mod model;
mod resources;
pub mod sample;
mod state;

pub use model::*;
pub use resources::Quantities;
pub use state::Offers;
pub use state::query::{Desired, DrainState};
pub use state::tasks::TaskRef;
