//! The metrics of an agent and its tasks.

pub mod agent;
pub mod tasks;
