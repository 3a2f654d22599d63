//! Creates a task's cgroups before its process starts, and removes them after it exits. The agent chooses their paths
//! and limits.
//!
//! Creating and removing cgroups costs about as much as running a short program. Cgroups v1 can be renamed, so there a
//! task reuses those of an ended task with the same settings.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, ErrorKind, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::{PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::around::{Around, PROCESSES};
use crate::limits;
use crate::memory;
use crate::oom;
use crate::process;
use crate::protection::{Protection, protect_children};
use crate::protocol::{End, Exit, Group};
use crate::ranking::Ranking;

/// An error, and the path that caused it.
type Fault = (PathBuf, io::Error);

/// All task cgroups that may exist, including those of forgotten tasks.
///
/// # Invariants
/// - A task is in at most one of `ended`, `leaving` and `spare`, and only after it has ended.
/// - `spare_until` is set if `spare` is not empty.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    all: BTreeMap<String, Own>,
    /// Tasks that exited with 0. Their cgroups are recycled later, so that the exit is reported first.
    ended: Vec<String>,
    /// Ended tasks whose cgroups could not be removed yet.
    leaving: BTreeSet<String>,
    /// The time of the next removal attempt, and the backoff that precedes it.
    again: Option<(Instant, Duration)>,
    /// Ended tasks whose cgroups can be reused, newest last.
    spare: Vec<String>,
    /// When the spare cgroups are removed, unless another is added first.
    spare_until: Option<Instant>,
    /// The parent cgroups. The keeper removes the empty ones when it exits.
    parents: BTreeSet<PathBuf>,
    /// The parents that this keeper has configured.
    around: BTreeMap<PathBuf, Around>,
    protection: Protection,
    ranking: Ranking,
}

/// The cgroups of one task, one in each hierarchy.
#[derive(Debug)]
struct Own {
    folders: Vec<PathBuf>,
    /// Equal for tasks with the same settings. `None` prevents reuse.
    kind: Option<u64>,
}

impl Groups {
    /// Registers the cgroups of a task, which need not exist yet.
    pub fn add(&mut self, key: &str, folders: &[String]) {
        let folders: Vec<PathBuf> = folders.iter().map(PathBuf::from).collect();
        let parents = folders.iter().filter_map(|folder| folder.parent());
        self.parents.extend(parents.map(Path::to_owned));
        // A reused key takes over the cgroups of its previous task.
        self.spare.retain(|spare| spare != key);
        self.ended.retain(|ended| ended != key);
        self.leaving.remove(key);
        let own = Own {
            folders,
            kind: None,
        };
        self.all.insert(key.to_owned(), own);
    }

    /// Creates a task's cgroups with their limits. Returns the files through which a single-threaded process joins
    /// them.
    ///
    /// # Errors
    /// A message for the user. Some of the cgroups may exist.
    pub fn make(&mut self, key: &str, groups: &[Group]) -> Result<Vec<OwnedFd>, String> {
        self.take_back();
        if !groups.is_empty() {
            self.protection.changed();
        }
        let kind = kind(groups);
        let are_there = kind.is_some_and(|kind| self.hand_on(kind, groups));
        let made = groups.iter().map(|group| {
            let door = are_there.then(|| self.door(group)).flatten();
            self.make_one(group, door).map_err(|(file, error)| {
                format!("cannot set up cgroup {}: {error}", file.display())
            })
        });
        let made = made.collect::<Result<Vec<OwnedFd>, String>>()?;
        if let Some(own) = self.all.get_mut(key) {
            own.kind = kind;
        }
        Ok(made)
    }

    /// Renames spare cgroups with the same settings to the paths in `groups`. Returns whether that succeeded.
    fn hand_on(&mut self, kind: u64, groups: &[Group]) -> bool {
        let all = &self.all;
        let is_alike = |key: &String| all.get(key).is_some_and(|own| own.kind == Some(kind));
        let Some(at) = self.spare.iter().rposition(is_alike) else {
            return false;
        };
        let key = self.spare.remove(at);
        let Some(own) = self.all.get(&key) else {
            return false;
        };
        let mut names = own.folders.iter().zip(groups);
        let are_renamed = names.all(|(old, new)| fs::rename(old, &new.folder).is_ok());
        if are_renamed {
            self.all.remove(&key);
        } else {
            // This uses the old paths, so the cgroups that were renamed stay.
            self.dissolve(&key);
        }
        are_renamed
    }

    /// The file through which a process joins a cgroup that this keeper created.
    fn door(&self, group: &Group) -> Option<&'static str> {
        Some(self.around.get(Path::new(&group.folder).parent()?)?.door)
    }

    /// If `door` is given, the cgroup exists already.
    fn make_one(&mut self, group: &Group, door: Option<&str>) -> Result<OwnedFd, Fault> {
        let folder = Path::new(&group.folder);
        let door = match door {
            Some(door) => door,
            None => self.make_folder(folder, &group.around)?,
        };
        write_all(folder, &group.values)?;
        memory::record_reservation(folder, &group.values);
        let door = folder.join(door);
        let opened = OpenOptions::new().write(true).open(&door);
        opened.map(OwnedFd::from).map_err(|error| (door, error))
    }

    /// Creates a cgroup and, if needed, its parent. Returns the file through which a process joins.
    fn make_folder(
        &mut self,
        folder: &Path,
        values: &[(String, String)],
    ) -> Result<&'static str, Fault> {
        let around = folder.parent().unwrap_or(folder);
        let mut tries = 0;
        loop {
            let made = self.prepare(around, values).and_then(|door| {
                create_readable(folder)
                    .map(|()| door)
                    .or_else(|error| match error.kind() {
                        ErrorKind::AlreadyExists => Ok(door),
                        _ => Err((folder.to_owned(), error)),
                    })
            });
            match made {
                // Another keeper removes the empty parent when it exits.
                Err((_, error))
                    if error.kind() == ErrorKind::NotFound && tries < limits::GROUP_TRIES =>
                {
                    tries += 1;
                    match create_readable(around) {
                        Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                            return Err((around.to_owned(), error));
                        }
                        Ok(()) | Err(_) => {}
                    }
                }
                made => return made,
            }
        }
    }

    /// Writes the settings of a parent cgroup, unless it has them. Returns the file through which a process joins a
    /// child.
    fn prepare(
        &mut self,
        folder: &Path,
        values: &[(String, String)],
    ) -> Result<&'static str, Fault> {
        let found = fs::metadata(folder).map_err(|error| (folder.to_owned(), error))?;
        let number = found.ino();
        if let Some(around) = self.around.get(folder)
            && around.knows(number, values)
        {
            return Ok(around.door);
        }
        write_all(folder, values)?;
        let around = Around::new(folder, number, values);
        let door = around.door;
        self.around.insert(folder.to_owned(), around);
        Ok(door)
    }

    /// Ranks a running task for the OOM killer until it ends.
    pub fn rank(&mut self, key: &str) {
        if let Some(own) = self.all.get(key) {
            self.ranking.schedule(key, &own.folders, Instant::now());
        }
    }

    /// Signals all processes of a task. Returns false if it has no cgroups, or they are empty.
    pub fn signal(&self, key: &str, signal: Signal) -> bool {
        // Every hierarchy lists all processes, so the first is enough.
        let Some(Own { folders, .. }) = self.all.get(key) else {
            return false;
        };
        if signal == Signal::KILL {
            forbid_forks(folders);
        }
        folders
            .first()
            .is_some_and(|folder| send(folder, signal) > 0)
    }

    /// Releases the cgroups of a task whose first process has exited, which kills the other processes. Returns `end`,
    /// or the memory or pids limit that explains it.
    pub fn end(&mut self, key: &str, end: End) -> End {
        let evicted = self.ranking.remove(key).filter(|_| end != End::Code(0));
        let end = evicted.map_or(end, |used| End::OutOfMemory { limit: 0, used });
        let Some(own) = self.all.get(key) else {
            return end;
        };
        let end = match end {
            End::Code(0) => {
                self.ended.push(key.to_owned());
                return end;
            }
            End::OutOfMemory { .. } | End::OutOfProcesses { .. } => end,
            End::Code(code) => cause(&own.folders, Exit::Code(code)).unwrap_or(end),
            End::Signal(signal) => cause(&own.folders, Exit::Signal(signal)).unwrap_or(end),
            End::Unknown => shortage(&own.folders, None).unwrap_or(end),
        };
        self.dissolve(key);
        end
    }

    /// Keeps the cgroups of successful tasks as spares, or removes them.
    fn take_back(&mut self) {
        for key in std::mem::take(&mut self.ended) {
            let has_room = self.spare.len() < limits::SPARE_GROUPS;
            let own = self.all.get(&key).filter(|own| own.kind.is_some());
            if has_room && own.is_some_and(|own| self.renew(&own.folders)) {
                self.spare.push(key);
                self.spare_until = Some(Instant::now() + limits::SPARE_FOR);
            } else {
                self.dissolve(&key);
            }
        }
    }

    /// Resets the cgroups of an ended task. Returns false if one cannot be reused.
    fn renew(&self, folders: &[PathBuf]) -> bool {
        folders.iter().all(|folder| {
            let around = folder.parent().and_then(|around| self.around.get(around));
            around.is_some_and(|around| around.renew(folder))
        })
    }

    /// Removes the cgroups of a task, or schedules a retry if they still have processes.
    fn dissolve(&mut self, key: &str) {
        self.protection.changed();
        let own = self.all.get(key);
        if own.is_none_or(|own| remove_all(&own.folders)) {
            self.all.remove(key);
        } else {
            // The other pending removals wait, because many tasks can end together. The backoff restarts, so that a
            // stuck cgroup does not delay this one.
            self.leaving.insert(key.to_owned());
            let pause = limits::GROUP_LOOK_MIN;
            self.again = Some((Instant::now() + pause, pause));
        }
    }

    fn dissolve_spare(&mut self) {
        self.spare_until = None;
        for key in std::mem::take(&mut self.spare) {
            self.dissolve(&key);
        }
    }

    /// Runs the work that is due: recycling, memory protection, OOM ranking and removals.
    pub fn tidy(&mut self) {
        self.take_back();
        let now = Instant::now();
        self.protection.tidy(now, &self.parents);
        if let Some(key) = self.ranking.tidy(now) {
            self.signal(&key, Signal::KILL);
            crate::complain(format_args!(
                "the host ran out of memory: killed task {key}"
            ));
        }
        if self.spare_until.is_some_and(|until| until <= now) {
            self.dissolve_spare();
        }
        if self.leaving.is_empty() || self.again.is_some_and(|(at, _)| now < at) {
            return;
        }
        let all = &mut self.all;
        self.leaving.retain(|key| {
            let gone = all.get(key).is_none_or(|own| remove_all(&own.folders));
            if gone {
                all.remove(key);
                self.protection.changed();
            }
            !gone
        });
        let pause = match self.again {
            Some((_, pause)) => (2 * pause).min(limits::GROUP_LOOK_MAX),
            None => limits::GROUP_LOOK_MIN,
        };
        self.again = (!self.leaving.is_empty()).then(|| (Instant::now() + pause, pause));
    }

    /// When [`Groups::tidy`] has something to do.
    pub fn next(&self) -> Option<Instant> {
        let again = self.again.map(|(at, _)| at);
        let ended = (!self.ended.is_empty()).then(Instant::now);
        let times = [again, ended, self.spare_until, self.protection.next()];
        times.into_iter().flatten().chain(self.ranking.next()).min()
    }

    /// Whether the cgroups of an ended task may still have processes.
    pub fn is_leaving(&self) -> bool {
        !self.leaving.is_empty() || !self.ended.is_empty()
    }

    /// The cgroup paths of one task.
    pub fn of(&self, key: &str) -> &[PathBuf] {
        self.all.get(key).map_or(&[], |own| &own.folders)
    }

    /// The cgroup paths of all tasks, by key.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Vec<PathBuf>)> {
        self.all.iter().map(|(key, own)| (key, &own.folders))
    }

    /// Removes the spare cgroups, and the parents that no other keeper uses.
    pub fn leave(&mut self) {
        self.take_back();
        self.dissolve_spare();
        for parent in &self.parents {
            protect_children(parent);
            let _in_use = fs::remove_dir(parent);
        }
    }
}

/// Hashes the settings of a task's cgroups. Returns `None` under a CPU quota, whose throttling counters cannot be
/// reset.
fn kind(groups: &[Group]) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    for group in groups {
        let around = Path::new(&group.folder).parent();
        (around, &group.around, &group.values, &group.later).hash(&mut hasher);
    }
    let mut later = groups.iter().flat_map(|group| &group.later);
    let has_quota = later.any(|(file, value)| file == "cpu.cfs_quota_us" && value != "-1");
    (!groups.is_empty() && !has_quota).then(|| hasher.finish())
}

/// Writes the settings that must wait until the process has started: [`Group::later`].
///
/// # Errors
/// A message for the user.
pub(crate) fn settle(groups: &[Group]) -> Result<(), String> {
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
pub fn try_out(group: &Group) -> Result<(), String> {
    let groups = std::slice::from_ref(group);
    let made = Groups::default().make("", groups).map(drop);
    let made = made.and_then(|()| settle(groups));
    let folder = Path::new(&group.folder);
    let _as_it_was = fs::remove_dir(folder);
    let _in_use = folder.parent().map(fs::remove_dir);
    made
}

/// Creates a cgroup in which any user of a task can read its limits, despite the keeper's umask.
fn create_readable(cgroup: &Path) -> io::Result<()> {
    fs::create_dir(cgroup)?;
    fs::set_permissions(cgroup, fs::Permissions::from_mode(0o755))
}

fn write_all(folder: &Path, values: &[(String, String)]) -> Result<(), Fault> {
    for (file, value) in values {
        let file = folder.join(file);
        write(&file, value).map_err(|error| (file, error))?;
    }
    Ok(())
}

pub(crate) fn write(file: &Path, value: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).open(file)?;
    file.write_all(value.as_bytes())
}

/// Prevents forks while the processes are killed one by one.
fn forbid_forks(folders: &[PathBuf]) {
    for folder in folders {
        // At most one hierarchy has the pids controller.
        let _other_controller = write(&folder.join("pids.max"), "0");
    }
}

fn processes(folder: &Path) -> BTreeSet<u32> {
    let text = fs::read_to_string(folder.join(PROCESSES)).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

/// The processes of a cgroup and of all cgroups below it.
pub(crate) fn members(folder: &Path) -> BTreeSet<u32> {
    let (mut found, mut open) = (BTreeSet::new(), vec![folder.to_owned()]);
    while let Some(folder) = open.pop() {
        found.append(&mut processes(&folder));
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let below = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        open.extend(below.map(|entry| entry.path()));
    }
    found
}

/// Signals all processes of one cgroup. Returns 0 if it reached none.
fn send(folder: &Path, signal: Signal) -> usize {
    if signal == Signal::KILL && write(&folder.join("cgroup.kill"), "1").is_ok() {
        return 1;
    }
    let listed: Vec<u32> = processes(folder).into_iter().collect();
    let mut reached = 0;
    for some in listed.chunks(limits::SIGNALLED_AT_ONCE) {
        let watched = some.iter().filter_map(|&number| {
            let watch = pidfd_open(process::pid(number)?, PidfdFlags::empty()).ok()?;
            Some((number, watch))
        });
        let watched: Vec<(u32, OwnedFd)> = watched.collect();
        // A pid that was reused before `pidfd_open` is missing from this second list.
        let still = processes(folder);
        for (_, watch) in watched.iter().filter(|(number, _)| still.contains(number)) {
            reached += usize::from(pidfd_send_signal(watch, signal).is_ok());
        }
    }
    reached
}

/// Removes the cgroups of a task. Returns false if one remains.
fn remove_all(folders: &[PathBuf]) -> bool {
    // `all` would stop at the first failure.
    folders.iter().filter(|folder| !remove(folder)).count() == 0
}

/// Removes a cgroup and its descendants, and kills their processes. Returns false if it remains.
fn remove(folder: &Path) -> bool {
    match fs::remove_dir(folder) {
        Ok(()) => return true,
        Err(error) if error.kind() == ErrorKind::NotFound => return true,
        Err(_) => {}
    }
    forbid_forks(&[folder.to_owned()]);
    send(folder, Signal::KILL);
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove(&entry.path());
        }
    }
    fs::remove_dir(folder).is_ok()
}

/// The memory or pids limit that a failed task has reached, if any.
fn cause(folders: &[PathBuf], exit: Exit) -> Option<End> {
    let crowded = |folder: &PathBuf| {
        let read = |name: &str| process::short(&folder.join(name));
        let refused = read("pids.events")?
            .lines()
            .any(|line| !line.ends_with(" 0"));
        let limit = read("pids.max")?.trim().parse().ok()?;
        refused.then_some(End::OutOfProcesses { limit, exit })
    };
    shortage(folders, Some(exit)).or_else(|| folders.iter().find_map(crowded))
}

/// Whether the task or the host ran out of memory, if the kernel killed processes of the task for that.
fn shortage(folders: &[PathBuf], exit: Option<Exit>) -> Option<End> {
    let folder = folders.iter().find(|one| oom::has_hit_task(one, exit))?;
    let peak = memory::peak(folder);
    // The page cache can take the peak to the limit. Only cgroups v2 counts the OOM events of the limit itself.
    let events = process::short(&folder.join("memory.events")).unwrap_or_default();
    let reached = memory::limit(folder).filter(|limit| {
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

    fn folder(files: &[(&str, &str)]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::write(folder.path().join(name), text).unwrap();
        }
        folder
    }

    #[test]
    fn both_versions_tell_of_a_shortage() {
        let old = folder(&[
            (
                "memory.oom_control",
                "oom_kill_disable 0\nunder_oom 0\noom_kill 2\n",
            ),
            ("memory.limit_in_bytes", "33554432\n"),
            ("memory.max_usage_in_bytes", "33554432\n"),
        ]);
        let new = folder(&[
            (
                "memory.events",
                "low 0\nhigh 0\nmax 9\noom 1\noom_kill 1\noom_group_kill 1\n",
            ),
            ("memory.max", "33554432\n"),
            ("memory.peak", "33550000\n"),
        ]);
        let none = folder(&[
            ("memory.events", "low 0\nhigh 0\nmax 9\noom 0\noom_kill 0\n"),
            ("memory.max", "33554432\n"),
        ]);
        let of_the_machine = folder(&[
            ("memory.events", "oom_kill 1\n"),
            ("memory.max", "33554432\n"),
            ("memory.peak", "4096\n"),
        ]);
        let unlimited = folder(&[("memory.events", "oom_kill 1\n"), ("memory.max", "max\n")]);
        let told = |folder: &tempfile::TempDir| {
            shortage(&["/nowhere".into(), folder.path().to_owned()], None)
        };
        let end = |used| {
            let limit = 33_554_432;
            Some(End::OutOfMemory { limit, used })
        };
        assert_eq!(told(&old), end(33_554_432));
        assert_eq!(told(&new), end(33_550_000));
        assert_eq!(told(&none), None);
        let cached = folder(&[
            ("memory.events", "max 9\noom 0\noom_kill 1\n"),
            ("memory.max", "8192\n"),
            ("memory.peak", "8192\n"),
        ]);
        for (folder, used) in [(of_the_machine, 4096), (unlimited, 0), (cached, 8192)] {
            assert_eq!(told(&folder), Some(End::OutOfMemory { limit: 0, used }));
        }
    }

    #[test]
    fn a_group_that_cannot_be_made_is_named() {
        let folder = folder(&[]);
        let group = |name: &str| Group {
            folder: folder.path().join(name).to_str().unwrap().to_owned(),
            around: Vec::new(),
            values: vec![("pids.max".to_owned(), "3".to_owned())],
            later: Vec::new(),
        };
        let why = Groups::default().make("t", &[group("a")]).unwrap_err();
        assert!(why.contains("/a/pids.max: "), "{why}");
        let why = Groups::default().make("t", &[group("b/c/d")]).unwrap_err();
        assert!(why.contains("/b/c: "), "{why}");
    }

    #[test]
    fn the_parent_protects_the_memory_of_all_its_children() {
        let parent = folder(&[("memory.low", "")]);
        let path = |name: &str| parent.path().join(name);
        for (child, low) in [("own", ""), ("of-another-agent", "1000\n")] {
            fs::create_dir(path(child)).unwrap();
            fs::write(path(child).join("memory.low"), low).unwrap();
            fs::write(path(child).join(PROCESSES), "").unwrap();
        }
        let group = Group {
            folder: path("own").to_str().unwrap().to_owned(),
            around: Vec::new(),
            values: vec![("memory.low".to_owned(), "234".to_owned())],
            later: Vec::new(),
        };
        let protected = |groups: &mut Groups| {
            let due = groups.next().unwrap();
            groups.protection.tidy(due, &groups.parents);
            fs::read_to_string(path("memory.low")).unwrap()
        };
        let mut groups = Groups::default();
        groups.add("t", std::slice::from_ref(&group.folder));
        groups.make("t", &[group]).unwrap();
        assert_eq!(protected(&mut groups), "1234");
        fs::remove_dir_all(path("own")).unwrap();
        groups.end("t", End::Code(1));
        assert_eq!(protected(&mut groups), "1000");
    }

    #[test]
    fn what_is_around_groups_is_told_once() {
        let around = folder(&[("cpu.shares", "")]);
        let told = around.path().join("cpu.shares");
        let mut groups = Groups::default();
        let mut tell = |key: &str, shares: &str| {
            let group = Group {
                folder: around.path().join(key).to_str().unwrap().to_owned(),
                around: vec![("cpu.shares".to_owned(), shares.to_owned())],
                values: Vec::new(),
                later: Vec::new(),
            };
            // A plain directory has no `cgroup.procs`.
            groups.make(key, &[group]).unwrap_err();
            fs::read_to_string(&told).unwrap()
        };
        assert_eq!(tell("a", "7"), "7");
        fs::write(&told, "9").unwrap();
        assert_eq!(tell("b", "7"), "9");
        assert_eq!(tell("c", "8"), "8");
    }

    #[test]
    fn a_task_has_the_groups_of_one_that_was_held_alike() {
        let around = folder(&[("tasks", ""), ("cpu.shares", "2048")]);
        let path = |name: &str| around.path().join(name);
        // Only this directory has the kernel's files, so a start succeeds only by using it.
        fs::create_dir(path("a")).unwrap();
        for file in ["a/tasks", "a/cpu.shares"] {
            fs::write(path(file), "").unwrap();
        }
        let start = |groups: &mut Groups, key: &str, shares: &str| {
            let group = Group {
                folder: path(key).to_str().unwrap().to_owned(),
                around: Vec::new(),
                values: Vec::new(),
                later: vec![("cpu.shares".to_owned(), shares.to_owned())],
            };
            groups.add(key, std::slice::from_ref(&group.folder));
            groups.make(key, &[group]).is_ok()
        };
        let mut groups = Groups::default();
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
}
