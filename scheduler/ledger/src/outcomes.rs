//! Request deduplication: a request is applied once, however often it is proposed.
//!
//! An outcome is opaque here; the state machine that composes the modules decodes it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_api::{Generation, Instant, NodeId, RequestId};

use crate::entry::{Header, ModuleNumber};
use crate::hash::StateHash;
use crate::limits;
use crate::module::{Module, Violation};
use crate::snapshot::{SectionId, Snapshot, SnapshotError, Writer};
use crate::table::{Row, Table, TableNumber};

/// What to do with a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The command is new. Apply it, and pass its outcome to [`Outcomes::record`].
    Apply,
    /// It was applied before, with this outcome.
    Repeat(Bytes),
    /// Its sender has released it, or has a newer generation. Do not apply it.
    Stale,
    /// Its sender has too many unreleased outcomes. Do not apply it. The sender may retry under the
    /// same id after it has released others.
    Full,
}

/// The outcomes of recent requests, as part of the replicated state.
///
/// For each sender, it holds the outcomes of the newest generation, from the lowest counter that
/// the sender still waits for.
///
/// # Invariants
/// - every outcome belongs to a known sender, and its counter is at least the sender's lowest;
/// - a sender's `kept` is the number of its outcomes, at most [`limits::OUTCOMES_PER_SENDER`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcomes {
    senders: Table<NodeId, Sender>,
    kept: Table<(NodeId, u64), Kept>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Sender {
    generation: Generation,
    lowest: u64,
    kept: u32,
    /// Ledger time of its last command.
    used: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Kept(Bytes);

impl Row for Sender {}
impl Row for Kept {}

const VERSION: u16 = 1;
const SENDERS: SectionId = SectionId {
    module: Outcomes::NUMBER,
    table: TableNumber(1),
};
const KEPT: SectionId = SectionId {
    module: Outcomes::NUMBER,
    table: TableNumber(2),
};

impl Default for Outcomes {
    fn default() -> Outcomes {
        Outcomes {
            senders: Table::new(SENDERS),
            kept: Table::new(KEPT),
        }
    }
}

impl Outcomes {
    /// An empty window.
    pub fn new() -> Outcomes {
        Outcomes::default()
    }

    /// How many outcomes are kept.
    pub fn len(&self) -> usize {
        self.kept.len()
    }

    /// Whether none is kept.
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// The outcome of a request, while it is kept.
    pub fn get(&self, request: &RequestId) -> Option<&Bytes> {
        let sender = self.senders.get(&request.node)?;
        if sender.generation != request.generation {
            return None;
        }
        let Kept(outcome) = self.kept.get(&(request.node, request.counter))?;
        Some(outcome)
    }

    /// Decides whether to apply a command, and evicts the outcomes that its sender has released.
    pub fn admit(&mut self, header: &Header) -> Admission {
        let request = &header.request;
        if request.counter == 0 {
            return Admission::Apply;
        }
        let mut sender = self.meet(request, header);
        if request.generation < sender.generation {
            return Admission::Stale;
        }
        if request.generation > sender.generation || header.lowest > sender.lowest {
            sender = self.release(header, sender.generation);
        }
        if request.counter < sender.lowest {
            return Admission::Stale;
        }
        let key = (request.node, request.counter);
        // Most keys sort after all stored ones, which saves the search.
        let is_newest = self.kept.last().is_none_or(|(last, _)| *last < key);
        if !is_newest && let Some(Kept(outcome)) = self.kept.get(&key) {
            return Admission::Repeat(outcome.clone());
        }
        if sender.kept as usize >= limits::OUTCOMES_PER_SENDER {
            return Admission::Full;
        }
        Admission::Apply
    }

    /// Remembers the outcome of a command that was admitted with [`Admission::Apply`].
    pub fn record(&mut self, request: &RequestId, outcome: Bytes) {
        if request.counter == 0 {
            return;
        }
        assert!(
            outcome.len() <= limits::OUTCOME_BYTES,
            "an outcome of {} bytes",
            outcome.len()
        );
        let before = self
            .kept
            .insert((request.node, request.counter), Kept(outcome));
        assert!(before.is_none(), "request {request:?} was applied twice");
        self.senders
            .update_often(&request.node, |row| row.kept += 1)
            .expect("an admitted request has a sender");
    }

    /// The sender of a request. A new one is registered, and may evict the longest idle one.
    fn meet(&mut self, request: &RequestId, header: &Header) -> Sender {
        if let Some(sender) = self.senders.get(&request.node) {
            return sender.clone();
        }
        if self.senders.len() >= limits::SENDERS {
            let quietest = self
                .senders
                .iter()
                .min_by_key(|(node, row)| (row.used, **node))
                .map(|(node, _)| *node)
                .expect("a full table has rows");
            let own = (quietest, 0)..(quietest, u64::MAX);
            self.kept.remove_range(&own);
            self.senders.remove(&quietest);
        }
        let sender = Sender {
            generation: request.generation,
            lowest: header.lowest,
            kept: 0,
            used: header.time,
        };
        self.senders.insert(request.node, sender.clone());
        sender
    }

    /// Evicts a sender's released outcomes: all of its previous generation, or those below its
    /// lowest counter.
    fn release(&mut self, header: &Header, life: Generation) -> Sender {
        let request = &header.request;
        let below = match request.generation > life {
            true => u64::MAX,
            false => header.lowest,
        };
        let released = (request.node, 0)..(request.node, below);
        let gone = self.kept.remove_range(&released) as u32;
        let row = self.senders.update_often(&request.node, |row| {
            row.generation = request.generation;
            row.lowest = header.lowest;
            row.used = header.time;
            row.kept -= gone;
            row.clone()
        });
        row.expect("who releases was met")
    }

    /// Caches the hashes of the changed senders, which [`Module::hash`] would otherwise compute on
    /// each call.
    pub fn hash_changed(&mut self) {
        self.senders.hash_changed();
    }
}

impl Module for Outcomes {
    const NUMBER: ModuleNumber = ModuleNumber(0);

    fn hash(&self) -> StateHash {
        self.senders.hash().with(self.kept.hash())
    }

    fn write(&self, writer: &mut Writer) {
        self.senders.write(VERSION, writer);
        self.kept.write(VERSION, writer);
    }

    fn read(snapshot: &mut Snapshot) -> Result<Outcomes, SnapshotError> {
        Ok(Outcomes {
            senders: Table::read(SENDERS, VERSION, snapshot)?,
            kept: Table::read(KEPT, VERSION, snapshot)?,
        })
    }

    fn check(&self) -> Result<(), Violation> {
        let violation = |invariant, detail| {
            Err(Violation {
                module: Outcomes::NUMBER,
                invariant,
                detail,
            })
        };
        let mut kept = 0;
        for (node, sender) in self.senders.iter() {
            let own = self.kept.range((*node, 0)..=(*node, u64::MAX));
            let count = own.count();
            if count != sender.kept as usize {
                return violation("outcomes are counted", format!("{node}: {count}"));
            }
            if let Some((key, _)) = self.kept.range((*node, 0)..(*node, sender.lowest)).next() {
                return violation("released outcomes are gone", format!("{key:?}"));
            }
            kept += count;
        }
        if kept != self.kept.len() {
            return violation("outcomes have a sender", format!("{kept}"));
        }
        if self.hash() != self.senders.rehash().with(self.kept.rehash()) {
            return violation("hashes follow rows", String::new());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::Timestamp;

    use super::*;
    use crate::entry::HEADER_VERSION;

    fn header(node: u128, generation: u64, counter: u64, lowest: u64) -> Header {
        Header {
            version: HEADER_VERSION,
            time: Instant::from_nanos(counter),
            wall: Timestamp::default(),
            principal: None,
            request: RequestId {
                node: NodeId(node),
                generation: Generation(generation),
                counter,
            },
            lowest,
        }
    }

    fn apply(outcomes: &mut Outcomes, header: &Header) -> Admission {
        let admission = outcomes.admit(header);
        if admission == Admission::Apply {
            let body = format!("{}", header.request.counter);
            outcomes.record(&header.request, Bytes::from(body));
        }
        outcomes.check().unwrap();
        admission
    }

    #[test]
    fn a_request_is_applied_once_and_released_by_lowest() {
        let mut window = Outcomes::new();
        assert_eq!(apply(&mut window, &header(1, 1, 1, 1)), Admission::Apply);
        assert_eq!(apply(&mut window, &header(1, 1, 3, 1)), Admission::Apply);
        assert_eq!(
            apply(&mut window, &header(1, 1, 1, 1)),
            Admission::Repeat(Bytes::from_static(b"1"))
        );
        assert_eq!(apply(&mut window, &header(1, 1, 2, 2)), Admission::Apply);
        assert_eq!(apply(&mut window, &header(1, 1, 1, 1)), Admission::Stale);
        assert_eq!(window.len(), 2);
        assert_eq!(apply(&mut window, &header(1, 1, 4, 4)), Admission::Apply);
        assert_eq!(window.len(), 1);
    }

    #[test]
    fn many_are_released_at_once_and_those_of_others_stay() {
        let mut window = Outcomes::new();
        for counter in 1..=100 {
            for node in 1..=3 {
                apply_quick(&mut window, &header(node, 1, counter, 1));
            }
        }
        window.hash_changed();
        apply(&mut window, &header(2, 1, 101, 98));
        assert_eq!(window.len(), 204);
        let kept = |counter| window.get(&header(2, 1, counter, 0).request).is_some();
        assert!(!kept(97) && kept(98) && kept(101));
    }

    #[test]
    fn a_newer_life_clears_the_older() {
        let mut window = Outcomes::new();
        apply(&mut window, &header(1, 1, 5, 5));
        apply(&mut window, &header(2, 1, 5, 5));
        assert_eq!(apply(&mut window, &header(1, 2, 1, 1)), Admission::Apply);
        assert_eq!(window.len(), 2);
        assert_eq!(apply(&mut window, &header(1, 1, 6, 5)), Admission::Stale);
    }

    #[test]
    fn a_window_has_a_bound_and_senders_too() {
        let mut window = Outcomes::new();
        for counter in 1..=limits::OUTCOMES_PER_SENDER as u64 {
            let header = header(1, 1, counter, 1);
            assert_eq!(window.admit(&header), Admission::Apply);
            window.record(&header.request, Bytes::new());
        }
        let next = limits::OUTCOMES_PER_SENDER as u64 + 1;
        assert_eq!(window.admit(&header(1, 1, next, 1)), Admission::Full);
        assert_eq!(window.admit(&header(1, 1, next, 2)), Admission::Apply);
        for node in 2..=(limits::SENDERS as u128 + 5) {
            apply_quick(&mut window, &header(node, 1, next + 1, 1));
        }
        assert_eq!(window.senders.len(), limits::SENDERS);
        window.check().unwrap();
        assert!(!window.senders.contains(&NodeId(1)));
    }

    fn apply_quick(window: &mut Outcomes, header: &Header) {
        assert_eq!(window.admit(header), Admission::Apply);
        window.record(&header.request, Bytes::new());
    }

    #[test]
    fn unnumbered_commands_leave_no_trace() {
        let mut window = Outcomes::new();
        assert_eq!(apply(&mut window, &header(1, 1, 0, 1)), Admission::Apply);
        assert_eq!(window.hash(), StateHash::EMPTY);
    }
}
