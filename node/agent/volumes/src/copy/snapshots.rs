//! The snapshots that an agent holds: one directory each, with a record and one replica for each volume.
//!
//! A snapshot enters by one rename and never changes. It exists exactly while its record does.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use shoal_client::copy::{Failure, Snapshot};
use shoal_durable::{atomic_write, create_private_directory, sync_folder};
use shoal_file_tree::remove_tree;

use super::blocks::key;
use super::pass::Origin;
use super::pool::Pool;
use super::pooled::Pooled;
use super::replica::Replica;
use super::stage::{WORK, lock};
use super::{SNAPSHOTS, STAGING};
use crate::limits;
use crate::trash::{is_id, rename};
use crate::tree::if_present;

const RECORD: &str = "snapshot.json";
const STAGING_PREFIX: &str = "snapshot-";

#[derive(Serialize, Deserialize)]
struct Record {
    /// Orders the snapshots of this agent. The wall clock may jump, so no deletion depends on it.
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
    /// Disk IO failed.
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
    /// A copy is reading it, or disk IO failed.
    pub fn delete(&self, id: &str) -> io::Result<()> {
        remove(&self.directory(id)?)
    }

    /// The replicas of a new snapshot in `work`. They start with the blocks of the latest one of its series.
    pub(super) fn prepare(&self, work: &Path, about: &Snapshot) -> io::Result<Vec<Replica>> {
        let latest = self
            .list()?
            .into_iter()
            .rfind(|it| it.series == about.series);
        let mut replicas = Vec::new();
        for path in &about.paths {
            let new = replica(work, path);
            let latest = latest
                .as_ref()
                .map(|it| replica(&self.0.join(&it.id), path).0);
            Pooled::prepare(&new.0, latest.as_deref())?;
            replicas.push(new);
        }
        Ok(replicas)
    }

    /// Makes `work` a snapshot, and only then deletes the oldest of its series beyond `keep`.
    pub(super) fn commit(&self, work: &Path, about: Snapshot, keep: u32) -> io::Result<()> {
        let older = self.records()?;
        let sequence = older.last().map_or(0, |last| last.sequence + 1);
        let new = Record { sequence, about };
        atomic_write(&work.join(RECORD), &serde_json::to_vec(&new)?)?;
        create_private_directory(&self.0)?;
        let directory = self.directory(&new.about.id)?;
        rename(work, &directory)?;
        // Frees the blocks of earlier passes that later passes have replaced.
        for path in &new.about.paths {
            reclaim(Pool::open(&replica(&directory, path).0));
        }
        let older = older
            .iter()
            .rev()
            .filter(|it| it.about.series == new.about.series);
        for Record { about, .. } in older.skip(keep.saturating_sub(1) as usize) {
            if let Err(error) = self.delete(&about.id) {
                tracing::warn!(id = about.id, %error, "cannot delete an old snapshot");
            }
        }
        if let Err(error) = self.make_room(0) {
            tracing::warn!(%error, "cannot make room among the snapshots");
        }
        Ok(())
    }

    /// Deletes the oldest thinned snapshots while they crowd the disk or the inventory. `wanted` bytes should fit too.
    pub(super) fn make_room(&self, wanted: u64) -> io::Result<()> {
        self.give_way(|held| {
            let disk = rustix::fs::statvfs(&self.0)?;
            let [free, all] =
                [disk.f_bavail, disk.f_blocks].map(|it| it.saturating_mul(disk.f_frsize));
            let least = (all / limits::THINNED_FREE_PART).min(limits::THINNED_FREE_BYTES);
            // Some file systems report no size.
            let is_short = all > 0 && free < least.saturating_add(wanted);
            Ok(is_short || held > limits::CROWDED_SNAPSHOTS)
        })
    }

    /// Deletes the oldest thinned snapshots while `is_short` holds for the number of snapshots. Masters learn of it from
    /// the inventory.
    pub(super) fn give_way(&self, is_short: impl Fn(usize) -> io::Result<bool>) -> io::Result<()> {
        let mut held = directories(&self.0)?.len();
        if held == 0 || !is_short(held)? {
            return Ok(());
        }
        for id in thinned(&self.list()?) {
            match self.delete(id) {
                Ok(()) => {
                    held = held.saturating_sub(1);
                    tracing::info!(id, "deleted a thinned snapshot to make room");
                }
                Err(error) => tracing::warn!(id, %error, "cannot delete a thinned snapshot"),
            }
            if !is_short(held)? {
                break;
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

/// The ids of the snapshots that may give way, oldest first as in `all`. The newest one of the same volumes and
/// generation decides how many stay.
fn thinned(all: &[Snapshot]) -> Vec<&str> {
    let mut spared = BTreeMap::new();
    let mut ids = Vec::new();
    for it in all.iter().rev() {
        let key = (&it.series, &it.paths, &it.origins, it.generation);
        let left = spared
            .entry(key)
            .or_insert(it.keep_at_least.unwrap_or(u32::MAX).max(1));
        if *left == 0 && it.keep_at_least.is_some() {
            ids.push(it.id.as_str());
        }
        *left = left.saturating_sub(1);
    }
    ids.reverse();
    ids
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
    discard_all(directory)
}

/// Deletes a directory of replicas.
pub(super) fn discard_all(directory: &Path) -> io::Result<()> {
    for replica in directories(directory)? {
        discard(&replica)?;
    }
    remove_tree(directory)
}

/// Deletes a replica, and the blocks that no other one shares.
pub(super) fn discard(replica: &Path) -> io::Result<()> {
    if !Pooled::is_at(replica) {
        return remove_tree(replica);
    }
    let pool = Pool::open(replica);
    remove_tree(replica)?;
    // The manifest must not return after a power cut.
    sync_folder(replica.parent().unwrap_or(replica))?;
    reclaim(pool);
    Ok(())
}

/// After a failure, the next snapshot or deletion releases the space.
fn reclaim(pool: io::Result<Pool>) {
    if let Err(error) = pool.and_then(Pool::reclaim) {
        tracing::warn!(%error, "cannot release the unused space of snapshots");
    }
}

/// Where a replica's volume would be in each snapshot of its agent, staged ones last. A concurrent commit can hide a
/// replica, but cannot list it twice.
pub(super) fn replicas_like(replica: &Path) -> io::Result<Vec<PathBuf>> {
    let top = replica
        .ancestors()
        .find(|it| it.ends_with(SNAPSHOTS) || it.ends_with(STAGING));
    let data = top.and_then(|top| top.parent()?.parent());
    let (data, name) = data
        .zip(replica.file_name())
        .ok_or(io::ErrorKind::InvalidInput)?;
    let mut all = directories(&data.join(SNAPSHOTS))?;
    let staged = directories(&data.join(STAGING))?;
    all.extend(
        staged
            .iter()
            .filter(|it| is_staging(it))
            .map(|it| it.join(WORK)),
    );
    Ok(all.iter().map(|it| it.join(name)).collect())
}

pub(super) fn staging_name(series: &str) -> String {
    format!("{STAGING_PREFIX}{}", key(series.as_bytes()))
}

/// Whether a staging directory is that of a series.
pub(super) fn is_staging(directory: &Path) -> bool {
    let name = directory.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name.starts_with(STAGING_PREFIX))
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
