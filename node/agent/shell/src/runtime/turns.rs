//! Limits concurrent fetches, without letting a slow server block the other tasks.

use shoal_host::cancel::Cancel;
use tokio::sync::Semaphore;

use crate::limits;

/// Slots for work whose duration depends on other machines.
#[derive(Debug)]
pub struct Turns {
    places: Semaphore,
    /// Long-running work moves here, which frees its ordinary slot.
    slow: Semaphore,
}

impl Turns {
    pub fn new(places: usize, slow: usize) -> Turns {
        Turns {
            places: Semaphore::new(places),
            slow: Semaphore::new(slow),
        }
    }

    /// Runs `work` once a slot is free. Cancelled work skips the queue, because it fails at once.
    pub async fn take<T>(&self, cancel: &Cancel, work: impl Future<Output = T>) -> T {
        let place = cancel.interrupt(self.places.acquire()).await;
        tokio::pin!(work);
        let long = async {
            tokio::time::sleep(limits::FETCH_TURN).await;
            self.slow.acquire().await
        };
        let _slow = tokio::select! {
            done = &mut work => return done,
            slow = long => slow,
        };
        drop(place);
        work.await
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::{Instant, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_takes_long_makes_room_once_there_is_some() {
        let (turns, cancel) = (Turns::new(1, 1), Cancel::default());
        let long = limits::FETCH_TURN * 4;
        let stuck = || timeout(long, turns.take(&cancel, pending::<()>()));
        let begun = Instant::now();
        let (_, next) = tokio::join!(stuck(), turns.take(&cancel, async { begun.elapsed() }));
        assert!(next >= limits::FETCH_TURN && next < long, "{next:?}");
        let begun = Instant::now();
        let last = turns.take(&cancel, async { begun.elapsed() });
        let (_, _, last) = tokio::join!(stuck(), stuck(), last);
        assert!(last >= long, "{last:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_work_leaves_the_queue() {
        let (turns, cancel) = (Turns::new(0, 0), Cancel::default());
        let queued = timeout(limits::FETCH_TURN, turns.take(&cancel, async { 7 }));
        let (done, ()) = tokio::join!(biased; queued, async { cancel.cancel() });
        assert_eq!(done, Ok(7));
    }
}
