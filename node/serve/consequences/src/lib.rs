//! Predicts what a change does, without making it.

pub mod limits;
pub mod placement;
