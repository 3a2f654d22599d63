//! Health checks, readiness checks and lifecycle hooks.

mod capture;
pub mod checks;
pub mod connect;
mod hooks;
pub mod probe;
