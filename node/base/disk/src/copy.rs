//! Copied data directories: the address that finds the original, the mark on a refused copy, and the reset.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use shoal_api::NodeId;

use crate::directory::{
    AGENT, DataDirectory, DirectoryError, HALTED, IDENTITY, MASTER, io_error, lock, lock_existing,
};
use crate::{atomic_write, is_full, sync_folder};

/// Holds the node's id and the gossip address of its last start.
const ADDRESS: &str = "address";
/// Marks a refused copy, and holds the address of the original.
pub(crate) const COPY: &str = "copy";

impl DataDirectory {
    /// The file that holds [`DataDirectory::last_address`].
    pub fn address_file(&self) -> PathBuf {
        self.folder().join(ADDRESS)
    }

    /// The gossip address of the node's last start, if one was recorded.
    pub fn last_address(&self) -> Option<SocketAddr> {
        let text = fs::read_to_string(self.address_file()).ok()?;
        let (node, address) = text.trim().split_once(' ')?;
        let is_own = node.parse::<NodeId>().ok()? == self.identity().node;
        address.parse().ok().filter(|_| is_own)
    }

    /// Records the gossip address of this start.
    ///
    /// # Errors
    /// The write fails.
    pub fn record_address(&self, address: SocketAddr) -> Result<(), DirectoryError> {
        if self.last_address() == Some(address) {
            return Ok(());
        }
        let text = format!("{} {address}\n", self.identity().node);
        match atomic_write(&self.address_file(), text.as_bytes()) {
            // The address only helps to detect a copy, and the next start records it.
            Err(error) if is_full(&error) => Ok(()),
            written => written.map_err(io_error(self.folder(), "record the node's address")),
        }
    }

    /// Marks the directory as a copy of the node at `original`, and returns the error that every start now gets.
    ///
    /// Without the mark, a copy in a restart loop would take over as soon as the original restarts.
    pub fn mark_as_copy(&self, original: SocketAddr) -> DirectoryError {
        let (folder, original) = (self.folder().to_owned(), original.to_string());
        // A directory that cannot be written cannot start a node either.
        let _unwritable = atomic_write(&folder.join(COPY), original.as_bytes());
        DirectoryError::Copy { folder, original }
    }

    /// Makes the directory start as a new node. The identity, the ledger and the agent's files move to the
    /// subdirectory that is returned. The gossip keys and the remembered members stay.
    ///
    /// # Errors
    /// The node runs, the directory is not a node's, or a move fails. A second call finishes an interrupted reset.
    pub fn reset(folder: &Path) -> Result<PathBuf, DirectoryError> {
        // `lock_existing` refuses a directory without an identity file. A `tls` directory also
        // marks a node's directory, so it can be reset even if that file is lost.
        let _lock = match folder.join("tls").exists() {
            true => lock(folder)?,
            false => lock_existing(folder)?,
        };
        let aside = (1_u32..)
            .map(|number| folder.join(format!("old-{number}")))
            .find(|path| !path.exists())
            .expect("there are fewer directories than numbers");
        fs::create_dir(&aside).map_err(io_error(folder, "create a directory for the old data"))?;
        // The identity moves last, so that a new node never inherits data.
        for name in [MASTER, AGENT, "tls", HALTED, COPY, IDENTITY] {
            let moved = match fs::rename(folder.join(name), aside.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                moved => moved.and_then(|()| sync_folder(folder)),
            };
            moved.map_err(io_error(folder, "move the old data aside"))?;
        }
        Ok(aside)
    }
}

pub(crate) fn refuse_copy(folder: &Path) -> Result<(), DirectoryError> {
    match fs::read_to_string(folder.join(COPY)) {
        Ok(original) => Err(DirectoryError::Copy {
            folder: folder.to_owned(),
            original,
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(io_error(folder, "read the copy marker")(error)),
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::RaftId;

    use super::*;
    use crate::Minted;

    #[test]
    fn a_marked_copy_starts_only_after_a_reset_which_deletes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let open = |id| {
            let (node, raft) = (NodeId(u128::from(id)), RaftId(id));
            DataDirectory::open(folder.path(), || Ok(Minted { node, raft }))
        };
        let address = "10.0.0.1:7946".parse().unwrap();
        let copy = open(1).unwrap();
        copy.record_address(address).unwrap();
        assert_eq!(copy.last_address(), Some(address));
        fs::create_dir(copy.agent()).unwrap();
        copy.mark_as_copy(address);
        let running = DataDirectory::reset(folder.path());
        assert!(matches!(running, Err(DirectoryError::Locked(_))));
        drop(copy);
        let error = open(2).unwrap_err().to_string();
        assert!(error.contains("10.0.0.1:7946") && error.contains("shoal reset"));

        let aside = DataDirectory::reset(folder.path()).unwrap();
        assert!(aside.join(AGENT).is_dir() && aside.join(IDENTITY).is_file());
        let new = open(2).unwrap();
        assert_eq!((new.identity().node, new.last_address()), (NodeId(2), None));
        assert!(!new.agent().exists());
    }
}
