//! Open descriptors of the log files of tasks, so that the size limit still applies after a rename or a deletion.
//!
//! The agent opens the files before the task starts, and records their identities in `log-handles/CONTAINER`. After a
//! restart it finds them again by those, at their paths or among the open files of the host's processes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::unix::fs::{OpenOptionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use shoal_api::ContainerId;

use super::logs;
use crate::lock::lock;

const NAMES: [&str; 2] = ["stdout", "stderr"];

/// Standard output and error of one task.
pub type Handles = Arc<[Option<File>; 2]>;

/// The handles of all tasks.
#[derive(Debug)]
pub struct LogHandles {
    records: PathBuf,
    held: Mutex<BTreeMap<ContainerId, Handles>>,
}

impl LogHandles {
    /// For an agent with this data directory.
    pub fn new(data: &Path) -> LogHandles {
        LogHandles {
            records: data.join("log-handles"),
            held: Mutex::default(),
        }
    }

    /// Handles use at most a quarter of the agent's descriptors. Beyond that, logs are limited by path only.
    fn is_full(&self) -> bool {
        lock(&self.held).len() * NAMES.len() >= shoal_host::descriptors::limit() / 4
    }

    /// Opens the logs of a task that is about to start.
    pub fn open(&self, container: ContainerId, sandbox: &Path) {
        if self.is_full() {
            return;
        }
        let files = NAMES.map(|name| {
            let mut options = OpenOptions::new();
            options
                .write(true)
                .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
            options.open(sandbox.join(name)).ok()
        });
        let identities = files.each_ref().map(|file| {
            let identity = file.as_ref().and_then(|file| identity(file, Path::new("")));
            identity.unwrap_or_default()
        });
        lock(&self.held).insert(container, Arc::new(files));
        if let Err(error) = self.record(container, &identities.join(",")) {
            tracing::warn!(%container, %error, "cannot record the log files of a task");
        }
    }

    /// A symbolic link is written atomically, and takes no disk block.
    fn record(&self, container: ContainerId, text: &str) -> io::Result<()> {
        let path = self.records.join(container.to_string());
        symlink(text, &path).or_else(|_| {
            fs::create_dir_all(&self.records)?;
            let _absent = fs::remove_file(&path);
            symlink(text, &path)
        })
    }

    /// The handles of a task. The first call after a restart of the agent searches for them.
    pub fn get(&self, container: ContainerId, sandbox: &Path) -> Handles {
        if let Some(known) = lock(&self.held).get(&container) {
            return Arc::clone(known);
        }
        let record = fs::read_link(self.records.join(container.to_string()));
        let Some(record) = record.ok().filter(|_| !self.is_full()) else {
            return Handles::default();
        };
        let record = record.to_string_lossy();
        let mut identities = record.split(',');
        let files = NAMES.map(|name| find(identities.next()?, sandbox, name));
        let mut held = lock(&self.held);
        Arc::clone(held.entry(container).or_insert(Arc::new(files)))
    }

    /// Closes the handles of a task whose process has ended, and returns them for a last cut.
    pub fn close(&self, container: ContainerId) -> Handles {
        let _absent = fs::remove_file(self.records.join(container.to_string()));
        lock(&self.held).remove(&container).unwrap_or_default()
    }

    /// Removes what is left of tasks that are not `known`.
    pub fn sweep(&self, known: &BTreeSet<ContainerId>) {
        lock(&self.held).retain(|container, _| known.contains(container));
        let known: BTreeSet<String> = known.iter().map(ContainerId::to_string).collect();
        for record in fs::read_dir(&self.records).into_iter().flatten().flatten() {
            if !known.contains(&*record.file_name().to_string_lossy()) {
                let _absent = fs::remove_file(record.path());
            }
        }
    }
}

fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// The birth time distinguishes a file from a later one that reuses its inode. An empty path selects `base` itself.
fn identity(base: impl AsFd, path: &Path) -> Option<String> {
    let wanted = StatxFlags::INO | StatxFlags::BTIME;
    let found = statx(
        base,
        path,
        AtFlags::STATX_DONT_SYNC | AtFlags::EMPTY_PATH,
        wanted,
    )
    .ok()?;
    let (major, minor, born) = (found.stx_dev_major, found.stx_dev_minor, found.stx_btime);
    let (inode, seconds, nanoseconds) = (found.stx_ino, born.tv_sec, born.tv_nsec);
    Some(format!(
        "{major:x}:{minor:x}:{inode:x}:{seconds:x}:{nanoseconds:x}"
    ))
}

/// Opens the file with this identity for writing.
fn find(wanted: &str, sandbox: &Path, name: &str) -> Option<File> {
    let is_wanted = |path: &Path| identity(CWD, path).is_some_and(|found| found == wanted);
    let at_path = logs::open(sandbox, &sandbox.join(name), OpenOptions::new().write(true));
    if let Some(file) = at_path.ok().filter(|file| is_wanted(&path_of(file))) {
        return Some(file);
    }
    let list = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten();
    let descriptors = list("/proc".into()).flat_map(|process| list(process.path().join("fd")));
    let mut candidates = descriptors.map(|fd| fd.path()).filter(|fd| is_wanted(fd));
    candidates.find_map(|path| {
        // The process may have reused the descriptor, so the file is pinned and checked before it is really opened.
        let mut options = OpenOptions::new();
        let pinned = options
            .read(true)
            .custom_flags(libc::O_PATH)
            .open(path)
            .ok()?;
        let path = Some(path_of(&pinned)).filter(|path| is_wanted(path))?;
        let mut options = OpenOptions::new();
        options
            .write(true)
            .custom_flags(libc::O_NONBLOCK)
            .open(path)
            .ok()
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn renamed_and_deleted_logs_are_found_after_a_restart() {
        let data = tempfile::tempdir().unwrap();
        let (sandbox, container) = (data.path(), ContainerId(7));
        let mut task = NAMES.map(|name| File::create(sandbox.join(name)).unwrap());
        LogHandles::new(data.path()).open(container, sandbox);
        fs::rename(sandbox.join("stdout"), sandbox.join("stdout.1")).unwrap();
        fs::write(sandbox.join("stdout"), "another file").unwrap();
        fs::remove_file(sandbox.join("stderr")).unwrap();
        task[0].write_all(b"a").unwrap();
        task[1].write_all(b"bb").unwrap();

        let restarted = LogHandles::new(data.path());
        let handles = restarted.get(container, sandbox);
        let length = |file: &Option<File>| file.as_ref().unwrap().metadata().unwrap().len();
        assert_eq!((*handles).each_ref().map(length), [1, 2]);
        restarted.sweep(&BTreeSet::new());
        assert!(
            restarted
                .get(container, sandbox)
                .iter()
                .all(Option::is_none)
        );
    }
}
