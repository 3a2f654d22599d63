//! Limits the bytes of framework and executor messages that are queued for one reader.
//!
//! Such a message can be megabytes long and may be dropped, but the queues on its way count only
//! items. Each message therefore carries a permit for its size, which is released when its last
//! clone is dropped.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits;

/// The bytes per semaphore permit.
const UNIT: usize = 1024;

/// The byte budget of one reader.
#[derive(Clone, Debug)]
pub struct Backlog(Arc<Semaphore>);

/// A message's bytes with their permit.
struct Held {
    data: Bytes,
    _room: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Default for Backlog {
    fn default() -> Backlog {
        Backlog(Arc::new(Semaphore::new(limits::WORDS_WAITING / UNIT)))
    }
}

impl Backlog {
    /// Charges the bytes to the budget until they are dropped. Returns `None`, and drops the
    /// message, if the budget is exhausted.
    pub fn hold(&self, data: Bytes) -> Option<Bytes> {
        let units = u32::try_from(data.len() / UNIT + 1).ok()?;
        let room = Arc::clone(&self.0).try_acquire_many_owned(units).ok()?;
        Some(Bytes::from_owner(Held { data, _room: room }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_dropped_gives_its_room_back() {
        let backlog = Backlog::default();
        let half = Bytes::from(vec![7; limits::WORDS_WAITING / 2]);
        let held = backlog.hold(half.clone()).unwrap();
        assert_eq!(held, half);
        assert_eq!(backlog.hold(half.clone()), None);
        assert!(backlog.hold(Bytes::from_static(b"small")).is_some());
        drop(held.slice(..1));
        assert_eq!(backlog.hold(half.clone()), None);
        drop(held);
        assert!(backlog.hold(half).is_some());
    }
}
