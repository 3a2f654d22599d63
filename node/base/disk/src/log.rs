//! The log: segments of records, appended at the end and deleted from the front.
//!
//! Every segment starts with a record of the hard state, so that older segments can be deleted.
//! Each record stores how far the log was durable before it. A separate file, the mark, covers the
//! last records, so that the loss of a whole segment or a long tail is also detected.
//!
//! The mark is written when the log is idle, and periodically while it is busy. It is never synced,
//! and each write costs one disk page.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use shoal_api::Index;
use shoal_quorum::{Batch, HardState};

use crate::file::{Io, uncache};
use crate::limits::{MARK_RECORDS, SEGMENT_BYTES, UNCACHE_BYTES};
use crate::record::Record;
use crate::{create_private, sync_folder};

pub(crate) const PREFIX: &str = "log-";
const MARK: &str = "mark";

pub(crate) fn segment_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{PREFIX}{number:016x}"))
}

pub(crate) fn mark_path(directory: &Path) -> PathBuf {
    directory.join(MARK)
}

/// The content of a mark: a sequence and its checksum.
pub(crate) fn mark_bytes(sequence: u64) -> Vec<u8> {
    let number = sequence.to_le_bytes();
    [&number[..], &crc32fast::hash(&number).to_le_bytes()].concat()
}

/// A full segment, which is read-only.
#[derive(Clone, Debug)]
pub(crate) struct Sealed {
    pub(crate) number: u64,
    /// The last entry in it or before it.
    pub(crate) last: Index,
}

/// The state of the log when it is opened for writing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Position {
    pub(crate) sealed: VecDeque<Sealed>,
    /// The number of the active segment, and the offset of its end.
    pub(crate) current: Option<(u64, u64)>,
    pub(crate) last: Index,
    pub(crate) sequence: u64,
    pub(crate) hard_state: HardState,
    pub(crate) snapshot: Option<Index>,
}

/// The writing end of the log. Not shared: one thread owns it.
///
/// # Invariants
/// - records are written in the order of their sequence, without gaps;
/// - `synced` never exceeds what a sync has returned for, and `marked` never exceeds `synced`.
#[derive(Debug)]
pub(crate) struct Log {
    directory: PathBuf,
    file: Option<File>,
    mark: File,
    number: u64,
    offset: u64,
    /// The offset up to which the segment has been dropped from the page cache.
    uncached: u64,
    size: u64,
    position: Position,
    written: u64,
    synced: u64,
    /// The sequence in the mark. 0 forces the next sync to write it.
    marked: u64,
    scratch: Vec<u8>,
}

impl Log {
    /// Opens the log for writing where recovery found its end.
    pub(crate) fn open(directory: &Path, position: Position) -> io::Result<Log> {
        let mark = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(mark_path(directory))?;
        let mut log = Log {
            directory: directory.to_owned(),
            file: None,
            mark,
            number: 0,
            offset: 0,
            uncached: 0,
            size: 0,
            written: position.sequence,
            synced: position.sequence,
            marked: 0,
            position,
            scratch: Vec::new(),
        };
        if let Some((number, end)) = log.position.current {
            let path = segment_path(directory, number);
            let file = OpenOptions::new().write(true).open(path)?;
            log.size = file.metadata()?.len();
            (log.file, log.number, log.offset) = (Some(file), number, end);
        }
        Ok(log)
    }

    /// Writes batches as records. They are durable after the next [`Log::sync`]. A retry after an
    /// error writes to the same offset.
    pub(crate) fn write(&mut self, io: &dyn Io, batches: &[&Batch]) -> io::Result<()> {
        let mut bytes = std::mem::take(&mut self.scratch);
        bytes.clear();
        let mut sequence = self.written;
        for batch in batches {
            sequence += 1;
            let record = Record {
                sequence,
                synced: self.synced,
                hard_state: batch.hard_state,
                snapshot: batch.snapshot.as_ref().map(|snapshot| snapshot.index),
                entries: batch.entries.clone(),
            };
            record.encode(&mut bytes);
        }
        let result = self.place(io, &bytes);
        self.scratch = bytes;
        result?;
        self.written = sequence;
        for batch in batches {
            self.position.hard_state = batch.hard_state.unwrap_or(self.position.hard_state);
            if let Some(snapshot) = &batch.snapshot {
                self.position.snapshot = Some(snapshot.index);
                self.position.last = snapshot.index;
            }
            if let Some(entry) = batch.entries.last() {
                self.position.last = entry.index;
            }
        }
        Ok(())
    }

    fn place(&mut self, io: &dyn Io, bytes: &[u8]) -> io::Result<()> {
        let room = self.size.saturating_sub(self.offset);
        if self.file.is_none() || room < bytes.len() as u64 {
            self.next_segment(io, bytes.len() as u64)?;
        }
        let file = self.file.as_ref().expect("a segment is open");
        io.write(file, bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        Ok(())
    }

    /// Starts a new segment. It gets its final name only after its first record, the hard state, is
    /// durable.
    fn next_segment(&mut self, io: &dyn Io, least: u64) -> io::Result<()> {
        if let Some(file) = &self.file {
            // The old segment must be durable before the new one builds on it. The error's kind is
            // hidden, because a failed sync must not be retried, even on a full disk.
            io.sync(file).map_err(io::Error::other)?;
        }
        let number = self.number + 1;
        let path = segment_path(&self.directory, number);
        let temporary = path.with_extension("tmp");
        let file = create_private(&temporary)?;
        let mut head = Vec::new();
        let record = Record {
            sequence: self.written,
            synced: self.synced,
            hard_state: Some(self.position.hard_state),
            snapshot: None,
            entries: Vec::new(),
        };
        record.encode(&mut head);
        let size = SEGMENT_BYTES.max(least + head.len() as u64);
        io.allocate(&file, size)?;
        io.write(&file, &head, 0)?;
        io.sync(&file)?;
        std::fs::rename(&temporary, &path)?;
        sync_folder(&self.directory)?;
        if self.file.is_some() {
            let sealed = Sealed {
                number: self.number,
                last: self.position.last,
            };
            self.position.sealed.push_back(sealed);
        }
        (self.file, self.number, self.offset, self.size) =
            (Some(file), number, head.len() as u64, size);
        self.uncached = 0;
        self.marked = 0;
        Ok(())
    }

    /// Makes all that was written durable.
    pub(crate) fn sync(&mut self, io: &dyn Io) -> io::Result<()> {
        if let Some(file) = &self.file {
            io.sync(file)?;
            let whole = self.offset - self.offset % UNCACHE_BYTES;
            uncache(file, self.uncached..whole);
            self.uncached = whole;
        }
        self.synced = self.written;
        if self.marked == 0 || self.synced - self.marked >= MARK_RECORDS {
            self.mark(io);
        }
        Ok(())
    }

    /// Writes the mark if it is out of date. Errors are ignored, because the mark is only a hint:
    /// without it, damage to the last record looks like a torn tail.
    pub(crate) fn mark(&mut self, io: &dyn Io) {
        let is_new = self.marked < self.synced;
        if is_new && io.write(&self.mark, &mark_bytes(self.synced), 0).is_ok() {
            self.marked = self.synced;
        }
    }

    /// Removes segments that hold nothing after that index.
    pub(crate) fn compact(&mut self, through: Index) -> io::Result<()> {
        while let Some(oldest) = self.position.sealed.front() {
            if oldest.last > through {
                return Ok(());
            }
            std::fs::remove_file(segment_path(&self.directory, oldest.number))?;
            self.position.sealed.pop_front();
        }
        Ok(())
    }
}
