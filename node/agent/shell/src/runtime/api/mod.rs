//! The agent's interface for the HTTP APIs.

pub mod handle;
pub mod nested;
pub mod port_forward;
