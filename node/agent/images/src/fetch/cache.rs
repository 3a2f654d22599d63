//! The fetcher's cache. It stores each file once per user, and evicts the least recently used.
//!
//! Each file is stored with its HTTP validators and its SHA-256. The checksum is verified on each
//! use, so a corrupted file never reaches a task. The cache does not decide whether a file is
//! current: its server or the digest in its URI does.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use ring::digest::{Context, SHA256};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Budget;
use crate::downloads::Downloads;
use crate::fetch::limits;

/// An agent's cache of fetched files.
#[derive(Debug)]
pub struct Cache {
    directory: PathBuf,
    /// The capacity in bytes.
    most: u64,
    /// The names of the slots that tasks have locked.
    busy: Mutex<BTreeSet<String>>,
    downloads: Option<Arc<Downloads>>,
}

/// The checksum and the HTTP validators of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Its SHA-256, in lower-case hexadecimal.
    pub sum: String,
    /// The server's `ETag` header.
    pub etag: Option<String>,
    /// The server's `Last-Modified` header.
    pub modified: Option<String>,
}

/// An exclusive lock on the cache entry of one file.
#[derive(Debug)]
pub struct Slot<'a> {
    cache: &'a Cache,
    name: String,
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut busy = (self.cache.busy.lock()).unwrap_or_else(PoisonError::into_inner);
        busy.remove(&self.name);
    }
}

/// The extension of the file that holds an entry's metadata.
const METADATA: &str = "json";
/// The extension of a file that is being staged.
const PARTIAL: &str = "partial";

impl Cache {
    /// Opens a cache of at most `most` bytes in `directory`. Existing entries stay valid.
    pub fn new(directory: PathBuf, most: u64) -> Cache {
        Cache {
            directory,
            most,
            busy: Mutex::default(),
            downloads: None,
        }
    }

    /// Uses the agent's downloads. Without them, progress lasts for one fetch.
    pub fn with_downloads(mut self, downloads: &Arc<Downloads>) -> Cache {
        self.downloads = Some(Arc::clone(downloads));
        self
    }

    pub(super) fn downloads(&self) -> Option<&Downloads> {
        self.downloads.as_deref()
    }

    fn is_busy(&self, file: &Path) -> bool {
        let busy = self.busy.lock().unwrap_or_else(PoisonError::into_inner);
        file.file_stem()
            .is_some_and(|name| busy.contains(&*name.to_string_lossy()))
    }

    /// Locks the entry for this user and URI. Waits while another task holds the lock.
    ///
    /// # Errors
    /// The fetch was cancelled.
    pub(super) fn slot(&self, user: u32, uri: &str, budget: &mut Budget) -> io::Result<Slot<'_>> {
        let mut sum = Context::new(&SHA256);
        sum.update(format!("{user} {uri}").as_bytes());
        let name = hexadecimal(sum);
        loop {
            let mut busy = self.busy.lock().unwrap_or_else(PoisonError::into_inner);
            if busy.insert(name.clone()) {
                return Ok(Slot { cache: self, name });
            }
            drop(busy);
            budget.renew();
            budget.take(0)?;
            std::thread::sleep(limits::FETCH_POLL);
        }
    }

    /// Its directory, which is created if it is missing.
    pub(super) fn directory(&self) -> io::Result<&Path> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.directory)?;
        Ok(&self.directory)
    }

    /// Evicts the least recently used files until `bytes` more fit.
    fn make_room(&self, bytes: u64) -> io::Result<()> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            if entry.path().extension().is_none() {
                files.push((metadata.modified()?, metadata.len(), entry.path()));
            } else if entry.path().extension().is_some_and(|it| it == PARTIAL)
                && !self.is_busy(&entry.path())
            {
                // The agent stopped during this download.
                let _gone = fs::remove_file(entry.path());
            }
        }
        files.sort_unstable();
        let mut all: u64 = files.iter().map(|(_, length, _)| length).sum();
        for (_, length, path) in files {
            if all.saturating_add(bytes) <= self.most {
                break;
            }
            fs::remove_file(&path)?;
            let _none = fs::remove_file(path.with_extension(METADATA));
            all -= length;
        }
        Ok(())
    }
}

impl Slot<'_> {
    fn path(&self) -> PathBuf {
        self.cache.directory.join(&self.name)
    }

    /// The metadata of the file, if it is cached.
    pub fn known<T: DeserializeOwned>(&self) -> Option<T> {
        let metadata = fs::read(self.path().with_extension(METADATA)).ok()?;
        let there = self.path().is_file();
        serde_json::from_slice(&metadata).ok().filter(|_| there)
    }

    /// Copies the cached file to `to`. If its checksum is wrong, removes it and returns false.
    ///
    /// # Errors
    /// An IO error, or the budget is used up.
    pub(super) fn copy(
        &self,
        known: &Version,
        to: &mut File,
        budget: &mut Budget,
    ) -> io::Result<bool> {
        let mut from = File::open(self.path())?;
        if copy(&mut from, Some(&mut *to), budget)? == known.sum {
            // A failure affects only the order of eviction.
            let _older = from.set_modified(SystemTime::now());
            return Ok(true);
        }
        tracing::warn!(file = %self.path().display(), "a cached file has changed on disk");
        self.remove();
        budget.discard(to)?;
        Ok(false)
    }

    /// Where the file is downloaded if no task has a sandbox for it.
    pub(super) fn partial(&self) -> PathBuf {
        self.path().with_extension(PARTIAL)
    }

    pub(super) fn describe(&self, version: &impl Serialize) -> io::Result<()> {
        fs::write(
            self.path().with_extension(METADATA),
            serde_json::to_vec(version)?,
        )
    }

    /// Removes the file.
    pub fn remove(&self) {
        let _none = fs::remove_file(self.path());
        let _none = fs::remove_file(self.path().with_extension(METADATA));
    }

    /// Adds a fetched file to the cache, unless it exceeds the capacity.
    pub fn keep(&self, file: &Path, version: &impl Serialize) {
        if let Err(error) = self.try_keep(file, version) {
            tracing::warn!(%error, "cannot cache a fetched file for later tasks");
            self.remove();
        }
    }

    fn try_keep(&self, file: &Path, version: &impl Serialize) -> io::Result<()> {
        let length = fs::metadata(file)?.len();
        self.remove();
        if length > self.cache.most {
            return Ok(());
        }
        self.cache.directory()?;
        self.cache.make_room(length)?;
        // Write the file last: the metadata is ignored until the file exists.
        self.describe(version)?;
        fs::copy(file, self.path()).map(drop)
    }
}

/// The SHA-256 of a file.
///
/// # Errors
/// An IO error, or the budget is used up.
pub fn sum(path: &Path, budget: &mut Budget) -> io::Result<String> {
    copy(&mut File::open(path)?, None, budget)
}

/// Reads a file to its end, and returns its SHA-256. Only written bytes count towards the budget.
fn copy(from: &mut File, mut to: Option<&mut File>, budget: &mut Budget) -> io::Result<String> {
    let (mut sum, mut buffer) = (Context::new(&SHA256), vec![0; limits::PIECE_BYTES]);
    loop {
        let length = from.read(&mut buffer)?;
        if length == 0 {
            return Ok(hexadecimal(sum));
        }
        sum.update(&buffer[..length]);
        budget.take(if to.is_some() { length as u64 } else { 0 })?;
        if let Some(to) = &mut to {
            to.write_all(&buffer[..length])?;
        }
    }
}

pub fn hexadecimal(sum: Context) -> String {
    let sum = sum.finish();
    sum.as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}
