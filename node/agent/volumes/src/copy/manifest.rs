//! Describes one volume of a snapshot. The manifest is stored in the pool, in chunks that snapshots share. A small root
//! file lists them.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use prost::Message as _;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::frame::{Summary, verify};
use crate::tree::Node;

/// The name of the root file.
pub(super) const ROOT: &str = "manifest";
/// The mean size of a chunk.
const CHUNK: u64 = 4096;

/// The location of a block or a chunk in the pool.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Extent {
    #[prost(uint64, tag = "1")]
    pub offset: u64,
    #[prost(uint64, tag = "2")]
    pub length: u64,
    #[prost(fixed64, tag = "3")]
    pub hash_high: u64,
    #[prost(fixed64, tag = "4")]
    pub hash_low: u64,
    /// The number of a block in its file.
    #[prost(uint64, tag = "5")]
    pub number: u64,
    #[prost(bool, tag = "6")]
    pub has_holes: bool,
}

impl Extent {
    pub fn of(data: &[u8], offset: u64) -> Extent {
        let hash = xxh3_128(data);
        Extent {
            offset,
            length: data.len() as u64,
            hash_high: (hash >> 64) as u64,
            hash_low: hash as u64,
            ..Extent::default()
        }
    }

    pub fn checksum(&self) -> u128 {
        (u128::from(self.hash_high) << 64) | u128::from(self.hash_low)
    }

    /// Reads and verifies the data.
    pub fn read(&self, pool: &File) -> io::Result<Vec<u8>> {
        let mut data = vec![0; self.length as usize];
        pool.read_exact_at(&mut data, self.offset)?;
        verify(
            xxh3_128(&data) == self.checksum(),
            "a stored block has a wrong checksum",
        )?;
        Ok(data)
    }
}

/// A regular file.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Listing {
    #[prost(message, required, tag = "1")]
    pub summary: Summary,
    /// How many of [`Manifest::blocks`] it has.
    #[prost(uint64, tag = "2")]
    pub blocks: u64,
}

/// Each chunk is a manifest too, and merging them gives the whole.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Manifest {
    /// Parents come first.
    #[prost(message, repeated, tag = "1")]
    pub nodes: Vec<Node>,
    #[prost(message, repeated, tag = "2")]
    pub files: Vec<Listing>,
    /// In the order of `files`.
    #[prost(message, repeated, tag = "3")]
    pub blocks: Vec<Extent>,
}

impl Manifest {
    /// The hash of an item decides whether it ends a chunk, so a change leaves the other chunks as they are.
    pub fn into_chunks(self) -> Vec<Vec<u8>> {
        let nodes = self.nodes.into_iter().map(|it| Manifest {
            nodes: vec![it],
            ..Manifest::default()
        });
        let files = self.files.into_iter().map(|it| Manifest {
            files: vec![it],
            ..Manifest::default()
        });
        let blocks = self.blocks.into_iter().map(|it| Manifest {
            blocks: vec![it],
            ..Manifest::default()
        });
        let (mut chunks, mut chunk) = (Vec::new(), Vec::new());
        for item in nodes.chain(files).chain(blocks) {
            let bytes = item.encode_to_vec();
            chunk.extend_from_slice(&bytes);
            if xxh3_64(&bytes) % CHUNK < bytes.len() as u64 {
                chunks.push(std::mem::take(&mut chunk));
            }
        }
        if !chunk.is_empty() {
            chunks.push(chunk);
        }
        chunks
    }
}

/// The root file is this message and its checksum.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Root {
    #[prost(message, repeated, tag = "1")]
    pub chunks: Vec<Extent>,
    /// The offset in the pool at which the next scrub starts.
    #[prost(uint64, tag = "2")]
    pub scrub_offset: u64,
    /// When the last scrub ended, in seconds since 1970.
    #[prost(int64, tag = "3")]
    pub scrubbed: i64,
}

impl Root {
    pub fn read(directory: &Path) -> io::Result<Root> {
        let bytes = fs::read(directory.join(ROOT))?;
        let (body, checksum) = bytes.split_at(bytes.len().saturating_sub(8));
        verify(
            xxh3_64(body).to_le_bytes() == *checksum,
            "the snapshot's manifest is damaged",
        )?;
        Ok(Root::decode(body)?)
    }

    pub fn write(&self, directory: &Path) -> io::Result<()> {
        let mut bytes = self.encode_to_vec();
        let checksum = xxh3_64(&bytes);
        bytes.extend_from_slice(&checksum.to_le_bytes());
        shoal_durable::atomic_write(&directory.join(ROOT), &bytes)
    }
}
