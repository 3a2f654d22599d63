//! Snapshot files. Each is written under a temporary name, synced and then renamed.
//!
//! ```text
//! magic 8 bytes | length u32 | crc32 u32 | head | { length u32 | crc32 u32 | chunk }* | end u32 | count u32
//! ```

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_api::{Index, Term};
use shoal_quorum::{Membership, Snapshot};

use crate::file::{Io, uncache};
use crate::limits::SNAPSHOT_SYNC_BYTES;
use crate::recovery::DamageError;
use crate::{create_private, sync_folder};
use shoal_backup::frames::{self, END};

pub(crate) const MAGIC: &[u8; 8] = b"shoalsn1";
pub(crate) const PREFIX: &str = "snapshot-";

#[derive(Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) index: Index,
    pub(crate) term: Term,
    pub(crate) membership: Membership,
}

fn path(directory: &Path, index: Index) -> PathBuf {
    directory.join(format!("{PREFIX}{:016x}", index.0))
}

/// Writes a snapshot durably, then deletes the older ones. Does nothing if a newer one exists.
/// Calls must not overlap, because each deletes older files.
pub(crate) fn save(io: &dyn Io, directory: &Path, snapshot: &Snapshot) -> io::Result<()> {
    if list(directory)?
        .last()
        .is_some_and(|(newest, _)| *newest > snapshot.index)
    {
        return Ok(());
    }
    let (index, term) = (snapshot.index, snapshot.term);
    let mut file = SnapshotFile::create(io, directory, index, term, &snapshot.membership)?;
    for chunk in snapshot.chunks.iter() {
        file.chunk(chunk)?;
    }
    file.finish()
}

/// A snapshot that is being written chunk by chunk. It gets its final name when it is finished.
#[derive(Debug)]
pub struct SnapshotFile<'a> {
    io: &'a dyn Io,
    directory: &'a Path,
    index: Index,
    file: File,
    offset: u64,
    synced: u64,
    chunks: u32,
}

impl<'a> SnapshotFile<'a> {
    /// Starts a snapshot of the state at `index`.
    ///
    /// # Errors
    /// An IO operation fails.
    pub fn create(
        io: &'a dyn Io,
        directory: &'a Path,
        index: Index,
        term: Term,
        membership: &Membership,
    ) -> io::Result<SnapshotFile<'a>> {
        let head = Head {
            index,
            term,
            membership: membership.clone(),
        };
        let head = postcard::to_vec(&head).map_err(io::Error::other)?;
        let mut file = SnapshotFile {
            io,
            directory,
            index,
            file: create_private(&path(directory, index).with_extension("tmp"))?,
            offset: 0,
            synced: 0,
            chunks: 0,
        };
        file.put(MAGIC)?;
        file.piece(&head)?;
        Ok(file)
    }

    /// Writes the next chunk.
    ///
    /// # Errors
    /// An IO operation fails. The file is left unfinished, as after a crash.
    pub fn chunk(&mut self, chunk: &[u8]) -> io::Result<()> {
        self.chunks += 1;
        self.piece(chunk)?;
        if self.offset - self.synced >= SNAPSHOT_SYNC_BYTES {
            self.io.sync(&self.file)?;
            uncache(&self.file, 0..self.offset);
            self.synced = self.offset;
        }
        Ok(())
    }

    /// Syncs the file and gives it its final name, then deletes the older snapshots.
    ///
    /// # Errors
    /// An IO operation fails.
    pub fn finish(mut self) -> io::Result<()> {
        self.put(&frames::end(self.chunks))?;
        self.io.sync(&self.file)?;
        let target = path(self.directory, self.index);
        std::fs::rename(target.with_extension("tmp"), &target)?;
        sync_folder(self.directory)?;
        for (index, older) in list(self.directory)? {
            if index < self.index {
                std::fs::remove_file(older)?;
            }
        }
        Ok(())
    }

    fn piece(&mut self, piece: &[u8]) -> io::Result<()> {
        self.put(&frames::before(piece))?;
        self.put(piece)
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        let at = self.offset;
        self.offset += bytes.len() as u64;
        self.io.write(&self.file, bytes, at)
    }
}

/// All finished snapshots, oldest first.
pub(crate) fn list(directory: &Path) -> io::Result<Vec<(Index, PathBuf)>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .unwrap_or_default();
        let Some(number) = name.strip_prefix(PREFIX) else {
            continue;
        };
        if let Ok(index) = u64::from_str_radix(number, 16) {
            found.push((Index(index), path));
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Deletes the temporary files that a crash left behind.
pub(crate) fn sweep(directory: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "tmp") {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// The newest snapshot.
pub(crate) fn load(directory: &Path) -> Result<Option<Snapshot>, DamageError> {
    let listed = list(directory).map_err(|error| DamageError::io("list", directory, error))?;
    let Some((_, path)) = listed.last() else {
        return Ok(None);
    };
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|mut file| file.read_to_end(&mut bytes))
        .map_err(|error| DamageError::io("read", path, error))?;
    let bytes = Bytes::from(bytes);
    parse(&bytes)
        .map(Some)
        .map_err(|offset| DamageError::Damaged {
            path: path.clone(),
            offset: offset as u64,
        })
}

/// Decodes a snapshot. The error is the offset of the damage.
pub(crate) fn parse(bytes: &Bytes) -> Result<Snapshot, usize> {
    if bytes.get(..8) != Some(MAGIC.as_slice()) {
        return Err(0);
    }
    let number = |at: usize| -> Result<usize, usize> {
        let four = bytes.get(at..at + 4).ok_or(at)?;
        Ok(u32::from_le_bytes(four.try_into().expect("four bytes")) as usize)
    };
    let mut at = 8;
    let mut pieces = Vec::new();
    loop {
        let length = number(at)?;
        let check = number(at + 4)?;
        if length == END as usize {
            if pieces.is_empty() || check != pieces.len() - 1 || at + 8 != bytes.len() {
                return Err(at);
            }
            break;
        }
        let end = at + 8 + length;
        let piece = bytes.get(at + 8..end).ok_or(at)?;
        if crc32fast::hash(piece) as usize != check {
            return Err(at);
        }
        pieces.push(bytes.slice(at + 8..end));
        at = end;
    }
    let head: Head = postcard::from_bytes(&pieces.remove(0)).map_err(|_| 8_usize)?;
    let Head {
        index,
        term,
        membership,
    } = head;
    Ok(Snapshot {
        index,
        term,
        membership,
        chunks: Arc::from(pieces),
    })
}

#[cfg(test)]
mod tests {
    use shoal_api::RaftId;

    use super::*;
    use crate::file::System;

    fn sample(index: u64) -> Snapshot {
        Snapshot {
            index: Index(index),
            term: Term(2),
            membership: Membership::of(&[RaftId(1), RaftId(2)]),
            chunks: Arc::new([
                Bytes::from_static(b"first"),
                Bytes::new(),
                Bytes::from_static(b"second"),
            ]),
        }
    }

    #[test]
    fn the_newest_is_found_and_the_older_are_gone() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(load(directory.path()).unwrap(), None);
        save(&System, directory.path(), &sample(3)).unwrap();
        save(&System, directory.path(), &sample(9)).unwrap();
        assert_eq!(load(directory.path()).unwrap(), Some(sample(9)));
        assert_eq!(list(directory.path()).unwrap().len(), 1);
    }

    #[test]
    fn one_that_was_overtaken_is_not_written() {
        let directory = tempfile::tempdir().unwrap();
        save(&System, directory.path(), &sample(9)).unwrap();
        save(&System, directory.path(), &sample(3)).unwrap();
        assert_eq!(load(directory.path()).unwrap(), Some(sample(9)));
        assert_eq!(list(directory.path()).unwrap().len(), 1);
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_found() {
        let directory = tempfile::tempdir().unwrap();
        save(&System, directory.path(), &sample(3)).unwrap();
        let good = std::fs::read(path(directory.path(), Index(3))).unwrap();
        for at in 0..good.len() {
            assert!(
                parse(&Bytes::copy_from_slice(&good[..at])).is_err(),
                "cut at {at}"
            );
            let mut bad = good.clone();
            bad[at] ^= 4;
            assert!(parse(&bad.into()).is_err(), "byte {at}");
        }
        assert!(parse(&good.into()).is_ok());
    }
}
