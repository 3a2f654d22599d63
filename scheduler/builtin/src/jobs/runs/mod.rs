//! The life cycle of a run, from the queue to its terminal status update.

pub(super) mod active;
pub(super) mod commands;
mod interrupt;
pub(super) mod plan;
pub(super) mod status;
