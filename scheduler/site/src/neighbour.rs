//! What a member knows about one other member: its last note, and whether it is down.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use shoal_api::Instant;

use crate::limits;
use crate::note::{Datagram, Note};
use crate::view::MemberState;

/// Another member of the site.
#[derive(Clone, Debug)]
pub(crate) struct Neighbour {
    /// Its last complete note. Empty before the first.
    pub note: Note,
    /// When its last note arrived, or when the wait for one began.
    pub silent_since: Instant,
    /// Whether `silent_since` is the time of a note.
    is_heard: bool,
    /// The absence that its last note announced.
    back_within: Duration,
    /// The highest generation and counter so far.
    latest: (u64, u64),
    /// The highest generation and revision so far.
    revision: (u64, u64),
    /// The parts of that revision. Empty once it is complete.
    parts: Vec<Option<Bytes>>,
}

/// What a datagram meant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Received {
    /// The sender has restarted or was silent, so it probably lacks this member's note.
    pub has_returned: bool,
    /// Its note is new, or it announced a restart.
    pub has_changed: bool,
}

impl Neighbour {
    /// A member whose first note is awaited from now on.
    pub fn new(now: Instant) -> Neighbour {
        Neighbour {
            note: Note::default(),
            silent_since: now,
            is_heard: false,
            back_within: Duration::ZERO,
            latest: (0, 0),
            revision: (0, 0),
            parts: Vec::new(),
        }
    }

    /// Discounts its silence so far: nothing was sent while the site had no work.
    pub fn await_again(&mut self, now: Instant) {
        if !self.is_up(now) {
            (self.silent_since, self.is_heard) = (now, false);
        }
    }

    /// Takes in one of its datagrams.
    pub fn receive(&mut self, now: Instant, datagram: Datagram) -> Received {
        let mut received = Received::default();
        let stamp = (datagram.generation, datagram.counter);
        if stamp > self.latest {
            received.has_returned = stamp.0 > self.latest.0 || !self.is_up(now);
            let back_within = Duration::from_millis(datagram.back_within_ms.into());
            received.has_changed = !back_within.is_zero();
            self.back_within = back_within.min(limits::RESTART_MAX);
            (self.latest, self.silent_since, self.is_heard) = (stamp, now, true);
        }
        if let Some(note) = self.assemble(datagram) {
            self.note = note;
            received.has_changed = true;
        }
        received
    }

    /// The note that this datagram completes.
    fn assemble(&mut self, datagram: Datagram) -> Option<Note> {
        let revision = (datagram.generation, datagram.revision);
        if revision > self.revision {
            self.revision = revision;
            self.parts = vec![None; datagram.parts as usize];
        }
        if revision < self.revision || self.parts.len() != datagram.parts as usize {
            return None;
        }
        self.parts[datagram.part as usize] = Some(datagram.content);
        if self.parts.contains(&None) {
            return None;
        }
        let bytes: Vec<u8> = self.parts.drain(..).flatten().flatten().collect();
        Note::decode(&bytes[..]).ok()
    }

    /// Whether its notes arrive.
    pub fn is_up(&self, now: Instant) -> bool {
        self.is_heard && self.back_within.is_zero() && now < self.silent_since + limits::SILENCE
    }

    /// Its state for a service with this `takeover_after`. `is_alive` is what gossip says about it.
    pub fn state(&self, now: Instant, after: Duration, is_alive: bool) -> MemberState {
        let silence = now.since(self.silent_since);
        let tolerated = match is_alive {
            true => after.saturating_mul(limits::ALIVE_FACTOR),
            false => after,
        };
        if self.is_up(now) {
            MemberState::Up
        } else if silence < self.back_within {
            MemberState::Restarting
        } else if silence < tolerated {
            MemberState::Silent
        } else {
            MemberState::Down
        }
    }
}
