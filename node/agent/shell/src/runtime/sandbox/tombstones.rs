//! Records which volumes went to the trash, so that the agent never creates one of them again, empty.
//!
//! The directory name of a volume is never reused. Only a ledger that was restored from a backup can launch a task on a
//! volume that was moved or removed after that backup.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::limits::VOLUME_TOMBSTONES;

/// One empty file for each volume, relative to the agent's data directory.
const DIRECTORY: &str = "discarded-volumes";
/// Where release 0.3 wrote them. It can be on a disk that is not mounted.
const LEGACY: &str = "volumes/discarded";

/// The tombstone of the volume in `…/ID/NUMBER`. An id can be as long as a file name, so it is hashed.
fn path(directory: &Path, volume: &Path) -> PathBuf {
    let mut parts = volume.iter().rev();
    let (number, id) = (
        parts.next().unwrap_or_default(),
        parts.next().unwrap_or_default(),
    );
    let hash = crc32fast::hash(id.as_encoded_bytes());
    directory.join(format!("{:.20}-{hash:08x}", number.to_string_lossy()))
}

/// Records durably that a volume goes to the trash.
pub(crate) fn record(data: &Path, volume: &Path) -> io::Result<()> {
    let directory = data.join(DIRECTORY);
    fs::create_dir_all(&directory)?;
    let all = fs::read_dir(&directory)?.collect::<io::Result<Vec<_>>>()?;
    if all.len() >= VOLUME_TOMBSTONES
        && let Some(oldest) = all
            .iter()
            .min_by_key(|it| it.metadata().and_then(|it| it.modified()).ok())
    {
        fs::remove_file(oldest.path())?;
    }
    File::create(path(&directory, volume))?;
    shoal_disk::sync_path(&directory)
}

/// Fails if a volume that has no directory went to the trash.
pub(crate) fn check(data: &Path, volume: &Path) -> io::Result<()> {
    let is_in = |directory: &str| path(&data.join(directory), volume).try_exists();
    match is_in(DIRECTORY)? || is_in(LEGACY)? {
        false => Ok(()),
        true => Err(io::Error::other(
            "the volume was moved or removed after the backup that the cluster was restored from; run `shoal volumes \
             restore`, or scale the service to 0 and fill the volume with `shoal trash restore` or `shoal volumes import`",
        )),
    }
}
