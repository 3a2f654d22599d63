//! How many bytes of messages between frameworks and executors may wait for one reader.
//!
//! Such a message may be of megabytes and may get lost, while the queues that it goes through count what they
//! hold by number. So it takes its room along, and gives it back once the last of it is dropped.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits;

/// Bytes that count as one.
const UNIT: usize = 1024;

/// The room of one reader.
#[derive(Clone, Debug)]
pub struct Backlog(Arc<Semaphore>);

/// Bytes that take room.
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
    /// The same bytes, which take room until they are dropped; nothing if there is none, and the message is lost.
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
