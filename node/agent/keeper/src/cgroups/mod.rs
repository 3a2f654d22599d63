//! Creates a task's cgroups before its process starts, and removes them after it exits. The agent chooses their paths
//! and limits.
//!
//! Creating and removing cgroups costs about as much as running a short program. Cgroups v1 can be renamed, so there a
//! task reuses those of an ended task with the same settings.

pub(crate) mod accounting;
pub(crate) mod cgroupfs;
pub(crate) mod devices;
pub(crate) mod memory;
pub(crate) mod oom;
mod parent;
pub(crate) mod protection;
mod ranking;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::cgroups::cgroupfs::{
    PathError, create_readable, forbid_forks, remove_all, send, write_all,
};
use crate::cgroups::parent::Parent;
use crate::cgroups::protection::{Protection, protect_children};
use crate::cgroups::ranking::Ranking;
use crate::limits;
use crate::protocol::{End, Exit, Group};
use crate::sys::procfs;

/// All task cgroups that may exist, including those of forgotten tasks.
///
/// # Invariants
/// - A task is in at most one of `succeeded`, `removing` and `spare`, and only after it has ended.
/// - `spare_until` is set if `spare` is not empty.
/// - `retry` is set exactly if `removing` is not empty.
#[derive(Debug, Default)]
pub(crate) struct Cgroups {
    tasks: BTreeMap<String, TaskCgroups>,
    /// Tasks that exited with 0. Their cgroups are recycled later, so that the exit is reported first.
    succeeded: Vec<String>,
    /// Ended tasks whose cgroups could not be removed yet.
    removing: BTreeSet<String>,
    /// The time of the next removal attempt, and the backoff that precedes it.
    retry: Option<(Instant, Duration)>,
    /// Ended tasks whose cgroups can be reused, newest last.
    spare: Vec<String>,
    /// When the spare cgroups are removed, unless another is added first.
    spare_until: Option<Instant>,
    /// The parent cgroups. The keeper removes the empty ones when it exits.
    parents: BTreeSet<PathBuf>,
    /// The parents that this keeper has configured.
    configured: BTreeMap<PathBuf, Parent>,
    protection: Protection,
    ranking: Ranking,
}

/// The cgroups of one task, one in each hierarchy.
#[derive(Debug)]
struct TaskCgroups {
    paths: Vec<PathBuf>,
    /// Equal for tasks with the same settings. `None` prevents reuse.
    reuse_key: Option<u64>,
}

impl Cgroups {
    /// Registers the cgroups of a task, which need not exist yet.
    pub fn add(&mut self, key: &str, paths: &[String]) {
        let paths: Vec<PathBuf> = paths.iter().map(PathBuf::from).collect();
        let parents = paths.iter().filter_map(|cgroup| cgroup.parent());
        self.parents.extend(parents.map(Path::to_owned));
        // A reused key takes over the cgroups of its previous task.
        self.spare.retain(|spare| spare != key);
        self.succeeded.retain(|it| it != key);
        self.removing.remove(key);
        self.retry.take_if(|_| self.removing.is_empty());
        let task = TaskCgroups {
            paths,
            reuse_key: None,
        };
        self.tasks.insert(key.to_owned(), task);
    }

    /// Creates a task's cgroups with their limits. Returns the files through which a single-threaded process joins
    /// them.
    ///
    /// # Errors
    /// A message for the user. Some of the cgroups may exist.
    pub fn create(&mut self, key: &str, groups: &[Group]) -> Result<Vec<OwnedFd>, String> {
        self.recycle();
        if !groups.is_empty() {
            self.protection.changed();
        }
        let reuse_key = reuse_key(groups);
        let is_reused = reuse_key.is_some_and(|it| self.reuse(it, groups));
        let created = groups.iter().map(|group| {
            let join_file = is_reused.then(|| self.join_file(group)).flatten();
            self.create_one(group, join_file).map_err(|(file, error)| {
                format!("cannot set up cgroup {}: {error}", file.display())
            })
        });
        let created = created.collect::<Result<Vec<OwnedFd>, String>>()?;
        if let Some(task) = self.tasks.get_mut(key) {
            task.reuse_key = reuse_key;
        }
        Ok(created)
    }

    /// Renames spare cgroups with the same settings to the paths in `groups`. Returns whether that succeeded.
    fn reuse(&mut self, reuse_key: u64, groups: &[Group]) -> bool {
        let tasks = &self.tasks;
        let has_same_settings = |key: &String| {
            tasks
                .get(key)
                .is_some_and(|task| task.reuse_key == Some(reuse_key))
        };
        let Some(at) = self.spare.iter().rposition(has_same_settings) else {
            return false;
        };
        let key = self.spare.remove(at);
        let Some(task) = self.tasks.get(&key) else {
            return false;
        };
        let mut names = task.paths.iter().zip(groups);
        let are_renamed = names.all(|(old, new)| fs::rename(old, &new.folder).is_ok());
        if are_renamed {
            self.tasks.remove(&key);
        } else {
            // This uses the old paths, so the cgroups that were renamed stay.
            self.remove(&key);
        }
        are_renamed
    }

    /// The file through which a process joins a cgroup that this keeper created.
    fn join_file(&self, group: &Group) -> Option<&'static str> {
        let parent = Path::new(&group.folder).parent()?;
        Some(self.configured.get(parent)?.join_file)
    }

    /// If `join_file` is given, the cgroup exists already.
    fn create_one(&mut self, group: &Group, join_file: Option<&str>) -> Result<OwnedFd, PathError> {
        let cgroup = Path::new(&group.folder);
        let join_file = match join_file {
            Some(join_file) => join_file,
            None => self.create_directory(cgroup, &group.around)?,
        };
        write_all(cgroup, &group.values)?;
        memory::record_reservation(cgroup, &group.values);
        let join_file = cgroup.join(join_file);
        let opened = OpenOptions::new().write(true).open(&join_file);
        opened
            .map(OwnedFd::from)
            .map_err(|error| (join_file, error))
    }

    /// Creates a cgroup and, if needed, its parent. Returns the file through which a process joins.
    fn create_directory(
        &mut self,
        cgroup: &Path,
        values: &[(String, String)],
    ) -> Result<&'static str, PathError> {
        let parent = cgroup.parent().unwrap_or(cgroup);
        let mut tries = 0;
        loop {
            let created = self.configure_parent(parent, values).and_then(|join_file| {
                create_readable(cgroup)
                    .map(|()| join_file)
                    .or_else(|error| match error.kind() {
                        ErrorKind::AlreadyExists => Ok(join_file),
                        _ => Err((cgroup.to_owned(), error)),
                    })
            });
            match created {
                // Another keeper removes the empty parent when it exits.
                Err((_, error))
                    if error.kind() == ErrorKind::NotFound && tries < limits::CGROUP_TRIES =>
                {
                    tries += 1;
                    match create_readable(parent) {
                        Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                            return Err((parent.to_owned(), error));
                        }
                        Ok(()) | Err(_) => {}
                    }
                }
                created => return created,
            }
        }
    }

    /// Writes the settings of a parent cgroup, unless it has them. Returns the file through which a process joins a
    /// child.
    fn configure_parent(
        &mut self,
        cgroup: &Path,
        values: &[(String, String)],
    ) -> Result<&'static str, PathError> {
        let found = fs::metadata(cgroup).map_err(|error| (cgroup.to_owned(), error))?;
        let inode = found.ino();
        if let Some(parent) = self.configured.get(cgroup)
            && parent.is_current(inode, values)
        {
            return Ok(parent.join_file);
        }
        write_all(cgroup, values)?;
        let parent = Parent::new(cgroup, inode, values);
        let join_file = parent.join_file;
        self.configured.insert(cgroup.to_owned(), parent);
        Ok(join_file)
    }

    /// Ranks a running task for the OOM killer until it ends.
    pub fn rank(&mut self, key: &str) {
        if let Some(task) = self.tasks.get(key) {
            self.ranking.schedule(key, &task.paths, Instant::now());
        }
    }

    /// Signals all processes of a task. Returns false if it has no cgroups, or they are empty.
    pub fn signal(&self, key: &str, signal: Signal) -> bool {
        // Every hierarchy lists all processes, so the first is enough.
        let Some(TaskCgroups { paths, .. }) = self.tasks.get(key) else {
            return false;
        };
        if signal == Signal::KILL {
            forbid_forks(paths);
        }
        paths.first().is_some_and(|cgroup| send(cgroup, signal) > 0)
    }

    /// Releases the cgroups of a task whose first process has exited, which kills the other processes. Returns `end`,
    /// or the memory or pids limit that explains it.
    pub fn end(&mut self, key: &str, end: End) -> End {
        let evicted = self.ranking.remove(key).filter(|_| end != End::Code(0));
        let end = evicted.map_or(end, |used| End::OutOfMemory { limit: 0, used });
        let Some(task) = self.tasks.get(key) else {
            return end;
        };
        let end = match end {
            End::Code(0) => {
                self.succeeded.push(key.to_owned());
                return end;
            }
            End::OutOfMemory { .. } | End::OutOfProcesses { .. } => end,
            End::Code(code) => exceeded_limit(&task.paths, Exit::Code(code)).unwrap_or(end),
            End::Signal(signal) => exceeded_limit(&task.paths, Exit::Signal(signal)).unwrap_or(end),
            End::Unknown => out_of_memory(&task.paths, None).unwrap_or(end),
        };
        self.remove(key);
        end
    }

    /// Releases the cgroups that earlier keepers left for tasks that do not run.
    pub fn retain(&mut self, runs: impl Fn(&String) -> bool) {
        for key in Vec::from_iter(self.tasks.keys().filter(|key| !runs(key)).cloned()) {
            self.end(&key, End::Unknown);
        }
    }

    /// Keeps the cgroups of successful tasks as spares, or removes them.
    fn recycle(&mut self) {
        for key in std::mem::take(&mut self.succeeded) {
            let has_room = self.spare.len() < limits::SPARE_CGROUPS;
            let task = self.tasks.get(&key).filter(|task| task.reuse_key.is_some());
            if has_room && task.is_some_and(|task| self.reset(&task.paths)) {
                self.spare.push(key);
                self.spare_until = Some(Instant::now() + limits::SPARE_FOR);
            } else {
                self.remove(&key);
            }
        }
    }

    /// Resets the cgroups of an ended task. Returns false if one cannot be reused.
    fn reset(&self, paths: &[PathBuf]) -> bool {
        paths.iter().all(|cgroup| {
            let parent = cgroup
                .parent()
                .and_then(|parent| self.configured.get(parent));
            parent.is_some_and(|parent| parent.reset(cgroup))
        })
    }

    /// Removes the cgroups of a task, or schedules a retry if they still have processes.
    fn remove(&mut self, key: &str) {
        self.protection.changed();
        let task = self.tasks.get(key);
        if task.is_none_or(|task| remove_all(&task.paths)) {
            self.tasks.remove(key);
        } else {
            // The other pending removals wait, because many tasks can end together. The backoff restarts, so that a
            // stuck cgroup does not delay this one.
            self.removing.insert(key.to_owned());
            let pause = limits::CGROUP_RETRY_MIN;
            self.retry = Some((Instant::now() + pause, pause));
        }
    }

    fn remove_spares(&mut self) {
        self.spare_until = None;
        for key in std::mem::take(&mut self.spare) {
            self.remove(&key);
        }
    }

    /// Runs the work that is due: recycling, memory protection, OOM ranking and removals.
    pub fn tick(&mut self) {
        self.recycle();
        let now = Instant::now();
        self.protection.tick(now, &self.parents);
        if let Some(key) = self.ranking.tick(now) {
            self.signal(&key, Signal::KILL);
            crate::log_line(format_args!(
                "the host ran out of memory: killed task {key}"
            ));
        }
        if self.spare_until.is_some_and(|until| until <= now) {
            self.remove_spares();
        }
        if self.removing.is_empty() || self.retry.is_some_and(|(at, _)| now < at) {
            return;
        }
        let tasks = &mut self.tasks;
        self.removing.retain(|key| {
            let gone = tasks.get(key).is_none_or(|task| remove_all(&task.paths));
            if gone {
                tasks.remove(key);
                self.protection.changed();
            }
            !gone
        });
        let pause = match self.retry {
            Some((_, pause)) => (2 * pause).min(limits::CGROUP_RETRY_MAX),
            None => limits::CGROUP_RETRY_MIN,
        };
        self.retry = (!self.removing.is_empty()).then(|| (Instant::now() + pause, pause));
    }

    /// When [`Cgroups::tick`] has something to do.
    pub fn next_deadline(&self) -> Option<Instant> {
        debug_assert!(self.spare.is_empty() || self.spare_until.is_some());
        debug_assert_eq!(self.retry.is_none(), self.removing.is_empty());
        let retry = self.retry.map(|(at, _)| at);
        let succeeded = (!self.succeeded.is_empty()).then(Instant::now);
        let (protection, ranking) = (
            self.protection.next_deadline(),
            self.ranking.next_deadline(),
        );
        let times = [retry, succeeded, self.spare_until, protection, ranking];
        times.into_iter().flatten().min()
    }

    /// Whether the cgroups of an ended task may still have processes.
    pub fn has_pending_removals(&self) -> bool {
        !self.removing.is_empty() || !self.succeeded.is_empty()
    }

    /// The cgroup paths of one task.
    pub fn of(&self, key: &str) -> &[PathBuf] {
        self.tasks.get(key).map_or(&[], |task| &task.paths)
    }

    /// The cgroup paths of all tasks, by key.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Vec<PathBuf>)> {
        self.tasks.iter().map(|(key, task)| (key, &task.paths))
    }

    /// Removes the spare cgroups, and the parents that no other keeper uses.
    pub fn shut_down(&mut self) {
        self.recycle();
        self.remove_spares();
        for parent in &self.parents {
            protect_children(parent);
            let _in_use = fs::remove_dir(parent);
        }
    }
}

/// Hashes the settings of a task's cgroups. Returns `None` under a CPU quota, whose throttling counters cannot be
/// reset.
fn reuse_key(groups: &[Group]) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    for group in groups {
        let parent = Path::new(&group.folder).parent();
        (parent, &group.around, &group.values, &group.later).hash(&mut hasher);
    }
    let mut later = groups.iter().flat_map(|group| &group.later);
    let has_quota = later.any(|(file, value)| file == "cpu.cfs_quota_us" && value != "-1");
    (!groups.is_empty() && !has_quota).then(|| hasher.finish())
}

/// Writes the settings that must wait until the process has started: [`Group::later`].
///
/// # Errors
/// A message for the user.
pub(crate) fn write_deferred(groups: &[Group]) -> Result<(), String> {
    for group in groups {
        write_all(Path::new(&group.folder), &group.later).map_err(|(file, error)| {
            format!("cannot set {} in the cgroup: {error}", file.display())
        })?;
    }
    Ok(())
}

/// Checks that a cgroup can be created with its limits, and removes it again.
///
/// # Errors
/// A message for the user.
pub fn probe_cgroup(group: &Group) -> Result<(), String> {
    let groups = std::slice::from_ref(group);
    let created = Cgroups::default().create("", groups).map(drop);
    let created = created.and_then(|()| write_deferred(groups));
    let cgroup = Path::new(&group.folder);
    let _as_it_was = fs::remove_dir(cgroup);
    let _in_use = cgroup.parent().map(fs::remove_dir);
    created
}

/// The memory or pids limit that a failed task has reached, if any.
fn exceeded_limit(paths: &[PathBuf], exit: Exit) -> Option<End> {
    let out_of_pids = |cgroup: &PathBuf| {
        let read = |name: &str| procfs::read_small(&cgroup.join(name));
        let refused = read("pids.events")?
            .lines()
            .any(|line| !line.ends_with(" 0"));
        let limit = read("pids.max")?.trim().parse().ok()?;
        refused.then_some(End::OutOfProcesses { limit, exit })
    };
    out_of_memory(paths, Some(exit)).or_else(|| paths.iter().find_map(out_of_pids))
}

/// Whether the task or the host ran out of memory, if the kernel killed processes of the task for that.
fn out_of_memory(paths: &[PathBuf], exit: Option<Exit>) -> Option<End> {
    let cgroup = paths.iter().find(|one| oom::has_hit_task(one, exit))?;
    let peak = memory::peak(cgroup);
    // The page cache can take the peak to the limit. Only cgroups v2 counts the OOM events of the limit itself.
    let events = procfs::read_small(&cgroup.join("memory.events")).unwrap_or_default();
    let reached = memory::limit(cgroup).filter(|limit| {
        memory::field(&events, "oom ") != Some(0)
            && peak.is_none_or(|peak| peak >= limit - limit / 16)
    });
    let limit = reached.unwrap_or(0);
    let used = peak.unwrap_or(limit);
    Some(End::OutOfMemory { limit, used })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cgroup(files: &[(&str, &str)]) -> tempfile::TempDir {
        let cgroup = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::write(cgroup.path().join(name), text).unwrap();
        }
        cgroup
    }

    #[test]
    fn oom_kills_are_detected_under_v1_and_v2() {
        let old = cgroup(&[
            (
                "memory.oom_control",
                "oom_kill_disable 0\nunder_oom 0\noom_kill 2\n",
            ),
            ("memory.limit_in_bytes", "33554432\n"),
            ("memory.max_usage_in_bytes", "33554432\n"),
        ]);
        let new = cgroup(&[
            (
                "memory.events",
                "low 0\nhigh 0\nmax 9\noom 1\noom_kill 1\noom_group_kill 1\n",
            ),
            ("memory.max", "33554432\n"),
            ("memory.peak", "33550000\n"),
        ]);
        let none = cgroup(&[
            ("memory.events", "low 0\nhigh 0\nmax 9\noom 0\noom_kill 0\n"),
            ("memory.max", "33554432\n"),
        ]);
        let host_wide = cgroup(&[
            ("memory.events", "oom_kill 1\n"),
            ("memory.max", "33554432\n"),
            ("memory.peak", "4096\n"),
        ]);
        let unlimited = cgroup(&[("memory.events", "oom_kill 1\n"), ("memory.max", "max\n")]);
        let reported = |cgroup: &tempfile::TempDir| {
            out_of_memory(&["/nowhere".into(), cgroup.path().to_owned()], None)
        };
        let end = |used| {
            let limit = 33_554_432;
            Some(End::OutOfMemory { limit, used })
        };
        assert_eq!(reported(&old), end(33_554_432));
        assert_eq!(reported(&new), end(33_550_000));
        assert_eq!(reported(&none), None);
        let cached = cgroup(&[
            ("memory.events", "max 9\noom 0\noom_kill 1\n"),
            ("memory.max", "8192\n"),
            ("memory.peak", "8192\n"),
        ]);
        for (cgroup, used) in [(host_wide, 4096), (unlimited, 0), (cached, 8192)] {
            assert_eq!(reported(&cgroup), Some(End::OutOfMemory { limit: 0, used }));
        }
    }

    #[test]
    fn a_creation_error_names_the_path() {
        let cgroup = cgroup(&[]);
        let group = |name: &str| Group {
            folder: cgroup.path().join(name).to_str().unwrap().to_owned(),
            around: Vec::new(),
            values: vec![("pids.max".to_owned(), "3".to_owned())],
            later: Vec::new(),
        };
        let why = Cgroups::default().create("t", &[group("a")]).unwrap_err();
        assert!(why.contains("/a/pids.max: "), "{why}");
        let why = Cgroups::default()
            .create("t", &[group("b/c/d")])
            .unwrap_err();
        assert!(why.contains("/b/c: "), "{why}");
    }

    #[test]
    fn the_parent_protects_the_memory_of_all_its_children() {
        let parent = cgroup(&[("memory.low", "")]);
        let path = |name: &str| parent.path().join(name);
        for (child, low) in [("own", ""), ("of-another-agent", "1000\n")] {
            fs::create_dir(path(child)).unwrap();
            fs::write(path(child).join("memory.low"), low).unwrap();
            fs::write(path(child).join(cgroupfs::PROCESSES), "").unwrap();
        }
        let group = Group {
            folder: path("own").to_str().unwrap().to_owned(),
            around: Vec::new(),
            values: vec![("memory.low".to_owned(), "234".to_owned())],
            later: Vec::new(),
        };
        let protected = |groups: &mut Cgroups| {
            let due = groups.next_deadline().unwrap();
            groups.protection.tick(due, &groups.parents);
            fs::read_to_string(path("memory.low")).unwrap()
        };
        let mut groups = Cgroups::default();
        groups.add("t", std::slice::from_ref(&group.folder));
        groups.create("t", &[group]).unwrap();
        assert_eq!(protected(&mut groups), "1234");
        fs::remove_dir_all(path("own")).unwrap();
        groups.end("t", End::Code(1));
        assert_eq!(protected(&mut groups), "1000");
    }

    #[test]
    fn unchanged_parent_settings_are_written_once() {
        let parent = cgroup(&[("cpu.shares", "")]);
        let file = parent.path().join("cpu.shares");
        let mut groups = Cgroups::default();
        let mut configure = |key: &str, shares: &str| {
            let group = Group {
                folder: parent.path().join(key).to_str().unwrap().to_owned(),
                around: vec![("cpu.shares".to_owned(), shares.to_owned())],
                values: Vec::new(),
                later: Vec::new(),
            };
            // A plain directory has no `cgroup.procs`.
            groups.create(key, &[group]).unwrap_err();
            fs::read_to_string(&file).unwrap()
        };
        assert_eq!(configure("a", "7"), "7");
        fs::write(&file, "9").unwrap();
        assert_eq!(configure("b", "7"), "9");
        assert_eq!(configure("c", "8"), "8");
    }

    #[test]
    fn a_task_reuses_empty_cgroups_with_the_same_settings() {
        let parent = cgroup(&[("tasks", ""), ("cpu.shares", "2048")]);
        let path = |name: &str| parent.path().join(name);
        // Only this directory has the kernel's files, so a start succeeds only by using it.
        fs::create_dir(path("a")).unwrap();
        for file in ["a/tasks", "a/cpu.shares"] {
            fs::write(path(file), "").unwrap();
        }
        let start = |groups: &mut Cgroups, key: &str, shares: &str| {
            let group = Group {
                folder: path(key).to_str().unwrap().to_owned(),
                around: Vec::new(),
                values: Vec::new(),
                later: vec![("cpu.shares".to_owned(), shares.to_owned())],
            };
            groups.add(key, std::slice::from_ref(&group.folder));
            groups.create(key, &[group]).is_ok()
        };
        let mut groups = Cgroups::default();
        assert!(start(&mut groups, "a", "10"));
        assert_eq!(groups.end("a", End::Code(0)), End::Code(0));
        assert!(!start(&mut groups, "b", "20"));
        assert!(path("a").exists());
        assert!(start(&mut groups, "c", "10"));
        assert!(!path("a").exists());
        assert_eq!(fs::read_to_string(path("c/cpu.shares")).unwrap(), "1024");
        // A process remains in the cgroup.
        fs::write(path("c/tasks"), "7\n").unwrap();
        groups.end("c", End::Code(0));
        assert!(!start(&mut groups, "d", "10"));
    }

    #[test]
    fn reusing_the_key_of_the_only_pending_removal_stops_its_timer() {
        // A plain directory with a file cannot be removed, like a cgroup with a process.
        let busy = cgroup(&[(cgroupfs::PROCESSES, "")]);
        let paths = [busy.path().display().to_string()];
        let mut groups = Cgroups::default();
        groups.add("t", &paths);
        groups.end("t", End::Code(1));
        assert!(groups.has_pending_removals());
        groups.add("t", &paths);
        groups.protection = Protection::default();
        groups.tick();
        assert_eq!(groups.next_deadline(), None);
    }
}
