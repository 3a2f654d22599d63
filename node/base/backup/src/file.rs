//! The backup file, which holds the whole ledger of a cluster at one index.
//!
//! ```text
//! magic 8 bytes | format u32 | frame of the header | frame of each chunk | end
//! ```
//!
//! It is written and read as a stream. This module neither interprets the chunks nor restores them.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use shoal_api::{ClusterId, Feature, FormatLevel, Incarnation, Index, Term, Timestamp};
use shoal_quorum::Membership;
use thiserror::Error;

use crate::frames::{self, FrameError, Frames};

/// The first bytes of a backup.
pub const MAGIC: &[u8; 8] = b"shoalbk1";
/// The newest format that this version reads.
///
/// Up to this level, a backup's format is the level of its ledger. Later backups have format 1, so
/// that older command lines can check and store them: the framing has never changed. A restore
/// checks the level that the chunks hold.
const FORMAT: FormatLevel = Feature::StableBackupFormat.last_level_without();
/// Bytes before the first frame.
const HEAD: u64 = 12;

/// The metadata of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHeader {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The cluster's incarnation.
    pub incarnation: Incarnation,
    /// The index of the last log entry that the backup includes.
    pub index: Index,
    /// The Raft term in which the backup was taken.
    pub term: Term,
    /// When the backup was taken, by the wall clock of the master that created it.
    pub taken: Timestamp,
    /// The Shoal version of that master, such as `0.1.0`.
    pub version: String,
    /// The Raft voters and learners.
    pub membership: Membership,
    /// The name and the API address of each master.
    pub masters: Vec<(String, String)>,
}

/// Why a file cannot be used as a backup.
#[derive(Debug, Error)]
pub enum BackupError {
    /// The file cannot be read.
    #[error("cannot read {}: {error}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: std::io::Error,
    },
    /// The file is not a Shoal backup.
    #[error("{} is not a Shoal backup", .0.display())]
    Foreign(PathBuf),
    /// A newer version wrote it.
    #[error(
        "{} was written by a newer version (format {format}, this version reads {FORMAT}); use that \
         version", path.display()
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// The file's format version.
        format: u32,
    },
    /// The file is corrupt or truncated.
    #[error("{} is damaged at byte {offset}: {why}; use another backup", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte offset of the damage.
        offset: u64,
        /// A description of the damage.
        why: &'static str,
    },
}

/// Encodes a backup as a stream. Send the head, each chunk and the end, in that order.
#[derive(Debug, Default)]
pub struct BackupBytes {
    chunks: u32,
    level: FormatLevel,
}

impl BackupBytes {
    /// Starts a backup of a ledger at this level. Builds that do not support the level refuse to restore it.
    pub fn new(level: FormatLevel) -> BackupBytes {
        BackupBytes { chunks: 0, level }
    }

    /// The bytes before the first chunk.
    pub fn head(&self, header: &BackupHeader) -> Bytes {
        let header = postcard::to_vec(header).expect("a header can be encoded");
        let mut out = BytesMut::with_capacity(32 + header.len());
        out.put_slice(MAGIC);
        let format = match self.level <= FORMAT {
            true => self.level,
            false => FormatLevel::FIRST,
        };
        out.put_u32_le(format.0.into());
        out.put_slice(&frames::before(&header));
        out.put_slice(&header);
        out.freeze()
    }

    /// The frame header of a chunk. The caller sends the chunk after it.
    pub fn before(&mut self, chunk: &[u8]) -> Bytes {
        self.chunks += 1;
        Bytes::copy_from_slice(&frames::before(chunk))
    }

    /// The bytes after the last chunk.
    pub fn end(self) -> Bytes {
        Bytes::copy_from_slice(&frames::end(self.chunks))
    }
}

/// A backup that is being read.
#[derive(Debug)]
pub struct Backup<R = BufReader<File>> {
    path: PathBuf,
    header: BackupHeader,
    frames: Frames<R>,
}

impl Backup {
    /// Opens a backup and reads its header.
    ///
    /// # Errors
    /// The file is unreadable, damaged, from a newer version, or not a backup.
    pub fn open(path: &Path) -> Result<Backup, BackupError> {
        let io = |error| BackupError::Io {
            path: path.to_owned(),
            error,
        };
        let file = File::open(path).map_err(io)?;
        if file.metadata().map_err(io)?.is_dir() {
            return Err(BackupError::Foreign(path.to_owned()));
        }
        Backup::read(path, BufReader::new(file))
    }
}

impl<R: Read> Backup<R> {
    /// Reads the header of a backup from `reader`. `path` names the file in errors.
    pub fn read(path: &Path, mut reader: R) -> Result<Backup<R>, BackupError> {
        let io = |error| BackupError::Io {
            path: path.to_owned(),
            error,
        };
        let mut head = Vec::new();
        reader
            .by_ref()
            .take(HEAD)
            .read_to_end(&mut head)
            .map_err(io)?;
        let Some(format) = head.strip_prefix(MAGIC) else {
            return Err(BackupError::Foreign(path.to_owned()));
        };
        let cut = |_| damaged(path, 8, "it is truncated");
        let format = u32::from_le_bytes(format.try_into().map_err(cut)?);
        match format {
            known if FormatLevel::supported(known).is_some_and(|it| it <= FORMAT) => {}
            0 => return Err(damaged(path, 8, "it has no format version")),
            format => {
                return Err(BackupError::Newer {
                    path: path.to_owned(),
                    format,
                });
            }
        }
        let mut frames = Frames::new(reader, HEAD);
        let header = frames.read(1).map_err(|error| translate(path, error))?;
        let header = header.ok_or_else(|| damaged(path, HEAD, "it has no header"))?;
        let header = postcard::from_bytes(&header)
            .map_err(|_| damaged(path, HEAD, "its header is invalid"))?;
        Ok(Backup {
            path: path.to_owned(),
            header,
            frames,
        })
    }

    /// The backup's metadata.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// The next chunk of the ledger. Returns `None` after the last one, if the file is complete.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] with the offset, or [`BackupError::Io`].
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, BackupError> {
        let path = &self.path;
        self.frames.read(1).map_err(|error| translate(path, error))
    }

    /// The number of bytes read so far.
    pub fn offset(&self) -> u64 {
        self.frames.offset()
    }
}

fn damaged(path: &Path, offset: u64, why: &'static str) -> BackupError {
    BackupError::Damaged {
        path: path.to_owned(),
        offset,
        why,
    }
}

fn translate(path: &Path, error: FrameError) -> BackupError {
    match error {
        FrameError::Io(error) => BackupError::Io {
            path: path.to_owned(),
            error,
        },
        FrameError::Damaged { offset, why } => damaged(path, offset, why),
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::RaftId;

    use super::*;

    fn header() -> BackupHeader {
        BackupHeader {
            cluster: ClusterId(7),
            incarnation: Incarnation(1),
            index: Index(9),
            term: Term(2),
            taken: Timestamp::from_nanos(5),
            version: "0.1.0".to_owned(),
            membership: Membership::of(&[RaftId(1)]),
            masters: vec![("a".to_owned(), "127.0.0.1:5050".to_owned())],
        }
    }

    fn bytes() -> Vec<u8> {
        let mut encoder = BackupBytes::default();
        let mut out = encoder.head(&header()).to_vec();
        for chunk in [&b"first"[..], b"", b"third"] {
            out.extend_from_slice(&encoder.before(chunk));
            out.extend_from_slice(chunk);
        }
        out.extend_from_slice(&encoder.end());
        out
    }

    fn read(bytes: &[u8]) -> Result<Vec<Bytes>, BackupError> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("backup");
        std::fs::write(&path, bytes).unwrap();
        let mut backup = Backup::open(&path)?;
        let mut chunks = Vec::new();
        while let Some(chunk) = backup.next_chunk()? {
            chunks.push(chunk);
        }
        assert_eq!(backup.header(), &header());
        Ok(chunks)
    }

    #[test]
    fn a_backup_is_read_as_written_or_not_at_all() {
        let good = bytes();
        assert_eq!(read(&good).unwrap(), [&b"first"[..], b"", b"third"]);
        for at in 0..good.len() {
            assert!(read(&good[..at]).is_err(), "cut at {at}");
            let mut bad = good.clone();
            bad[at] ^= 4;
            assert!(read(&bad).is_err(), "byte {at}");
        }
        let more = [&good[..], b"x"].concat();
        assert!(matches!(read(&more), Err(BackupError::Damaged { .. })));
    }

    #[test]
    fn foreign_and_newer_files_are_named_so() {
        assert!(matches!(read(b"#!/bin/sh\n"), Err(BackupError::Foreign(_))));
        assert!(matches!(read(b""), Err(BackupError::Foreign(_))));
        let mut newer = bytes();
        newer[8] = 99;
        let error = read(&newer).unwrap_err();
        assert!(
            matches!(error, BackupError::Newer { format: 99, .. }),
            "{error}"
        );
    }

    #[test]
    fn backups_from_level_4_on_have_the_first_format() {
        for (level, format) in [(1, 1_u32), (2, 2), (3, 3), (4, 1), (5, 1)] {
            let encoder = BackupBytes::new(FormatLevel(level));
            let bytes = [encoder.head(&header()), encoder.end()].concat();
            assert_eq!(bytes[8..12], format.to_le_bytes());
            assert!(read(&bytes).unwrap().is_empty());
        }
    }
}
