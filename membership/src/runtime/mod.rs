//! Timers and streams.

pub(crate) mod schedule;
pub(crate) mod streams;
