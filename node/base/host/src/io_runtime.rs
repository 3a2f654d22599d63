//! The Tokio runtime that runs all socket IO of a process.

use crate::failure::{Exit, Failure};

/// Builds a node's runtime. Its threads only do IO; the state machines have their own threads.
///
/// # Errors
/// [`Exit::Failed`] if its threads cannot be started.
pub fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    with_idle_hook(|| {})
}

/// The same runtime. Each worker calls `hook` before it sleeps.
///
/// # Errors
/// As for [`runtime`].
pub fn with_idle_hook(hook: fn()) -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .thread_name("shoal-io")
        .on_thread_park(hook)
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot start threads: {error}"), ""))
}
