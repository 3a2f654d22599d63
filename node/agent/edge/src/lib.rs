//! Carries the messages of sites and lanes between nodes. Both work without a master.

#![warn(clippy::print_stderr)]

pub mod lane;
pub mod site;
