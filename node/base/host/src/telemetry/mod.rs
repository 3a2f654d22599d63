//! Logging and the metrics registry.
//!
//! Metric names are defined in `shoal-catalogue`; each crate updates its own metrics.

// `eprintln!` panics when standard error is closed.

pub mod limits;
pub mod log;
pub mod metrics;
