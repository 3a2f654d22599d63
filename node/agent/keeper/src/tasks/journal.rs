//! The append-only journal of task starts and exits.
//!
//! It protects against a crash of the keeper. Records are never synced, because no task survives a crash of the host.
//! After a power cut, the file is truncated at the first incomplete record, and the boot id shows that all tasks are
//! gone. If the first record that cannot be decoded has a valid checksum, nothing is truncated: a newer keeper wrote
//! it, and this one refuses to start.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::protocol::{End, Failure};
use crate::sys::procfs::BootId;

pub(crate) const MAGIC: &[u8; 8] = b"shoalkj1";

/// One event of a task. New variants must be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Record {
    /// A process is about to be started.
    Intended {
        key: String,
    },
    Started {
        key: String,
        pid: u32,
        /// Clock ticks since boot. Detects a reused pid.
        started: u64,
        boot: BootId,
        at: i64,
    },
    NotStarted {
        key: String,
        failure: Failure,
        at: i64,
    },
    Ended {
        key: String,
        end: End,
        at: i64,
    },
    /// The client has released the task.
    Forgotten {
        key: String,
    },
    /// These cgroups are about to be created. They can outlive the task, even after it is forgotten.
    Grouped {
        key: String,
        folders: Vec<String>,
    },
}

#[derive(Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    file: File,
    length: u64,
}

impl Journal {
    /// Opens or creates the journal, and returns its records.
    pub fn open(path: &Path) -> io::Result<(Journal, Vec<Record>)> {
        let mut file = OpenOptions::new()
            .read(true)
            .append(true)
            .create(true)
            .open(path)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let whole_header = bytes.starts_with(MAGIC);
        // Versions differ only in the last byte. Any other header is damage, which is cut like a damaged record.
        let version_at = MAGIC.len() - 1;
        if !whole_header && bytes.len() > version_at && bytes.starts_with(&MAGIC[..version_at]) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{} is not a journal of this version", path.display()),
            ));
        }
        let (records, mut length) = if whole_header {
            read_records(&bytes)
        } else {
            (Vec::new(), 0)
        };
        if whole_header && intact_body(&bytes[length..]).is_some() {
            let why = format!(
                "{} has a record at byte {length} that only a newer version can read; start that version",
                path.display()
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        file.set_len(length as u64)?;
        file.seek(io::SeekFrom::End(0))?;
        if length == 0 {
            file.write_all(MAGIC)?;
            length = MAGIC.len();
        }
        let journal = Journal {
            path: path.to_owned(),
            file,
            length: length as u64,
        };
        Ok((journal, records))
    }

    /// Uses the file that an in-place upgrade has passed on.
    pub fn inherited(path: &Path, file: File) -> io::Result<Journal> {
        let length = file.metadata()?.len();
        Ok(Journal {
            path: path.to_owned(),
            file,
            length,
        })
    }

    pub fn file(&self) -> &File {
        &self.file
    }

    /// Appends a record. A failed write is rolled back.
    pub fn append(&mut self, record: &Record) -> io::Result<()> {
        let bytes = encode(record);
        if let Err(error) = self.file.write_all(&bytes) {
            // Half a record would hide all that follow it.
            self.file.set_len(self.length)?;
            return Err(error);
        }
        self.length += bytes.len() as u64;
        Ok(())
    }

    /// The size in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Replaces all records, with one rename.
    pub fn replace(&mut self, records: &[Record]) -> io::Result<()> {
        let mut bytes = MAGIC.to_vec();
        for record in records {
            bytes.extend(encode(record));
        }
        let next = self.path.with_extension("next");
        let mut file = OpenOptions::new()
            .create(true)
            .truncate(true)
            .write(true)
            .open(&next)?;
        file.write_all(&bytes)?;
        drop(file);
        std::fs::rename(&next, &self.path)?;
        self.file = OpenOptions::new().append(true).open(&self.path)?;
        self.length = bytes.len() as u64;
        Ok(())
    }
}

pub(crate) fn encode(record: &Record) -> Vec<u8> {
    let mut bytes = vec![0; 8];
    postcard::to_extend(record, &mut bytes).expect("a record is always encodable");
    let length = u32::try_from(bytes.len() - 8).expect("a record is short");
    let sum = crc32fast::hash(&bytes[8..]);
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    bytes[4..8].copy_from_slice(&sum.to_le_bytes());
    bytes
}

/// The intact records after the header, and the offset of their end.
pub(crate) fn read_records(bytes: &[u8]) -> (Vec<Record>, usize) {
    let mut records = Vec::new();
    let mut at = MAGIC.len();
    while let Some((record, length)) = read_record(&bytes[at..]) {
        records.push(record);
        at += length;
    }
    (records, at)
}

fn read_record(bytes: &[u8]) -> Option<(Record, usize)> {
    let body = intact_body(bytes)?;
    let record = postcard::from_bytes(body).ok()?;
    Some((record, 8 + body.len()))
}

/// The body of the record at the start of the bytes, if it is complete and its checksum matches.
fn intact_body(bytes: &[u8]) -> Option<&[u8]> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (sum, rest) = rest.split_first_chunk::<4>()?;
    let body = rest.get(..u32::from_le_bytes(*length) as usize)?;
    // A power cut can leave zeros, which look like an empty body with its checksum.
    (!body.is_empty() && crc32fast::hash(body) == u32::from_le_bytes(*sum)).then_some(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records() -> Vec<Record> {
        vec![
            Record::Intended { key: "a".into() },
            Record::Started {
                key: "a".into(),
                pid: 7,
                started: 99,
                boot: BootId(5),
                at: 1,
            },
            Record::Ended {
                key: "a".into(),
                end: End::Code(3),
                at: 2,
            },
        ]
    }

    #[test]
    fn records_round_trip() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let (mut journal, empty) = Journal::open(&path).unwrap();
        assert!(empty.is_empty());
        for record in records() {
            journal.append(&record).unwrap();
        }
        assert_eq!(Journal::open(&path).unwrap().1, records());
        journal.replace(&records()[..1]).unwrap();
        journal.append(&records()[2]).unwrap();
        let expected = vec![records()[0].clone(), records()[2].clone()];
        assert_eq!(Journal::open(&path).unwrap().1, expected);
    }

    #[test]
    fn a_torn_or_damaged_tail_is_cut_and_can_be_appended_to() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let (mut journal, _) = Journal::open(&path).unwrap();
        for record in records() {
            journal.append(&record).unwrap();
        }
        let whole = std::fs::read(&path).unwrap();
        for length in 0..whole.len() {
            std::fs::write(&path, &whole[..length]).unwrap();
            let (mut journal, read) = Journal::open(&path).unwrap();
            assert_eq!(read, records()[..read.len()]);
            journal.append(&records()[0]).unwrap();
            assert_eq!(Journal::open(&path).unwrap().1.len(), read.len() + 1);
        }
        for at in MAGIC.len()..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 0x10;
            std::fs::write(&path, &damaged).unwrap();
            let (_, read) = Journal::open(&path).unwrap();
            assert!(read.len() < 3);
            assert_eq!(read, records()[..read.len()]);
        }
        std::fs::write(&path, b"something else").unwrap();
        assert_eq!(Journal::open(&path).unwrap().1, []);
        std::fs::write(&path, b"shoalkj2 of another version").unwrap();
        assert!(Journal::open(&path).is_err());
    }

    #[test]
    fn a_record_of_a_newer_keeper_is_refused_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let known = [&MAGIC[..], &encode(&records()[0])].concat();
        let variant = [99_u8];
        let sum = crc32fast::hash(&variant).to_le_bytes();
        let newer = [&known[..], &1_u32.to_le_bytes(), &sum, &variant].concat();
        std::fs::write(&path, &newer).unwrap();
        let error = Journal::open(&path).unwrap_err();
        assert!(error.to_string().contains("newer version"), "{error}");
        assert_eq!(std::fs::read(&path).unwrap(), newer);

        std::fs::write(&path, [&known[..], &[0; 64]].concat()).unwrap();
        assert_eq!(Journal::open(&path).unwrap().1, records()[..1]);
        assert_eq!(std::fs::read(&path).unwrap(), known);
    }
}
