//! A cancellation flag for blocking work such as downloads and image pulls.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

/// A shared flag that cancels work. Clones refer to the same flag.
#[derive(Clone, Debug, Default)]
pub struct Cancel(Arc<Causes>);

#[derive(Debug, Default)]
struct Causes {
    unwanted: AtomicBool,
    superseded: AtomicBool,
    changed: Notify,
}

/// The error of interrupted work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cancelled;

impl fmt::Display for Cancelled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cancelled because the task was killed")
    }
}

impl std::error::Error for Cancelled {}

impl Cancel {
    /// Sets the flag, which interrupts the work.
    pub fn cancel(&self) {
        self.0.unwanted.store(true, Ordering::Release);
        self.0.changed.notify_waiters();
    }

    /// Runs `work` until it completes or the flag is set.
    ///
    /// # Errors
    /// The flag was set, and `work` was dropped.
    pub async fn interrupt<T>(&self, work: impl Future<Output = T>) -> Result<T, Cancelled> {
        // Created before the check, so that no notification is lost in between.
        let changed = self.0.changed.notified();
        if self.is_cancelled() {
            return Err(Cancelled);
        }
        tokio::select! {
            done = work => Ok(done),
            () = changed => Err(Cancelled),
        }
    }

    /// Cancels the work because a new attempt replaces it. Its failure is then not the task's
    /// fault.
    pub fn supersede(&self) {
        self.0.superseded.store(true, Ordering::Relaxed);
        self.cancel();
    }

    /// Whether a new attempt has replaced the work.
    pub fn is_superseded(&self) -> bool {
        self.0.superseded.load(Ordering::Relaxed)
    }

    /// Whether the flag is set.
    pub fn is_cancelled(&self) -> bool {
        self.0.unwanted.load(Ordering::Acquire)
    }
}
