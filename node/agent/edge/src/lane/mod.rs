//! Runs the placers of lanes, and carries their streams to the workers of agents.
//!
//! A stream is an upgraded connection to an agent's HTTP port. Callers are authenticated and authorized by the handlers.

// `eprintln!` panics when standard error is closed.

pub mod dial;
mod drive;
mod frames;
pub mod limits;
pub mod placers;
pub mod worker;

pub use drive::Progress;
