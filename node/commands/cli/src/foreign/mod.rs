//! The calls to Marathon's and Chronos' routes. A source rule keeps them here and in `shoal import`.
//!
//! They serve three purposes: files in those formats, JSON output that a release has promised, and masters of earlier
//! releases. Everything else uses `/shoal/v1`.

pub mod files;
pub mod jobs;
pub mod old_master;
pub mod on_apply;
pub mod plan;
pub mod services;
mod stored;
