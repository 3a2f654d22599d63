//! Follows one log file. Its task can truncate, rename or replace it, and the agent punches a hole over its oldest part.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, SeekFrom};
use rustix::io::Errno;

use crate::limits;

/// How many bytes before a position identify it.
const CONTEXT: u64 = 64;

/// How far a file was read.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Position {
    #[prost(uint64, tag = "1")]
    offset: u64,
    /// Of the bytes before the offset. It reveals a file that was truncated or replaced, and has grown again.
    #[prost(fixed32, tag = "2")]
    checksum: u32,
}

/// The result of one read.
#[derive(Debug, Default, PartialEq)]
pub struct Chunk {
    /// Bytes that the size limit removed before they were read.
    pub skipped: u64,
    pub lines: Vec<String>,
}

/// A reader of one log file.
#[derive(Debug)]
pub struct Tail {
    path: PathBuf,
    /// Held open, so that a rename or a deletion loses nothing.
    file: Option<File>,
    pub position: Position,
    synced: Position,
    /// The size of the file, and how many reads have found it unchanged.
    idle: (u64, u8),
}

impl Tail {
    pub fn new(path: PathBuf, position: Position) -> Tail {
        Tail {
            path,
            file: None,
            position,
            synced: Position::default(),
            idle: (0, 0),
        }
    }

    /// Opens the file, if it is closed.
    pub fn hold(&mut self) {
        self.file = self.file.take().or_else(|| open(&self.path));
    }

    /// Closes the file until the next read.
    pub fn release(&mut self) {
        self.file = None;
    }

    /// Syncs the file. If a power cut left it shorter than the saved position, all of it would be forwarded again.
    pub fn sync(&mut self) {
        if std::mem::replace(&mut self.synced, self.position) != self.position {
            let _only_repeats_lines = open(&self.path).map(|file| file.sync_data());
        }
    }

    /// The next lines, or `None` if there is nothing to read. An unfinished line waits, unless the task has ended.
    pub fn read(&mut self, has_ended: bool) -> Option<Chunk> {
        self.hold();
        let file = self.file.take()?;
        let successor = self.successor(&file);
        let chunk = self
            .read_from(&file, has_ended || successor.is_some())
            .ok()
            .flatten();
        if chunk.is_none() && successor.is_some() {
            (self.file, self.position) = (successor, Position::default());
            return Some(Chunk::default());
        }
        self.file = Some(file);
        chunk
    }

    /// Another file at the path, once it has content. Until then the task may still write to the old one.
    fn successor(&self, held: &File) -> Option<File> {
        let found = fs::symlink_metadata(&self.path).ok()?;
        let is_new = found.len() > 0 && found.ino() != held.metadata().ok()?.ino();
        is_new.then(|| open(&self.path))?
    }

    fn read_from(&mut self, file: &File, is_final: bool) -> io::Result<Option<Chunk>> {
        let (size, offset) = (file.metadata()?.len(), self.position.offset);
        let reads = if size == self.idle.0 {
            self.idle.1.saturating_add(1)
        } else {
            0
        };
        self.idle = (size, reads);
        if size < offset {
            self.position = Position::default();
            return Ok(Some(Chunk::default()));
        }
        let start = offset.saturating_sub(CONTEXT);
        let mut bytes = vec![0; (size - start).min(limits::RECORD_BYTES as u64) as usize];
        file.read_exact_at(&mut bytes, start)?;
        // The hole can grow during the read, so it is located afterwards.
        let data_from = |from| match rustix::fs::seek(file, SeekFrom::Data(from)) {
            Ok(data) => data.min(size),
            Err(Errno::NXIO) => size,
            Err(_) => from,
        };
        let (context, new) = bytes.split_at((offset - start) as usize);
        if data_from(start) == start && crc32fast::hash(context) != self.position.checksum {
            self.position = Position::default();
            return Ok(Some(Chunk::default()));
        }
        let skipped = data_from(offset) - offset;
        if skipped > 0 {
            self.position.offset += skipped;
            self.position.checksum = crc32fast::hash(&[0; CONTEXT as usize]);
            let line =
                format!("({skipped} bytes of this log were truncated before they were forwarded)");
            return Ok(Some(Chunk {
                skipped,
                lines: vec![line],
            }));
        }
        let is_at_end = offset + new.len() as u64 == size;
        let is_final = is_at_end && (is_final || reads >= limits::UNFINISHED_ROUNDS);
        let (lines, length) = split(new, is_final);
        let end = context.len() + length;
        self.position = Position {
            offset: offset + length as u64,
            checksum: crc32fast::hash(&bytes[end.saturating_sub(CONTEXT as usize)..end]),
        };
        Ok((length > 0).then_some(Chunk { skipped, lines }))
    }
}

/// Opens a regular file that has one name and belongs to the owner of its sandbox. The agent may be root, so the
/// path is pinned and checked first: merely opening a device can have an effect.
fn open(path: &Path) -> Option<File> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let pinned = File::from(rustix::fs::open(path, flags, Mode::empty()).ok()?);
    let (found, sandbox) = (
        pinned.metadata().ok()?,
        fs::symlink_metadata(path.parent()?).ok()?,
    );
    if !found.is_file() || found.nlink() != 1 || found.uid() != sandbox.uid() {
        return None;
    }
    // Without NONBLOCK, a task that holds a lease on the file could delay the call.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let path = format!("/proc/self/fd/{}", pinned.as_raw_fd());
    rustix::fs::open(path, flags, Mode::empty())
        .ok()
        .map(File::from)
}

/// The non-empty lines at the start of `bytes`, and how many bytes they take.
pub fn split(bytes: &[u8], is_final: bool) -> (Vec<String>, usize) {
    let (mut lines, mut rest) = (Vec::new(), bytes);
    while !rest.is_empty() && lines.len() < limits::RECORD_LINES {
        let most = limits::LINE_BYTES;
        let length = match rest.iter().take(most + 1).position(|byte| *byte == b'\n') {
            Some(end) => end + 1,
            None if rest.len() > most => {
                let starts_character = |at: &usize| rest[*at] & 0xc0 != 0x80;
                (most - 3..=most).rfind(starts_character).unwrap_or(most)
            }
            None if is_final => rest.len(),
            None => break,
        };
        let line = String::from_utf8_lossy(&rest[..length]);
        let line = line.trim_end_matches(['\n', '\r']);
        if !line.is_empty() {
            lines.push(line.to_owned());
        }
        rest = &rest[length..];
    }
    (lines, bytes.len() - rest.len())
}
