//! The backup file, which holds the whole ledger of a cluster at one index.
//!
//! ```text
//! magic 8 bytes | format u32 | frame of the header | frame of each chunk | end
//! ```
//!
//! In an encrypted backup, the header's frame ends with a salt and a key check. [`ENCRYPTED`] follows it, then each
//! encrypted chunk, then an encrypted end. The header and the checksums need no key.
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

use crate::cipher::{BackupKey, Cipher, Message, Salt, TagBytes};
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
/// The first chunk of an encrypted backup: an empty snapshot chunk of format 255, with its checksum. Releases 0.4 and
/// 0.5 take it for a newer ledger, so their command lines keep the file.
const ENCRYPTED: &[u8; 32] =
    b"SHLS\xff\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x6c\x53\x08\x37\x7c\x89\xe9\xf5";

const MODIFIED: &str = "it was modified after it was encrypted";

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
    /// The file is encrypted, and no key was given.
    #[error("{} is encrypted, and needs the cluster's recovery key", .0.display())]
    NeedsKey(PathBuf),
    /// The file is encrypted with another key.
    #[error("the recovery key does not decrypt {}: it belongs to another cluster", .0.display())]
    WrongKey(PathBuf),
}

/// Encodes a backup as a stream. Send the head, each chunk and the end, in that order.
#[derive(Debug, Default)]
pub struct BackupBytes {
    chunks: u32,
    level: FormatLevel,
    cipher: Option<Cipher>,
}

impl BackupBytes {
    /// Starts a backup of a ledger at this level. Builds that do not support the level refuse to restore it.
    pub fn new(level: FormatLevel) -> BackupBytes {
        BackupBytes {
            chunks: 0,
            level,
            cipher: None,
        }
    }

    /// Like [`BackupBytes::new`], for a secure cluster. Below level 6 the backup is not encrypted, because the previous
    /// release must restore it. `salt` must be random.
    pub fn secure(level: FormatLevel, key: &BackupKey, salt: u128) -> BackupBytes {
        let is_encrypted = level.supports(Feature::Rules6);
        BackupBytes {
            cipher: is_encrypted.then(|| Cipher::new(key, salt.to_le_bytes())),
            ..BackupBytes::new(level)
        }
    }

    /// The bytes before the first chunk.
    pub fn head(&mut self, header: &BackupHeader) -> Bytes {
        let mut header = postcard::to_vec(header).expect("a header can be encoded");
        if let Some(cipher) = &mut self.cipher {
            let (salt, check) = cipher.begin(&header);
            header.extend(salt.into_iter().chain(check));
        }
        let mut out = BytesMut::with_capacity(32 + header.len());
        out.put_slice(MAGIC);
        let format = match self.level <= FORMAT {
            true => self.level,
            false => FormatLevel::FIRST,
        };
        out.put_u32_le(format.0.into());
        out.put_slice(&frames::before(&header));
        out.put_slice(&header);
        if self.cipher.is_some() {
            out.put_slice(&self.frame(Bytes::from_static(ENCRYPTED)).concat());
        }
        out.freeze()
    }

    /// The bytes of the next chunk, in two pieces.
    pub fn chunk(&mut self, chunk: Bytes) -> [Bytes; 2] {
        let piece = match &mut self.cipher {
            Some(cipher) => cipher.encrypt(Message::Chunk(chunk)),
            None => chunk,
        };
        self.frame(piece)
    }

    /// The bytes after the last chunk.
    pub fn end(mut self) -> Bytes {
        let last = self.cipher.as_mut().map(|it| it.encrypt(Message::End));
        let mut out = last.map_or_else(Vec::new, |last| self.frame(last).concat());
        out.extend_from_slice(&frames::end(self.chunks));
        Bytes::from(out)
    }

    fn frame(&mut self, piece: Bytes) -> [Bytes; 2] {
        self.chunks += 1;
        [Bytes::copy_from_slice(&frames::before(&piece)), piece]
    }
}

/// How the remaining frames of a backup are read.
#[derive(Debug)]
enum Body {
    Plain,
    Locked {
        header: Bytes,
        salt: Salt,
        check: TagBytes,
    },
    Unlocked(Cipher),
    /// The encrypted end has been read.
    Authenticated,
}

/// A backup that is being read.
#[derive(Debug)]
pub struct Backup<R = BufReader<File>> {
    path: PathBuf,
    header: BackupHeader,
    frames: Frames<R>,
    body: Body,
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
        let frame = header.ok_or_else(|| damaged(path, HEAD, "it has no header"))?;
        let invalid = || damaged(path, HEAD, "its header is invalid");
        let (header, rest) = postcard::take_from_bytes(&frame).map_err(|_| invalid())?;
        let body = match rest.as_chunks::<16>() {
            ([], []) => Body::Plain,
            ([salt, check], []) => Body::Locked {
                header: frame.slice(..frame.len() - rest.len()),
                salt: *salt,
                check: *check,
            },
            _ => return Err(invalid()),
        };
        Ok(Backup {
            path: path.to_owned(),
            header,
            frames,
            body,
        })
    }

    /// The name of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the chunks are encrypted.
    pub fn is_encrypted(&self) -> bool {
        !matches!(self.body, Body::Plain)
    }

    /// Makes the chunks of an encrypted backup readable. Any other backup ignores the key.
    ///
    /// # Errors
    /// [`BackupError::WrongKey`], before any chunk is read, or an error of [`Backup::next_chunk`].
    pub fn unlock(&mut self, key: &BackupKey) -> Result<(), BackupError> {
        let Body::Locked {
            header,
            salt,
            check,
        } = &self.body
        else {
            return Ok(());
        };
        let mut cipher = Cipher::new(key, *salt);
        if cipher.begin(header).1 != *check {
            return Err(BackupError::WrongKey(self.path.clone()));
        }
        let offset = self.offset();
        if self.next_frame()?.as_deref() != Some(&ENCRYPTED[..]) {
            return Err(damaged(&self.path, offset, MODIFIED));
        }
        self.body = Body::Unlocked(cipher);
        Ok(())
    }

    /// Verifies the checksums and the length of the rest of the file, and discards it. This needs no key.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] with the offset, or [`BackupError::Io`].
    pub fn skip_chunks(&mut self) -> Result<(), BackupError> {
        while self.next_frame()?.is_some() {}
        Ok(())
    }

    /// The backup's metadata.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// The next chunk of the ledger. Returns `None` after the last one, if the file is complete.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] with the offset, [`BackupError::NeedsKey`] or [`BackupError::Io`].
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, BackupError> {
        let (path, offset) = (&self.path, self.frames.offset());
        let cipher = match &mut self.body {
            Body::Plain => return self.next_frame(),
            Body::Locked { .. } => return Err(BackupError::NeedsKey(path.clone())),
            Body::Unlocked(cipher) => cipher,
            Body::Authenticated => return Ok(None),
        };
        let frame = self.frames.read(1).map_err(|it| translate(path, it))?;
        let frame = frame.ok_or_else(|| damaged(path, offset, "it is truncated"))?;
        let message = cipher.decrypt(&frame);
        if let Message::Chunk(chunk) = message.ok_or_else(|| damaged(path, offset, MODIFIED))? {
            return Ok(Some(chunk));
        }
        if self.next_frame()?.is_some() {
            return Err(damaged(&self.path, offset, "it has trailing data"));
        }
        self.body = Body::Authenticated;
        Ok(None)
    }

    fn next_frame(&mut self) -> Result<Option<Bytes>, BackupError> {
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

    const KEY: BackupKey = [7; 32];
    const CHUNKS: [&[u8]; 3] = [b"first", b"", b"third"];

    fn encode(mut encoder: BackupBytes, header: &BackupHeader) -> Vec<u8> {
        let mut pieces = vec![encoder.head(header)];
        for chunk in CHUNKS {
            pieces.extend(encoder.chunk(Bytes::from_static(chunk)));
        }
        pieces.push(encoder.end());
        pieces.concat()
    }

    fn bytes() -> Vec<u8> {
        encode(BackupBytes::default(), &header())
    }

    fn encrypted(salt: u128, header: &BackupHeader) -> Vec<u8> {
        encode(
            BackupBytes::secure(Feature::Rules6.level(), &KEY, salt),
            header,
        )
    }

    fn open(bytes: &[u8]) -> Result<Backup<&[u8]>, BackupError> {
        Backup::read(Path::new("backup"), bytes)
    }

    fn read(bytes: &[u8]) -> Result<Vec<Bytes>, BackupError> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("backup");
        std::fs::write(&path, bytes).unwrap();
        let mut backup = Backup::open(&path)?;
        backup.unlock(&KEY)?;
        let mut chunks = Vec::new();
        while let Some(chunk) = backup.next_chunk()? {
            chunks.push(chunk);
        }
        assert_eq!(backup.header(), &header());
        Ok(chunks)
    }

    #[test]
    fn a_backup_is_read_as_written_or_not_at_all() {
        let is_refused = |bad: &[u8]| {
            let is_whole = open(bad).and_then(|mut it| it.skip_chunks()).is_ok();
            !is_whole && read(bad).is_err_and(|it| !matches!(it, BackupError::WrongKey(_)))
        };
        for good in [bytes(), encrypted(1, &header())] {
            assert_eq!(read(&good).unwrap(), CHUNKS);
            for at in 0..good.len() {
                assert!(is_refused(&good[..at]), "cut at {at}");
                let mut bad = good.clone();
                bad[at] ^= 4;
                assert!(is_refused(&bad), "byte {at}");
            }
            let more = [&good[..], b"x"].concat();
            assert!(matches!(read(&more), Err(BackupError::Damaged { .. })));
        }
    }

    #[test]
    fn only_the_header_and_the_checksums_need_no_key() {
        let file = encrypted(1, &header());
        assert!(!file.windows(5).any(|it| it == b"first" || it == b"third"));
        let mut backup = open(&file).unwrap();
        assert_eq!(backup.header(), &header());
        assert!(matches!(backup.next_chunk(), Err(BackupError::NeedsKey(_))));
        assert!(matches!(
            backup.unlock(&[8; 32]),
            Err(BackupError::WrongKey(_))
        ));
        backup.skip_chunks().unwrap();
        assert_eq!(backup.offset() + 8, file.len() as u64);
    }

    #[test]
    fn a_secure_backup_below_level_6_is_plain() {
        let level = Feature::Rules6.last_level_without();
        let secure = encode(BackupBytes::secure(level, &KEY, 1), &header());
        assert_eq!(secure, encode(BackupBytes::new(level), &header()));
    }

    #[test]
    fn a_modification_with_valid_checksums_is_detected() {
        let split = |file: Vec<u8>| {
            let mut frames = Frames::new(&file[12..], HEAD);
            Vec::from_iter(std::iter::from_fn(|| frames.read(1).unwrap()))
        };
        let later = BackupHeader {
            index: Index(10),
            ..header()
        };
        let files = [(1, header()), (2, header()), (1, later)];
        // Six frames each: the header, the marker, three chunks and the end.
        let all = files
            .map(|(salt, header)| split(encrypted(salt, &header)))
            .concat();
        let why = |order: &[usize]| {
            let mut file = bytes()[..12].to_vec();
            for &at in order {
                file.extend(frames::before(&all[at]));
                file.extend_from_slice(&all[at]);
            }
            file.extend(frames::end(u32::try_from(order.len()).unwrap() - 1));
            read(&file).err().map(|error| {
                let BackupError::Damaged { why, .. } = error else {
                    panic!("{order:?}: {error}");
                };
                why
            })
        };
        assert_eq!(why(&[0, 1, 2, 3, 4, 5]), None);
        assert_eq!(why(&[0, 1, 4, 3, 2, 5]), Some(MODIFIED));
        assert_eq!(why(&[0, 1, 2, 3, 5]), Some(MODIFIED));
        assert_eq!(why(&[0, 1, 8, 3, 4, 5]), Some(MODIFIED));
        assert_eq!(why(&[12, 1, 2, 3, 4, 5]), Some(MODIFIED));
        assert_eq!(why(&[0, 1, 2, 3, 4]), Some("it is truncated"));
        assert_eq!(why(&[0, 1, 2, 3, 4, 5, 5]), Some("it has trailing data"));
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
            let mut encoder = BackupBytes::new(FormatLevel(level));
            let bytes = [encoder.head(&header()), encoder.end()].concat();
            assert_eq!(bytes[8..12], format.to_le_bytes());
            assert!(read(&bytes).unwrap().is_empty());
        }
    }
}
