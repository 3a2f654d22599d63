//! Locks the keeper's directory, and detects its removal.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, Mode, OFlags};
use rustix::io::Errno;

use crate::KeeperError;

const LOCK: &str = "keeper.lock";

/// An exclusive `flock`, held until the keeper exits.
#[derive(Debug)]
pub(crate) struct DirectoryLock {
    lock_path: PathBuf,
    lock: OwnedFd,
}

impl DirectoryLock {
    /// Fails if another keeper holds the lock.
    pub fn take(dir: &Path) -> Result<DirectoryLock, KeeperError> {
        let lock_path = dir.join(LOCK);
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC;
        let lock = rustix::fs::open(&lock_path, flags, Mode::from_raw_mode(0o600))
            .map_err(|error| KeeperError::Environment("opening the lock", error.into()))?;
        match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(DirectoryLock { lock_path, lock }),
            Err(_) => Err(KeeperError::AlreadyRuns(dir.to_owned())),
        }
    }

    /// Uses the lock that an in-place upgrade has passed on.
    pub fn inherited(dir: &Path, lock: OwnedFd) -> DirectoryLock {
        DirectoryLock {
            lock_path: dir.join(LOCK),
            lock,
        }
    }

    /// Every duplicate of this descriptor holds the lock.
    pub fn lock(&self) -> &OwnedFd {
        &self.lock
    }

    /// Whether the directory was removed or replaced, so that no agent can find this keeper. A rename does not count,
    /// because an agent can start from the new path. Neither does an IO error.
    pub fn is_lost(&self) -> bool {
        let Ok(own) = rustix::fs::fstat(&self.lock) else {
            return false;
        };
        match rustix::fs::stat(&self.lock_path) {
            Ok(there) => (there.st_dev, there.st_ino) != (own.st_dev, own.st_ino),
            Err(Errno::NOENT | Errno::NOTDIR) => own.st_nlink == 0,
            Err(_) => false,
        }
    }
}
