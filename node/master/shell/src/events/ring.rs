//! A buffer of the ledger events that this master recently applied, bounded in count and bytes.
//!
//! The state machine's thread writes and handlers read. An entry's events are shared, not copied.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use shoal_api::{FrameworkId, Index, Resource, Resources, Value};
use shoal_builtin::services::{Action, DeploymentEvent, InstanceEvent};
use shoal_master::{EntryEvents, Event, EventKind, Position};
use tokio::sync::watch;

use super::frameworks::Activity;
use super::tally::Tally;
use crate::limits;

/// The event buffer.
///
/// # Invariants
/// - indexes ascend, and all are above `forgotten`;
/// - only a single entry may exceed [`limits::EVENTS_KEPT`] events or
///   [`limits::EVENTS_KEPT_BYTES`].
#[derive(Debug)]
pub struct Ring {
    kept: Mutex<Kept>,
    /// The index of the newest entry. [`Ring::put`] updates it only while there are subscribers.
    newest: watch::Sender<Index>,
}

#[derive(Debug, Default)]
struct Kept {
    entries: VecDeque<(Arc<EntryEvents>, usize)>,
    events: usize,
    bytes: usize,
    /// The events of this entry and all earlier ones were evicted or never seen.
    forgotten: Index,
    /// The counts of all events ever added.
    tally: Tally,
}

/// The requested position has been evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("events before {oldest} are no longer retained")]
pub struct Gone {
    /// The oldest position that can be read.
    pub oldest: Position,
}

impl Default for Ring {
    fn default() -> Ring {
        Ring {
            kept: Mutex::default(),
            newest: watch::Sender::new(Index(0)),
        }
    }
}

impl Ring {
    /// Adds the events of an entry. Returns the evicted entries, so that the caller can free them
    /// later: that is slow.
    pub fn put(&self, entry: EntryEvents) -> Vec<Arc<EntryEvents>> {
        let index = entry.index;
        let size = entry.events.iter().map(weight).sum();
        let mut kept = self.lock();
        kept.tally.take(&entry.events);
        kept.events += entry.events.len();
        kept.bytes += size;
        kept.entries.push_back((Arc::new(entry), size));
        let mut oldest = Vec::new();
        while kept.entries.len() > 1
            && (kept.events > limits::EVENTS_KEPT || kept.bytes > limits::EVENTS_KEPT_BYTES)
        {
            oldest.push(kept.take_oldest());
        }
        drop(kept);
        if self.newest.receiver_count() > 0 {
            self.newest.send_replace(index);
        }
        oldest
    }

    /// Clears the buffer, and marks the events up to `through` as unavailable.
    pub fn skip(&self, through: Index) {
        let mut kept = self.lock();
        let mut tally = std::mem::take(&mut kept.tally);
        tally.forget_frameworks();
        *kept = Kept {
            forgotten: through,
            tally,
            ..Kept::default()
        };
        drop(kept);
        self.newest.send_replace(through);
    }

    /// Subscribes to the index of the newest entry.
    pub fn listen(&self) -> watch::Receiver<Index> {
        self.newest.subscribe()
    }

    /// The entries that have events at or after a position, oldest first, at most `most`.
    ///
    /// # Errors
    /// [`Gone`] if some of the requested events have been evicted.
    pub fn read(&self, from: Position, most: usize) -> Result<Vec<Arc<EntryEvents>>, Gone> {
        let kept = self.lock();
        if from.index <= kept.forgotten {
            let oldest = kept.oldest();
            return Err(Gone { oldest });
        }
        let at = kept
            .entries
            .partition_point(|(entry, _)| entry.index < from.index);
        let found = kept.entries.range(at..).take(most);
        Ok(found.map(|(entry, _)| Arc::clone(entry)).collect())
    }

    /// Counts a framework's activity that has no ledger event.
    pub fn note(&self, framework: &FrameworkId, activity: Activity) {
        self.lock().tally.note(framework, activity);
    }

    /// The event counts since this process started.
    pub fn tally(&self) -> Tally {
        self.lock().tally.clone()
    }

    /// The first position that can be read.
    pub fn oldest(&self) -> Position {
        self.lock().oldest()
    }

    /// The position after everything that is kept.
    pub fn end(&self) -> Position {
        let kept = self.lock();
        let newest = kept.entries.back().map(|(entry, _)| entry.index);
        start_of(Index(newest.unwrap_or(kept.forgotten).0 + 1))
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Kept> {
        self.kept.lock().expect("nobody panics with the ring")
    }
}

impl Kept {
    fn oldest(&self) -> Position {
        start_of(Index(self.forgotten.0 + 1))
    }

    fn take_oldest(&mut self) -> Arc<EntryEvents> {
        let (entry, size) = self.entries.pop_front().expect("the ring is not empty");
        self.events -= entry.events.len();
        self.bytes -= size;
        self.forgotten = entry.index;
        entry
    }
}

/// The first event of an entry.
pub fn start_of(index: Index) -> Position {
    Position { index, number: 0 }
}

/// The approximate size of an event in bytes. Ids are shared with the ledger's rows, but messages
/// may not be.
fn weight(event: &Event) -> usize {
    let more = match &event.what {
        EventKind::TaskRefused { message, task, .. } => message.len() + task.len(),
        EventKind::TaskStatus { report, .. } => report
            .as_ref()
            .map_or(0, |report| report.message.len() + 96),
        EventKind::OfferMade(offer) => 256 + pieces(&offer.resources) * 16,
        EventKind::TaskAcknowledged { task, .. } => task.len(),
        EventKind::OffersAccepted { offers, .. }
        | EventKind::OffersDeclined { offers, .. }
        | EventKind::TaskLaunched { offers, .. } => offers.len() * 16,
        EventKind::FrameworkSuppressed { roles, .. }
        | EventKind::FrameworkRevived { roles, .. } => roles.len() * 32,
        EventKind::LeaderElected { .. }
        | EventKind::QuorumChanged { .. }
        | EventKind::ClusterFounded
        | EventKind::MastersChanged
        | EventKind::MasterRestarted { .. }
        | EventKind::AgentConnected { .. }
        | EventKind::AgentDisconnected { .. }
        | EventKind::AgentUnreachable { .. }
        | EventKind::AgentRoom { .. }
        | EventKind::AgentRemoved { .. }
        | EventKind::AgentGone { .. }
        | EventKind::AgentOrdered { .. }
        | EventKind::FrameworkSubscribed { .. }
        | EventKind::FrameworkDisconnected { .. }
        | EventKind::FrameworkRemoved { .. }
        | EventKind::FrameworkUpdated { .. }
        | EventKind::OfferRescinded { .. }
        | EventKind::TaskKillOrdered { .. }
        | EventKind::RunCreated { .. }
        | EventKind::RunKillOrdered { .. } => 0,
        EventKind::Deployment(story) => {
            let actions = story.steps.iter().map(Vec::len).sum::<usize>();
            let written = story.written.iter().map(|(_, spec)| spec);
            let before = story.before.iter().filter_map(|(_, spec)| spec.as_ref());
            let definitions = written.chain(before).map(|spec| spec.definition.len());
            let definitions = definitions.sum::<usize>();
            size_of::<DeploymentEvent>() + actions * size_of::<Action>() + definitions
        }
        EventKind::Instance(news) => size_of::<InstanceEvent>() + news.message.len(),
        EventKind::Operation(operated) => operated.refused.as_ref().map_or(0, |why| why.len()),
    };
    size_of::<Event>() + more
}

/// The number of scalars, ranges and set items in the resources.
fn pieces(resources: &Resources) -> usize {
    let of_one = |resource: &Resource| match &resource.value {
        Value::Scalar(_) => 1,
        Value::Ranges(ranges) => ranges.len(),
        Value::Set(words) => words.len(),
    };
    resources.iter().map(of_one).sum()
}

#[cfg(test)]
mod tests {
    use shoal_api::RunId;

    use super::*;

    fn entry(index: u64, events: u64) -> EntryEvents {
        let event = |run| Event {
            wall: None,
            what: EventKind::RunKillOrdered { run: RunId(run) },
        };
        EntryEvents {
            index: Index(index),
            events: (0..events).map(event).collect(),
        }
    }

    fn indexes(ring: &Ring, from: u64) -> Result<Vec<u64>, Gone> {
        let read = ring.read(start_of(Index(from)), 3)?;
        Ok(read.iter().map(|entry| entry.index.0).collect())
    }

    #[test]
    fn what_is_kept_is_read_from_anywhere() {
        let ring = Ring::default();
        for index in [2, 5, 6, 9] {
            ring.put(entry(index, 1));
        }
        assert_eq!(indexes(&ring, 1), Ok(vec![2, 5, 6]));
        assert_eq!(indexes(&ring, 3), Ok(vec![5, 6, 9]));
        assert_eq!(indexes(&ring, 9), Ok(vec![9]));
        assert_eq!(indexes(&ring, 10), Ok(vec![]));
        assert_eq!(ring.end(), start_of(Index(10)));
        assert_eq!(ring.oldest(), start_of(Index(1)));
    }

    #[test]
    fn evicted_entries_are_reported_as_gone() {
        let ring = Ring::default();
        let half = limits::EVENTS_KEPT as u64 / 2;
        ring.put(entry(3, half));
        ring.put(entry(4, half));
        assert_eq!(indexes(&ring, 3), Ok(vec![3, 4]));
        ring.put(entry(7, 1));
        let oldest = start_of(Index(4));
        assert_eq!(indexes(&ring, 3), Err(Gone { oldest }));
        assert_eq!(indexes(&ring, 4), Ok(vec![4, 7]));
        ring.put(entry(8, 4 * half));
        assert_eq!(indexes(&ring, 8), Ok(vec![8]));
        ring.skip(Index(20));
        let oldest = start_of(Index(21));
        assert_eq!(indexes(&ring, 20), Err(Gone { oldest }));
        assert_eq!(indexes(&ring, 21), Ok(vec![]));
    }

    #[test]
    fn long_messages_count() {
        let ring = Ring::default();
        let long: Arc<str> = Arc::from("x".repeat(4096));
        let refused = |index| EntryEvents {
            index: Index(index),
            events: vec![Event {
                wall: None,
                what: EventKind::TaskRefused {
                    framework: shoal_api::FrameworkId::new("f").unwrap(),
                    task: Arc::from("t"),
                    state: shoal_api::TaskState::Error,
                    reason: None,
                    message: Arc::clone(&long),
                },
            }],
        };
        let many = limits::EVENTS_KEPT_BYTES as u64 / 4096;
        for index in 1..=many {
            ring.put(refused(index));
        }
        assert!(ring.oldest().index > Index(1));
        assert_eq!(ring.end(), start_of(Index(many + 1)));
    }

    #[tokio::test]
    async fn subscribers_are_notified() {
        let ring = Ring::default();
        let mut news = ring.listen();
        ring.put(entry(1, 1));
        news.changed().await.unwrap();
        assert_eq!(*news.borrow_and_update(), Index(1));
    }
}
