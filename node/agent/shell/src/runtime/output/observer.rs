//! The interface through which another crate finds the log files of tasks.

use std::fmt::Debug;
use std::path::PathBuf;

use shoal_api::task::Assignment;

/// Learns the sandbox of every task. Its methods may block on the disk.
pub trait OutputObserver: Debug + Send + Sync {
    /// A process is about to start. Its `stdout` and `stderr` exist.
    fn starting(&self, task: &Assignment, sandbox: PathBuf);

    /// All tasks that have not ended, once a second. This includes idle standbys and tasks between two restarts.
    fn running(&self, all: &mut dyn Iterator<Item = (&Assignment, PathBuf)>);
}
