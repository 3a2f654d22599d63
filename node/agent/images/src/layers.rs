//! Stores unpacked layers on the agent's disk. Each is unpacked once, and its directory appears
//! only when it is complete and verified.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use shoal_agent::image::Digest;
use shoal_file_tree::remove_tree;

use crate::allowance::Allowance;
use crate::limits;
use crate::sum::digest_of;

/// The layer store of an agent.
#[derive(Debug)]
pub struct Layers {
    /// Holds the complete layers, by name.
    directory: PathBuf,
    /// Holds the directories that are being created or removed.
    new: PathBuf,
    state: Mutex<State>,
    freed: Condvar,
    number: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// For each layer, the number of launches in preparation that need it.
    pins: BTreeMap<String, usize>,
    /// The layers that are being looked up or unpacked, as (name, source).
    busy: BTreeSet<(String, String)>,
    /// The names in `new` that a previous agent process left behind.
    leftovers: BTreeSet<String>,
}

/// Protects layers from removal until it is dropped.
#[derive(Debug)]
pub struct Pinned<'a> {
    store: &'a Layers,
    names: Vec<String>,
}

impl Drop for Pinned<'_> {
    fn drop(&mut self) {
        let mut state = self.store.state();
        for name in &self.names {
            if let Some(count) = state.pins.get_mut(name) {
                *count -= 1;
            }
        }
        state.pins.retain(|_, count| *count > 0);
    }
}

/// The exclusive right to unpack one layer from one source.
struct UnpackLock<'a> {
    store: &'a Layers,
    key: (String, String),
}

impl Drop for UnpackLock<'_> {
    fn drop(&mut self) {
        self.store.state().busy.remove(&self.key);
        self.store.freed.notify_all();
    }
}

/// The id under which a layer is stored. It covers the layers below, because implied directories and hard links depend
/// on them.
///
/// Release 0.1 stored layers by their own digests, without extended attributes. Its records keep those ids, and no id
/// from here equals one of them.
pub fn chain_id(parent: Option<&Digest>, layer: &Digest) -> Digest {
    let parent = parent.map_or("", Digest::hexadecimal);
    digest_of(format!("{parent} {layer}").as_bytes())
}

/// The directory name of a layer. `first` is the host uid that root in the container maps to.
pub fn name_of(layer: &Digest, first: Option<u32>) -> String {
    match first {
        Some(first) => format!("{}.{first}", layer.hexadecimal()),
        None => layer.hexadecimal().to_owned(),
    }
}

/// The names of an image's layers, the lowest first.
///
/// Overlayfs rejects duplicate directories, so only the topmost occurrence of a layer is kept; it
/// has all the content of the lower ones. Many images repeat the empty layer.
pub fn names_of(layers: &[Digest], first: Option<u32>) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for layer in layers.iter().rev() {
        let name = name_of(layer, first);
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names.reverse();
    names
}

/// The digest in a name from [`name_of`].
pub fn digest_in(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

impl Layers {
    /// Opens the store in `home`.
    pub fn new(home: &Path) -> Layers {
        let new = home.join("new");
        let leftovers = names(&new);
        // Never reuse the name of a leftover, because `tidy` removes leftovers by name.
        let last = leftovers
            .iter()
            .filter_map(|name| name.parse::<u32>().ok())
            .max();
        let state = State {
            leftovers,
            ..State::default()
        };
        Layers {
            directory: home.join("layers"),
            new,
            state: Mutex::new(state),
            freed: Condvar::new(),
            number: AtomicU64::new(last.map_or(0, |last| u64::from(last) + 1)),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates the store's directories.
    ///
    /// # Errors
    /// An IO error.
    pub fn make(&self) -> io::Result<()> {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700);
        builder.create(&self.directory)?;
        builder.create(&self.new)
    }

    /// The path of a layer, which may not exist.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Keeps these layers from being removed.
    pub fn pin(&self, names: Vec<String>) -> Pinned<'_> {
        let mut state = self.state();
        for name in &names {
            *state.pins.entry(name.clone()).or_default() += 1;
        }
        drop(state);
        Pinned { store: self, names }
    }

    /// Ensures that a layer exists. If it is missing, `unpack` fills an empty directory.
    ///
    /// Calls with the same layer and `source` run one at a time. Other sources do not wait, so a
    /// slow registry cannot block them.
    ///
    /// # Errors
    /// The error of `unpack`, or an IO error.
    pub fn ensure(
        &self,
        name: &str,
        allowance: &Allowance,
        source: &str,
        unpack: impl FnOnce(&Path) -> Result<(), String>,
    ) -> Result<(), String> {
        let _lock = self.lock_layer(name, allowance, source)?;
        let place = self.path(name);
        if place.is_dir() {
            return Ok(());
        }
        let failed = |error: io::Error| format!("cannot write a layer: {error}");
        let new = self.temporary_path();
        DirBuilder::new().mode(0o755).create(&new).map_err(failed)?;
        let made = unpack(&new).and_then(|()| self.put(&new, &place).map_err(failed));
        if new.exists() {
            // After a failure, `tidy` retries the removal.
            let _left = remove_tree(&new);
        }
        made
    }

    /// Moves a layer to its final path, unless another pull was first.
    fn put(&self, new: &Path, place: &Path) -> io::Result<()> {
        let alone = self.state();
        if !place.is_dir() {
            fs::rename(new, place)?;
        }
        drop(alone);
        shoal_durable::sync_folder(&self.directory)
    }

    /// Waits for the lock on this layer and source.
    fn lock_layer(
        &self,
        name: &str,
        allowance: &Allowance,
        source: &str,
    ) -> Result<UnpackLock<'_>, String> {
        let key = (name.to_owned(), source.to_owned());
        let mut state = self.state();
        while !state.busy.insert(key.clone()) {
            let waited = self.freed.wait_timeout(state, limits::WAIT_POLL);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            allowance.renew();
            allowance.take(0).map_err(|error| error.to_string())?;
        }
        Ok(UnpackLock { store: self, key })
    }

    /// An unused path for a temporary file or directory, on the same file system as the layers.
    pub fn temporary_path(&self) -> PathBuf {
        loop {
            let number = self.number.fetch_add(1, Ordering::Relaxed);
            let path = self.new.join(number.to_string());
            // A previous agent process may have left this path behind.
            if fs::symlink_metadata(&path).is_err() {
                return path;
            }
        }
    }

    /// Creates an unlinked temporary file.
    ///
    /// # Errors
    /// An IO error.
    pub fn scratch(&self) -> io::Result<File> {
        let path = self.temporary_path();
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o600);
        let file = options.open(&path)?;
        fs::remove_file(&path)?;
        Ok(file)
    }

    /// Removes the layers that `choose` returns, and returns their number. `choose` receives the
    /// names of all layers, and of those in use.
    ///
    /// # Errors
    /// An IO error. Some layers may remain.
    pub fn remove(
        &self,
        choose: impl FnOnce(BTreeSet<String>, &BTreeSet<String>) -> BTreeSet<String>,
    ) -> io::Result<usize> {
        let state = self.state();
        let mut used: BTreeSet<String> = state.pins.keys().cloned().collect();
        used.extend(state.busy.iter().map(|(name, _)| name.clone()));
        let mut gone = Vec::new();
        for name in choose(names(&self.directory), &used) {
            let place = self.temporary_path();
            fs::rename(self.path(&name), &place)?;
            gone.push(place);
        }
        // The layers are renamed, so pulls cannot find them.
        drop(state);
        if !gone.is_empty() {
            // A partly deleted layer must not return after a power cut.
            shoal_durable::sync_folder(&self.directory)?;
        }
        gone.iter().try_for_each(|place| remove_tree(place))?;
        Ok(gone.len())
    }

    /// Removes abandoned temporary files: old ones, and those of a previous agent process.
    pub fn tidy(&self) {
        let leftovers = std::mem::take(&mut self.state().leftovers);
        for name in names(&self.new) {
            let path = self.new.join(&name);
            let modified = fs::symlink_metadata(&path).and_then(|metadata| metadata.modified());
            let age = modified.ok().and_then(|modified| modified.elapsed().ok());
            // The directory of a layer stays empty during its download, however long that takes.
            let age = age.filter(|_| self.state().busy.is_empty());
            if leftovers.contains(&name)
                || age.is_some_and(|age: Duration| age > limits::PULL_TIME * 2)
            {
                let _left = remove(&path);
            }
        }
    }
}

/// Removes a directory tree or a file.
fn remove(path: &Path) -> io::Result<()> {
    remove_tree(path).or_else(|_| fs::remove_file(path))
}

/// The names in a directory. Empty if it cannot be read.
pub fn names(directory: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;
    use shoal_host::cancel::Cancel;

    fn store() -> (tempfile::TempDir, Layers) {
        let home = tempfile::tempdir().unwrap();
        let layers = Layers::new(home.path());
        layers.make().unwrap();
        (home, layers)
    }

    #[test]
    fn a_layer_is_unpacked_once_and_whole() {
        let (home, layers) = store();
        let allowance = || Allowance::new(home.path(), Cancel::default());
        let broken = layers.ensure("a", &allowance(), "here", |directory| {
            fs::write(directory.join("half"), "x").unwrap();
            Err("no".to_owned())
        });
        assert_eq!(broken, Err("no".to_owned()));
        assert!(names(&layers.directory).is_empty() && names(&layers.new).is_empty());
        let (made, all) = (AtomicU64::new(0), Barrier::new(4));
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    all.wait();
                    let unpack = |directory: &Path| {
                        made.fetch_add(1, Ordering::Relaxed);
                        fs::write(directory.join("file"), "x").map_err(|error| error.to_string())
                    };
                    layers.ensure("a", &allowance(), "here", unpack).unwrap();
                    assert!(layers.path("a").join("file").exists());
                });
            }
        });
        assert_eq!(made.into_inner(), 1);
    }

    #[test]
    fn a_slow_source_does_not_block_the_same_layer_from_another() {
        let (home, layers) = store();
        let allowance = || Allowance::new(home.path(), Cancel::default());
        let write = |directory: &Path, text: &str| {
            fs::write(directory.join("file"), text).map_err(|error| error.to_string())
        };
        let slow = layers.ensure("a", &allowance(), "slow", |directory| {
            layers.ensure("a", &allowance(), "quick", |directory| {
                write(directory, "quick")
            })?;
            write(directory, "slow")
        });
        assert_eq!(slow, Ok(()));
        let kept = fs::read_to_string(layers.path("a").join("file")).unwrap();
        assert_eq!(kept, "quick");
        assert!(names(&layers.new).is_empty());
    }

    #[test]
    fn pinned_layers_are_not_removed() {
        let (_home, layers) = store();
        for name in ["a", "b"] {
            fs::create_dir(layers.path(name)).unwrap();
        }
        let pinned = layers.pin(vec!["a".to_owned()]);
        let all_but = |all: BTreeSet<String>, used: &BTreeSet<String>| &all - used;
        assert_eq!(layers.remove(all_but).unwrap(), 1);
        assert!(layers.path("a").is_dir() && !layers.path("b").exists());
        drop(pinned);
        assert_eq!(layers.remove(all_but).unwrap(), 1);
        assert!(names(&layers.new).is_empty());
    }
}
