//! Seccomp filters for tasks: the built-in one, that of confined containers, and those compiled from profiles.
//!
//! The agent chooses a task's filter, and the keeper installs it.

mod builtin;
mod container;
mod profile;

pub use builtin::filter;
pub use container::container_filter;
pub use profile::{load, locate};
