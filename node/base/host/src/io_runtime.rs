//! The Tokio runtime that runs all socket IO of a process.

use crate::failure::{Exit, Failure};

/// The runtime of a node: its threads do IO only, the machines have threads of their own.
///
/// # Errors
/// [`Exit::Failed`] if the kernel has no thread left.
pub fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .thread_name("shoal-io")
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot start threads: {error}"), ""))
}
