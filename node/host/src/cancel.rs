//! A cancellation flag for blocking work such as downloads and image pulls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Says that nobody wants the files any more.
#[derive(Clone, Debug, Default)]
pub struct Cancel(Arc<Causes>);

#[derive(Debug, Default)]
struct Causes {
    unwanted: AtomicBool,
    superseded: AtomicBool,
}

impl Cancel {
    /// From here on every read fails.
    pub fn cancel(&self) {
        self.0.unwanted.store(true, Ordering::Release);
    }

    /// The same, as somebody else begins anew: that it fails is no fault of its task.
    pub fn supersede(&self) {
        self.0.superseded.store(true, Ordering::Relaxed);
        self.cancel();
    }

    /// Whether somebody else does.
    pub fn is_superseded(&self) -> bool {
        self.0.superseded.load(Ordering::Relaxed)
    }

    /// Whether nobody wants them.
    pub fn is_cancelled(&self) -> bool {
        self.0.unwanted.load(Ordering::Acquire)
    }
}
