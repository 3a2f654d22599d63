//! The sandbox directories, in Mesos' layout: `slaves/AGENT/frameworks/FRAMEWORK/executors/TASK/runs/CONTAINER`,
//! with a link `runs/latest`.
//!
//! The container id is derived from the launch, so a task's files can be found after the agent has forgotten the
//! task.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown, symlink,
};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use rustix::fs::{Access, CWD, FileType, Mode, OFlags, RenameFlags, mknodat, renameat_with};
use rustix::io::Errno;
use shoal_agent::Spawn;
use shoal_api::session::{FileError, FilePiece, FileRead};
use shoal_api::{AgentId, ContainerId, TaskKey};
use shoal_file_tree::remove_tree;

use super::files::{first_data, read_at};
use super::{permissions, private};
use crate::lock::lock;
use crate::runtime::running::Running;
use crate::settings::isolation::SandboxAccess;

/// A pre-created executor directory, beside `slaves`.
const SPARE: &str = "spare";
/// The sandbox within [`SPARE`].
const NEXT: &str = "runs/next";

/// All sandboxes of an agent.
#[derive(Clone, Debug)]
pub struct Sandboxes {
    pub(crate) root: PathBuf,
    /// Serializes the creation of nested directories with the removal of empty ones.
    pub(crate) folders: Arc<Mutex<()>>,
    /// Whether [`SPARE`] exists.
    has_spare: Arc<AtomicBool>,
    pub(crate) access: SandboxAccess,
}

impl Sandboxes {
    pub fn new(root: &Path) -> Sandboxes {
        Sandboxes {
            root: root.to_owned(),
            folders: Arc::default(),
            has_spare: Arc::default(),
            access: SandboxAccess::default(),
        }
    }

    /// Sets which users can read them.
    #[must_use]
    pub fn with_access(self, access: SandboxAccess) -> Sandboxes {
        Sandboxes { access, ..self }
    }

    fn executor(&self, agent: &str, task: &TaskKey) -> PathBuf {
        self.root
            .join("slaves")
            .join(agent)
            .join("frameworks")
            .join(component(task.framework.as_str()))
            .join("executors")
            .join(component(task.task.executor().as_str()))
    }

    /// The path of a sandbox, which need not exist.
    pub fn path(&self, agent: AgentId, task: &TaskKey, container: ContainerId) -> PathBuf {
        let executor = self.executor(&agent.to_string(), task);
        executor.join("runs").join(container.to_string())
    }

    /// The path of the sandbox in which a task is about to start.
    pub fn of_spawn(&self, spawn: &Spawn) -> PathBuf {
        self.path(spawn.assignment.agent, &spawn.task, spawn.container)
    }

    pub fn of_running(&self, one: &Running) -> PathBuf {
        self.path(one.task.agent, &one.task.key, one.container)
    }

    /// Creates a sandbox unless it exists, and points `runs/latest` to it.
    ///
    /// # Errors
    /// An I/O error.
    pub fn make(
        &self,
        agent: AgentId,
        task: &TaskKey,
        container: ContainerId,
    ) -> io::Result<PathBuf> {
        let executor = self.executor(&agent.to_string(), task);
        let sandbox = self.path(agent, task, container);
        let _held = lock(&self.folders);
        create_directories(&executor, &sandbox)?;
        point(&executor.join("runs/latest"), &container.to_string())?;
        Ok(sandbox)
    }

    /// Like [`Self::make`], but may use the spare sandbox. Call it only if nothing is left to fetch: the spare has a
    /// `stdout`, which later starts take as proof that the downloads are complete.
    ///
    /// # Errors
    /// A directory or the link cannot be created.
    pub fn make_from_spare(
        &self,
        agent: AgentId,
        task: &TaskKey,
        container: ContainerId,
    ) -> io::Result<PathBuf> {
        if self.has_spare.load(Ordering::Relaxed) {
            let executor = self.executor(&agent.to_string(), task);
            let _held = lock(&self.folders);
            self.has_spare.store(false, Ordering::Relaxed);
            let _optional = self.take_spare(&executor, &self.path(agent, task, container));
        }
        self.make(agent, task, container)
    }

    /// Pre-creates a sandbox, which the next launch only has to rename.
    pub fn make_spare(&self) {
        let _held = lock(&self.folders);
        if !self.has_spare.load(Ordering::Relaxed) {
            let spare = self.root.join(SPARE);
            // If this fails, the next launch creates its own sandbox and reports any error.
            let sandbox = spare.join(NEXT);
            let made = create_directories(&spare, &sandbox).map(|()| make_output(&sandbox));
            self.has_spare.store(made.is_ok(), Ordering::Relaxed);
        }
    }

    /// Fails for an executor that has a directory, and for the first one of its framework.
    fn take_spare(&self, executor: &Path, sandbox: &Path) -> io::Result<()> {
        let spare = self.root.join(SPARE);
        // Sandboxes are swept by their age.
        File::open(spare.join(NEXT))?.set_modified(SystemTime::now())?;
        renameat_with(CWD, &spare, CWD, executor, RenameFlags::NOREPLACE)?;
        fs::rename(executor.join(NEXT), sandbox)
    }

    /// Reads a chunk of `stdout` or `stderr`.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn read(
        &self,
        agent: Option<AgentId>,
        read: &FileRead,
        complete: bool,
    ) -> Result<FilePiece, FileError> {
        let sandbox = self
            .find(agent, &read.task)
            .ok_or_else(|| FileError::NoSuchTask(read.task.clone()))?;
        let path = sandbox.join(component(&read.file));
        let unreadable = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => FileError::NoSuchFile(Arc::clone(&read.file)),
            _ => FileError::Unreadable(Arc::from(error.to_string())),
        };
        // The task owns the directory, and may have replaced the file with a link or a FIFO.
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let flags = i32::try_from(flags.bits()).expect("flags fit");
        let file = OpenOptions::new()
            .read(true)
            .custom_flags(flags)
            .open(&path);
        let file = match file {
            // Otherwise a client would follow the log of a task that never ran indefinitely.
            Err(error) if complete && error.kind() == io::ErrorKind::NotFound => {
                return Ok(FilePiece {
                    bytes: Bytes::new(),
                    offset: 0,
                    size: 0,
                    complete,
                });
            }
            file => file.map_err(unreadable)?,
        };
        let metadata = file.metadata().map_err(unreadable)?;
        let owner = fs::metadata(&sandbox).map_err(unreadable)?.uid();
        if !metadata.is_file() || permissions::is_foreign_link(&metadata, owner) {
            return Err(FileError::Unreadable(Arc::from("not a regular file")));
        }
        // Skip the part that the size limit has removed.
        let offset = first_data(&file, read.offset);
        let left = metadata.len().saturating_sub(offset);
        let length =
            usize::try_from(left.min(u64::from(read.length))).expect("a chunk fits in memory");
        let mut bytes = vec![0; length];
        let length = read_at(&file, &mut bytes, offset).map_err(unreadable)?;
        bytes.truncate(length);
        Ok(FilePiece {
            bytes: Bytes::from(bytes),
            offset,
            size: metadata.len(),
            complete,
        })
    }

    /// Finds a task's sandbox, also under an earlier id of this agent.
    fn find(&self, agent: Option<AgentId>, task: &TaskKey) -> Option<PathBuf> {
        let of = |agent: AgentId| {
            let sandbox = self.path(agent, task, ContainerId::of(agent, task.launch));
            sandbox.is_dir().then_some(sandbox)
        };
        if let Some(found) = agent.and_then(of) {
            return Some(found);
        }
        fs::read_dir(self.root.join("slaves"))
            .ok()?
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<AgentId>().ok())
            .find_map(of)
    }

    /// Removes the sandboxes that are not `known` and have been unchanged for `age`, and returns their count. The
    /// next sweep retries failures.
    pub fn sweep(&self, known: &BTreeSet<ContainerId>, age: Duration) -> usize {
        let known: BTreeSet<String> = known.iter().map(ContainerId::to_string).collect();
        let old = SystemTime::now().checked_sub(age);
        let mut removed = 0;
        for agent in subdirectories(&self.root.join("slaves")) {
            for framework in subdirectories(&agent.join("frameworks")) {
                for executor in subdirectories(&framework.join("executors")) {
                    let runs = subdirectories(&executor.join("runs"));
                    let gone = sweep_runs(&runs, &known, old, self.access);
                    if gone == 0 && !runs.is_empty() {
                        continue;
                    }
                    removed += gone;
                    remove_dangling_links(&executor);
                    // Only empty directories are removed, and the lock excludes a concurrent launch.
                    let _held = lock(&self.folders);
                    for empty in ["runs", ""] {
                        let _kept = fs::remove_dir(executor.join(empty));
                    }
                }
                let _held = lock(&self.folders);
                let _kept = fs::remove_dir(framework.join("executors"));
                let _kept = fs::remove_dir(&framework);
            }
        }
        removed
    }
}

fn create_directories(executor: &Path, sandbox: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(0o755);
    // Parents first: they are usually missing, so starting with the sandbox would waste system calls.
    builder.create(executor)?;
    builder.create(executor.join("runs"))?;
    builder.mode(0o700).create(sandbox)
}

/// Creates `stdout` and `stderr` unless they exist. That saves time in the keeper, which starts processes serially.
pub(crate) fn make_output(sandbox: &Path) {
    for name in ["stdout", "stderr"] {
        let (kind, mode) = (FileType::RegularFile, Mode::from_raw_mode(0o644));
        // The keeper retries, and reports the error.
        let _later = mknodat(CWD, sandbox.join(name), kind, mode, 0);
    }
}

/// Returns a sandbox to the agent before a restart. The previous process owned it, and may have replaced the files
/// that the agent and the keeper write.
///
/// # Errors
/// An I/O error.
pub(crate) fn reclaim(sandbox: &Path) -> io::Result<()> {
    match chown(sandbox, Some(rustix::process::geteuid().as_raw()), None) {
        // A power cut may have lost the sandbox.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        owned => owned?,
    }
    fs::set_permissions(sandbox, fs::Permissions::from_mode(0o700))?;
    for name in [private::DIRECTORY, "stdout", "stderr"] {
        let path = sandbox.join(name);
        match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
            Ok(found) if found.is_dir() => remove_tree(&path)?,
            Ok(found) if found.is_file() && found.nlink() == 1 && name != private::DIRECTORY => {}
            Ok(_) => fs::remove_file(&path)?,
        }
    }
    Ok(())
}

/// Whether permissions prevent the creation of sandboxes. It calls access(2) first, because a trial write would wake
/// an idle disk. A denial ignores capabilities, so a trial confirms it.
pub(crate) fn is_closed(root: &Path) -> bool {
    let closed = |directory: &Path| {
        let asked = rustix::fs::access(directory, Access::WRITE_OK | Access::EXEC_OK);
        if !matches!(asked, Err(Errno::ACCESS | Errno::PERM | Errno::ROFS)) {
            return false;
        }
        let tried = directory.join(".room");
        let (made, removed) = (fs::create_dir(&tried), fs::remove_dir(&tried));
        made.is_err() && removed.is_err()
    };
    closed(root) || closed(&root.join("slaves"))
}

fn sweep_runs(
    runs: &[PathBuf],
    known: &BTreeSet<String>,
    old: Option<SystemTime>,
    access: SandboxAccess,
) -> usize {
    let mut removed = 0;
    for run in runs {
        let name = run.file_stem().and_then(|name| name.to_str());
        let kept = name.is_none_or(|name| known.contains(name));
        let changed = fs::metadata(run).and_then(|metadata| metadata.modified());
        let is_old = matches!((changed, old), (Ok(changed), Some(old)) if changed < old);
        if !kept && is_old && fs::remove_dir_all(run).is_ok() {
            removed += 1;
        } else if !kept && access == SandboxAccess::Owner {
            // Release 0.1.0 left the sandboxes of finished tasks open. The next sweep retries a failure.
            let _retried = permissions::close(run);
        }
    }
    removed
}

fn remove_dangling_links(executor: &Path) {
    for directory in ["runs", ""] {
        let entries = fs::read_dir(executor.join(directory));
        for entry in entries.into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_symlink() && !path.exists() {
                let _kept = fs::remove_file(path);
            }
        }
    }
}

/// The subdirectories, excluding links.
fn subdirectories(path: &Path) -> Vec<PathBuf> {
    fs::read_dir(path)
        .into_iter()
        .flatten()
        .filter_map(|entry| {
            let entry = entry.ok()?;
            entry.file_type().ok()?.is_dir().then(|| entry.path())
        })
        .collect()
}

/// Creates or atomically replaces a symbolic link. Creation is the common case.
fn point(link: &Path, target: &str) -> io::Result<()> {
    match symlink(target, link) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        done => return done,
    }
    if fs::read_link(link).is_ok_and(|old| old.as_os_str() == target) {
        return Ok(());
    }
    let mut name = link.file_name().expect("a link has a name").to_owned();
    name.push(format!(".{}", target.rsplit('/').next().unwrap_or(target)));
    let next = link.with_file_name(name);
    match fs::remove_file(&next) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    symlink(target, &next)?;
    fs::rename(&next, link)
}

/// Asserts that an id is a single path component. Id validation excludes slashes, control characters, `.`, `..` and
/// overlong names.
pub(super) fn component(id: &str) -> &str {
    let safe = !id.is_empty() && id != "." && id != ".." && !id.contains(['/', '\0']);
    assert!(safe, "an id is not a valid directory name: {id:?}");
    id
}

#[cfg(test)]
mod tests {
    use shoal_api::{FrameworkId, LaunchIndex, Origin, TaskId};

    use super::*;

    const AGENT: AgentId = AgentId {
        origin: Origin(7),
        number: 0,
    };

    fn key(task: &str, launch: u64) -> TaskKey {
        TaskKey {
            framework: FrameworkId::new("f 1").unwrap(),
            task: TaskId::new(task).unwrap(),
            launch: LaunchIndex(launch),
        }
    }

    fn container(launch: u64) -> ContainerId {
        ContainerId::of(AGENT, LaunchIndex(launch))
    }

    fn read(key: &TaskKey, offset: u64, length: u32) -> FileRead {
        FileRead {
            request: 1,
            task: key.clone(),
            file: Arc::from("stdout"),
            offset,
            length,
        }
    }

    #[test]
    fn an_unwritable_directory_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!is_closed(dir.path()), "there is no sandbox so far");
        let slaves = dir.path().join("slaves");
        fs::create_dir(&slaves).unwrap();
        fs::set_permissions(&slaves, fs::Permissions::from_mode(0o555)).unwrap();
        // Root ignores the mode.
        let root = rustix::process::geteuid().is_root();
        assert_eq!(is_closed(dir.path()), !root);
        assert_eq!(fs::read_dir(&slaves).unwrap().count(), 0);
    }

    #[test]
    fn nothing_that_a_task_left_leads_out_of_its_sandbox() {
        let dir = tempfile::tempdir().unwrap();
        let (sandbox, other) = (dir.path().join("sandbox"), dir.path().join("other"));
        fs::create_dir_all(sandbox.join(".private/tmp")).unwrap();
        fs::write(&other, "of somebody else").unwrap();
        symlink(dir.path(), sandbox.join(".private/tmp/way")).unwrap();
        fs::hard_link(&other, sandbox.join("stderr")).unwrap();
        for own in ["stdout", "fetched"] {
            fs::write(sandbox.join(own), "its own").unwrap();
        }
        reclaim(&sandbox).unwrap();
        let left = fs::read_dir(&sandbox).unwrap();
        let left: BTreeSet<_> = left.map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(Vec::from_iter(left), ["fetched", "stdout"]);
        symlink(dir.path(), sandbox.join(".private")).unwrap();
        reclaim(&sandbox).unwrap();
        assert!(other.exists() && !sandbox.join(".private").exists());
    }

    #[test]
    fn odd_ids_have_sandboxes_of_their_own() {
        let dir = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(dir.path());
        let ids = [
            "a",
            "a b",
            "...",
            "-rf",
            "é…",
            "*",
            "$HOME",
            &"x".repeat(255),
        ];
        for id in ids {
            let container = container(1);
            let made = sandboxes.make(AGENT, &key(id, 1), container).unwrap();
            let again = sandboxes.make(AGENT, &key(id, 1), container).unwrap();
            assert_eq!(made, again);
            assert!(made.ends_with(format!("executors/{id}/runs/{container}")));
            assert!(made.is_dir() && made.starts_with(dir.path()));
            fs::write(made.join("stdout"), id).unwrap();
        }
        for id in ids {
            let piece = sandboxes
                .read(None, &read(&key(id, 1), 0, 1000), true)
                .unwrap();
            assert_eq!(piece.bytes, id.as_bytes());
        }
    }

    #[test]
    fn a_spare_sandbox_counts_as_new_and_replaces_none() {
        let dir = tempfile::tempdir().unwrap();
        let (sandboxes, spare) = (Sandboxes::new(dir.path()), dir.path().join(SPARE));
        let make = |id: &str, launch: u64| {
            sandboxes.make_spare();
            let old = File::open(spare.join(NEXT)).unwrap();
            old.set_modified(SystemTime::UNIX_EPOCH).unwrap();
            let made = sandboxes.make_from_spare(AGENT, &key(id, launch), container(launch));
            made.unwrap()
        };
        let first = make("a", 1);
        let again = make("a", 2);
        assert!(first.is_dir() && again.is_dir() && spare.exists());
        let other = make("b", 3);
        assert!(!spare.exists(), "it is taken");
        let runs = other.parent().unwrap();
        assert_eq!(subdirectories(runs), std::slice::from_ref(&other));
        assert!(runs.join("latest").is_dir());
        let hour = Duration::from_secs(3600);
        assert_eq!(sandboxes.sweep(&BTreeSet::new(), hour), 0);
    }

    #[test]
    fn a_sandbox_that_awaits_downloads_has_no_stdout_although_a_spare_exists() {
        let dir = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(dir.path());
        // The first task of a framework never gets the spare.
        sandboxes.make(AGENT, &key("a", 1), container(1)).unwrap();
        sandboxes.make_spare();
        let made = sandboxes.make(AGENT, &key("b", 2), container(2)).unwrap();
        assert!(!made.join("stdout").exists());
    }

    #[test]
    fn a_sweep_does_not_race_with_a_launch() {
        let dir = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(dir.path());
        std::thread::scope(|scope| {
            let sweeper = sandboxes.clone();
            let making = scope.spawn(move || {
                for n in 0..300 {
                    let task = key(&format!("t{n}"), n);
                    let made = sandboxes.make(AGENT, &task, ContainerId(n.into()));
                    assert!(made.unwrap().is_dir());
                }
            });
            while !making.is_finished() {
                sweeper.sweep(&BTreeSet::new(), Duration::from_secs(3600));
            }
        });
    }

    #[test]
    fn links_follow_the_launches() {
        let dir = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(dir.path());
        for launch in 1..=2 {
            let made = sandboxes
                .make(AGENT, &key("t", launch), container(launch))
                .unwrap();
            fs::write(made.join("stdout"), format!("launch {launch}")).unwrap();
            let latest = made.parent().unwrap().join("latest");
            assert_eq!(
                fs::canonicalize(latest).unwrap(),
                fs::canonicalize(made).unwrap()
            );
        }
        for launch in 1..=2 {
            let read = read(&key("t", launch), 7, 100);
            let piece = sandboxes.read(Some(AGENT), &read, false).unwrap();
            assert_eq!(piece.bytes, launch.to_string().as_bytes());
            assert_eq!((piece.size, piece.complete), (8, false));
        }
        assert!(matches!(
            sandboxes.read(Some(AGENT), &read(&key("t", 3), 0, 1), false),
            Err(FileError::NoSuchTask(_))
        ));
    }

    #[test]
    fn reads_stay_in_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(dir.path());
        let key = key("t", 1);
        let made = sandboxes.make(AGENT, &key, container(1)).unwrap();
        assert_eq!(
            sandboxes.read(Some(AGENT), &read(&key, 0, 1), false),
            Err(FileError::NoSuchFile(Arc::from("stdout")))
        );
        let ended = sandboxes.read(Some(AGENT), &read(&key, 0, 1), true);
        let ended = ended.unwrap();
        assert!(ended.complete && ended.bytes.is_empty());
        fs::write(made.join("stdout"), "0123456789").unwrap();
        let piece = |offset, length| {
            let piece = sandboxes.read(Some(AGENT), &read(&key, offset, length), true);
            piece.unwrap().bytes
        };
        assert_eq!(piece(0, 4), "0123");
        assert_eq!(piece(8, 4), "89");
        assert!(piece(10, 4).is_empty() && piece(u64::MAX, 4).is_empty());
        fs::remove_file(made.join("stdout")).unwrap();
        symlink("/etc/passwd", made.join("stdout")).unwrap();
        assert!(matches!(
            sandboxes.read(Some(AGENT), &read(&key, 0, 1), true),
            Err(FileError::Unreadable(_))
        ));
        fs::remove_file(made.join("stdout")).unwrap();
        fs::create_dir(made.join("stdout")).unwrap();
        assert!(matches!(
            sandboxes.read(Some(AGENT), &read(&key, 0, 1), true),
            Err(FileError::Unreadable(_))
        ));
    }

    #[test]
    fn a_sweep_keeps_known_and_recent_sandboxes() {
        let dir = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(dir.path());
        let known = sandboxes.make(AGENT, &key("a", 1), ContainerId(1)).unwrap();
        let gone = sandboxes.make(AGENT, &key("b", 2), ContainerId(2)).unwrap();
        let keep = BTreeSet::from([ContainerId(1)]);
        assert_eq!(sandboxes.sweep(&keep, Duration::from_secs(3600)), 0);
        assert!(gone.is_dir());
        // Both sandboxes are older than zero seconds.
        assert_eq!(sandboxes.sweep(&keep, Duration::ZERO), 1);
        assert!(known.is_dir() && !gone.exists());
        assert!(
            !dir.path()
                .join(format!("slaves/{AGENT}/frameworks/f 1/executors/b"))
                .exists()
        );
    }
}
