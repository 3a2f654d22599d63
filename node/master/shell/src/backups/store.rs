//! The directory of one master's scheduled backups.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::mpsc;

use shoal_api::{ClusterId, Name, Timestamp};
use shoal_disk::{Backup, BackupHeader, create_private};
use shoal_master::State;
use shoal_pki::ClusterKey;

use super::file;
use crate::limits;

const EXTENSION: &str = ".backup";
/// The length of a time in a file name, such as `20270131T235959Z`.
const TIME_CHARACTERS: usize = 16;

/// A verified backup in the directory.
#[derive(Clone, Debug)]
pub struct Stored {
    /// The path of the backup file.
    pub path: PathBuf,
    /// The file's size in bytes.
    pub bytes: u64,
    /// The backup's header.
    pub header: BackupHeader,
}

/// The backups of one master of one cluster. Other files in the directory are never touched.
#[derive(Clone, Debug)]
pub struct Store {
    directory: PathBuf,
    prefix: String,
    key: Option<ClusterKey>,
}

impl Store {
    /// The store in a directory, which other masters and clusters may share. Only new backups need the key.
    pub fn new(
        directory: PathBuf,
        cluster: ClusterId,
        master: &Name,
        key: Option<ClusterKey>,
    ) -> Store {
        let prefix = format!("shoal-{:08x}-{master}-", cluster.0 >> 96).replace('/', "_");
        Store {
            directory,
            prefix,
            key,
        }
    }

    /// The backups, oldest first.
    pub fn list(&self) -> Vec<Stored> {
        let stored = self.paths().into_iter().filter_map(|path| {
            Some(Stored {
                header: Backup::open(&path).ok()?.header().clone(),
                bytes: fs::metadata(&path).ok()?.len(),
                path,
            })
        });
        stored.collect()
    }

    /// Writes and verifies a backup, then deletes the oldest ones beyond `keep`. A failure deletes nothing.
    ///
    /// # Errors
    /// The disk is nearly full, a write fails, or the file fails verification.
    pub fn add(&self, header: &BackupHeader, state: &State, keep: usize) -> io::Result<PathBuf> {
        let mut builder = DirBuilder::new();
        builder
            .recursive(true)
            .mode(0o700)
            .create(&self.directory)?;
        self.check_space()?;
        let partial = self.directory.join(format!("{}partial", self.prefix));
        let path = self.path_at(header.taken);
        let written = write(&partial, header, state, self.key.as_ref())
            .and_then(|()| fs::rename(&partial, &path));
        if written.is_err() {
            // The next attempt replaces a file that cannot be removed now.
            let _ = fs::remove_file(&partial);
        }
        written?;
        File::open(&self.directory)?.sync_all()?;
        let others = self.paths().into_iter().filter(|other| *other != path);
        let expired = others.rev().skip(keep.saturating_sub(1));
        expired.into_iter().try_for_each(fs::remove_file)?;
        Ok(path)
    }

    fn path_at(&self, time: Timestamp) -> PathBuf {
        let time = time.to_string().replace(['-', ':'], "");
        let seconds = time.split('.').next().unwrap_or_default();
        let name = format!("{}{seconds}Z{EXTENSION}", self.prefix);
        self.directory.join(name)
    }

    fn paths(&self) -> Vec<PathBuf> {
        let is_own = |name: &str| {
            let time = name.strip_prefix(&self.prefix);
            let time = time.and_then(|rest| rest.strip_suffix(EXTENSION));
            time.is_some_and(|time| time.len() == TIME_CHARACTERS)
        };
        let entries = fs::read_dir(&self.directory).into_iter().flatten();
        let entries = entries.filter_map(Result::ok);
        let own = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_own));
        let mut paths: Vec<PathBuf> = own.map(|entry| entry.path()).collect();
        // Not by the time in the name, which a wrong clock may have written. An unreadable file sorts first.
        paths.sort_by_cached_key(|path| {
            let header = Backup::open(path).ok().map(|it| it.header().clone());
            (header.map(|it| (it.incarnation, it.index)), path.clone())
        });
        paths
    }

    /// Refuses to take the space that the Raft log may need.
    fn check_space(&self) -> io::Result<()> {
        let previous = self.paths().pop().and_then(|path| fs::metadata(path).ok());
        let needed = limits::BACKUP_HEADROOM_BYTES + 2 * previous.map_or(0, |file| file.len());
        let disk = rustix::fs::statvfs(&self.directory)?;
        match disk.f_bavail.saturating_mul(disk.f_frsize) >= needed {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "less than {} MiB of the disk is free",
                needed >> 20
            ))),
        }
    }
}

fn write(
    path: &std::path::Path,
    header: &BackupHeader,
    state: &State,
    key: Option<&ClusterKey>,
) -> io::Result<()> {
    let _ = fs::remove_file(path);
    let out = create_private(path)?;
    let (mut writer, (failed, errors)) = (out.try_clone()?, mpsc::sync_channel(1));
    file::encode(header, state, key, move |piece| {
        if let Err(error) = writer.write_all(&piece) {
            // Only the first error is kept.
            drop(failed.try_send(error));
        }
    });
    errors.try_recv().map_or_else(|_| out.sync_all(), Err)?;
    let hash = file::verify(path, key).map_err(io::Error::other)?;
    match hash == state.hash() {
        true => Ok(()),
        false => Err(io::Error::other("the file differs from the ledger")),
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{Incarnation, Index, Term};
    use shoal_quorum::Membership;

    use super::*;

    fn header(hour: i64) -> BackupHeader {
        BackupHeader {
            cluster: ClusterId(1),
            incarnation: Incarnation::default(),
            index: Index(hour.cast_unsigned()),
            term: Term(1),
            taken: Timestamp::from_nanos(hour * 3_600_000_000_000),
            version: "0.2.0".to_owned(),
            membership: Membership::default(),
            masters: Vec::new(),
        }
    }

    #[test]
    fn verification_finds_damage() {
        let (directory, state) = (tempfile::tempdir().unwrap(), State::default());
        let path = directory.path().join("backup");
        write(&path, &header(1), &state, None).unwrap();
        assert_eq!(file::verify(&path, None), Ok(state.hash()));
        let mut bytes = fs::read(&path).unwrap();
        let middle = bytes.len() / 2;
        fs::write(&path, &bytes[..middle]).unwrap();
        assert!(file::verify(&path, None).is_err());
        bytes[middle] ^= 1;
        fs::write(&path, bytes).unwrap();
        assert!(file::verify(&path, None).is_err());
    }

    #[test]
    fn retention_keeps_the_newest_and_spares_other_masters() {
        let directory = tempfile::tempdir().unwrap();
        let store = |name| {
            let name = Name::new(name).unwrap();
            Store::new(directory.path().to_owned(), ClusterId(1), &name, None)
        };
        let hours = |store: Store| -> Vec<u64> {
            store.list().iter().map(|it| it.header.index.0).collect()
        };
        let state = State::default();
        store("m-1").add(&header(1), &state, 2).unwrap();
        for hour in [2, 3, 4] {
            store("m").add(&header(hour), &state, 2).unwrap();
        }
        assert_eq!(hours(store("m")), [3, 4]);
        assert_eq!(hours(store("m-1")), [1]);

        let earlier = store("m").add(&header(0), &state, 2).unwrap();
        assert_eq!(hours(store("m")), [0, 4]);
        // A backup from a clock that was ahead ages like any other.
        let ahead = BackupHeader {
            taken: header(10_000).taken,
            ..header(5)
        };
        for header in [ahead, header(6), header(7)] {
            store("m").add(&header, &state, 2).unwrap();
        }
        assert_eq!(hours(store("m")), [6, 7]);
        assert!(earlier.ends_with("shoal-00000000-m-19700101T000000Z.backup"));
    }
}
