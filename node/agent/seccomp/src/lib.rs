//! Seccomp filters for tasks: the built-in one, and those compiled from profiles.
//!
//! The agent chooses a task's filter, and the keeper installs it.

mod builtin;
mod profile;

pub use builtin::filter;
pub use profile::{load, locate};
