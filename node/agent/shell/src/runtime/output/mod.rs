//! The stdout and stderr of tasks: size limits and forwarding.

pub mod forward;
pub mod log_handles;
pub mod logs;
pub mod observer;
