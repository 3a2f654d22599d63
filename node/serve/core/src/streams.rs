//! Registries of the open framework and operator streams, which let one request close another.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use shoal_api::StreamId;
use tokio::sync::Notify;

use crate::limits;

/// The handles that close streams with an ERROR event, by stream id.
#[derive(Debug, Default)]
pub struct Ends(Mutex<BTreeMap<StreamId, Arc<Ending>>>);

/// The signal that closes one stream, and the reason.
#[derive(Debug, Default)]
pub struct Ending {
    pub why: OnceLock<String>,
    pub told: Notify,
}

impl Ends {
    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<StreamId, Arc<Ending>>> {
        // No code can panic while it holds this lock.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn end(&self, stream: StreamId, why: String) {
        if let Some(ending) = self.lock().get(&stream)
            && ending.why.set(why).is_ok()
        {
            ending.told.notify_one();
        }
    }
}

/// The open streams, oldest first.
#[derive(Debug, Default)]
pub struct Seats(Mutex<VecDeque<Arc<Notify>>>);

impl Seats {
    /// Takes a slot. Beyond [`limits::OPERATOR_STREAMS`], the oldest stream is closed. Source:
    /// Mesos.
    pub fn take(&self) -> Arc<Notify> {
        let seat = Arc::new(Notify::new());
        let mut seats = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seats.push_back(Arc::clone(&seat));
        if seats.len() > limits::OPERATOR_STREAMS
            && let Some(oldest) = seats.pop_front()
        {
            oldest.notify_one();
        }
        seat
    }

    pub fn leave(&self, seat: &Arc<Notify>) {
        let mut seats = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seats.retain(|held| !Arc::ptr_eq(held, seat));
    }

    /// The number of open streams.
    pub fn count(&self) -> usize {
        let seats = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seats.len()
    }
}
