//! The agent's interface for the HTTP APIs.

mod databases;
pub mod handle;
pub mod nested;
pub mod port_forward;
