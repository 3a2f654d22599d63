//! The `/shoal/v1` routes of sites, lanes, rollouts across sites, project operations, and definitions as TOML.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod editor;
pub mod inventory;
pub mod lanes;
pub mod limits;
pub mod projects;
pub mod rollouts;
pub mod sites;
