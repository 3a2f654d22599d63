//! Reads a stored file at any position.

use std::io::{self, Read, Seek, SeekFrom};

use crate::Repository;
use crate::format::{Blob, File, Id};
use crate::limits::READ_AHEAD_CHUNKS;

/// Downloads only the chunks that are read, and a few more while the reads are sequential.
#[derive(Debug)]
pub struct FileReader<'a> {
    repository: &'a Repository,
    chunks: Vec<(Id, Blob)>,
    /// The offset after each chunk.
    ends: Vec<u64>,
    position: u64,
    buffer: Vec<u8>,
    /// The offset of the buffer.
    start: u64,
    /// The chunks of the last download.
    batch: usize,
}

impl Repository {
    /// Opens a file. Each chunk is verified when it is read.
    pub fn reader(&self, file: &File) -> io::Result<FileReader<'_>> {
        let chunks = self.chunks(file)?;
        let ends = chunks.iter().scan(0, |end, (_, blob)| {
            *end += blob.size();
            Some(*end)
        });
        Ok(FileReader {
            repository: self,
            ends: ends.collect(),
            chunks,
            position: 0,
            buffer: Vec::new(),
            start: 0,
            batch: 1,
        })
    }
}

impl Read for FileReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let end = self.start + self.buffer.len() as u64;
        if !(self.start..end).contains(&self.position) {
            let first = self.ends.partition_point(|it| *it <= self.position);
            let Some((_, blob)) = self.chunks.get(first) else {
                return Ok(0);
            };
            self.batch = match self.position == end {
                true => READ_AHEAD_CHUNKS.min(2 * self.batch),
                false => 1,
            };
            self.start = self.ends[first] - blob.size();
            self.buffer.clear();
            let wanted = &self.chunks[first..self.chunks.len().min(first + self.batch)];
            self.repository.copy(wanted, &mut self.buffer)?;
        }
        let mut rest = &self.buffer[(self.position - self.start) as usize..];
        let count = rest.read(out)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for FileReader<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
            SeekFrom::End(offset) => self.ends.last().unwrap_or(&0).checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
