//! The staging directory of one volume, snapshot series or export, with its lock and its fence.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use prost::Message as _;
use shoal_client::copy::{Failure, Fence};
use shoal_durable::{atomic_write, create_private_directory};
use shoal_file_tree::remove_read_only_tree;

use super::replica::Replica;
use crate::limits;
use crate::tree::{as_path, if_present};

const RECORD: &str = "record";
pub(super) const WORK: &str = "work";

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Record {
    #[prost(uint64, tag = "1")]
    pub transfer: u64,
    #[prost(uint64, tag = "2")]
    pub attempt: u64,
    /// The final pass of this attempt is complete. Its result is in [`Stage::tree`] until it is installed.
    #[prost(bool, tag = "3")]
    pub is_complete: bool,
    /// The directory of the volume. The record is kept while that exists.
    #[prost(bytes = "vec", tag = "4")]
    pub volume: Vec<u8>,
    /// The directory of the data, if the volume is on another disk.
    #[prost(bytes = "vec", optional, tag = "5")]
    pub work: Option<Vec<u8>>,
}

/// Exclusive use of a staging directory.
#[derive(Debug)]
pub(super) struct Stage {
    directory: PathBuf,
    pub record: Record,
    _lock: File,
}

impl Stage {
    pub fn open(directory: PathBuf, timeout: Duration) -> io::Result<Stage> {
        let start = Instant::now();
        // The previous holder may delete the directory before it releases the lock.
        let _lock = loop {
            let left = timeout.saturating_sub(start.elapsed());
            let locked = create_private_directory(&directory)
                .and_then(|()| lock(&directory, File::try_lock, left));
            match locked {
                Err(error) if error.kind() == io::ErrorKind::NotFound && !left.is_zero() => {
                    thread::sleep(limits::COPY_LOCK_POLL);
                }
                locked => break locked?,
            }
        };
        let record = if_present(fs::read(directory.join(RECORD)))?.unwrap_or_default();
        let record = Record::decode(&record[..])?;
        Ok(Stage {
            directory,
            record,
            _lock,
        })
    }

    pub fn save(&self) -> io::Result<()> {
        atomic_write(&self.directory.join(RECORD), &self.record.encode_to_vec())
    }

    pub fn work(&self) -> PathBuf {
        let elsewhere = self.record.work.as_deref().map(as_path);
        elsewhere.map_or_else(|| self.directory.join(WORK), Path::to_owned)
    }

    pub fn replica(&self) -> Replica {
        Replica(self.work().join("replica"))
    }

    pub fn tree(&self) -> PathBuf {
        self.work().join("tree")
    }

    fn fence(&self) -> Fence {
        let Record {
            transfer, attempt, ..
        } = self.record;
        Fence { transfer, attempt }
    }

    /// Admits a pass, and from then on refuses all lower fences. An attempt ends with its final pass.
    pub fn admit(&mut self, fence: Fence, volume: &Path, work: Option<&Path>) -> io::Result<()> {
        if fence < self.fence() || (fence == self.fence() && self.record.is_complete) {
            return Err(fenced(fence));
        }
        let bytes = |path: &Path| path.as_os_str().as_bytes().to_vec();
        self.record = Record {
            transfer: fence.transfer,
            attempt: fence.attempt,
            is_complete: false,
            volume: bytes(volume),
            work: work.map(bytes),
        };
        self.save()
    }

    /// The result of a fence's final pass. `None` if it is installed, or if the source had no directory.
    pub fn result(&self, fence: Fence) -> io::Result<Option<PathBuf>> {
        if fence < self.fence() {
            return Err(fenced(fence));
        }
        if fence > self.fence() || !self.record.is_complete || !self.work().is_dir() {
            return Err(Failure::NotFound.error("the target has no complete copy of the volume"));
        }
        Ok(self.tree().try_exists()?.then(|| self.tree()))
    }

    /// Deletes the data, and refuses every attempt below `attempt`.
    pub fn clear(&mut self, attempt: u64) -> io::Result<()> {
        // This comes first, because the record cannot be saved on a full disk.
        remove_read_only_tree(&self.replica().0)?;
        if !self.record.volume.is_empty() {
            (self.record.attempt, self.record.is_complete) = (attempt, false);
            self.save()?;
        }
        remove_read_only_tree(&self.work())
    }

    /// Deletes the data, and the record unless it protects a volume.
    pub fn remove(mut self) -> io::Result<()> {
        if self.work().exists() {
            self.clear(self.record.attempt.saturating_add(1))?;
        }
        match as_path(&self.record.volume).try_exists()? {
            true => Ok(()),
            false => remove_read_only_tree(&self.directory),
        }
    }
}

fn fenced(Fence { transfer, attempt }: Fence) -> io::Error {
    Failure::Fenced.error(format!(
        "attempt {attempt} of transfer {transfer} is superseded"
    ))
}

/// Locks a directory. Fails with `NotFound` if it is missing, or if the previous holder has deleted it.
pub(super) fn lock(
    directory: &Path,
    try_lock: fn(&File) -> Result<(), TryLockError>,
    timeout: Duration,
) -> io::Result<File> {
    let (handle, start) = (File::open(directory)?, Instant::now());
    loop {
        match try_lock(&handle) {
            Ok(()) if handle.metadata()?.nlink() > 0 => return Ok(handle),
            Ok(()) => return Err(io::ErrorKind::NotFound.into()),
            Err(TryLockError::Error(error)) => return Err(error),
            Err(TryLockError::WouldBlock) if start.elapsed() < timeout => {
                thread::sleep(limits::COPY_LOCK_POLL)
            }
            Err(TryLockError::WouldBlock) => {
                return Err(Failure::Unavailable
                    .error("another copy is using this data; try again when it has finished"));
            }
        }
    }
}
