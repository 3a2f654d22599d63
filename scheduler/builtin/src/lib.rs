//! The built-in schedulers: what they keep in the ledger and how they plan.
//!
//! What lives here are the ledger modules of one-off runs (`shoal run`) and of services, and the planners that
//! answer offers for them. What deliberately does not: agents, other frameworks and the offers' own ledger
//! module; a built-in scheduler sees offers and answers with accepts, as any framework does.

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
mod spread;

pub use elapsed::has_elapsed;
pub use fleet::Fleet;
pub use jobs::{Jobs, JobsCommand};
pub use plan::{Placement, Plan, plan};
pub use runs::{RunRow, Runs, RunsCommand, SlotRow};
pub use services::{Services, ServicesCommand};
pub use spread::agent_filter;
