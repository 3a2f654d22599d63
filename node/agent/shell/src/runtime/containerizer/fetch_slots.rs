//! Limits concurrent fetches, without letting a slow server block the other tasks.

use shoal_host::cancel::Cancel;
use tokio::sync::Semaphore;

use crate::limits;

/// Slots for work whose duration depends on other machines.
#[derive(Debug)]
pub struct FetchSlots {
    ordinary: Semaphore,
    /// Long-running work moves here, which frees its ordinary slot.
    slow: Semaphore,
}

impl FetchSlots {
    pub fn new(ordinary: usize, slow: usize) -> FetchSlots {
        FetchSlots {
            ordinary: Semaphore::new(ordinary),
            slow: Semaphore::new(slow),
        }
    }

    /// Runs `work` once a slot is free. Cancelled work skips the queue, because it fails at once.
    pub async fn take<T>(&self, cancel: &Cancel, work: impl Future<Output = T>) -> T {
        let permit = cancel.interrupt(self.ordinary.acquire()).await;
        tokio::pin!(work);
        let long = async {
            tokio::time::sleep(limits::FETCH_SLOT_TIME).await;
            self.slow.acquire().await
        };
        let _slow = tokio::select! {
            done = &mut work => return done,
            slow = long => slow,
        };
        drop(permit);
        work.await
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::{Instant, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_work_frees_its_slot_if_a_slow_slot_is_free() {
        let (slots, cancel) = (FetchSlots::new(1, 1), Cancel::default());
        let long = limits::FETCH_SLOT_TIME * 4;
        let stuck = || timeout(long, slots.take(&cancel, pending::<()>()));
        let started = Instant::now();
        let (_, next) = tokio::join!(stuck(), slots.take(&cancel, async { started.elapsed() }));
        assert!(next >= limits::FETCH_SLOT_TIME && next < long, "{next:?}");
        let started = Instant::now();
        let last = slots.take(&cancel, async { started.elapsed() });
        let (_, _, last) = tokio::join!(stuck(), stuck(), last);
        assert!(last >= long, "{last:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_work_leaves_the_queue() {
        let (slots, cancel) = (FetchSlots::new(0, 0), Cancel::default());
        let queued = timeout(limits::FETCH_SLOT_TIME, slots.take(&cancel, async { 7 }));
        let (done, ()) = tokio::join!(biased; queued, async { cancel.cancel() });
        assert_eq!(done, Ok(7));
    }
}
