//! The life cycle of a run, from the queue to its terminal status update. `status` decides whether a failure is retried.

pub(super) mod active;
pub(super) mod commands;
mod interrupt;
pub(super) mod plan;
pub(super) mod status;
