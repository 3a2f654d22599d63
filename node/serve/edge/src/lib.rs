//! The `/shoal/v1` routes of sites, lanes and rollouts across sites.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod lanes;
pub mod limits;
pub mod rollouts;
pub mod sites;
