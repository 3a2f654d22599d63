//! The snapshots that an agent holds: one directory each, with a record and one replica for each volume.
//!
//! A snapshot enters by one rename and never changes. It exists exactly while its record does.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use shoal_client::copy::{Failure, Snapshot};
use shoal_durable::{atomic_write, create_private_directory, sync_folder};
use shoal_images::remove_tree;

use super::blocks::key;
use super::pass::Origin;
use super::replica::Replica;
use super::stage::lock;
use crate::limits;
use crate::store::{is_id, rename};
use crate::tree::if_present;

const RECORD: &str = "snapshot.json";

#[derive(Serialize, Deserialize)]
struct Record {
    /// Orders the snapshots of this agent. The wall clock may jump, so it decides no deletion.
    sequence: u64,
    about: Snapshot,
}

/// The snapshots of one agent. All methods block on the disk.
#[derive(Clone, Debug)]
pub struct Snapshots(pub(super) PathBuf);

impl Snapshots {
    /// All snapshots, oldest first.
    ///
    /// # Errors
    /// The disk's.
    pub fn list(&self) -> io::Result<Vec<Snapshot>> {
        Ok(self.records()?.into_iter().map(|it| it.about).collect())
    }

    /// Some volumes of a snapshot as the source of a copy. The snapshot cannot be deleted meanwhile.
    ///
    /// # Errors
    /// The snapshot or one of the volumes does not exist.
    pub fn open(&self, id: &str, paths: &[String]) -> io::Result<Origin> {
        let directory = self.directory(id)?;
        let snapshot = if_present(lock(&directory, File::try_lock_shared, limits::COPY_LOCK))?;
        let held = record(&directory)?.ok_or_else(|| missing(id))?.about.paths;
        if let Some(path) = paths.iter().find(|path| !held.contains(path)) {
            return Err(Failure::NotFound.error(format!("snapshot {id} has no volume '{path}'")));
        }
        let trees = paths
            .iter()
            .map(|path| replica(&directory, path).0)
            .collect();
        let snapshot = Some(snapshot.ok_or_else(|| missing(id))?);
        Ok(Origin { trees, snapshot })
    }

    /// Deletes a snapshot permanently, if it exists.
    ///
    /// # Errors
    /// A copy is reading it, or the disk's.
    pub fn delete(&self, id: &str) -> io::Result<()> {
        remove(&self.directory(id)?)
    }

    /// The replicas of a new snapshot in `work`. They start with the files of the latest one of its series.
    pub(super) fn prepare(&self, work: &Path, about: &Snapshot) -> io::Result<Vec<Replica>> {
        let latest = self
            .list()?
            .into_iter()
            .rfind(|it| it.series == about.series);
        let replicas = about.paths.iter().map(|path| {
            let new = replica(work, path);
            if let Some(latest) = latest
                .as_ref()
                .filter(|it| it.paths.contains(path) && !new.0.exists())
                && let Err(error) = new.share(&replica(&self.0.join(&latest.id), path))
            {
                tracing::warn!(id = latest.id, %error, "cannot reuse the files of a snapshot");
            }
            new
        });
        Ok(replicas.collect())
    }

    /// Makes `work` a snapshot, and only then deletes the oldest of its series beyond `keep`.
    pub(super) fn commit(&self, work: &Path, about: Snapshot, keep: u32) -> io::Result<()> {
        let older = self.records()?;
        let sequence = older.last().map_or(0, |last| last.sequence + 1);
        let new = Record { sequence, about };
        atomic_write(&work.join(RECORD), &serde_json::to_vec(&new)?)?;
        create_private_directory(&self.0)?;
        rename(work, &self.directory(&new.about.id)?)?;
        let older = older
            .iter()
            .rev()
            .filter(|it| it.about.series == new.about.series);
        for Record { about, .. } in older.skip(keep.saturating_sub(1) as usize) {
            if let Err(error) = self.delete(&about.id) {
                tracing::warn!(id = about.id, %error, "cannot delete an old snapshot");
            }
        }
        Ok(())
    }

    /// Completes the deletions that a crash has interrupted.
    pub(super) fn sweep(&self) -> io::Result<()> {
        for directory in directories(&self.0)? {
            if directory
                .file_name()
                .and_then(|name| name.to_str())
                .is_some_and(is_id)
                && !directory.join(RECORD).try_exists()?
            {
                remove(&directory)?;
            }
        }
        Ok(())
    }

    fn records(&self) -> io::Result<Vec<Record>> {
        let mut records = Vec::new();
        for directory in directories(&self.0)? {
            match record(&directory) {
                Ok(record) => records.extend(record),
                Err(error) => tracing::warn!(?directory, %error, "cannot read a snapshot"),
            }
        }
        records.sort_by_key(|record| record.sequence);
        Ok(records)
    }

    fn directory(&self, id: &str) -> io::Result<PathBuf> {
        is_id(id)
            .then(|| self.0.join(id))
            .ok_or_else(|| missing(id))
    }
}

fn record(directory: &Path) -> io::Result<Option<Record>> {
    let text = if_present(fs::read(directory.join(RECORD)))?;
    Ok(text.map(|text| serde_json::from_slice(&text)).transpose()?)
}

fn remove(directory: &Path) -> io::Result<()> {
    let Some(_lock) = if_present(lock(directory, File::try_lock, limits::SNAPSHOT_LOCK))? else {
        return Ok(());
    };
    if_present(fs::remove_file(directory.join(RECORD)))?;
    sync_folder(directory)?;
    remove_tree(directory)
}

fn replica(snapshot: &Path, path: &str) -> Replica {
    Replica(snapshot.join(key(path.as_bytes())))
}

fn missing(id: &str) -> io::Error {
    Failure::NotFound.error(format!("snapshot {id} does not exist"))
}

pub(super) fn directories(parent: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = if_present(fs::read_dir(parent))?
        .into_iter()
        .flatten()
        .flatten();
    Ok(entries
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
        .collect())
}
