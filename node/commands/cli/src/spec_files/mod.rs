//! The commands for definition files.

pub mod files;
pub mod get;
