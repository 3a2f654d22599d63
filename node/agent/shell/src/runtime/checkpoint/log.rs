//! The checkpoint log on disk: locking, appending and recovery. [`frames`] defines its format.
//!
//! A *mark* file holds the log's length at its last sync. It is written after each sync, but is not synced itself.
//! It lets recovery detect the loss of the last frame, which would otherwise look like a torn write.
//!
//! Frames overwrite zeros that were written ahead, so most syncs change no metadata and need no journal commit.
//! Every release cuts those zeros off as a torn tail.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use shoal_agent::Record;
use shoal_agent::frames::{self, FramesError, MAGIC};
use shoal_disk::{Io, create_private, is_full};
use thiserror::Error;

use crate::limits;

/// The size of the mark: a length and its CRC-32.
const MARK: usize = 12;

/// Why the agent cannot rely on its log. Nothing changed.
#[derive(Debug, Error)]
pub enum LogError {
    /// The disk failed.
    #[error("checkpoint log {path}: {error}")]
    Disk { path: PathBuf, error: io::Error },
    /// The log has an unknown format version.
    #[error(
        "{path} is not a checkpoint log of this version; start the newer version that wrote it"
    )]
    Unknown { path: PathBuf },
    /// Another agent holds the lock.
    #[error(
        "another agent is using the checkpoint log {path}: stop it, or give this agent its own \
         data directory"
    )]
    Taken { path: PathBuf },
    /// Synced data is missing or corrupt.
    #[error(
        "checkpoint log {path} is missing or damaged at byte {offset}; run `rm -f {path} {path}.mark` and start \
         the node; its tasks are replaced, and its volumes stay"
    )]
    Damaged { path: PathBuf, offset: usize },
}

/// The open log. A lock on its directory makes this the only writer.
#[derive(Debug)]
pub struct Log {
    io: Arc<dyn Io>,
    path: PathBuf,
    directory: File,
    file: File,
    mark: File,
    length: u64,
    /// Where the zeros after the last frame end.
    padded: u64,
}

impl Log {
    /// Opens or creates a log, truncates a torn tail, and returns the records.
    ///
    /// # Errors
    /// [`LogError`].
    pub fn open(path: &Path, io: Arc<dyn Io>) -> Result<(Log, Vec<Record>), LogError> {
        let disk = |error| LogError::Disk {
            path: path.to_owned(),
            error,
        };
        let directory = lock(path)?;
        let mark = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path.with_extension("mark"))
            .map_err(disk)?;
        let bytes = match std::fs::read(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(disk(error)),
        };
        let is_new = bytes.len() < MAGIC.len() && MAGIC.starts_with(&bytes) && synced(&mark) == 0;
        let (file, length, records) = if is_new {
            let (file, length) = replace(&*io, path, &directory, &mark, &[]).map_err(disk)?;
            (file, length, Vec::new())
        } else {
            let read = frames::read(&bytes, synced(&mark));
            let (records, length) = read.map_err(|error| unreadable(path, &bytes, error))?;
            let file = OpenOptions::new().write(true).open(path).map_err(disk)?;
            truncate_tail(&file, path, &bytes, length).map_err(disk)?;
            // A crash may have left a frame that was appended but not synced, and the agent is about to act on it.
            file.sync_all().map_err(disk)?;
            (file, length as u64, records)
        };
        let log = Log {
            io,
            path: path.to_owned(),
            directory,
            file,
            mark,
            length,
            padded: 0,
        };
        Ok((log, records))
    }

    /// Durably replaces the log with these frames.
    ///
    /// # Errors
    /// An I/O error; the old log is still in place.
    pub fn rewrite(&mut self, frames: &[u8]) -> io::Result<()> {
        let (io, path) = (&*self.io, &self.path);
        (self.file, self.length) = replace(io, path, &self.directory, &self.mark, frames)?;
        self.padded = 0;
        Ok(())
    }

    /// Appends a frame. Call [`Log::sync`] before the next append.
    ///
    /// # Errors
    /// The write failed. It can be retried.
    pub fn append(&mut self, frame: &[u8]) -> io::Result<()> {
        self.io.write(&self.file, frame, self.length)?;
        let end = self.length + frame.len() as u64;
        if end > self.padded {
            let zeros = vec![0; limits::LOG_PADDING_BYTES];
            match self.io.write(&self.file, &zeros, end) {
                Err(error) if !is_full(&error) => return Err(error),
                Ok(()) | Err(_) => self.padded = end + zeros.len() as u64,
            }
        }
        self.length = end;
        Ok(())
    }

    /// Makes the appended frame durable.
    ///
    /// # Errors
    /// The frame may be lost, and the log must not be used again.
    pub fn sync(&self) -> io::Result<()> {
        self.io.sync(&self.file)?;
        set_mark(&*self.io, &self.mark, self.length)
    }

    /// The length in bytes, without padding.
    pub fn length(&self) -> u64 {
        self.length
    }
}

fn unreadable(path: &Path, bytes: &[u8], error: FramesError) -> LogError {
    // Versions differ only in the last byte of the magic number.
    let (path, is_log) = (
        path.to_owned(),
        bytes.starts_with(&MAGIC[..MAGIC.len() - 1]),
    );
    match error {
        FramesError::Unknown if is_log => LogError::Unknown { path },
        FramesError::Unknown => LogError::Damaged { path, offset: 0 },
        FramesError::Damaged { offset } => LogError::Damaged { path, offset },
    }
}

/// Removes the padding and any torn frame after the first `length` bytes.
fn truncate_tail(file: &File, path: &Path, bytes: &[u8], length: usize) -> io::Result<()> {
    if let Some(last) = bytes[length..].iter().rposition(|byte| *byte != 0) {
        tracing::warn!(
            path = %path.display(),
            bytes = last + 1,
            "truncated an incomplete record that a crash left at the end of the checkpoint log"
        );
    }
    if length < bytes.len() {
        file.set_len(length as u64)?;
    }
    Ok(())
}

/// Locks the log's directory. It waits briefly, because a stopping agent may still be writing.
fn lock(path: &Path) -> Result<File, LogError> {
    let disk = |error| LogError::Disk {
        path: path.to_owned(),
        error,
    };
    let directory =
        File::open(path.parent().expect("the log has a parent directory")).map_err(disk)?;
    let since = Instant::now();
    loop {
        match directory.try_lock() {
            Ok(()) => return Ok(directory),
            Err(TryLockError::WouldBlock) if since.elapsed() > limits::LOCK_WAIT => {
                return Err(LogError::Taken {
                    path: path.to_owned(),
                });
            }
            Err(TryLockError::WouldBlock) => std::thread::sleep(limits::LOCK_RETRY),
            Err(TryLockError::Error(error)) => return Err(disk(error)),
        }
    }
}

/// The log's length at its last sync, or 0 without a valid mark. The checksum keeps a corrupt mark from rejecting an
/// intact log.
fn synced(mark: &File) -> u64 {
    let mut bytes = [0; MARK];
    let read = mark.read_exact_at(&mut bytes, 0);
    let length = u64::from_le_bytes(*bytes.first_chunk().expect("a mark has eight bytes"));
    if read.is_ok() && bytes == mark_of(length) {
        length
    } else {
        0
    }
}

fn mark_of(length: u64) -> [u8; MARK] {
    let mut bytes = [0; MARK];
    let (number, sum) = bytes.split_at_mut(8);
    number.copy_from_slice(&length.to_le_bytes());
    sum.copy_from_slice(&crc32fast::hash(number).to_le_bytes());
    bytes
}

/// Records the synced length. The mark is only a hint, so a full disk is ignored.
fn set_mark(io: &dyn Io, mark: &File, length: u64) -> io::Result<()> {
    match io.write(mark, &mark_of(length), 0) {
        Err(error) if is_full(&error) => Ok(()),
        written => written,
    }
}

/// Atomically replaces a log, and returns the new file with its length.
fn replace(
    io: &dyn Io,
    path: &Path,
    directory: &File,
    mark: &File,
    frames: &[u8],
) -> io::Result<(File, u64)> {
    let next = path.with_extension("next");
    let file = create_private(&next)?;
    let bytes = [MAGIC, frames].concat();
    io.write(&file, &bytes, 0)?;
    io.sync(&file)?;
    // Reset the mark first, because the old log may be longer than the new one.
    io.write(mark, &mark_of(0), 0)?;
    io.sync(mark)?;
    std::fs::rename(&next, path)?;
    directory.sync_all()?;
    let length = bytes.len() as u64;
    set_mark(io, mark, length)?;
    Ok((file, length))
}

#[cfg(test)]
mod tests {
    use shoal_agent::BootId;
    use shoal_agent::frames::Frames;
    use shoal_disk::System;

    use super::*;

    fn frames(numbers: &[u128]) -> Vec<u8> {
        let mut frames = Frames::default();
        for &number in numbers {
            frames.push(&Record::Booted(BootId(number)));
        }
        frames.take()
    }

    fn read(path: &Path) -> Result<Vec<u128>, LogError> {
        let (_, records) = Log::open(path, Arc::new(System))?;
        let number = |record| match record {
            Record::Booted(BootId(number)) => number,
            other => panic!("{other:?}"),
        };
        Ok(records.into_iter().map(number).collect())
    }

    fn without_padding(log: Log) -> Vec<u8> {
        let Log { path, length, .. } = log;
        std::fs::read(path).unwrap()[..length as usize].to_vec()
    }

    #[test]
    fn an_append_keeps_the_file_size_and_a_zeroed_frame_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let (mut log, _) = Log::open(&path, Arc::new(System)).unwrap();
        let [before, after] = [1, 2].map(|number| {
            log.append(&frames(&[number])).unwrap();
            log.sync().unwrap();
            std::fs::read(&path).unwrap()
        });
        drop(log);
        assert_eq!(before.len(), after.len());
        std::fs::write(&path, before).unwrap();
        assert!(matches!(read(&path), Err(LogError::Damaged { .. })));
    }

    #[test]
    fn appended_records_are_recovered() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let (mut log, records) = Log::open(&path, Arc::new(System)).unwrap();
        assert!(records.is_empty());
        log.append(&frames(&[1, 2])).unwrap();
        log.append(&frames(&[3])).unwrap();
        log.sync().unwrap();
        assert!(matches!(read(&path), Err(LogError::Taken { .. })));
        drop(log);
        assert_eq!(read(&path).unwrap(), [1, 2, 3]);
        let (mut log, _) = Log::open(&path, Arc::new(System)).unwrap();
        log.rewrite(&frames(&[9])).unwrap();
        log.append(&frames(&[4])).unwrap();
        drop(log);
        assert_eq!(read(&path).unwrap(), [9, 4]);
        let (log, _) = Log::open(&path, Arc::new(System)).unwrap();
        assert_eq!(log.length(), std::fs::metadata(&path).unwrap().len());
    }

    #[test]
    fn a_torn_tail_is_cut_and_damage_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let (mut log, _) = Log::open(&path, Arc::new(System)).unwrap();
        log.append(&frames(&[1, 2])).unwrap();
        let first = log.length() as usize;
        log.append(&frames(&[3, 4])).unwrap();
        let whole = without_padding(log);
        let unmarked = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            std::fs::remove_file(path.with_extension("mark")).unwrap();
        };
        for length in 0..whole.len() {
            unmarked(&whole[..length]);
            let expected: &[u128] = if length < first { &[] } else { &[1, 2] };
            assert_eq!(read(&path).unwrap(), expected, "{length}");
        }
        // Simulates a file that was extended without its last pages being written.
        let mut zeroed = whole.clone();
        zeroed[first..].fill(0);
        unmarked(&zeroed);
        assert_eq!(read(&path).unwrap(), [1, 2]);
        for at in 0..first {
            let mut damaged = whole.clone();
            damaged[at] ^= 4;
            unmarked(&damaged);
            assert!(
                matches!(
                    read(&path),
                    Err(LogError::Damaged { offset: 0 | 8, .. } | LogError::Unknown { .. })
                ),
                "{at}"
            );
        }
    }

    #[test]
    fn the_loss_of_a_synced_tail_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let (mut log, _) = Log::open(&path, Arc::new(System)).unwrap();
        log.append(&frames(&[1, 2])).unwrap();
        log.sync().unwrap();
        let whole = without_padding(log);
        for length in 0..whole.len() {
            std::fs::write(&path, &whole[..length]).unwrap();
            assert!(
                matches!(read(&path), Err(LogError::Damaged { offset, .. }) if offset <= length),
                "{length}"
            );
        }
        std::fs::remove_file(&path).unwrap();
        assert!(matches!(
            read(&path),
            Err(LogError::Damaged { offset: 0, .. })
        ));
    }
}
