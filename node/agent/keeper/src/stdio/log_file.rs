//! The log files of tasks.
//!
//! A file to which the keeper copies output is opened by path for each batch. If the task renames or deletes it, output
//! continues in a new file, where `shoal logs` and the agent's size limit find it.

use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, fchown};
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::pipe::{SpliceFlags, splice};
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::protocol::{Failure, Spec};

/// Where one stream of a task is written.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LogFile {
    path: String,
    mode: u32,
    /// The task's user and group, unless they are the keeper's.
    owner: Option<(u32, u32)>,
}

impl LogFile {
    pub fn new(path: &str, spec: &Spec) -> LogFile {
        LogFile {
            path: path.to_owned(),
            mode: 0o666 & !spec.umask,
            owner: spec.identity.as_ref().map(|owner| (owner.uid, owner.gid)),
        }
    }

    /// Appends one batch from a non-blocking source. Returns false if the source was empty.
    ///
    /// # Errors
    /// The file cannot be written. The batch is discarded, so that a full disk does not block the task.
    pub fn copy(&self, source: &OwnedFd) -> io::Result<bool> {
        let file = self.open();
        if let Ok((file, end)) = &file {
            // Unlike a read and a write, this loses nothing if the keeper is killed. Terminals do not support it.
            let (mut end, flags) = (*end, SpliceFlags::NONBLOCK);
            match splice(
                source,
                None,
                file,
                Some(&mut end),
                limits::RELAY_BYTES,
                flags,
            ) {
                Ok(length) => return Ok(length > 0),
                Err(Errno::AGAIN) => return Ok(false),
                Err(_) => {}
            }
        }
        let mut bytes = vec![0; limits::RELAY_BYTES];
        let Ok(length @ 1..) = rustix::io::read(source, &mut bytes) else {
            return Ok(false);
        };
        let (file, end) = file?;
        file.write_all_at(&bytes[..length], end).map(|()| true)
    }

    /// The file and its length. The task owns the directory and may have put a link to another user's file there.
    fn open(&self) -> io::Result<(File, u64)> {
        let (path, mode) = (Path::new(&self.path), Mode::from_raw_mode(self.mode));
        let flags = OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
        let open = |more| rustix::fs::open(path, flags | OFlags::CLOEXEC | more, mode);
        let file = File::from(match open(OFlags::empty()) {
            Err(Errno::NOENT) => {
                let file = open(OFlags::CREATE | OFlags::EXCL)?;
                rustix::fs::fchmod(&file, mode)?;
                let (uid, gid) = self.owner.unzip();
                fchown(&file, uid, gid)?;
                file
            }
            opened => opened?,
        });
        let found = file.metadata()?;
        let owns_directory = || {
            let directory = path.parent().and_then(|parent| fs::metadata(parent).ok());
            directory.is_some_and(|directory| directory.uid() == found.uid())
        };
        let is_own = self.owner.is_none_or(|(uid, _)| uid == found.uid());
        match found.is_file() && (is_own || owns_directory()) {
            true => Ok((file, found.len())),
            false => Err(io::Error::other("the task has replaced its log file")),
        }
    }
}

/// Opens a log file that the task appends to. It does not follow a symlink, which a task may have left.
pub(crate) fn open_output(path: &str, spec: &Spec) -> Result<OwnedFd, Failure> {
    let failed = |error: rustix::io::Errno| Failure::Setup(format!("cannot open {path}: {error}"));
    let flags = OFlags::WRONLY
        | OFlags::APPEND
        | OFlags::CREATE
        | OFlags::NOFOLLOW
        | OFlags::NONBLOCK
        | OFlags::CLOEXEC;
    let mode = Mode::from_raw_mode(0o666 & !spec.umask);
    let file = rustix::fs::open(path, flags, mode).map_err(failed)?;
    // With a hard link, the `fchown` below could give another user's file to the task.
    let found = rustix::fs::fstat(&file).map_err(failed)?;
    if found.st_nlink > 1 {
        return Err(failed(rustix::io::Errno::MLINK));
    }
    // The keeper's umask is stricter than the task's.
    if Mode::from_raw_mode(found.st_mode) != mode {
        rustix::fs::fchmod(&file, mode).map_err(failed)?;
    }
    if let Some(identity) = &spec.identity {
        let user = rustix::fs::Uid::from_raw(identity.uid);
        let group = rustix::fs::Gid::from_raw(identity.gid);
        rustix::fs::fchown(&file, Some(user), Some(group)).map_err(failed)?;
    }
    // Clears `O_NONBLOCK`, which kept a FIFO at this path from blocking the keeper.
    rustix::fs::fcntl_setfl(&file, OFlags::APPEND).map_err(failed)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use rustix::pipe::{PipeFlags, pipe_with};

    use super::*;

    #[test]
    fn output_follows_the_name_of_the_file_but_no_link() {
        let dir = tempfile::tempdir().unwrap();
        let (path, old) = (dir.path().join("stdout"), dir.path().join("old"));
        let log = LogFile {
            path: path.display().to_string(),
            mode: 0o644,
            owner: None,
        };
        let (source, sink) = pipe_with(PipeFlags::NONBLOCK).unwrap();
        let copy = |text: &str| {
            rustix::io::write(&sink, text.as_bytes()).unwrap();
            log.copy(&source)
        };
        assert!(copy("a").unwrap() && copy("b").unwrap());
        fs::rename(&path, &old).unwrap();
        assert!(copy("c").unwrap());
        assert_eq!(fs::read_to_string(&path).unwrap(), "c");
        fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink(&old, &path).unwrap();
        assert!(copy("d").is_err());
        assert!(!log.copy(&source).unwrap(), "the batch is discarded");
        assert_eq!(fs::read_to_string(&old).unwrap(), "ab");
    }
}
