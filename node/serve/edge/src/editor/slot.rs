//! Limits how many files a master reads and plans at a time, because each can take much memory.

use std::sync::Arc;

use shoal_serve_core::limits::LISTING_WAIT;
use shoal_serve_core::state::Api;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;

/// The right to read and plan one file.
pub(super) struct Slot(Option<OwnedSemaphorePermit>);

impl Slot {
    /// Waits for a free slot.
    pub(super) async fn take(api: &Api) -> Result<Slot, String> {
        let permit = Arc::clone(&api.file_plans).acquire_owned();
        match tokio::time::timeout(LISTING_WAIT, permit).await {
            Ok(permit) => Ok(Slot(permit.ok())),
            Err(_) => Err("the master is busy planning other files".to_owned()),
        }
    }

    /// Frees the slot during a wait. Call it on a blocking thread.
    pub(super) fn released<T>(&mut self, api: &Api, wait: impl FnOnce() -> T) -> Result<T, String> {
        drop(self.0.take());
        let result = wait();
        *self = Handle::current().block_on(Slot::take(api))?;
        Ok(result)
    }
}
