//! Logging and the metrics registry.
//!
//! Metric names are defined in `shoal-catalogue`; each crate updates its own metrics.

pub mod limits;
pub mod log;
pub mod metrics;
