//! The Marathon and Chronos HTTP APIs.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod chronos;
pub mod limits;
pub mod marathon;
