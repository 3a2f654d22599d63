//! Limits the size of the stdout and stderr of tasks.
//!
//! A task without an image or a terminal writes straight to its files, so its output continues while the agent and
//! the keeper are down. The agent punches a hole over the oldest part of a file. Offsets stay valid, so a reader
//! neither skips nor repeats output, and no line is lost as with copy-and-truncate.
//!
//! It also samples each file's size, to map times to offsets.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{FallocateFlags, OFlags};
use rustix::io::Errno;
use shoal_api::task::Assignment;
use shoal_api::{ContainerId, Timestamp, size};

use super::log_handles::{Handles, LogHandles};
use crate::limits;
use crate::runtime::running::Running;
use crate::runtime::sandbox::layout::Sandboxes;

/// Each log file, with the variable in which a task sets its size limit. Source: Mesos' container logger.
const FILES: [(&str, &str); 2] = [
    ("stdout", "CONTAINER_LOGGER_MAX_STDOUT_SIZE"),
    ("stderr", "CONTAINER_LOGGER_MAX_STDERR_SIZE"),
];

/// The size limits and the size history of task logs.
#[derive(Debug)]
pub struct Logs {
    /// The default size limit of each file. `None` is unlimited.
    limit: Option<u64>,
    known: BTreeMap<ContainerId, [History; 2]>,
    handles: Arc<LogHandles>,
}

/// The history of one log file.
#[derive(Clone, Debug, Default)]
struct History {
    /// Size samples in order of time. Older ones are sparser.
    sizes: Vec<(Timestamp, u64)>,
    /// Whether the last truncation failed, so that a failure is logged once.
    is_failing: bool,
}

impl Logs {
    pub(crate) fn new(limit: Option<u64>, handles: Arc<LogHandles>) -> Logs {
        Logs {
            handles,
            limit,
            known: BTreeMap::new(),
        }
    }

    /// Samples and truncates the logs of running tasks.
    pub fn poll(&mut self, sandboxes: &Sandboxes, now: Timestamp, running: &[Running]) {
        self.truncate(sandboxes, now, running);
        for one in running {
            let sandbox = sandboxes.of_running(one);
            self.truncate_handles(&one.task, &self.handles.get(one.container, &sandbox));
        }
        self.forget(running);
    }

    /// Truncates the files that a task started with, even if they were renamed or deleted.
    pub(crate) fn truncate_handles(&self, task: &Assignment, handles: &Handles) {
        for ((_, variable), file) in FILES.iter().zip(handles.iter()) {
            let Some((file, limit)) = file.as_ref().zip(requested(task, variable).or(self.limit))
            else {
                continue;
            };
            if file
                .metadata()
                .is_ok_and(|found| found.blocks() * 512 > limit)
                && let Err(error) = keep_newest(file, limit)
            {
                tracing::debug!(task = %task.key, %error, "cannot truncate the open log of a task");
            }
        }
    }

    /// Samples and truncates the log files at their usual paths.
    pub fn truncate(&mut self, sandboxes: &Sandboxes, now: Timestamp, tasks: &[Running]) {
        for one in tasks {
            let (task, sandbox) = (&one.task, sandboxes.of_running(one));
            let known = self.known.entry(one.container).or_default();
            for ((name, variable), history) in FILES.iter().zip(known) {
                let path = sandbox.join(name);
                // A task may delete its log files.
                let Ok(found) = fs::symlink_metadata(&path) else {
                    continue;
                };
                history.put(modified(&found).min(now), found.size());
                let limit = requested(task, variable).or(self.limit);
                let limit = limit.filter(|limit| found.blocks() * 512 > *limit && found.is_file());
                let cut = limit.map_or(Ok(()), |limit| truncate_at(&sandbox, &path, limit));
                let was_failing = std::mem::replace(&mut history.is_failing, cut.is_err());
                if let (Err(error), false) = (cut, was_failing) {
                    tracing::warn!(file = %path.display(), %error, "cannot truncate the log of a task");
                }
            }
        }
    }

    /// Bounds the histories of ended tasks. It keeps the most recently launched.
    fn forget(&mut self, running: &[Running]) {
        let limit = running.len() + limits::LOGS_ENDED;
        if self.known.len() <= limit {
            return;
        }
        let run: std::collections::BTreeSet<ContainerId> =
            running.iter().map(|one| one.container).collect();
        let ended = self
            .known
            .keys()
            .filter(|container| !run.contains(*container));
        let ended: Vec<ContainerId> = ended.copied().collect();
        for container in ended.iter().take(self.known.len() - limit) {
            self.known.remove(container);
        }
    }

    /// An offset at or before the first output written since `then`. It is 0 without an earlier sample.
    pub fn since(&self, container: ContainerId, file: &str, then: Timestamp) -> u64 {
        let at = FILES.iter().position(|(name, _)| *name == file);
        let history = at.and_then(|at| Some(&self.known.get(&container)?[at]));
        history.map_or(0, |history| history.before(then))
    }

    /// When a log reached which size, in order of size. The last sample is the file's current size.
    pub(crate) fn times(
        &self,
        container: ContainerId,
        sandbox: &Path,
        file: &str,
    ) -> Vec<(Timestamp, u64)> {
        let Some(at) = FILES.iter().position(|(name, _)| *name == file) else {
            return Vec::new();
        };
        let known = self.known.get(&container);
        let mut history = known.map(|both| both[at].clone()).unwrap_or_default();
        if let Ok(found) = fs::symlink_metadata(sandbox.join(file)) {
            history.put(modified(&found), found.size());
        }
        history.sizes
    }
}

/// When the file was last written.
fn modified(file: &fs::Metadata) -> Timestamp {
    let nanos = file.mtime().saturating_mul(1_000_000_000);
    Timestamp::from_nanos(nanos.saturating_add(file.mtime_nsec()))
}

/// The size limit that the task requests.
fn requested(task: &Assignment, variable: &str) -> Option<u64> {
    let requested = size::parse(task.spec.environment.get(variable)?).ok()?;
    Some(requested.max(crate::limits::TASK_LOG_LEAST))
}

impl History {
    fn put(&mut self, now: Timestamp, size: u64) {
        match self.sizes.last() {
            // Keep the time at which the file first reached this size.
            Some((_, last)) if *last == size => return,
            // The file has shrunk, so the earlier offsets are invalid.
            Some((_, last)) if *last > size => self.sizes.clear(),
            Some(_) | None => {}
        }
        if self.sizes.len() >= limits::LOG_SAMPLES {
            // Drops the sample that leaves the smallest gap for its age, so that old output keeps useful times.
            let age = |at: usize| now.as_nanos().abs_diff(self.sizes[at].0.as_nanos()) as f64 + 1e9;
            let gaps = (1..self.sizes.len() - 1).map(|at| (at, age(at - 1) / age(at + 1)));
            let least = gaps.min_by(|one, other| one.1.total_cmp(&other.1));
            self.sizes.remove(least.map_or(0, |(at, _)| at));
        }
        self.sizes.push((now, size));
    }

    fn before(&self, then: Timestamp) -> u64 {
        let earlier = self.sizes.iter().rev().find(|(at, _)| *at <= then);
        earlier.map_or(0, |(_, size)| *size)
    }
}

/// Keeps the newest 7/8 of the limit, so that the file is not truncated in every round.
fn truncate_at(sandbox: &Path, path: &Path, limit: u64) -> io::Result<()> {
    keep_newest(&open(sandbox, path, OpenOptions::new().write(true))?, limit)
}

fn keep_newest(file: &File, limit: u64) -> io::Result<()> {
    let begin = file.metadata()?.size().saturating_sub(limit - limit / 8);
    truncate(file, begin / BLOCK * BLOCK)
}

/// Opens a log file that belongs to the sandbox's owner.
///
/// # Errors
/// It cannot be opened, or has been replaced.
pub fn open(sandbox: &Path, path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    // The task owns the directory, and could link another user's file there.
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let flags = i32::try_from(flags.bits()).expect("flags fit");
    let file = options.custom_flags(flags).open(path)?;
    let found = file.metadata()?;
    // A file of the task's user is safe: the task could read and truncate it itself.
    let own = found.uid() == fs::symlink_metadata(sandbox)?.uid();
    match found.is_file() && own {
        true => Ok(file),
        false => Err(io::Error::other(
            "it is not the log file that the task was given",
        )),
    }
}

/// The granularity of holes.
const BLOCK: u64 = 4096;

fn truncate(file: &File, begin: u64) -> io::Result<()> {
    if begin == 0 {
        return Ok(());
    }
    let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    match rustix::fs::fallocate(file, hole, 0, begin) {
        // The file system has no holes. The task appends at the new end.
        Err(Errno::OPNOTSUPP) => return file.set_len(0),
        done => done?,
    }
    if begin >= limits::LOG_OFFSET_MOST {
        // Writes would fail at the file system's maximum file size.
        match rustix::fs::fallocate(file, FallocateFlags::COLLAPSE_RANGE, 0, begin) {
            Ok(()) | Err(Errno::OPNOTSUPP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;
    use crate::runtime::sandbox::files::first_data;

    fn log(directory: &Path) -> (std::path::PathBuf, File) {
        let path = directory.join("stdout");
        let open = OpenOptions::new().create(true).append(true).open(&path);
        (path, open.unwrap())
    }

    #[test]
    fn truncation_preserves_offsets() {
        let directory = tempfile::tempdir().unwrap();
        let (path, mut file) = log(directory.path());
        let mut written = Vec::new();
        for number in 0..50_000 {
            writeln!(written, "line {number}").unwrap();
        }
        file.write_all(&written).unwrap();
        truncate_at(directory.path(), &path, 64 * 1024).unwrap();
        let found = fs::metadata(&path).unwrap();
        assert_eq!(found.size(), written.len() as u64);
        assert!(found.blocks() * 512 <= 64 * 1024, "{}", found.blocks());
        let read = File::open(&path).unwrap();
        let begin = usize::try_from(first_data(&read, 0)).unwrap();
        assert!(begin > written.len() - 64 * 1024 && begin < written.len() - 56 * 1024 + 4096);
        assert_eq!(fs::read(&path).unwrap()[begin..], written[begin..]);
        let end = written.len() as u64;
        assert_eq!(
            (first_data(&read, end), first_data(&read, end - 1)),
            (end, end - 1)
        );
        // An open writer keeps appending.
        file.write_all(b"more\n").unwrap();
        assert!(fs::read(&path).unwrap().ends_with(b"9\nmore\n"));
    }

    #[test]
    fn a_large_hole_is_collapsed() {
        let directory = tempfile::tempdir().unwrap();
        let (path, mut file) = log(directory.path());
        file.set_len(limits::LOG_OFFSET_MOST).unwrap();
        let last = vec![b'x'; 100_000];
        file.write_all(&last).unwrap();
        truncate_at(directory.path(), &path, 64 * 1024).unwrap();
        let found = fs::metadata(&path).unwrap();
        assert!(found.blocks() * 512 <= 64 * 1024);
        let collapses = rustix::fs::statfs(directory.path()).unwrap().f_type == 0xef53;
        if collapses {
            assert!(found.size() < 100_000, "{}", found.size());
            assert!(fs::read(&path).unwrap().iter().all(|byte| *byte == b'x'));
        }
    }

    #[test]
    fn files_of_other_users_are_not_truncated() {
        let directory = tempfile::tempdir().unwrap();
        let victim = directory.path().join("victim");
        fs::write(&victim, vec![b'x'; 100_000]).unwrap();
        let path = directory.path().join("stdout");
        let intact = || fs::read(&victim).unwrap() == vec![b'x'; 100_000];
        std::os::unix::fs::symlink(&victim, &path).unwrap();
        assert!(truncate_at(directory.path(), &path, 4096).is_err() && intact());
        fs::remove_file(&path).unwrap();
        fs::hard_link(&victim, &path).unwrap();
        if rustix::process::getuid().is_root() {
            std::os::unix::fs::chown(&victim, Some(12_345), None).unwrap();
            assert!(truncate_at(directory.path(), &path, 4096).is_err() && intact());
            std::os::unix::fs::chown(&victim, Some(0), None).unwrap();
        } else {
            shoal_testkit::skip("the check of another user's file needs root");
        }
        // A hard link does not exempt the task's own file.
        assert!(truncate_at(directory.path(), &path, 4096).is_ok() && !intact());
    }

    #[test]
    fn the_offset_for_a_time_is_never_too_late() {
        let at = |seconds: i64| Timestamp::from_nanos(seconds * 1_000_000_000);
        let mut history = History::default();
        for (seconds, size) in [(1, 0), (2, 10), (3, 10), (4, 30)] {
            history.put(at(seconds), size);
        }
        let before = [0, 1, 2, 3, 4, 9].map(|seconds| history.before(at(seconds)));
        assert_eq!(before, [0, 0, 10, 10, 30, 30]);
        for seconds in 5..5000 {
            history.put(at(seconds), 100 * seconds as u64);
        }
        assert!(history.sizes.len() <= limits::LOG_SAMPLES);
        let offset = history.before(at(4000));
        assert!((300_000..=400_000).contains(&offset), "{offset}");
        assert!(history.before(at(1000)) >= 80_000, "old samples are kept");
        history.put(at(6000), 5);
        assert_eq!(history.before(at(5900)), 0);
    }
}
