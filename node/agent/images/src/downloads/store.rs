//! The files of downloads. `NAME` holds the bytes, and `NAME.json` records how many of them are durable.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use shoal_agent::image::Digest;
use shoal_agent::image::sharing::{Holding, Phase};
use shoal_host::reserve::Reserve;

use super::Blob;
use crate::{layers, limits, sum};

#[derive(Debug)]
pub(super) struct Store {
    pub directory: PathBuf,
    /// The open entries.
    open: Mutex<BTreeMap<String, Holding>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Checkpoint {
    length: u64,
    is_complete: bool,
    /// The `ETag` or `Last-Modified` of a file without a digest.
    validator: Option<String>,
}

impl Checkpoint {
    /// A missing or damaged checkpoint counts as an empty download.
    fn of(path: &Path) -> Checkpoint {
        let stored = fs::read(path.with_extension("json")).unwrap_or_default();
        let stored = serde_json::from_slice::<Checkpoint>(&stored).ok();
        stored
            .filter(|it| fs::metadata(path).is_ok_and(|file| file.len() >= it.length))
            .unwrap_or_default()
    }

    fn holding(&self) -> Holding {
        let phase = if self.is_complete {
            Phase::Complete
        } else {
            Phase::Idle
        };
        Holding {
            phase,
            length: self.length,
        }
    }
}

impl Store {
    pub fn new(directory: PathBuf) -> Store {
        Store {
            directory,
            open: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Holding>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn holding(&self, name: &str) -> Holding {
        let open = self.lock().get(name).copied();
        open.unwrap_or_else(|| Checkpoint::of(&self.directory.join(name)).holding())
    }

    pub fn uses_uplink(&self) -> bool {
        self.lock()
            .values()
            .any(|it| it.phase == Phase::Downloading)
    }

    /// Opens a download at its last checkpoint. `None` if it is open already.
    pub fn open(&self, blob: &Blob) -> io::Result<Option<Entry<'_>>> {
        let (name, mut open) = (blob.name(), self.lock());
        if open.contains_key(&name) {
            return Ok(None);
        }
        shoal_durable::create_private_directory(&self.directory)?;
        let path = self.directory.join(&name);
        let state = Checkpoint::of(&path);
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)?;
        file.set_len(state.length)?;
        file.set_modified(SystemTime::now())?;
        open.insert(name.clone(), state.holding());
        let (saved, reserve) = (
            (state.clone(), Instant::now()),
            Reserve::of(&self.directory),
        );
        Ok(Some(Entry {
            store: self,
            blob: blob.clone(),
            name,
            path,
            file,
            state,
            saved,
            reserve,
            is_temporary: false,
        }))
    }

    /// Removes the downloads that are neither open nor `kept`, if they are older than `age` or exceed the limits.
    pub fn collect(&self, age: Duration, kept: &BTreeSet<String>) {
        let names = layers::names(&self.directory);
        let files = names
            .difference(kept)
            .filter(|it| !it.contains('.'))
            .filter_map(|name| {
                let file = fs::metadata(self.directory.join(name)).ok()?;
                Some((
                    file.modified().ok()?.elapsed().unwrap_or_default(),
                    file.len(),
                    name,
                ))
            });
        let mut bytes = 0;
        for (position, (idle, length, name)) in BTreeSet::from_iter(files).into_iter().enumerate() {
            let is_excess = position >= limits::DOWNLOAD_FILES || bytes >= limits::DOWNLOAD_BYTES;
            let open = self.lock();
            if (is_excess || idle >= age) && !open.contains_key(name) {
                remove(&self.directory.join(name));
            }
            bytes += length;
        }
    }
}

/// The next collection repeats a removal that fails.
fn remove(path: &Path) {
    for extension in ["json", "tmp", ""] {
        let _missing = fs::remove_file(path.with_extension(extension));
    }
}

/// Exclusive access to one download. Dropping it saves the progress.
#[derive(Debug)]
pub struct Entry<'a> {
    store: &'a Store,
    pub(super) blob: Blob,
    name: String,
    path: PathBuf,
    file: File,
    state: Checkpoint,
    saved: (Checkpoint, Instant),
    reserve: Reserve,
    /// Whether dropping it removes the file.
    pub(super) is_temporary: bool,
}

impl Entry<'_> {
    /// The path of the downloaded file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn length(&self) -> u64 {
        self.state.length
    }

    pub(super) fn validator(&self) -> Option<&str> {
        self.state.validator.as_deref()
    }

    /// Whether no byte is missing.
    pub(super) fn is_whole(&self) -> bool {
        self.state.is_complete || self.blob.size.is_some_and(|size| self.length() >= size)
    }

    /// Sets what the neighbours see.
    pub(super) fn publish(&self, phase: Phase) -> Holding {
        let holding = Holding {
            phase,
            length: self.length(),
        };
        self.store.lock().insert(self.name.clone(), holding);
        holding
    }

    /// How many more bytes it accepts.
    pub(super) fn room(&self) -> u64 {
        self.blob
            .size
            .unwrap_or(u64::MAX)
            .min(limits::IMAGE_BYTES)
            .saturating_sub(self.length())
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() as u64 > self.room() {
            let most = self.length() + self.room();
            return Err(io::Error::other(format!(
                "it is larger than the expected {most} bytes"
            )));
        }
        self.reserve.take(bytes.len() as u64)?;
        self.file.write_all_at(bytes, self.length())?;
        self.state.length += bytes.len() as u64;
        match self.saved.1.elapsed() >= limits::DOWNLOAD_SYNC {
            true => self.save(),
            false => Ok(()),
        }
    }

    /// Discards the bytes. The old checkpoint is removed first, so that it never describes new
    /// content.
    pub(super) fn restart(&mut self, validator: Option<String>) -> io::Result<()> {
        match fs::remove_file(self.path.with_extension("json")) {
            Ok(()) => shoal_durable::sync_folder(&self.store.directory)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        self.saved.0 = Checkpoint::default();
        self.state = Checkpoint {
            validator,
            ..Checkpoint::default()
        };
        self.file.set_len(0)
    }

    /// Marks verified content as complete, durably.
    pub(super) fn complete(&mut self) -> io::Result<()> {
        self.state.is_complete = true;
        self.publish(Phase::Complete);
        self.save()
    }

    pub(super) fn save(&mut self) -> io::Result<()> {
        if self.state == self.saved.0 || !self.is_reusable() {
            return Ok(());
        }
        self.file.sync_data()?;
        shoal_durable::atomic_write(
            &self.path.with_extension("json"),
            &serde_json::to_vec(&self.state)?,
        )?;
        self.saved = (self.state.clone(), Instant::now());
        Ok(())
    }

    fn is_reusable(&self) -> bool {
        let can_resume =
            self.length() > 0 && (self.blob.digest.is_some() || self.validator().is_some());
        !self.is_temporary && (self.state.is_complete || can_resume)
    }

    /// Hashes the file. It yields between pieces, so that it can be cancelled.
    pub(super) async fn digest(&self) -> io::Result<Digest> {
        let (mut file, mut context) = (File::open(&self.path)?, Context::new(&SHA256));
        let mut buffer = vec![0; limits::SHARED_PIECE_BYTES as usize];
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(sum::digest(context)),
                length => context.update(&buffer[..length]),
            }
            tokio::task::yield_now().await;
        }
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        if !self.is_reusable() {
            remove(&self.path);
        } else if let Err(error) = self.save() {
            tracing::warn!(%error, "cannot save the progress of a download");
        }
        self.store.lock().remove(&self.name);
    }
}
