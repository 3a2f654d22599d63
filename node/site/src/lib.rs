//! The state machine by which the agents of a site cover for each other without a master.

pub mod plan;

pub use plan::Plan;
