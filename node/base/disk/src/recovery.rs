//! Recovers the log after a restart: replays it, truncates a torn tail and rejects damage.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use shoal_api::Index;
use shoal_quorum::{HardState, LogEntry, Recovered};
use thiserror::Error;

use crate::log::{PREFIX, Position, Sealed, mark_bytes, mark_path, segment_path};
use crate::record::{HEAD, Record};
use crate::snapshot;

/// Why a log is unusable. The node must not serve from it.
#[derive(Debug, Error)]
pub enum DamageError {
    /// An IO operation failed.
    #[error("cannot {what} {}: {error}", path.display())]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// Durable data is corrupt or missing.
    #[error(
        "{} is damaged at byte {offset}: acknowledged data is missing", path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte offset at which the damage starts.
        offset: u64,
    },
    /// A record is intact, and this build cannot decode it.
    #[error("{} has a record at byte {offset} that only a newer version can read", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Where the record starts.
        offset: u64,
    },
    /// A whole segment is missing.
    #[error("{} is missing", .0.display())]
    Missing(PathBuf),
}

impl DamageError {
    pub(crate) fn io(what: &'static str, path: &Path, error: io::Error) -> DamageError {
        DamageError::Io {
            what,
            path: path.to_owned(),
            error,
        }
    }
}

/// The contents of a log directory, and the position at which writing resumes.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) recovered: Option<Recovered>,
    pub(crate) position: Position,
}

/// Reads the log in a directory without changing it. `None` if nothing was ever written there.
///
/// # Errors
/// [`DamageError`], which names the file and the offset.
pub fn recover(directory: &Path) -> Result<Option<Recovered>, DamageError> {
    Ok(read(directory)?.recovered)
}

/// The state that results from the records replayed so far.
#[derive(Default)]
pub(crate) struct Replay {
    hard_state: HardState,
    entries: Vec<LogEntry>,
    reset: Index,
    any: bool,
}

impl Replay {
    fn take(&mut self, record: Record) {
        self.any = true;
        if let Some(index) = record.snapshot {
            self.reset = index;
            self.entries.clear();
        }
        if let Some(first) = record.entries.first() {
            let keep = self
                .entries
                .partition_point(|entry| entry.index < first.index);
            self.entries.truncate(keep);
            self.entries.extend(record.entries);
        }
        self.hard_state = record.hard_state.unwrap_or(self.hard_state);
    }

    fn last(&self) -> Index {
        self.entries.last().map_or(self.reset, |entry| entry.index)
    }
}

/// Reads the whole log and ignores a torn tail. [`cut`] removes that tail from the disk.
pub(crate) fn read(directory: &Path) -> Result<Found, DamageError> {
    if !directory.exists() {
        return Ok(Found::default());
    }
    let snapshot = snapshot::load(directory)?;
    let durable = mark(directory);
    let numbers = segments(directory).map_err(|error| DamageError::io("list", directory, error))?;
    if numbers.is_empty() && has_synced(directory) {
        return Err(DamageError::Missing(directory.join(format!("{PREFIX}*"))));
    }
    let mut replay = Replay::default();
    let mut sealed = VecDeque::new();
    let mut current = None;
    let mut sequence = None;
    for (at, number) in numbers.iter().enumerate() {
        if at > 0 && numbers[at - 1] + 1 != *number {
            return Err(DamageError::Missing(segment_path(
                directory,
                numbers[at - 1] + 1,
            )));
        }
        let is_last = at + 1 == numbers.len();
        let path = segment_path(directory, *number);
        let end = segment(&path, is_last, durable, &mut sequence, &mut replay)?;
        if is_last {
            current = Some((*number, end));
        } else {
            sealed.push_back(Sealed {
                number: *number,
                last: replay.last(),
            });
        }
    }
    let any = replay.any || snapshot.is_some();
    let last = replay.last();
    let position = Position {
        sealed,
        current,
        last,
        sequence: sequence.unwrap_or(0),
        hard_state: replay.hard_state,
        snapshot: snapshot.as_ref().map(|snapshot| snapshot.index),
    };
    let recovered = any.then_some(Recovered {
        hard_state: replay.hard_state,
        snapshot,
        entries: replay.entries,
    });
    Ok(Found {
        recovered,
        position,
    })
}

/// Replays one segment, and returns the offset at which its last complete record ends.
fn segment(
    path: &Path,
    is_last: bool,
    durable: u64,
    sequence: &mut Option<u64>,
    replay: &mut Replay,
) -> Result<u64, DamageError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|mut file| file.read_to_end(&mut bytes))
        .map_err(|error| DamageError::io("read", path, error))?;
    let bytes = Bytes::from(bytes);
    let scanned = scan(&bytes, is_last, durable, sequence, replay);
    let (Ok(offset) | Err(offset)) = scanned;
    let path = path.to_owned();
    // A crash cannot leave a valid checksum, so such a record is not a torn tail.
    if Record::is_unknown(&bytes.slice(offset as usize..)) {
        return Err(DamageError::Newer { path, offset });
    }
    scanned.map_err(|offset| DamageError::Damaged { path, offset })
}

/// Replays a segment's bytes. Returns the end of the last complete record, or the offset of the
/// damage as the error.
pub(crate) fn scan(
    bytes: &Bytes,
    is_last: bool,
    durable: u64,
    sequence: &mut Option<u64>,
    replay: &mut Replay,
) -> Result<u64, u64> {
    let mut at = 0;
    while let Some((record, length)) = Record::decode(&bytes.slice(at..)) {
        // A segment's first record repeats the sequence before it.
        let expected = match *sequence {
            Some(before) if at == 0 => Some(before),
            Some(before) => before.checked_add(1),
            None => Some(record.sequence),
        };
        if Some(record.sequence) != expected {
            break;
        }
        *sequence = Some(record.sequence);
        at += length;
        replay.take(record);
    }
    let missing = sequence.map_or(0, |sequence| sequence.saturating_add(1));
    let rest = bytes.slice(at..);
    let empty = used_length(&rest) == 0;
    let damaged = match is_last {
        // Unsynced writes may survive partly and in any order. Only a missing synced record is
        // damage.
        true => durable >= missing || (!empty && durable_after_gap(&rest) >= missing),
        false => !empty,
    };
    // A segment has its name only once its first record is durable.
    if damaged || at == 0 {
        return Err(at as u64);
    }
    Ok(at as u64)
}

/// The length without the trailing blocks of zeros, in which no record can start.
pub(crate) fn used_length(bytes: &[u8]) -> usize {
    let is_zero = |block: &&[u8]| **block == [0; 4096][..block.len()];
    let used = bytes.rchunks(4096).skip_while(is_zero);
    used.map(<[u8]>::len).sum()
}

/// The highest sequence that any intact record after a gap lists as durable.
pub(crate) fn durable_after_gap(rest: &Bytes) -> u64 {
    let (mut durable, mut at, used) = (0, 1, used_length(rest));
    while at < used && at + HEAD <= rest.len() {
        match Record::decode(&rest.slice(at..)) {
            Some((record, length)) => {
                durable = durable.max(record.synced);
                at += length;
            }
            None => at += 1,
        }
    }
    durable
}

/// The last durable sequence according to the mark, or 0 without a valid mark.
pub(crate) fn mark(directory: &Path) -> u64 {
    let bytes = std::fs::read(mark_path(directory)).unwrap_or_default();
    let sequence = bytes.first_chunk().map_or(0, |it| u64::from_le_bytes(*it));
    // Releases up to 0.2 write no checksum. Ignoring a mark only hides the loss of the last record,
    // but trusting a corrupt one would reject a good log.
    match bytes.len() == 8 || bytes == mark_bytes(sequence) {
        true => sequence,
        false => 0,
    }
}

/// Whether the mark shows that a record was ever durable.
pub(crate) fn has_synced(directory: &Path) -> bool {
    std::fs::read(mark_path(directory)).is_ok_and(|bytes| bytes.iter().any(|byte| *byte != 0))
}

/// The numbers of the segments, in order.
pub(crate) fn segments(directory: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        if let Some(Ok(number)) = number.map(|number| u64::from_str_radix(number, 16)) {
            numbers.push(number);
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Cleans up after a crash: deletes temporary files and overwrites the torn tail with zeros.
pub(crate) fn cut(directory: &Path, position: &Position) -> io::Result<()> {
    snapshot::sweep(directory)?;
    let Some((number, end)) = position.current else {
        return Ok(());
    };
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .open(segment_path(directory, number))?;
    let size = file.metadata()?.len();
    let zeros = vec![0; 1 << 20];
    let mut at = end;
    while at < size {
        let length = zeros
            .len()
            .min(usize::try_from(size - at).unwrap_or(usize::MAX));
        let mut piece = vec![0; length];
        file.read_exact_at(&mut piece, at)?;
        if piece != zeros[..length] {
            file.write_all_at(&zeros[..length], at)?;
        }
        at += length as u64;
    }
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_intact_record_that_cannot_be_decoded_is_not_cut() {
        let directory = tempfile::tempdir().unwrap();
        let record = |sequence| {
            let mut bytes = Vec::new();
            Record {
                sequence,
                synced: 0,
                hard_state: None,
                snapshot: None,
                entries: Vec::new(),
            }
            .encode(&mut bytes);
            bytes
        };
        let (first, mut unknown) = (record(0), record(1));
        unknown[HEAD] = 9;
        let path = segment_path(directory.path(), 1);
        std::fs::write(&path, [&first[..], &unknown].concat()).unwrap();
        assert!(
            recover(directory.path()).is_ok(),
            "a wrong checksum is a torn tail"
        );

        let check = crc32fast::hash(&unknown[12..]);
        unknown[8..12].copy_from_slice(&check.to_le_bytes());
        std::fs::write(&path, [&first[..], &unknown].concat()).unwrap();
        let error = recover(directory.path()).unwrap_err();
        assert!(matches!(error, DamageError::Newer { .. }), "{error}");
    }
}
