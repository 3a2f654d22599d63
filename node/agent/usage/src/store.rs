//! The files of a history, and the batches that wait to be written to them.
//!
//! ```text
//! NUMBER.usage = { magic | length u32 | crc32 u32 | batch }*
//! ```
//!
//! A reader skips damaged bytes up to the next valid frame, so a torn write needs no repair. Files are numbered, and
//! end after a day of recorded time, so no change of the calendar removes one.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use prost::Message as _;
use shoal_host::telemetry::metrics::{catalogue, counter};

use crate::batch::{Batch, Head, Header};
use crate::limits;

/// Not valid UTF-8, so no name contains it.
const MAGIC: [u8; 4] = *b"\xffus1";
const SUFFIX: &str = ".usage";

/// The file that takes the next batch.
#[derive(Clone, Copy, Debug, Default)]
struct Newest {
    number: u64,
    bytes: usize,
    millis: u64,
}

/// The batches of a history, oldest first.
#[derive(Debug)]
pub(crate) struct Store {
    directory: PathBuf,
    /// `None` before the first write, and after a failed one.
    newest: Option<Newest>,
    /// Frames. At most [`limits::UNWRITTEN_BYTES`].
    unwritten: VecDeque<Vec<u8>>,
}

impl Store {
    pub fn new(directory: PathBuf) -> Store {
        Store {
            directory,
            newest: None,
            unwritten: VecDeque::new(),
        }
    }

    /// Queues a batch for [`Store::write`].
    pub fn push(&mut self, batch: &Batch) {
        let body = batch.encode_to_vec();
        assert!(body.len() <= limits::BATCH_BYTES, "{} bytes", body.len());
        let (length, check) = (body.len() as u32, crc32fast::hash(&body));
        let frame = [
            &MAGIC[..],
            &length.to_le_bytes(),
            &check.to_le_bytes(),
            &body,
        ];
        self.unwritten.push_back(frame.concat());
        while self.unwritten.iter().map(Vec::len).sum::<usize>() > limits::UNWRITTEN_BYTES {
            self.unwritten.pop_front();
            counter(&catalogue::HISTORY_FAILURES, &["dropped"]).increment(1);
        }
    }

    /// Writes the queued batches. After an error, the remaining ones stay queued.
    pub fn write(&mut self) -> io::Result<()> {
        while let Some(frame) = self.unwritten.front() {
            let newest = self.newest.take().map_or_else(|| self.find_newest(), Ok)?;
            self.newest = Some(self.append(newest, frame)?);
            self.unwritten.pop_front();
        }
        self.unwritten.shrink_to(1);
        Ok(())
    }

    fn find_newest(&self) -> io::Result<Newest> {
        shoal_durable::create_private_directory(&self.directory)?;
        let number = numbers(&self.directory)?.pop().unwrap_or(0);
        let bytes = self.read(number);
        Ok(Newest {
            number,
            bytes: bytes.len(),
            millis: millis_in(&bytes),
        })
    }

    fn append(&self, mut newest: Newest, frame: &[u8]) -> io::Result<Newest> {
        if u128::from(newest.millis) >= limits::FILE_TIME.as_millis()
            || newest.bytes + frame.len() > limits::FILE_BYTES
        {
            newest = Newest {
                number: newest.number.saturating_add(1),
                ..Newest::default()
            };
        }
        let path = path(&self.directory, newest.number);
        let mut file = File::options().append(true).create(true).open(path)?;
        let length = file.metadata()?.len();
        if let Err(error) = file.write_all(frame).and_then(|()| file.sync_data()) {
            // The retry writes the whole frame again.
            let _skipped_by_readers = file.set_len(length);
            return Err(error);
        }
        if length == 0
            && let Err(error) = self.remove_oldest()
        {
            tracing::warn!(%error, "cannot remove the oldest usage history");
        }
        newest.bytes += frame.len();
        newest.millis += millis_in(frame);
        Ok(newest)
    }

    /// Also makes the name of a new file durable.
    fn remove_oldest(&self) -> io::Result<()> {
        for number in numbers(&self.directory)?.iter().rev().skip(limits::FILES) {
            fs::remove_file(path(&self.directory, *number))?;
        }
        shoal_durable::sync_folder(&self.directory)
    }

    /// The readable start of a file.
    fn read(&self, number: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        if let Ok(file) = File::open(path(&self.directory, number))
            && let Err(error) = file.take(limits::FILE_BYTES as u64).read_to_end(&mut bytes)
        {
            tracing::warn!(%error, number, "cannot read a file of the usage history");
        }
        bytes
    }

    /// Visits each intact batch with its encoded form, oldest first. It holds one file in memory at a time.
    pub fn scan(&self, mut visit: impl FnMut(Header, &[u8])) {
        let mut visit_all = |bytes: &[u8]| frames(bytes).for_each(|(head, body)| visit(head, body));
        for number in numbers(&self.directory).unwrap_or_default() {
            visit_all(&self.read(number));
        }
        self.unwritten.iter().for_each(|frame| visit_all(frame));
    }
}

/// The size of the history in a directory.
pub(crate) fn bytes_in(directory: &Path) -> u64 {
    let numbers = numbers(directory).unwrap_or_default().into_iter();
    let files = numbers.filter_map(|it| fs::metadata(path(directory, it)).ok());
    files.map(|it| it.len()).sum()
}

fn path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:08}{SUFFIX}"))
}

/// The numbers of the files, in order.
fn numbers(directory: &Path) -> io::Result<Vec<u64>> {
    let names = fs::read_dir(directory)?.flatten().map(|it| it.file_name());
    let numbers = names.filter_map(|it| it.to_str()?.strip_suffix(SUFFIX)?.parse().ok());
    let mut numbers = Vec::from_iter(numbers);
    numbers.sort_unstable();
    Ok(numbers)
}

fn millis_in(bytes: &[u8]) -> u64 {
    frames(bytes).fold(0, |sum, (header, _)| sum.saturating_add(header.millis))
}

fn frames(mut rest: &[u8]) -> impl Iterator<Item = (Header, &[u8])> {
    std::iter::from_fn(move || {
        loop {
            if let Some((header, body, after)) = frame_at(rest) {
                rest = after;
                return Some((header, body));
            }
            rest = rest.get(1..)?;
        }
    })
}

/// The valid frame at the start of `bytes`, and what follows it.
fn frame_at(bytes: &[u8]) -> Option<(Header, &[u8], &[u8])> {
    let (length, rest) = bytes.strip_prefix(&MAGIC)?.split_first_chunk()?;
    let (check, rest) = rest.split_first_chunk()?;
    let (body, after) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let is_intact = (1..=limits::BATCH_BYTES).contains(&body.len())
        && crc32fast::hash(body) == u32::from_le_bytes(*check);
    let head = is_intact.then(|| Head::decode(body).ok())??;
    Some((head.header, body, after))
}
