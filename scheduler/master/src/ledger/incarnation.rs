//! Starts a new incarnation of the cluster, for a forced recovery or a restore.
//!
//! This module numbers the incarnation, builds its first entry and replays a stopped master's log. The shell reads the
//! files and asks for confirmation.

use bytes::Bytes;
use shoal_api::{
    Bugs, FormatLevel, Generation, Incarnation, Index, Instant, NodeId, RaftId, RequestId,
    Timestamp,
};
use shoal_ledger::{Command, DecodeError, Entry, Header, SnapshotError};
use shoal_quorum::{EntryKind, Recovered, StartError, Survey};
use thiserror::Error;

use super::metadata::CharterCommand;
use super::state::{LedgerCommand, State};

/// The start of 2025, in Unix seconds.
const FIRST: i64 = 1_735_689_600;
/// The upper bound of incarnations: a launch index holds one in its upper 24 bits.
const MAX: u64 = 1 << 24;
/// The bits of a run id that count within one incarnation. Users type these ids, so they are kept short.
const RUN_BITS: u32 = 28;
// The API shows runs by number, and many clients hold numbers as doubles.
const _: () = assert!((MAX << RUN_BITS) + (1 << RUN_BITS) < 1 << f64::MANTISSA_DIGITS);

/// The successor of an incarnation.
///
/// It is the number of minutes since 2025, so that two restores of one backup do not share ids and fences. If the wall
/// clock is behind or implausible, it is the old number plus one.
pub fn next(incarnation: Incarnation, wall: Timestamp) -> Incarnation {
    let minutes = (wall.as_nanos() / 1_000_000_000 - FIRST) / 60;
    let minutes = u64::try_from(minutes).unwrap_or(0);
    let minutes = if minutes < MAX - MAX / 16 { minutes } else { 0 };
    Incarnation(minutes.max(incarnation.0 + 1))
}

/// When the wall clock stops yielding this incarnation. The caller waits until then before it writes, so that any later
/// restore gets another number. `None` if that time has passed, or the number did not come from the clock.
pub fn settled(incarnation: Incarnation, wall: Timestamp) -> Option<Timestamp> {
    let end = i64::try_from(incarnation.0 + 1).ok()?.checked_mul(60)?;
    let end = Timestamp::from_nanos(end.checked_add(FIRST)?.checked_mul(1_000_000_000)?);
    // A second incarnation within one minute is one ahead of the clock.
    let soon = Timestamp::from_nanos(wall.as_nanos().checked_add(180_000_000_000)?);
    (wall < end && end <= soon).then_some(end)
}

/// The id before an incarnation's first run. It keeps new task ids apart from those of runs that the backup lacks,
/// which may still be running.
pub(crate) fn last_run(incarnation: Incarnation) -> u64 {
    incarnation.0.min(MAX) << RUN_BITS
}

/// Encodes the first entry of an incarnation. It closes all sessions and streams, and permanently removes all masters
/// but `keep`.
pub fn entry(incarnation: Incarnation, keep: Option<RaftId>, wall: Timestamp) -> Bytes {
    let command = CharterCommand::LifeBegan { incarnation, keep };
    let (module, body) = LedgerCommand::Charter(command).encode();
    let header = Header {
        // A restore or a recovery keeps the level, so release 0.1 must be able to read this.
        version: FormatLevel::FIRST.0,
        time: Instant::ZERO,
        wall,
        principal: None,
        // The command is idempotent, so it needs no request id for deduplication.
        request: RequestId {
            node: NodeId(0),
            generation: Generation(0),
            counter: 0,
        },
        lowest: 0,
    };
    let command = Command {
        header,
        module,
        body,
    };
    let entry = Entry {
        commands: vec![command],
    };
    entry.encode().expect("one small command is an entry")
}

/// Why a disk's ledger cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReplayError {
    /// Raft cannot start from the log.
    #[error("{0}")]
    Log(#[from] StartError),
    /// The snapshot is damaged, or of an unsupported version.
    #[error("the snapshot of index {index} cannot be read: {error}")]
    Snapshot { index: Index, error: SnapshotError },
    /// This version cannot decode an entry.
    #[error("entry {index} cannot be applied by this version: {error}")]
    Entry { index: Index, error: DecodeError },
}

/// A stopped master's ledger, with everything in its log applied.
#[derive(Clone, Debug)]
pub struct Replayed {
    /// The Raft state at the end of the log.
    pub survey: Survey,
    /// The ledger at the end of the log.
    pub state: State,
    /// The proposer's wall clock in the last command. `None` if no command follows the snapshot.
    pub written: Option<Timestamp>,
}

/// Reads a stopped master's ledger.
///
/// # Errors
/// [`ReplayError`] says what cannot be read; a damaged or newer disk is never read in part.
pub fn replay(recovered: &Recovered, id: RaftId) -> Result<Replayed, ReplayError> {
    let survey = recovered.survey(id)?;
    let mut state = State::new(Bugs::NONE);
    let mut from = Index(0);
    if let Some(snapshot) = &recovered.snapshot {
        from = snapshot.index;
        if !snapshot.chunks.is_empty() {
            let read = State::read(&snapshot.chunks, Bugs::NONE);
            state = read.map_err(|error| ReplayError::Snapshot { index: from, error })?;
        }
    }
    let mut written = None;
    let entries = recovered.entries.iter();
    for entry in entries.filter(|entry| entry.index > from && entry.index <= survey.last) {
        if entry.kind != EntryKind::Data || entry.data.is_empty() {
            continue;
        }
        let refused = |error| ReplayError::Entry {
            index: entry.index,
            error,
        };
        let decoded = Entry::decode(&entry.data).map_err(refused)?;
        written = decoded
            .commands
            .last()
            .map(|last| last.header.wall)
            .or(written);
        state.apply(entry.index, &entry.data).map_err(refused)?;
    }
    Ok(Replayed {
        survey,
        state,
        written,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incarnations_always_increase() {
        let at = |seconds: i64| Timestamp::from_nanos(seconds * 1_000_000_000);
        assert_eq!(next(Incarnation(1), at(FIRST + 600)), Incarnation(10));
        assert_eq!(next(Incarnation(10), at(FIRST + 600)), Incarnation(11));
        for broken in [-5, 0, FIRST, i64::MAX / 1_000_000_000] {
            assert_eq!(next(Incarnation(7), at(broken)), Incarnation(8));
        }
        let incarnation = next(Incarnation(1), at(FIRST + 610));
        let settled =
            |incarnation, wall| settled(incarnation, at(wall)).map(|end| next(Incarnation(1), end));
        assert_eq!(
            settled(incarnation, FIRST + 610),
            Some(Incarnation(incarnation.0 + 1))
        );
        assert_eq!(
            settled(incarnation, FIRST + 660),
            None,
            "its minute has passed"
        );
        assert_eq!(settled(Incarnation(500), FIRST + 610), None);
        assert!(
            last_run(Incarnation(MAX)) < 1 << 53,
            "exact as a JSON number"
        );
    }
}
