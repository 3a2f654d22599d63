//! The built-in frameworks: their ledger modules and their planners.
//!
//! [`services`], [`jobs`] and one-off [`runs`] each have a ledger module, and share the [`placement`] pipeline. Like
//! any framework, they receive offers and answer with accepts. Agents, offers and tasks belong to `shoal-offers`.
//!
//! # Modules
//!
//! - `services`, `jobs`, `runs`: the ledger modules.
//! - `placement`, `fleet`, `plan`: the choice of agents; the view of agents; a planner's answer.
//! - `extension`: validates a definition's native-only fields.
//! - `elapsed`, `reasons`: wall-clock waits; stored reasons for users.

mod elapsed;
pub mod extension;
mod fleet;
pub mod jobs;
pub mod limits;
pub mod placement;
pub mod plan;
mod reasons;
pub mod runs;
pub mod services;

pub use elapsed::has_elapsed;
pub use fleet::Fleet;
pub use jobs::{Jobs, JobsCommand};
pub use placement::spread::agent_filter;
pub use plan::{Placement, Plan, plan};
pub use runs::{RunRow, Runs, RunsCommand, SlotRow};
pub use services::{Services, ServicesCommand};
