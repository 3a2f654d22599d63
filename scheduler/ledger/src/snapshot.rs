//! Snapshots: the state as chunks of rows, each chunk with its own checksum.
//!
//! They are written from a snapshot view, so the state can advance meanwhile. The storage and the
//! transfer of chunks are elsewhere.
//!
//! A chunk is `magic, format, kind, sequence, module, table, section version, rows, length,
//! payload, checksum`, all numbers little endian. Each section begins a new chunk. The last chunk
//! is the trailer, with the numbers of chunks and rows, and the hash of the whole state.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_api::FormatLevel;
use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64;

use crate::entry::ModuleNumber;
use crate::hash::{StateHash, append_postcard};
use crate::table::TableNumber;
use crate::{compression, limits};

const MAGIC: [u8; 4] = *b"SHLS";
const FORMAT: u8 = 1;
/// The format of a chunk whose payload is compressed. Needs format level 2.
const COMPRESSED: u8 = 2;
const KIND_ROWS: u8 = 1;
const KIND_TRAILER: u8 = 2;
const HEAD_BYTES: usize = 24;
const CHECKSUM_BYTES: usize = 8;

/// Which table a section holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SectionId {
    /// The module.
    pub module: ModuleNumber,
    /// The table within that module.
    pub table: TableNumber,
}

impl SectionId {
    /// The hash seed, which distinguishes equal rows of different tables.
    pub(crate) fn seed(self) -> u64 {
        (u64::from(self.module.0) << 16) | u64::from(self.table.0)
    }
}

impl std::fmt::Display for SectionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.module.0, self.table.0)
    }
}

/// Why a snapshot cannot be read. Nothing was restored.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SnapshotError {
    /// A chunk is corrupted or truncated.
    #[error("snapshot chunk {chunk} is damaged: {why}")]
    Damaged {
        /// Its position.
        chunk: usize,
        /// The kind of damage.
        why: &'static str,
    },
    /// Written by a newer version.
    #[error("snapshot chunk {chunk} has format {format}, this version reads up to {COMPRESSED}")]
    UnknownFormat {
        /// Its position.
        chunk: usize,
        /// Its format byte.
        format: u8,
    },
    /// The trailer is missing, or its counts do not match.
    #[error("the snapshot is incomplete: {0}")]
    Incomplete(&'static str),
    /// A required section is missing.
    #[error("the snapshot has no section {section}")]
    Missing {
        /// The missing section.
        section: SectionId,
    },
    /// A section has a newer version.
    #[error("section {section} has version {version}, this version reads at most {known}")]
    Newer {
        /// The affected section.
        section: SectionId,
        /// Its version in the snapshot.
        version: u16,
        /// The newest version that this build reads.
        known: u16,
    },
    /// A section that this version does not know.
    #[error("section {section} is not known to this version")]
    Unknown {
        /// The unknown section.
        section: SectionId,
    },
    /// Two sections have the same number.
    #[error("section {section} occurs twice")]
    Duplicate {
        /// The number.
        section: SectionId,
    },
    /// A row cannot be read.
    #[error("row {row} of section {section} is malformed")]
    Malformed {
        /// The affected section.
        section: SectionId,
        /// The row's position in the section.
        row: usize,
    },
    /// Rows are not in ascending order.
    #[error("the rows of section {section} are out of order")]
    Disordered {
        /// The affected section.
        section: SectionId,
    },
    /// The hash of the restored state differs from the recorded one.
    #[error("the restored state has hash {found}, but the snapshot records {expected}")]
    WrongHash {
        /// The hash in the trailer.
        expected: StateHash,
        /// The hash of the restored state.
        found: StateHash,
    },
}

impl SnapshotError {
    /// Whether the snapshot is intact and needs a newer build.
    pub fn needs_newer_build(&self) -> bool {
        match self {
            SnapshotError::UnknownFormat { .. }
            | SnapshotError::Newer { .. }
            | SnapshotError::Unknown { .. } => true,
            SnapshotError::Damaged { .. }
            | SnapshotError::Incomplete(_)
            | SnapshotError::Missing { .. }
            | SnapshotError::Duplicate { .. }
            | SnapshotError::Malformed { .. }
            | SnapshotError::Disordered { .. }
            | SnapshotError::WrongHash { .. } => false,
        }
    }
}

/// Writes sections of rows into chunks.
#[derive(Debug, Default)]
pub struct Writer {
    section: Option<(SectionId, u16)>,
    payload: Vec<u8>,
    rows_in_chunk: u32,
    rows: u64,
    count: u32,
    chunks: Vec<Bytes>,
    sink: Option<Sink>,
    level: FormatLevel,
    /// The number of rows of every declared table.
    tables: BTreeMap<SectionId, usize>,
    aliases: BTreeMap<SectionId, SectionId>,
}

/// Receives each chunk as soon as it is full.
struct Sink(Box<dyn FnMut(Bytes)>);

impl std::fmt::Debug for Sink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Sink")
    }
}

impl Writer {
    /// An empty snapshot.
    pub fn new() -> Writer {
        Writer::default()
    }

    /// An empty snapshot that passes each full chunk to `sink` and does not retain it.
    pub fn into_sink(sink: impl FnMut(Bytes) + 'static) -> Writer {
        Writer {
            sink: Some(Sink(Box::new(sink))),
            ..Writer::default()
        }
    }

    /// Compresses chunks if this format level allows it.
    #[must_use]
    pub fn at_level(mut self, level: FormatLevel) -> Writer {
        self.level = level;
        self
    }

    /// The format level of the snapshot.
    pub fn level(&self) -> FormatLevel {
        self.level
    }

    /// Stores a section under another number, for a release that expects it there.
    pub fn alias(&mut self, section: SectionId, stored_as: SectionId) {
        self.aliases.insert(section, stored_as);
    }

    /// Registers a table, whether or not it is written.
    ///
    /// # Panics
    /// Another table has the same number. Empty tables count, so every snapshot detects this.
    pub(crate) fn declare(&mut self, section: SectionId, rows: usize) {
        let other = self.tables.insert(section, rows);
        assert!(other.is_none(), "two tables share section {section}");
    }

    /// The number of rows of every table so far, empty tables included.
    pub fn tables(&self) -> &BTreeMap<SectionId, usize> {
        &self.tables
    }

    /// Begins a section. An empty section is written too.
    pub fn begin(&mut self, section: SectionId, version: u16) {
        self.close_chunk();
        let section = self.aliases.get(&section).copied().unwrap_or(section);
        self.section = Some((section, version));
    }

    /// Adds a row to the section begun last.
    pub fn row<T: Serialize>(&mut self, row: &T) {
        let (section, version) = self.section.expect("a row belongs to a section");
        let before = self.payload.len();
        append_postcard(row, &mut self.payload);
        assert!(
            self.payload.len() - before <= limits::SNAPSHOT_ROW_BYTES,
            "a row of section {section} is larger than its bound"
        );
        self.rows_in_chunk += 1;
        self.rows += 1;
        if self.payload.len() >= limits::SNAPSHOT_CHUNK_BYTES {
            self.close_chunk();
            self.section = Some((section, version));
        }
    }

    /// Finishes the snapshot with the hash of its state. Returns all chunks, unless it has a sink.
    pub fn finish(mut self, hash: StateHash) -> Arc<[Bytes]> {
        self.close_chunk();
        let mut payload = Vec::with_capacity(28);
        payload.put_u32_le(self.count);
        payload.put_u64_le(self.rows);
        payload.put_u128_le(hash.0);
        let nothing = SectionId {
            module: ModuleNumber(0),
            table: TableNumber(0),
        };
        self.push(KIND_TRAILER, nothing, 0, 0, &payload);
        Arc::from(self.chunks)
    }

    fn close_chunk(&mut self) {
        let Some((section, version)) = self.section.take() else {
            return;
        };
        let payload = std::mem::take(&mut self.payload);
        let rows = std::mem::take(&mut self.rows_in_chunk);
        self.push(KIND_ROWS, section, version, rows, &payload);
        self.payload = payload;
        self.payload.clear();
    }

    fn push(&mut self, kind: u8, section: SectionId, version: u16, rows: u32, payload: &[u8]) {
        let block = compression::compress(self.level, payload);
        let (format, payload) = match &block {
            Some(block) => (COMPRESSED, &block[..]),
            None => (FORMAT, payload),
        };
        let mut out = BytesMut::with_capacity(HEAD_BYTES + payload.len() + CHECKSUM_BYTES);
        out.put_slice(&MAGIC);
        out.put_u8(format);
        out.put_u8(kind);
        out.put_u32_le(self.count);
        out.put_u16_le(section.module.0);
        out.put_u16_le(section.table.0);
        out.put_u16_le(version);
        out.put_u32_le(rows);
        out.put_u32_le(payload.len() as u32);
        debug_assert_eq!(out.len(), HEAD_BYTES);
        out.put_slice(payload);
        let checksum = xxh3_64(&out);
        out.put_u64_le(checksum);
        self.count += 1;
        match &mut self.sink {
            Some(Sink(give)) => give(out.freeze()),
            None => self.chunks.push(out.freeze()),
        }
    }
}

/// The length of a chunk before compression.
pub fn original_len(chunk: &[u8]) -> usize {
    let block = chunk.get(HEAD_BYTES..).filter(|_| chunk[4] == COMPRESSED);
    let payload = block.and_then(compression::original_len);
    payload.map_or(chunk.len(), |payload| HEAD_BYTES + payload + CHECKSUM_BYTES)
}

/// The header of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChunkSeen {
    /// Rows of a section.
    Rows {
        /// The section.
        section: SectionId,
        /// Its version.
        version: u16,
        /// The number of rows.
        rows: u32,
    },
    /// The trailer, with the hash of the state.
    Trailer(StateHash),
}

/// Inspects the chunk at `position`. It verifies the checksum, but does not decode the rows.
///
/// # Errors
/// [`SnapshotError::Damaged`], or a newer format.
pub fn look_at(position: usize, bytes: &Bytes) -> Result<ChunkSeen, SnapshotError> {
    let chunk = verify(position, bytes)?;
    match (chunk.kind, chunk.payload.get(12..28)) {
        (KIND_TRAILER, Some(hash)) => {
            let hash = hash.try_into().expect("16 bytes");
            Ok(ChunkSeen::Trailer(StateHash(u128::from_le_bytes(hash))))
        }
        _ => Ok(ChunkSeen::Rows {
            section: chunk.section,
            version: chunk.version,
            rows: chunk.rows,
        }),
    }
}

/// A complete snapshot with verified chunks. Readers take its sections one by one.
#[derive(Debug)]
pub struct Snapshot {
    sections: Vec<Section>,
    rows: u64,
    hash: StateHash,
    /// Whether tables keep the rows that they decode.
    pub(crate) keeps_rows: bool,
}

#[derive(Debug)]
struct Section {
    id: SectionId,
    version: u16,
    pieces: Vec<Chunk>,
}

/// One chunk, its checksum verified.
#[derive(Clone, Debug)]
struct Chunk {
    format: u8,
    kind: u8,
    sequence: u32,
    section: SectionId,
    version: u16,
    rows: u32,
    payload: Bytes,
}

impl Chunk {
    /// The number of rows and their bytes. `None` if the payload cannot be decompressed.
    fn into_rows(self) -> Option<(u32, Bytes)> {
        let limit = limits::SNAPSHOT_CHUNK_BYTES + limits::SNAPSHOT_ROW_BYTES;
        let bytes = match self.format {
            COMPRESSED => compression::decompress(&self.payload, limit)?,
            _ => self.payload,
        };
        Some((self.rows, bytes))
    }
}

impl Snapshot {
    /// Verifies all chunks: checksums, order, completeness.
    ///
    /// # Errors
    /// [`SnapshotError`] names the damaged chunk.
    pub fn open(chunks: &[Bytes]) -> Result<Snapshot, SnapshotError> {
        let (last, body) = chunks
            .split_last()
            .ok_or(SnapshotError::Incomplete("it has no chunks"))?;
        let mut snapshot = Snapshot {
            sections: Vec::new(),
            rows: 0,
            hash: StateHash::EMPTY,
            keeps_rows: true,
        };
        for (position, bytes) in body.iter().enumerate() {
            let chunk = verify(position, bytes)?;
            if chunk.kind != KIND_ROWS {
                return Err(SnapshotError::Incomplete(
                    "it has a trailer before its last chunk",
                ));
            }
            snapshot.rows += u64::from(chunk.rows);
            snapshot.place(chunk);
        }
        let trailer = verify(body.len(), last)?;
        if trailer.kind != KIND_TRAILER || trailer.payload.len() != 28 {
            return Err(SnapshotError::Incomplete("its trailer is missing"));
        }
        let (chunk_count, rest) = trailer.payload.split_at(4);
        let (row_count, hash) = rest.split_at(8);
        if chunk_count != (body.len() as u32).to_le_bytes() {
            return Err(SnapshotError::Incomplete(
                "its trailer has the wrong chunk count",
            ));
        }
        if row_count != snapshot.rows.to_le_bytes() {
            return Err(SnapshotError::Incomplete(
                "its trailer has the wrong row count",
            ));
        }
        let hash: [u8; 16] = hash.try_into().expect("28 bytes were checked");
        snapshot.hash = StateHash(u128::from_le_bytes(hash));
        Ok(snapshot)
    }

    /// Makes tables decode and hash each row and then drop it, except the row of a table without a key.
    /// Only the hash of a state that is read this way is meaningful.
    #[must_use]
    pub fn discarding_rows(mut self) -> Snapshot {
        self.keeps_rows = false;
        self
    }

    /// Separates two tables that were written under one number: moves each chunk of `shared` that decodes
    /// exactly as rows of type `T` to the section `to`.
    pub fn separate<T: DeserializeOwned>(&mut self, shared: SectionId, to: SectionId) {
        let sections = self.sections.extract_if(.., |it| it.id == shared);
        let chunks = sections.flat_map(|section| section.pieces);
        let (moved, kept): (Vec<_>, Vec<_>) = chunks.partition(|chunk| {
            SectionRows::<T>::new(to, vec![chunk.clone()]).all(|row| row.is_ok())
        });
        for (section, chunks) in [(shared, kept), (to, moved)] {
            for chunk in chunks {
                self.place(Chunk { section, ..chunk });
            }
        }
    }

    /// The hash of the state that was written.
    pub fn hash(&self) -> StateHash {
        self.hash
    }

    /// How many rows there are in all sections.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// The version that a section was written with, so that its reader can choose the row type.
    /// `None` if the section is missing or was already taken.
    pub fn version(&self, id: SectionId) -> Option<u16> {
        let section = self.sections.iter().find(|section| section.id == id)?;
        Some(section.version)
    }

    /// Takes a section's rows out.
    ///
    /// # Errors
    /// The section is missing, duplicated or newer than `known`; later, for each row: it is malformed.
    pub fn take<T: DeserializeOwned>(
        &mut self,
        id: SectionId,
        known: u16,
    ) -> Result<SectionRows<T>, SnapshotError> {
        let at = self
            .sections
            .iter()
            .position(|section| section.id == id)
            .ok_or(SnapshotError::Missing { section: id })?;
        let section = self.sections.remove(at);
        if section.version > known {
            return Err(SnapshotError::Newer {
                section: id,
                version: section.version,
                known,
            });
        }
        if self.version(id).is_some() {
            return Err(SnapshotError::Duplicate { section: id });
        }
        Ok(SectionRows::new(id, section.pieces))
    }

    /// Finishes the restore. Every section must have been taken, and `restored` must equal the
    /// recorded hash.
    ///
    /// # Errors
    /// [`SnapshotError::Unknown`] or [`SnapshotError::WrongHash`].
    pub fn finish(self, restored: StateHash) -> Result<(), SnapshotError> {
        if let Some(section) = self.sections.first() {
            return Err(SnapshotError::Unknown {
                section: section.id,
            });
        }
        if restored != self.hash {
            return Err(SnapshotError::WrongHash {
                expected: self.hash,
                found: restored,
            });
        }
        Ok(())
    }

    fn place(&mut self, chunk: Chunk) {
        match self.sections.last_mut() {
            Some(section) if section.id == chunk.section && section.version == chunk.version => {
                section.pieces.push(chunk);
            }
            Some(_) | None => self.sections.push(Section {
                id: chunk.section,
                version: chunk.version,
                pieces: vec![chunk],
            }),
        }
    }
}

fn verify(position: usize, bytes: &Bytes) -> Result<Chunk, SnapshotError> {
    let damaged = |why| SnapshotError::Damaged {
        chunk: position,
        why,
    };
    if bytes.len() < HEAD_BYTES + CHECKSUM_BYTES {
        return Err(damaged("it is too short"));
    }
    let (content, checksum) = bytes.split_at(bytes.len() - CHECKSUM_BYTES);
    if content[..4] != MAGIC {
        return Err(damaged("it has no chunk header"));
    }
    if xxh3_64(content).to_le_bytes() != checksum {
        return Err(damaged("its checksum differs"));
    }
    if !matches!(content[4], FORMAT | COMPRESSED) {
        return Err(SnapshotError::UnknownFormat {
            chunk: position,
            format: content[4],
        });
    }
    let u16_at = |at: usize| u16::from_le_bytes([content[at], content[at + 1]]);
    let u32_at =
        |at: usize| u32::from_le_bytes(content[at..at + 4].try_into().expect("four bytes"));
    let chunk = Chunk {
        format: content[4],
        kind: content[5],
        sequence: u32_at(6),
        section: SectionId {
            module: ModuleNumber(u16_at(10)),
            table: TableNumber(u16_at(12)),
        },
        version: u16_at(14),
        rows: u32_at(16),
        payload: bytes.slice(HEAD_BYTES..content.len()),
    };
    if u32_at(20) as usize != chunk.payload.len() {
        return Err(damaged("its length differs"));
    }
    if chunk.sequence as usize != position {
        return Err(damaged("it is out of order"));
    }
    Ok(chunk)
}

/// The rows of one section, decoded one by one.
#[derive(Debug)]
pub struct SectionRows<T> {
    id: SectionId,
    pieces: std::vec::IntoIter<Chunk>,
    current: Bytes,
    left: u32,
    row: usize,
    done: bool,
    marker: std::marker::PhantomData<T>,
}

impl<T: DeserializeOwned> SectionRows<T> {
    fn new(id: SectionId, chunks: Vec<Chunk>) -> SectionRows<T> {
        SectionRows {
            id,
            pieces: chunks.into_iter(),
            current: Bytes::new(),
            left: 0,
            row: 0,
            done: false,
            marker: std::marker::PhantomData,
        }
    }

    fn malformed(&mut self) -> Option<Result<T, SnapshotError>> {
        self.done = true;
        Some(Err(SnapshotError::Malformed {
            section: self.id,
            row: self.row,
        }))
    }
}

impl<T: DeserializeOwned> Iterator for SectionRows<T> {
    type Item = Result<T, SnapshotError>;

    fn next(&mut self) -> Option<Result<T, SnapshotError>> {
        if self.done {
            return None;
        }
        while self.left == 0 {
            if !self.current.is_empty() {
                return self.malformed();
            }
            let Some(rows) = self.pieces.next()?.into_rows() else {
                return self.malformed();
            };
            (self.left, self.current) = rows;
        }
        match postcard::take_from_bytes::<T>(&self.current) {
            Ok((row, rest)) => {
                let used = self.current.len() - rest.len();
                self.current = self.current.slice(used..);
                self.left -= 1;
                self.row += 1;
                Some(Ok(row))
            }
            Err(_) => self.malformed(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: SectionId = SectionId {
        module: ModuleNumber(1),
        table: TableNumber(1),
    };
    const B: SectionId = SectionId {
        module: ModuleNumber(1),
        table: TableNumber(2),
    };

    fn sample() -> Arc<[Bytes]> {
        sample_at(FormatLevel::NEWEST)
    }

    fn sample_at(level: FormatLevel) -> Arc<[Bytes]> {
        let mut writer = Writer::new().at_level(level);
        writer.begin(A, 1);
        for row in 0..2_000_u64 {
            writer.row(&(row, vec![7_u8; 300]));
        }
        writer.begin(B, 3);
        writer.finish(StateHash(5))
    }

    #[test]
    fn chunks_are_compressed_from_level_2() {
        let (old, new) = (sample_at(FormatLevel::FIRST), sample());
        assert!(old.iter().all(|chunk| chunk[4] == FORMAT));
        assert!(new[0].len() < old[0].len() / 10);
        let lengths = new.iter().map(|chunk| original_len(chunk));
        assert!(lengths.eq(old.iter().map(Bytes::len)));
    }

    #[test]
    fn sections_come_back_whole() {
        let chunks = sample();
        assert!(chunks.len() > 4, "{} chunks", chunks.len());
        let mut snapshot = Snapshot::open(&chunks).unwrap();
        assert!(snapshot.take::<u64>(B, 3).unwrap().next().is_none());
        let rows: Vec<(u64, Vec<u8>)> = snapshot
            .take(A, 1)
            .unwrap()
            .collect::<Result<_, _>>()
            .unwrap();
        assert_eq!(rows.len(), 2_000);
        assert!(rows.iter().enumerate().all(|(i, row)| row.0 == i as u64));
        snapshot.finish(StateHash(5)).unwrap();
    }

    #[test]
    fn a_flipped_bit_a_lost_or_a_moved_chunk_is_found() {
        let chunks = sample();
        for (at, chunk) in chunks.iter().enumerate() {
            for bit in [0, 37, 80, chunk.len() * 8 - 1] {
                let mut bytes = chunk.to_vec();
                bytes[bit / 8] ^= 1 << (bit % 8);
                let mut all = chunks.to_vec();
                all[at] = bytes.into();
                assert!(Snapshot::open(&all).is_err(), "chunk {at} bit {bit}");
            }
            let mut fewer = chunks.to_vec();
            fewer.remove(at);
            assert!(Snapshot::open(&fewer).is_err(), "without chunk {at}");
        }
        let mut moved = chunks.to_vec();
        moved.swap(0, 1);
        assert!(Snapshot::open(&moved).is_err());
        assert!(Snapshot::open(&[]).is_err());
    }

    #[test]
    fn what_is_unknown_or_newer_or_different_is_refused() {
        let mut snapshot = Snapshot::open(&sample()).unwrap();
        assert!(matches!(
            snapshot.take::<u64>(B, 2),
            Err(SnapshotError::Newer { version: 3, .. })
        ));
        assert!(matches!(
            snapshot.take::<u64>(B, 3),
            Err(SnapshotError::Missing { .. })
        ));
        assert_eq!(
            snapshot.finish(StateHash(5)),
            Err(SnapshotError::Unknown { section: A })
        );
        let mut snapshot = Snapshot::open(&sample()).unwrap();
        let mut rows = snapshot.take::<String>(A, 1).unwrap();
        assert!(rows.any(|row| row.is_err()));
        drop(snapshot.take::<u64>(B, 3).unwrap());
        assert!(matches!(
            snapshot.finish(StateHash(6)),
            Err(SnapshotError::WrongHash { .. })
        ));
    }
}
