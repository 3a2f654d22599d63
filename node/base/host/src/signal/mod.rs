//! The signals that a command handles. On Windows, console events replace them.

#[cfg(unix)]
pub use tokio::signal::unix::{Signal, SignalKind, signal};

#[cfg(windows)]
mod windows;
#[cfg(windows)]
pub use windows::{Signal, SignalKind, signal};
