//! The bounded queue of one destination, in numbered segment files.
//!
//! A frame is a checksum, a length and a number of lines, each a little-endian `u32`, and then a record compressed with
//! Snappy. A process never appends to the segment of an earlier one, so a torn frame is always the last of its file.
//! The file `cursor` marks the first undelivered frame. If it is stale or damaged, frames are delivered again.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{Path, PathBuf};

use prost::Message as _;
use shoal_host::reserve::Reserve;

use crate::health::{Health, Loss};
use crate::limits;
use crate::record::Record;

const HEADER: usize = 12;
const FULL: &str = "the buffer is full; restore the receiver or raise forward_buffer_size";

/// A queue of records with one reader. Its methods block on the disk.
///
/// - The files never exceed the capacity. The oldest segment makes room.
/// - Frames in memory are newer than all frames on disk.
/// - Each line that leaves the queue is either in a batch that was removed, or counted as dropped.
#[derive(Debug)]
pub struct Buffer {
    directory: PathBuf,
    capacity: u64,
    segments: VecDeque<Segment>,
    next_number: u64,
    /// The last segment, while it takes more frames.
    writer: Option<File>,
    /// The frames that the disk has not taken.
    memory: VecDeque<Vec<u8>>,
    /// The lines of the current batch that are still at the front of the queue, and those that were evicted since.
    in_flight: (u64, u64),
    pub health: Health,
}

#[derive(Clone, Copy, Debug, Default)]
struct Segment {
    number: u64,
    /// The offset of the first undelivered frame.
    start: u64,
    end: u64,
    /// The number of lines from `start` to `end`.
    lines: u64,
    is_synced: bool,
}

/// Encodes a record for [`Buffer::push`].
pub fn frame(record: &Record) -> Vec<u8> {
    let body = snap::raw::Encoder::new().compress_vec(&record.encode_to_vec());
    seal(
        &body.expect("a record is smaller than 4 GiB"),
        record.lines.len(),
    )
}

fn seal(body: &[u8], lines: usize) -> Vec<u8> {
    let mut frame = [0, body.len() as u32, lines as u32]
        .map(u32::to_le_bytes)
        .concat();
    frame.extend(body);
    let checksum = crc32fast::hash(&frame[4..]);
    frame[..4].copy_from_slice(&checksum.to_le_bytes());
    frame
}

fn unseal(frame: &[u8]) -> Option<&[u8]> {
    let body = frame.get(HEADER..)?;
    (frame[..4] == crc32fast::hash(&frame[4..]).to_le_bytes()).then_some(body)
}

fn decode(frame: &[u8]) -> Option<Record> {
    let bytes = snap::raw::Decoder::new()
        .decompress_vec(unseal(frame)?)
        .ok()?;
    Record::decode(&bytes[..]).ok()
}

/// The length of a frame with its header, and its number of lines.
fn sizes(frame: &[u8]) -> (u64, u64) {
    let word = |at: usize| u64::from(u32::from_le_bytes(frame.as_chunks().0[at]));
    (HEADER as u64 + word(1), word(2))
}

fn sizes_at(file: &File, offset: u64, end: u64) -> Option<(u64, u64)> {
    let mut header = [0; HEADER];
    file.read_exact_at(&mut header, offset).ok()?;
    Some(sizes(&header)).filter(|(length, lines)| *lines > 0 && offset + length <= end)
}

/// Creates a directory that only the agent can read.
pub fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

impl Buffer {
    /// Recovers the queue in a directory, which need not exist.
    pub fn open(directory: PathBuf, capacity: u64, health: Health) -> Buffer {
        let cursor = fs::read(directory.join("cursor")).unwrap_or_default();
        let (first, start) = match unseal(&cursor).map(|body| body.as_chunks().0) {
            Some(&[first, start]) => (u64::from_le_bytes(first), u64::from_le_bytes(start)),
            Some(_) | None => (0, 0),
        };
        let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
        let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let mut numbers: Vec<u64> = numbers.collect();
        numbers.sort_unstable();
        let mut buffer = Buffer {
            directory,
            capacity,
            segments: VecDeque::new(),
            next_number: numbers.last().map_or(first, |last| first.max(*last)) + 1,
            writer: None,
            memory: VecDeque::new(),
            in_flight: (0, 0),
            health,
        };
        for number in numbers {
            let segment = buffer.scan(number, if number == first { start } else { 0 });
            match segment.filter(|it| it.lines > 0 && number >= first) {
                Some(segment) => buffer.segments.push_back(segment),
                None => drop(fs::remove_file(buffer.path(number))),
            }
        }
        buffer.show();
        buffer
    }

    fn scan(&self, number: u64, start: u64) -> Option<Segment> {
        let file = File::open(self.path(number)).ok()?;
        let size = file.metadata().ok()?.len();
        let (mut end, mut lines) = (start, 0);
        while let Some(frame) = sizes_at(&file, end, size) {
            (end, lines) = (end + frame.0, lines + frame.1);
        }
        if end < size {
            let (file, bytes) = (self.path(number), size - end);
            tracing::warn!(file = %file.display(), bytes, "ignoring the torn end of a forwarding buffer");
        }
        Some(Segment {
            number,
            start,
            end,
            lines,
            is_synced: false,
        })
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(format!("{number:012}"))
    }

    fn memory_bytes(&self) -> usize {
        self.memory.iter().map(Vec::len).sum()
    }

    fn show(&self) {
        let on_disk: u64 = self.segments.iter().map(|it| it.end - it.start).sum();
        self.health
            .set_buffered(on_disk + self.memory_bytes() as u64);
    }

    /// Appends a frame with at least one line. While the disk is full, forwarding continues from memory.
    pub fn push(&mut self, frame: Vec<u8>) {
        let (length, lines) = sizes(&frame);
        if length > self.capacity {
            return self.health.lose(Loss::BufferFull, lines, FULL);
        }
        self.memory.push_back(frame);
        if let Err(error) = self.flush()
            && self.memory_bytes() > limits::MEMORY_BYTES
        {
            self.memory.pop_back();
            self.health.lose(
                Loss::Disk,
                lines,
                &format!("cannot write the buffer: {error}"),
            );
        }
        self.show();
    }

    /// Moves the frames in memory to the disk. After a success, the queue survives a restart of the agent.
    pub fn flush(&mut self) -> io::Result<()> {
        while let Some(frame) = self.memory.pop_front() {
            if let Err(error) = self.write(&frame) {
                self.memory.push_front(frame);
                return Err(error);
            }
        }
        Ok(())
    }

    fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        let (length, lines) = sizes(frame);
        create_directory(&self.directory)?;
        Reserve::of(&self.directory).take(length)?;
        while self.segments.iter().map(|it| it.end).sum::<u64>() + length > self.capacity {
            self.evict(Loss::BufferFull, FULL);
        }
        let most = (self.capacity / limits::BUFFER_SEGMENTS).min(limits::SEGMENT_BYTES);
        if self.writer.is_none() || self.segments.back().is_some_and(|it| it.end >= most) {
            let number = self.next_number;
            self.writer = Some(File::create(self.path(number))?);
            self.segments.push_back(Segment {
                number,
                ..Segment::default()
            });
            self.next_number += 1;
        }
        let open = self.writer.as_ref().zip(self.segments.back_mut());
        let (file, last) = open.expect("a segment is open");
        file.write_all_at(frame, last.end)?;
        (last.end, last.lines, last.is_synced) = (last.end + length, last.lines + lines, false);
        Ok(())
    }

    /// Deletes the first segment.
    fn evict(&mut self, loss: Loss, cause: &str) {
        let segment = self.segments.pop_front().expect("there is a segment");
        let _absent = fs::remove_file(self.path(segment.number));
        if self.segments.is_empty() {
            self.writer = None;
        }
        let (queued, evicted) = self.in_flight;
        let sending = queued.min(segment.lines);
        self.in_flight = (queued - sending, evicted + sending);
        self.health.lose(loss, segment.lines - sending, cause);
    }

    /// Makes the queue survive a power cut.
    pub fn sync(&mut self) -> io::Result<()> {
        self.flush()?;
        for at in 0..self.segments.len() {
            if !self.segments[at].is_synced {
                File::open(self.path(self.segments[at].number))?.sync_data()?;
                File::open(&self.directory)?.sync_all()?;
                self.segments[at].is_synced = true;
            }
        }
        Ok(())
    }

    /// Whether no line waits.
    pub fn is_empty(&self) -> bool {
        self.memory.is_empty() && self.segments.iter().all(|it| it.lines == 0)
    }

    /// The oldest records, until they have `most` lines, and whether more are waiting. They stay in the queue until
    /// [`Buffer::remove_batch`].
    pub fn batch(&mut self, most: u64) -> io::Result<(Vec<Record>, bool)> {
        let (_, undelivered) = std::mem::take(&mut self.in_flight);
        self.health.lose(Loss::BufferFull, undelivered, FULL);
        let mut records = Vec::new();
        while records.is_empty() && !self.is_empty() {
            let Some(first) = self.segments.front().copied() else {
                records = take(self.memory.iter().map_while(|it| decode(it)), most);
                break;
            };
            records = self.read(first, most)?;
            if records.is_empty() {
                self.evict(
                    Loss::Disk,
                    "a file of the buffer is damaged; check the disk",
                );
            }
        }
        self.in_flight.0 = records.iter().map(|it| it.lines.len() as u64).sum();
        let in_memory = self.memory.iter().map(|it| sizes(it).1);
        let all: u64 = self
            .segments
            .iter()
            .map(|it| it.lines)
            .chain(in_memory)
            .sum();
        Ok((records, all > self.in_flight.0))
    }

    /// Reads up to the first damaged frame.
    fn read(&self, segment: Segment, most: u64) -> io::Result<Vec<Record>> {
        let file = match File::open(self.path(segment.number)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            file => file?,
        };
        let mut offset = segment.start;
        let records = std::iter::from_fn(|| {
            let (length, _) = sizes_at(&file, offset, segment.end)?;
            let mut frame = vec![0; length as usize];
            file.read_exact_at(&mut frame, offset).ok()?;
            offset += length;
            decode(&frame)
        });
        Ok(take(records, most))
    }

    /// Removes the latest batch. Its frames may have moved from memory to the disk meanwhile.
    pub fn remove_batch(&mut self) {
        let (mut left, _) = std::mem::take(&mut self.in_flight);
        for at in 0..self.segments.len() {
            if left == 0 {
                break;
            }
            let mut segment = self.segments[at];
            let file = File::open(self.path(segment.number)).ok();
            while left > 0 && segment.lines > 0 {
                let frame = file
                    .as_ref()
                    .and_then(|it| sizes_at(it, segment.start, segment.end));
                // The next batch repeats the rest, or finds the damage.
                let Some((length, lines)) = frame else { return };
                segment.start += length;
                segment.lines = segment.lines.saturating_sub(lines);
                left = left.saturating_sub(lines);
                self.segments[at] = segment;
            }
            if let Err(error) = self.save_cursor(segment) {
                tracing::debug!(%error, "cannot save the cursor of a forwarding buffer");
            }
        }
        while left > 0
            && let Some(frame) = self.memory.pop_front()
        {
            left = left.saturating_sub(sizes(&frame).1);
        }
        self.show();
    }

    /// Overwrites the file in place, which needs no free space.
    fn save_cursor(&self, segment: Segment) -> io::Result<()> {
        let path = self.directory.join("cursor");
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        let body = [segment.number, segment.start]
            .map(u64::to_le_bytes)
            .concat();
        file.write_all_at(&seal(&body, 0), 0)?;
        file.sync_data()
    }
}

fn take(records: impl Iterator<Item = Record>, most: u64) -> Vec<Record> {
    let (mut batch, mut lines, mut bytes) = (Vec::new(), 0, 0);
    for record in records {
        lines += record.lines.len() as u64;
        bytes += record.encoded_len();
        batch.push(record);
        if lines >= most || bytes >= limits::BATCH_BYTES {
            break;
        }
    }
    batch
}
