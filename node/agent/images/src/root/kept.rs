//! Root file systems that outlive their tasks. Such a root has a [`Label`], and stays in `roots` until a later task of the
//! same container takes it over, or until it is collected.
//!
//! A root and its label are synced before a process uses them, and the keeper mounts a labelled root so that `fsync`
//! works in it. A new root costs one journal commit: its label and its `image.json` are two links to one file.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use shoal_agent::image::ImageHealth;
use shoal_api::ContainerId;
use shoal_file_tree::remove_tree;
use shoal_host::cancel::Cancel;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_keeper::protocol::KEPT_ROOT;

use super::{
    CHANGES, FILES, METADATA, Root, WORK, make_directory, read_metadata, set_aside,
    touch_and_rename,
};
use crate::layers::names;
use crate::{Images, limits};

/// The directories that a labelled root's new name changes: the root and `roots`.
const RENAMED_LEVELS: usize = 2;
/// A first label also needs `images` and the agent's directory. The agent syncs the path above those when it starts.
const NEW_LEVELS: usize = 4;

/// Identifies the container that a kept root belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// The service and the container. A root never passes to another owner.
    pub owner: String,
    /// The index of the instance.
    pub index: u32,
    /// The hash of its definition.
    pub config: u64,
    /// The number of the instance that used it last.
    pub instance: u64,
    /// The root's role in a copy of its data into volumes.
    pub role: Role,
}

/// All that a new root must store. The reader of each part ignores the others.
#[derive(Serialize)]
struct FirstLabel<'a> {
    #[serde(flatten)]
    label: &'a Label,
    #[serde(flatten)]
    root: &'a Root,
    health: Option<ImageHealth>,
}

/// The role of a kept root in a *carry-over*, which copies data from a writable layer into volumes.
/// See `docs/internals/writable-layers.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The root is not part of a carry-over.
    None,
    /// The root has the only copy of the data, so a full disk does not evict it.
    Source,
    /// The root's data has been copied into volumes, so the root is not the only copy.
    Copied,
    /// The root is kept briefly, in case a carry-over has begun whose request has not arrived. Its
    /// index and definition are unknown.
    Unclaimed,
}

/// A root with a label.
#[derive(Clone, Debug)]
pub struct KeptRoot {
    /// Its label.
    pub label: Label,
    /// Its image.
    pub root: Root,
    pub(super) directory: PathBuf,
}

/// What the agent knows about its kept roots besides their labels.
#[derive(Debug, Default)]
pub struct Kept {
    usage: Mutex<Usage>,
    /// Since when each root is unused, by the monotonic clock. A root is renamed only under this lock.
    idle: Mutex<BTreeMap<PathBuf, Instant>>,
}

/// The agent's loop takes this lock, so it is never held during IO.
#[derive(Debug, Default)]
struct Usage {
    live: BTreeSet<PathBuf>,
    is_awaited: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether a root has a label. A power cut can tear the first one, before any process has used the root.
pub fn is_kept(directory: &Path) -> bool {
    [KEPT_ROOT, METADATA]
        .iter()
        .all(|name| match fs::read(directory.join(name)) {
            Ok(text) => serde_json::from_slice::<IgnoredAny>(&text).is_ok(),
            Err(error) => !matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            ),
        })
}

/// The text of a root's label, if that is still a [`FirstLabel`].
fn first_label(directory: &Path) -> Option<Vec<u8>> {
    let text = fs::read(directory.join(KEPT_ROOT)).ok()?;
    serde_json::from_slice::<Root>(&text)
        .is_ok()
        .then_some(text)
}

/// Syncs a new root. The file is synced first, so that a journal commits the directories with it.
fn sync_new(directory: &Path) -> io::Result<()> {
    for name in [METADATA, CHANGES, FILES] {
        File::open(directory.join(name))?.sync_all()?;
    }
    sync_upwards(directory, NEW_LEVELS)
}

fn read(directory: PathBuf) -> Option<KeptRoot> {
    Some(KeptRoot {
        label: serde_json::from_slice(&fs::read(directory.join(KEPT_ROOT)).ok()?).ok()?,
        root: read_metadata(&directory)?,
        directory,
    })
}

fn write(directory: &Path, label: &Label) -> io::Result<()> {
    let levels = if is_kept(directory) {
        RENAMED_LEVELS
    } else {
        NEW_LEVELS
    };
    let new = directory.join(KEPT_ROOT).with_extension("new");
    let is_first = first_label(directory).is_some();
    fs::write(&new, serde_json::to_vec(label)?)?;
    File::open(&new)?.sync_all()?;
    if is_first {
        // The agent may have been killed before it synced the root.
        sync_new(directory)?;
    }
    fs::rename(new, directory.join(KEPT_ROOT))?;
    sync_upwards(directory, levels)
}

fn sync_upwards(directory: &Path, levels: usize) -> io::Result<()> {
    directory
        .ancestors()
        .take(levels)
        .try_for_each(shoal_durable::sync_folder)
}

impl Label {
    /// Whether this root is that of the instance in `earlier`, or was passed on from it.
    pub fn continues(&self, earlier: &Label) -> bool {
        let is_alike = (self.index, self.config) == (earlier.index, earlier.config);
        self.owner == earlier.owner
            && (self.instance == earlier.instance || (is_alike && self.instance > earlier.instance))
    }
}

impl KeptRoot {
    /// False if a power cut has interrupted [`Images::keep_new`] and left only a part. No process has used such a root.
    pub fn is_complete(&self) -> bool {
        let Some(label) = first_label(&self.directory) else {
            return true;
        };
        let is_missing = |name: &str| {
            fs::symlink_metadata(self.directory.join(name))
                .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        };
        let is_torn = fs::read(self.directory.join(METADATA)).is_ok_and(|text| text != label)
            || is_missing(CHANGES)
            || is_missing(FILES)
            || (0..self.root.stacked).any(|layer| is_missing(&layer.to_string()));
        !is_torn
    }

    /// Changes its role durably.
    ///
    /// # Errors
    /// An IO error.
    pub fn set_role(&self, role: Role) -> io::Result<()> {
        write(
            &self.directory,
            &Label {
                role,
                ..self.label.clone()
            },
        )
    }

    /// Syncs the writes of a container that started without a label.
    ///
    /// # Errors
    /// An IO error.
    pub fn sync(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(File::open(&self.directory)?)?)
    }
}

impl Images {
    /// Records the containers whose tasks have not ended. No other task gets their roots.
    pub fn set_live(&self, containers: impl Iterator<Item = ContainerId>) {
        let live = containers.map(|it| self.root_directory(it)).collect();
        *lock(&self.kept.usage) = Usage {
            live,
            is_awaited: false,
        };
    }

    /// Whether a launch waits for the next [`Images::set_live`].
    pub fn awaits_live(&self) -> bool {
        lock(&self.kept.usage).is_awaited
    }

    fn is_live(&self, kept: &KeptRoot) -> bool {
        lock(&self.kept.usage).live.contains(&kept.directory)
    }

    /// Waits until no task but `own` uses a root. Returns false after a time limit.
    pub fn await_unused(&self, kept: &KeptRoot, own: ContainerId, cancel: &Cancel) -> bool {
        let deadline = Instant::now() + limits::PREDECESSOR_WAIT;
        while kept.directory != self.root_directory(own) && self.is_live(kept) {
            if cancel.is_cancelled() || Instant::now() > deadline {
                return false;
            }
            lock(&self.kept.usage).is_awaited = true;
            std::thread::sleep(limits::WAIT_POLL);
        }
        true
    }

    fn all_kept(&self) -> Vec<KeptRoot> {
        let roots = self.home.join("roots");
        let mut all = Vec::from_iter(names(&roots).iter().filter_map(|it| read(roots.join(it))));
        all.sort_by_key(|it| Reverse(it.label.instance));
        all
    }

    /// The root of a container, if it is kept.
    pub fn kept(&self, container: ContainerId) -> Option<KeptRoot> {
        read(self.root_directory(container))
    }

    /// The newest root whose label `is_wanted`. Its idle time starts again.
    pub fn find_kept(&self, is_wanted: impl Fn(&Label) -> bool) -> Option<KeptRoot> {
        let mut idle = lock(&self.kept.idle);
        let found = self
            .all_kept()
            .into_iter()
            .find(|it| is_wanted(&it.label))?;
        idle.remove(&found.directory);
        Some(found)
    }

    /// Keeps a root that no process has used yet.
    ///
    /// # Errors
    /// An IO error.
    pub fn keep_new(&self, container: ContainerId, label: &Label) -> io::Result<()> {
        let directory = self.root_directory(container);
        let Some(root) = read_metadata(&directory).filter(|it| it.stacked > 0 && it.is_for(None))
        else {
            // Copied files and changed owners cannot be verified after a power cut, so they precede the label.
            shoal_durable::sync_tree(&directory)?;
            return write(&directory, label);
        };
        let first = FirstLabel {
            label,
            root: &root,
            health: self.health_of_task(container).ok(),
        };
        let new = directory.join(METADATA).with_extension("new");
        fs::write(&new, serde_json::to_vec(&first)?)?;
        fs::rename(new, directory.join(METADATA))?;
        fs::hard_link(directory.join(METADATA), directory.join(KEPT_ROOT))?;
        sync_new(&directory)
    }

    /// Keeps the root of a running container.
    ///
    /// # Errors
    /// An IO error.
    pub fn keep_running(&self, container: ContainerId, label: &Label) -> io::Result<()> {
        // The container can change its files, so the agent does not walk them.
        rustix::fs::syncfs(File::open(self.root_directory(container))?)?;
        write(&self.root_directory(container), label)
    }

    /// Keeps the root of an ended container as [`Role::Unclaimed`], if it has data in a `VOLUME` and no label.
    pub fn keep_unclaimed(&self, container: ContainerId, owner: String, instance: u64) {
        let directory = self.root_directory(container);
        let Some(root) = read_metadata(&directory).filter(|_| !is_kept(&directory)) else {
            return;
        };
        let label = Label {
            owner,
            index: 0,
            config: 0,
            instance,
            role: Role::Unclaimed,
        };
        let kept = KeptRoot {
            label,
            root,
            directory,
        };
        let has_data = kept.root.process.volume_paths().any(
            |path| matches!(self.volume_directory(&kept, path), Ok(Some(it)) if it.is_changed()),
        );
        if has_data && let Err(error) = kept.set_role(Role::Unclaimed) {
            tracing::warn!(%container, %error, "cannot keep a writable layer");
        }
    }

    /// Makes an unused root that of `container`, in place of any that it has.
    ///
    /// # Errors
    /// An IO error. The root is still kept.
    pub fn resume(
        &self,
        kept: &KeptRoot,
        container: ContainerId,
        label: &Label,
        first: Option<u32>,
    ) -> io::Result<()> {
        let (own, _pinned) = (
            self.root_directory(container),
            self.layers.pin(kept.root.layers.clone()),
        );
        if kept.label.role == Role::Unclaimed {
            kept.sync()?;
        }
        if kept.directory != own {
            remove_tree(&set_aside(&own, &self.layers))?;
            let _renaming = lock(&self.kept.idle);
            touch_and_rename(&kept.directory, &own)?;
        }
        if kept.root.stacked > 0 {
            // The kernel refuses the work directory of a volatile mount.
            remove_tree(&own.join(WORK))?;
            make_directory(&own.join(WORK), first)?;
        }
        counter(&catalogue::AGENT_WRITABLE_LAYERS, &["reused"]).increment(1);
        write(&own, label)
    }

    /// Removes the label of a container's root, so that it is deleted with its task, unless a
    /// carry-over needs it.
    pub fn unkeep(&self, container: ContainerId) {
        if let Some(kept) = self
            .kept(container)
            .filter(|it| it.label.role != Role::Source)
            && let Err(error) = fs::remove_file(kept.directory.join(KEPT_ROOT))
        {
            tracing::warn!(%container, %error, "cannot discard a writable layer");
        }
    }

    /// Removes the kept roots that have been unused for `age`, and those beyond the limits.
    pub fn collect_kept(&self, age: Duration, now: Instant) {
        let mut idle = lock(&self.kept.idle);
        let earlier = std::mem::take(&mut *idle);
        let (mut counts, mut unneeded) = (BTreeMap::<_, usize>::new(), Vec::new());
        for kept in self.all_kept().into_iter().filter(|it| !self.is_live(it)) {
            let since = earlier.get(&kept.directory).copied().unwrap_or(now);
            let count = counts
                .entry((kept.label.owner, kept.label.index))
                .or_default();
            *count += 1;
            let is_surplus =
                *count > limits::KEPT_ROOTS_PER_INDEX || idle.len() >= limits::KEPT_ROOTS;
            let limit = match kept.label.role {
                Role::Source => limits::CARRY_SOURCE_KEPT,
                Role::None | Role::Copied | Role::Unclaimed if is_surplus => limits::ROOT_GRACE,
                Role::Unclaimed => limits::KEPT_ROOT_GRACE,
                Role::None | Role::Copied => age.max(limits::KEPT_ROOT_GRACE),
            };
            if now - since < limit {
                idle.insert(kept.directory, since);
            } else {
                unneeded.push(set_aside(&kept.directory, &self.layers));
            }
        }
        drop(idle);
        for directory in unneeded {
            counter(&catalogue::AGENT_WRITABLE_LAYERS, &["collected"]).increment(1);
            // A partly deleted root must not return after a power cut.
            let synced = shoal_durable::sync_folder(&self.home.join("roots"));
            if let Err(error) = synced.and_then(|()| remove_tree(&directory)) {
                tracing::warn!(%error, "cannot remove a writable layer");
            }
        }
    }
}
