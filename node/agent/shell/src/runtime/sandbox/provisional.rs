//! Watches the provisional copies of seeded volumes. `docs/internals/seeded-volumes.md` has the design.
//!
//! The file `NUMBER.provisional` beside a copy holds the digest of its seed. It is renamed to `NUMBER.written` before a write is
//! reported, so a copy that the ledger may have bound is never deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Instant;

use serde::{Deserialize, Serialize};
use shoal_api::ContainerId;
use shoal_api::named;
use shoal_api::trash::{OwnedVolume, VolumeOwner};
use shoal_file_tree::remove_tree;
use shoal_volumes::KnownVolumes;
use shoal_volumes::contents::{Depth, digest};

use super::volumes::{NAMED, PROVISIONAL, subdirectories};
use crate::limits::{PROVISIONAL_GRACE, WRITE_REPORT};
use crate::lock::lock;

const WRITTEN: &str = "written";

/// The contents of a marker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Marker {
    /// The full name of the volume.
    pub name: String,
    pub created: u64,
    /// The user of its task, for ACLs.
    pub user: String,
    /// The container that uses it, as text.
    pub container: String,
    /// The paths in it that other mounts cover.
    pub mount_points: Vec<PathBuf>,
    /// The digest of the seed, in hexadecimal.
    pub seed: String,
}

#[derive(Debug)]
struct Watched {
    marker: Marker,
    is_written: bool,
    /// The digest of the metadata at the last comparison.
    compared: Option<u128>,
    reported: Option<Instant>,
    /// When this process learned of it.
    since: Instant,
}

/// The provisional copies of an agent, by directory: at most one for each seeded mount of a known task, and the written ones
/// that no later launch has mounted. Methods block on the disk.
#[derive(Debug)]
pub(crate) struct ProvisionalCopies {
    known: KnownVolumes,
    all: Mutex<BTreeMap<PathBuf, Watched>>,
}

/// The value of [`Marker::seed`] for a directory.
pub(crate) fn seed_digest(directory: &Path, mount_points: &[PathBuf]) -> io::Result<String> {
    let found = digest(directory, mount_points, Depth::Bytes)?;
    Ok(found.map(|it| format!("{it:x}")).unwrap_or_default())
}

impl ProvisionalCopies {
    /// Reads the markers below an agent's data directory.
    pub fn recover(data: &Path) -> ProvisionalCopies {
        let mut all = BTreeMap::new();
        let entries =
            subdirectories(data.join(NAMED)).flat_map(|it| fs::read_dir(it).into_iter().flatten());
        for path in entries.flatten().map(|it| it.path()) {
            let is = |extension: &str| path.extension().is_some_and(|it| it == extension);
            let text = (is(PROVISIONAL) || is(WRITTEN))
                .then(|| fs::read(&path).ok())
                .flatten();
            if let Some(marker) = text.and_then(|it| serde_json::from_slice(&it).ok()) {
                all.insert(path.with_extension(""), Watched::new(marker, is(WRITTEN)));
            }
        }
        ProvisionalCopies {
            known: KnownVolumes::new(data),
            all: Mutex::new(all),
        }
    }

    /// Records a copy durably, before its directory exists.
    pub fn watch(&self, directory: &Path, marker: Marker) -> io::Result<()> {
        let path = directory.with_extension(PROVISIONAL);
        let mut file = File::create(&path)?;
        file.write_all(&serde_json::to_vec(&marker)?)?;
        file.sync_all()?;
        shoal_disk::sync_path(directory.parent().unwrap_or(directory))?;
        lock(&self.all).insert(directory.to_owned(), Watched::new(marker, false));
        Ok(())
    }

    /// Stops reporting a copy that a launch has named as the volume.
    pub fn confirm(&self, directory: &Path) {
        if lock(&self.all).remove(directory).is_some() {
            remove_markers(directory);
        }
    }

    /// Compares the copies with their seeds, and returns the written ones whose report is due.
    pub fn due(&self) -> Vec<OwnedVolume> {
        self.check(|it| it.reported.is_none_or(|at| at.elapsed() >= WRITE_REPORT))
    }

    /// The written copies of a container, or of all, whenever they were last reported.
    pub fn written(&self, container: Option<ContainerId>) -> Vec<OwnedVolume> {
        let container = container.map(|it| it.to_string());
        self.check(|it| {
            container
                .as_ref()
                .is_none_or(|own| *own == it.marker.container)
        })
    }

    fn check(&self, is_wanted: impl Fn(&Watched) -> bool) -> Vec<OwnedVolume> {
        let mut found = Vec::new();
        for (directory, one) in lock(&self.all).iter_mut().filter(|it| is_wanted(it.1)) {
            if let Err(error) = one.compare(directory) {
                tracing::debug!(?directory, %error, "cannot compare a copy with its seed");
            }
            if one.is_written && directory.is_dir() {
                one.reported = Some(Instant::now());
                found.push(one.marker.volume());
            }
        }
        found
    }

    /// Deletes the unwritten copies of containers that are not `known`, and forgets those that have moved to the trash.
    pub fn sweep(&self, known: &BTreeSet<ContainerId>) {
        self.sweep_older(known, PROVISIONAL_GRACE);
    }

    fn sweep_older(&self, known: &BTreeSet<ContainerId>, grace: std::time::Duration) {
        let known = BTreeSet::from_iter(known.iter().map(ContainerId::to_string));
        lock(&self.all).retain(|directory, one| {
            let is_used = known.contains(&one.marker.container) || one.since.elapsed() < grace;
            one.compared = one.compared.filter(|_| is_used);
            let is_over = match directory.exists() {
                _ if is_used => false,
                true => {
                    one.compare(directory).is_ok()
                        && !one.is_written
                        && self
                            .known
                            .forget(directory)
                            .and_then(|()| delete(directory))
                            .is_ok()
                }
                false => !self.known.is_missing(directory),
            };
            if is_over {
                remove_markers(directory);
            }
            !is_over
        });
    }
}

/// Renames first, because a half-deleted copy would look written.
fn delete(directory: &Path) -> io::Result<()> {
    let doomed = directory.with_extension("partial");
    remove_tree(&doomed)?;
    fs::rename(directory, &doomed)?;
    remove_tree(&doomed)
}

fn remove_markers(directory: &Path) {
    for extension in [PROVISIONAL, WRITTEN] {
        let _absent = fs::remove_file(directory.with_extension(extension));
    }
    // It stays if it holds another copy.
    let _kept = directory.parent().map(fs::remove_dir);
}

impl Marker {
    fn volume(&self) -> OwnedVolume {
        OwnedVolume {
            terms: named::terms(&self.name, self.created).into(),
            owner: VolumeOwner {
                service: self.name.clone(),
                index: None,
                users: vec![self.user.clone()],
            },
        }
    }
}

impl Watched {
    fn new(marker: Marker, is_written: bool) -> Watched {
        Watched {
            marker,
            is_written,
            compared: None,
            reported: None,
            since: Instant::now(),
        }
    }

    /// Reads the files only if their metadata has changed since the last comparison.
    fn compare(&mut self, directory: &Path) -> io::Result<()> {
        if self.is_written {
            return Ok(());
        }
        let metadata = digest(directory, &self.marker.mount_points, Depth::Metadata)?;
        if metadata.is_some() && metadata == self.compared {
            return Ok(());
        }
        if metadata.is_none()
            || seed_digest(directory, &self.marker.mount_points)? != self.marker.seed
        {
            let [from, to] = [PROVISIONAL, WRITTEN].map(|it| directory.with_extension(it));
            if !to.exists() {
                fs::rename(from, to)?;
            }
            shoal_disk::sync_path(directory.parent().unwrap_or(directory))?;
            self.is_written = true;
            tracing::info!(
                volume = self.marker.name,
                "a task has written to its provisional copy"
            );
        }
        self.compared = metadata;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_written_copy_is_reported_after_a_restart_and_never_deleted() {
        let data = tempfile::tempdir().unwrap();
        let copies = ProvisionalCopies::recover(data.path());
        let [written, unwritten] = [1, 2].map(|created| {
            let directory = data.path().join(NAMED).join(format!("conf/{created}"));
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join("a"), "seed").unwrap();
            let marker = Marker {
                name: "/conf".to_owned(),
                created,
                user: String::new(),
                container: "gone".to_owned(),
                mount_points: Vec::new(),
                seed: seed_digest(&directory, &[]).unwrap(),
            };
            copies.watch(&directory, marker).unwrap();
            directory
        });
        assert!(copies.due().is_empty());
        fs::write(written.join("a"), "other").unwrap();
        assert_eq!(copies.due().len(), 1);
        assert!(copies.due().is_empty(), "the next report waits");

        // The ledger may have bound it, so it stays even if it equals its seed again.
        fs::write(written.join("a"), "seed").unwrap();
        let copies = ProvisionalCopies::recover(data.path());
        copies.sweep_older(&BTreeSet::new(), Duration::ZERO);
        assert!(written.exists() && !unwritten.exists());
        assert_eq!(*copies.written(None)[0].terms, named::terms("/conf", 1));
        copies.confirm(&written);
        assert!(
            ProvisionalCopies::recover(data.path())
                .written(None)
                .is_empty()
        );
        assert!(written.exists());
    }
}
