//! How many tasks have their files fetched at one time, so that a server that trickles holds up nobody else's.

use tokio::sync::Semaphore;

use crate::limits;

/// Places for work whose end others decide.
#[derive(Debug)]
pub struct Turns {
    places: Semaphore,
    /// Beside these, for what takes long.
    slow: Semaphore,
}

impl Turns {
    pub fn new(places: usize, slow: usize) -> Turns {
        Turns {
            places: Semaphore::new(places),
            slow: Semaphore::new(slow),
        }
    }

    /// Carries this out once there is a place for it.
    pub async fn take<T>(&self, work: impl Future<Output = T>) -> T {
        let place = self.places.acquire().await;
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
        let turns = Turns::new(1, 1);
        let long = limits::FETCH_TURN * 4;
        let stuck = || timeout(long, turns.take(pending::<()>()));
        let begun = Instant::now();
        let (_, next) = tokio::join!(stuck(), turns.take(async { begun.elapsed() }));
        assert!(next >= limits::FETCH_TURN && next < long, "{next:?}");
        let begun = Instant::now();
        let last = turns.take(async { begun.elapsed() });
        let (_, _, last) = tokio::join!(stuck(), stuck(), last);
        assert!(last >= long, "{last:?}");
    }
}
