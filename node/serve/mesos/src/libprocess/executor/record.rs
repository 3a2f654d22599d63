//! The file that lets a restarted agent find an executor driver, which never dials again by itself.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use md5::{Digest as _, Md5};
use prost::Message;

use crate::libprocess::limits;
use crate::libprocess::pid::{Peer, Pid};

/// A registered executor driver. Fields may be added under new numbers.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Record {
    #[prost(string, tag = "1")]
    pub(super) pid: String,
    /// The address that its requests come from.
    #[prost(string, tag = "2")]
    pub(super) source: String,
    /// The pid under which it knows the agent.
    #[prost(string, tag = "3")]
    pub(super) agent_pid: String,
    #[prost(string, tag = "4")]
    pub(super) agent: String,
    #[prost(string, tag = "5")]
    pub(super) framework: String,
    #[prost(string, tag = "6")]
    pub(super) executor: String,
}

impl Record {
    pub(super) fn peer(&self) -> Option<Peer> {
        Some(Peer {
            source: self.source.parse().ok()?,
            pid: Pid::parse(&self.pid)?,
        })
    }

    fn path(&self, directory: &Path) -> PathBuf {
        let name = Md5::digest(format!("{} {}", self.source, self.pid));
        directory.join(format!("{:032x}", u128::from_be_bytes(name.into())))
    }

    pub(super) fn save(&self, directory: &Path) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        shoal_disk::atomic_write_private(&self.path(directory), &self.encode_to_vec())
    }

    /// A file that stays is tried again, and removed, after the next restart.
    pub(super) fn remove(&self, directory: &Path) {
        let _stays = fs::remove_file(self.path(directory));
    }

    /// Reads up to [`limits::EXECUTORS`] records, and removes damaged files.
    pub(super) fn load(directory: &Path) -> Vec<Record> {
        let read = |path: &Path| {
            let (file, mut bytes) = (fs::File::open(path).ok()?, Vec::new());
            file.take(limits::RECORD_BYTES)
                .read_to_end(&mut bytes)
                .ok()?;
            let record = Record::decode(&*bytes)
                .ok()
                .filter(|it| it.path(directory) == path);
            if record.is_none() {
                let _stays = fs::remove_file(path);
            }
            record
        };
        let files = fs::read_dir(directory).into_iter().flatten().flatten();
        files
            .filter_map(|file| read(&file.path()))
            .take(limits::EXECUTORS)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_read_back_and_damaged_files_are_removed() {
        let data = tempfile::tempdir().unwrap();
        let directory = data.path().join("libprocess");
        assert_eq!(Record::load(&directory), []);
        let record = Record {
            pid: "executor(1)@127.0.0.1:9".to_owned(),
            source: "127.0.0.1".to_owned(),
            ..Record::default()
        };
        record.save(&directory).unwrap();
        fs::write(directory.join("damaged"), b"\xff").unwrap();
        assert_eq!(Record::load(&directory), std::slice::from_ref(&record));
        record.remove(&directory);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
    }
}
