//! What tasks write to standard output and error, cut where it grows too long.
//!
//! A task without an image or a terminal writes straight to its files, so its output continues
//! while the agent and the keeper are down. To bound such a file, the disk under its oldest part is given
//! back: a hole, as file systems call it. What is left stays where it was, so that whoever reads on by offset
//! misses nothing and sees nothing twice, and no line is lost between two steps, as by copying and truncating.
//!
//! How long the files were at which time is remembered here, too, for whoever wants the last minutes of them.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{FallocateFlags, OFlags, SeekFrom};
use rustix::io::Errno;
use shoal_api::size;
use shoal_api::task::Assignment;
use shoal_api::{ContainerId, Timestamp};

use super::log_handles::{Handles, LogHandles};
use super::sandbox::Sandboxes;
use super::storage::Running;
use crate::limits;

/// The files, and the variable by which a task says how much of each is kept. Source: Mesos' container logger.
const FILES: [(&str, &str); 2] = [
    ("stdout", "CONTAINER_LOGGER_MAX_STDOUT_SIZE"),
    ("stderr", "CONTAINER_LOGGER_MAX_STDERR_SIZE"),
];

/// The output of tasks.
#[derive(Debug)]
pub struct Logs {
    /// Bytes that are kept of each file, unless the task says otherwise; all without it.
    most: Option<u64>,
    known: BTreeMap<ContainerId, [Marks; 2]>,
    handles: Arc<LogHandles>,
}

/// What is known of a file.
#[derive(Clone, Debug, Default)]
struct Marks {
    /// How long it was at which times, in order; the older, the fewer.
    sizes: Vec<(Timestamp, u64)>,
    /// It cannot be cut, and that was said.
    is_lost: bool,
}

impl Logs {
    /// Of tasks of which so much is kept.
    pub(super) fn new(most: Option<u64>, handles: Arc<LogHandles>) -> Logs {
        Logs {
            handles,
            most,
            known: BTreeMap::new(),
        }
    }

    /// Looks at the output of the tasks that run, and cuts it.
    pub fn look(&mut self, sandboxes: &Sandboxes, now: Timestamp, running: &[Running]) {
        self.cut(sandboxes, now, running);
        for one in running {
            let sandbox = sandboxes.path(one.task.agent, &one.task.key, one.container);
            self.cut_handles(&one.task, &self.handles.get(one.container, &sandbox));
        }
        self.forget(running);
    }

    /// Cuts the files that a task started with, wherever they are now.
    pub(super) fn cut_handles(&self, task: &Assignment, handles: &Handles) {
        for ((_, variable), file) in FILES.iter().zip(handles.iter()) {
            let Some((file, most)) = file.as_ref().zip(asked(task, variable).or(self.most)) else {
                continue;
            };
            if file
                .metadata()
                .is_ok_and(|found| found.blocks() * 512 > most)
                && let Err(error) = keep_newest(file, most)
            {
                tracing::debug!(task = %task.key, %error, "cannot truncate the open log of a task");
            }
        }
    }

    /// The same of any tasks, such as those that have just ended.
    pub fn cut(&mut self, sandboxes: &Sandboxes, now: Timestamp, tasks: &[Running]) {
        for Running {
            task, container, ..
        } in tasks
        {
            let sandbox = sandboxes.path(task.agent, &task.key, *container);
            let known = self.known.entry(*container).or_default();
            for ((name, variable), marks) in FILES.iter().zip(known) {
                let path = sandbox.join(name);
                // A task may do with its files what it likes; those that are not there are not cut.
                let Ok(found) = fs::symlink_metadata(&path) else {
                    continue;
                };
                marks.put(modified(&found).min(now), found.size());
                let most = asked(task, variable).or(self.most);
                let most = most.filter(|most| found.blocks() * 512 > *most && found.is_file());
                let cut = most.map_or(Ok(()), |most| cut_at(&sandbox, &path, most));
                let was_lost = std::mem::replace(&mut marks.is_lost, cut.is_err());
                if let (Err(error), false) = (cut, was_lost) {
                    tracing::warn!(file = %path.display(), %error, "cannot truncate the log of a task");
                }
            }
        }
    }

    /// Keeps the marks of some tasks that have ended: those that were launched last.
    fn forget(&mut self, running: &[Running]) {
        let most = running.len() + limits::LOGS_ENDED;
        if self.known.len() <= most {
            return;
        }
        let run: std::collections::BTreeSet<ContainerId> =
            running.iter().map(|one| one.container).collect();
        let ended = self
            .known
            .keys()
            .filter(|container| !run.contains(*container));
        let ended: Vec<ContainerId> = ended.copied().collect();
        for container in ended.iter().take(self.known.len() - most) {
            self.known.remove(container);
        }
    }

    /// Where in a file what was written since then begins; rather too early than too late. The beginning, if
    /// nothing is known of that time.
    pub fn since(&self, container: ContainerId, file: &str, then: Timestamp) -> u64 {
        let at = FILES.iter().position(|(name, _)| *name == file);
        let marks = at.and_then(|at| Some(&self.known.get(&container)?[at]));
        marks.map_or(0, |marks| marks.before(then))
    }

    /// When a log reached which size, in order of size. The last sample is the file's current size.
    pub(super) fn times(
        &self,
        container: ContainerId,
        sandbox: &Path,
        file: &str,
    ) -> Vec<(Timestamp, u64)> {
        let Some(at) = FILES.iter().position(|(name, _)| *name == file) else {
            return Vec::new();
        };
        let known = self.known.get(&container);
        let mut marks = known.map(|both| both[at].clone()).unwrap_or_default();
        if let Ok(found) = fs::symlink_metadata(sandbox.join(file)) {
            marks.put(modified(&found), found.size());
        }
        marks.sizes
    }
}

/// When the file was last written.
fn modified(file: &fs::Metadata) -> Timestamp {
    let nanos = file.mtime().saturating_mul(1_000_000_000);
    Timestamp::from_nanos(nanos.saturating_add(file.mtime_nsec()))
}

/// How much the task itself wants to be kept.
fn asked(task: &Assignment, variable: &str) -> Option<u64> {
    let asked = size::parse(task.spec.environment.get(variable)?).ok()?;
    Some(asked.max(crate::limits::TASK_LOG_LEAST))
}

impl Marks {
    fn put(&mut self, now: Timestamp, size: u64) {
        match self.sizes.last() {
            // What counts is since when it is as long.
            Some((_, last)) if *last == size => return,
            // It was truncated: offsets mean something else from here on.
            Some((_, last)) if *last > size => self.sizes.clear(),
            Some(_) | None => {}
        }
        if self.sizes.len() >= limits::LOG_MARKS {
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

/// Leaves the newest part of a file. A bit less than may be kept, so that it is not cut at every look.
fn cut_at(sandbox: &Path, path: &Path, most: u64) -> io::Result<()> {
    keep_newest(&open(sandbox, path, OpenOptions::new().write(true))?, most)
}

fn keep_newest(file: &File, most: u64) -> io::Result<()> {
    let begin = file.metadata()?.size().saturating_sub(most - most / 8);
    cut(file, begin / BLOCK * BLOCK)
}

/// Opens a file in a sandbox that belongs to the task.
///
/// # Errors
/// The disk's, or it is another file by now.
pub fn open(sandbox: &Path, path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    // The task owns the folder: what stands there by now may be somebody else's.
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let flags = i32::try_from(flags.bits()).expect("flags fit");
    let file = options.custom_flags(flags).open(path)?;
    let found = file.metadata()?;
    // What belongs to its user the task could read and cut itself, by whatever name.
    let own = found.uid() == fs::symlink_metadata(sandbox)?.uid();
    match found.is_file() && own {
        true => Ok(file),
        false => Err(io::Error::other(
            "it is not the log file that the task was given",
        )),
    }
}

/// What file systems give back at least.
const BLOCK: u64 = 4096;

fn cut(file: &File, begin: u64) -> io::Result<()> {
    if begin == 0 {
        return Ok(());
    }
    let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    match rustix::fs::fallocate(file, hole, 0, begin) {
        // Such a file system cannot have holes. The task goes on at the new end.
        Err(Errno::OPNOTSUPP) => return file.set_len(0),
        done => done?,
    }
    if begin >= limits::LOG_OFFSET_MOST {
        // Some file systems have an end, and a file that reaches it can be written no more.
        match rustix::fs::fallocate(file, FallocateFlags::COLLAPSE_RANGE, 0, begin) {
            Ok(()) | Err(Errno::OPNOTSUPP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Where the first byte is that a file still has, from an offset on; the offset itself if nothing is missing.
pub fn begins(file: &File, offset: u64) -> u64 {
    match rustix::fs::seek(file, SeekFrom::Data(offset)) {
        Ok(begins) => begins,
        // At the end, or no such question can be asked.
        Err(_) => offset,
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn log(folder: &Path) -> (std::path::PathBuf, File) {
        let path = folder.join("stdout");
        let open = OpenOptions::new().create(true).append(true).open(&path);
        (path, open.unwrap())
    }

    #[test]
    fn the_newest_part_stays_where_it_was() {
        let folder = tempfile::tempdir().unwrap();
        let (path, mut file) = log(folder.path());
        let mut written = Vec::new();
        for number in 0..50_000 {
            writeln!(written, "line {number}").unwrap();
        }
        file.write_all(&written).unwrap();
        cut_at(folder.path(), &path, 64 * 1024).unwrap();
        let found = fs::metadata(&path).unwrap();
        assert_eq!(found.size(), written.len() as u64);
        assert!(found.blocks() * 512 <= 64 * 1024, "{}", found.blocks());
        let read = File::open(&path).unwrap();
        let begin = usize::try_from(begins(&read, 0)).unwrap();
        assert!(begin > written.len() - 64 * 1024 && begin < written.len() - 56 * 1024 + 4096);
        assert_eq!(fs::read(&path).unwrap()[begin..], written[begin..]);
        let end = written.len() as u64;
        assert_eq!((begins(&read, end), begins(&read, end - 1)), (end, end - 1));
        // Whoever has it open goes on at its end.
        file.write_all(b"more\n").unwrap();
        assert!(fs::read(&path).unwrap().ends_with(b"9\nmore\n"));
    }

    #[test]
    fn a_file_does_not_grow_to_the_end_of_its_file_system() {
        let folder = tempfile::tempdir().unwrap();
        let (path, mut file) = log(folder.path());
        file.set_len(limits::LOG_OFFSET_MOST).unwrap();
        let last = vec![b'x'; 100_000];
        file.write_all(&last).unwrap();
        cut_at(folder.path(), &path, 64 * 1024).unwrap();
        let found = fs::metadata(&path).unwrap();
        assert!(found.blocks() * 512 <= 64 * 1024);
        let collapses = rustix::fs::statfs(folder.path()).unwrap().f_type == 0xef53;
        if collapses {
            assert!(found.size() < 100_000, "{}", found.size());
            assert!(fs::read(&path).unwrap().iter().all(|byte| *byte == b'x'));
        }
    }

    #[test]
    fn what_is_not_the_tasks_own_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        let victim = folder.path().join("victim");
        fs::write(&victim, vec![b'x'; 100_000]).unwrap();
        let path = folder.path().join("stdout");
        let intact = || fs::read(&victim).unwrap() == vec![b'x'; 100_000];
        std::os::unix::fs::symlink(&victim, &path).unwrap();
        assert!(cut_at(folder.path(), &path, 4096).is_err() && intact());
        fs::remove_file(&path).unwrap();
        fs::hard_link(&victim, &path).unwrap();
        if rustix::process::getuid().is_root() {
            std::os::unix::fs::chown(&victim, Some(12_345), None).unwrap();
            assert!(cut_at(folder.path(), &path, 4096).is_err() && intact());
            std::os::unix::fs::chown(&victim, Some(0), None).unwrap();
        } else {
            shoal_testkit::skip("the check of another user's file needs root");
        }
        // Another name does not save what is.
        assert!(cut_at(folder.path(), &path, 4096).is_ok() && !intact());
    }

    #[test]
    fn the_length_at_a_time_is_told_too_early_rather_than_too_late() {
        let at = |seconds: i64| Timestamp::from_nanos(seconds * 1_000_000_000);
        let mut marks = Marks::default();
        for (seconds, size) in [(1, 0), (2, 10), (3, 10), (4, 30)] {
            marks.put(at(seconds), size);
        }
        let before = [0, 1, 2, 3, 4, 9].map(|seconds| marks.before(at(seconds)));
        assert_eq!(before, [0, 0, 10, 10, 30, 30]);
        for seconds in 5..5000 {
            marks.put(at(seconds), 100 * seconds as u64);
        }
        assert!(marks.sizes.len() <= limits::LOG_MARKS);
        let told = marks.before(at(4000));
        assert!((300_000..=400_000).contains(&told), "{told}");
        assert!(marks.before(at(1000)) >= 80_000, "old samples are kept");
        marks.put(at(6000), 5);
        assert_eq!(marks.before(at(5900)), 0);
    }
}
