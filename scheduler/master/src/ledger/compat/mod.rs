//! Compatibility with older releases: their apply rules, and the format level that each command needs.

pub(crate) mod launch_level;
pub(crate) mod level1;
pub(crate) mod level2;
pub(crate) mod level4;
mod required_level;
pub(crate) mod system_services;
