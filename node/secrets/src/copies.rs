//! An agent's encrypted copies of the secrets of its live tasks: one file per task.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use prost::Message as _;
use ring::digest::{SHA256, digest};
use shoal_api::TaskKey;
use shoal_host::telemetry::metrics::{catalogue, gauge};
use shoal_pki::ClusterKey;
use shoal_pki::token::hex;

use crate::protocol::Values;

/// The copies. [`Copies::allow`] and [`Copies::disallow`] return at once; the other methods block on the disk.
#[derive(Debug)]
pub struct Copies {
    directory: PathBuf,
    key: ClusterKey,
    /// The tasks that may have a copy. The agent's limit on tasks bounds it.
    live: Mutex<BTreeSet<TaskKey>>,
    /// Orders writes and removals, so that a late write cannot leave a copy behind.
    disk: Mutex<()>,
}

impl Copies {
    pub fn new(directory: PathBuf, key: ClusterKey) -> Copies {
        Copies {
            directory,
            key,
            live: Mutex::default(),
            disk: Mutex::default(),
        }
    }

    /// Lets a task have a copy.
    pub fn allow(&self, task: &TaskKey) {
        let mut live = lock(&self.live);
        live.insert(task.clone());
        gauge(&catalogue::SECRET_TASKS, &[]).set(live.len() as f64);
    }

    /// Prevents further writes for a task. Returns whether it may have a copy to remove.
    pub fn disallow(&self, task: &TaskKey) -> bool {
        let mut live = lock(&self.live);
        let was_live = live.remove(task);
        if was_live {
            gauge(&catalogue::SECRET_TASKS, &[]).set(live.len() as f64);
        }
        was_live
    }

    /// A copy that cannot be read or decrypted counts as absent.
    pub fn read(&self, task: &TaskKey) -> Option<Values> {
        let sealed = fs::read(self.path(task)).ok()?;
        let plain = self.key.open(&task.to_string(), &sealed).ok()?;
        Values::decode(&plain[..]).ok()
    }

    /// Replaces the copy of a live task. A failure does not prevent the task's start.
    pub fn write(&self, task: &TaskKey, values: &Values) {
        let _disk = lock(&self.disk);
        if !lock(&self.live).contains(task) || self.read(task).as_ref() == Some(values) {
            return;
        }
        let sealed = self.key.seal(&task.to_string(), &values.encode_to_vec());
        let created = shoal_disk::create_private_directory(&self.directory);
        let write = |()| shoal_disk::atomic_write_private(&self.path(task), &sealed);
        if let Err(error) = created.and_then(write) {
            tracing::warn!(%task, %error, "cannot store the task's secrets for an offline restart");
        }
    }

    /// Removes the copy of a task.
    pub fn remove(&self, task: &TaskKey) {
        let _disk = lock(&self.disk);
        remove_file(&self.path(task));
    }

    /// Removes the copies of all tasks that are not live.
    pub fn prune(&self) {
        let _disk = lock(&self.disk);
        let live = lock(&self.live).clone();
        let live: BTreeSet<PathBuf> = live.iter().map(|task| self.path(task)).collect();
        let files = fs::read_dir(&self.directory).into_iter().flatten();
        for path in files.flatten().map(|file| file.path()) {
            if !live.contains(&path) {
                remove_file(&path);
            }
        }
    }

    /// Task keys are too long for file names.
    fn path(&self, task: &TaskKey) -> PathBuf {
        let hash = digest(&SHA256, task.to_string().as_bytes());
        self.directory.join(hex(hash.as_ref()))
    }
}

fn remove_file(path: &Path) {
    if let Err(error) = fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot remove a copy of secrets");
    }
}

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
