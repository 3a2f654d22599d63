//! The data that a task starts with: secrets, templates and the initial contents of named volumes.

pub mod carry;
mod file_access;
pub mod launch_secrets;
mod named;
mod secrets;
mod seeds;
mod templates;
