//! The Marathon and Chronos HTTP APIs, and the native routes that share their commit path.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod chronos;
pub mod limits;
pub mod marathon;
pub mod service;
