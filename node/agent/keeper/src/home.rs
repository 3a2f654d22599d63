//! The keeper's folder: held by one keeper, and missed when it is gone.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, Mode, OFlags};
use rustix::io::Errno;

use crate::KeeperError;

/// The name of the file that is locked.
const LOCK: &str = "keeper.lock";

/// A folder that this keeper holds for as long as it lives.
#[derive(Debug)]
pub(crate) struct Home {
    lock_path: PathBuf,
    lock: OwnedFd,
}

impl Home {
    /// One keeper per folder.
    pub fn take(dir: &Path) -> Result<Home, KeeperError> {
        let lock_path = dir.join(LOCK);
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC;
        let lock = rustix::fs::open(&lock_path, flags, Mode::from_raw_mode(0o600))
            .map_err(|error| KeeperError::Environment("opening the lock", error.into()))?;
        match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Home { lock_path, lock }),
            Err(_) => Err(KeeperError::AlreadyRuns(dir.to_owned())),
        }
    }

    /// The folder of a keeper that has its lock already.
    pub fn held(dir: &Path, lock: OwnedFd) -> Home {
        Home {
            lock_path: dir.join(LOCK),
            lock,
        }
    }

    /// Whoever has it open holds the folder.
    pub fn lock(&self) -> &OwnedFd {
        &self.lock
    }

    /// Whether no agent can find this keeper any more: its folder was removed, or another one stands in
    /// its place. One that was only moved may yet be started from where it is, and an error of the disk
    /// says nothing.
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
