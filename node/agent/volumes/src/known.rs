//! Records which volumes exist on an agent, so that a missing one is never mistaken for a new one.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use prost::Message;
use shoal_client::copy::Failure;
use shoal_host::telemetry::metrics::{catalogue, counter};
use xxhash_rust::xxh3::xxh3_128;

use crate::tree::if_present;

/// One file for each volume, from before its first use until its removal. It is empty, or has the volume's description.
///
/// Methods take the volume's directory, `…/ID/NUMBER`, and block on the disk.
#[derive(Clone, Debug)]
pub struct KnownVolumes(PathBuf);

impl KnownVolumes {
    /// Relative to the agent's data directory. It is outside `volumes`, which can be a disk that is not mounted.
    pub const DIRECTORY: &str = "known-volumes";

    /// The records of the agent with this data directory.
    pub fn new(data: &Path) -> KnownVolumes {
        KnownVolumes(data.join(Self::DIRECTORY))
    }

    /// The records of the host directories of services. Their methods take the path of a service in place of a volume.
    pub fn of_directories(data: &Path) -> KnownVolumes {
        KnownVolumes(data.join("known-directories"))
    }

    /// Forgets all records but the `count` that were written last.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn keep_newest(&self, count: usize) -> io::Result<()> {
        let mut all = fs::read_dir(&self.0)?.collect::<io::Result<Vec<_>>>()?;
        if let Some(excess @ 1..) = all.len().checked_sub(count) {
            all.sort_by_cached_key(|it| it.metadata().and_then(|it| it.modified()).ok());
            for marker in &all[..excess] {
                if_present(fs::remove_file(marker.path()))?;
            }
        }
        Ok(())
    }

    /// Only the id and the number count, so the data directory can move.
    fn marker(&self, volume: &Path) -> PathBuf {
        let key: PathBuf = volume.iter().rev().take(2).collect();
        let hash = xxh3_128(key.as_os_str().as_encoded_bytes());
        self.0.join(format!("{hash:032x}"))
    }

    /// Records a volume durably. Repeating it writes nothing.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn record(&self, volume: &Path) -> io::Result<()> {
        let marker = self.marker(volume);
        if marker.try_exists()? {
            return Ok(());
        }
        // A task syncs its files, but not the directories above them.
        if volume.is_dir() {
            shoal_durable::sync_path(volume)?;
        }
        fs::create_dir_all(&self.0)?;
        File::create(marker)?.sync_all()?;
        shoal_durable::sync_path(&self.0)
    }

    /// Stores the description of a recorded volume durably. Repeating it writes nothing.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn describe(&self, volume: &Path, description: &impl Message) -> io::Result<()> {
        let (marker, bytes) = (self.marker(volume), description.encode_to_vec());
        if if_present(fs::read(&marker))?.is_none_or(|it| it == bytes) {
            return Ok(());
        }
        let mut file = File::options().write(true).open(marker)?;
        file.write_all(&bytes)?;
        file.set_len(bytes.len() as u64)?;
        file.sync_all()
    }

    /// Whether a volume has an intact description.
    pub fn is_described<T: Message + Default>(&self, volume: &Path) -> bool {
        fs::read(self.marker(volume)).is_ok_and(|it| !it.is_empty() && T::decode(&it[..]).is_ok())
    }

    /// The descriptions that are intact.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn descriptions<T: Message + Default>(&self) -> io::Result<Vec<T>> {
        let mut all = Vec::new();
        for marker in if_present(fs::read_dir(&self.0))?.into_iter().flatten() {
            let bytes = if_present(fs::read(marker?.path()))?.filter(|it| !it.is_empty());
            all.extend(bytes.and_then(|it| T::decode(&it[..]).ok()));
        }
        Ok(all)
    }

    /// Forgets a volume durably.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn forget(&self, volume: &Path) -> io::Result<()> {
        let removed = if_present(fs::remove_file(self.marker(volume)))?;
        removed.map_or(Ok(()), |()| shoal_durable::sync_folder(&self.0))
    }

    /// Whether a volume has no directory although it had one. An unreadable record counts as present.
    pub fn is_missing(&self, volume: &Path) -> bool {
        !volume.is_dir() && self.marker(volume).try_exists().unwrap_or(true)
    }

    /// Refuses a recorded volume whose directory is missing. A new volume passes.
    ///
    /// # Errors
    /// The volume is missing. The message lists the remedies.
    pub fn check(&self, volume: &Path) -> io::Result<()> {
        if !self.is_missing(volume) {
            return Ok(());
        }
        counter(&catalogue::MISSING_VOLUME_REFUSALS, &[]).increment(1);
        Err(Failure::NotFound.error(format!(
            "the volume's data is missing from {}; mount its disk, and the service recovers by itself; if the data is \
             lost, `shoal volumes restore SERVICE` restores a snapshot or a backup; without one, run `shoal scale \
             --wait SERVICE 0`, start empty with `tar -c --no-recursion . | shoal volumes import SERVICE`, and scale \
             up again",
            volume.display()
        )))
    }
}
