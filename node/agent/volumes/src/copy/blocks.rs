//! Files as numbered blocks, and the index of their hashes. A block that is entirely a hole has no hash.

use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use rustix::fs::{FallocateFlags, SeekFrom, seek};
use rustix::io::Errno;
use xxhash_rust::xxh3::xxh3_128;

use super::frame::{Block, Frame, Summary, unexpected};

/// The size of a block. Stored snapshots depend on it.
pub(super) const BLOCK: u64 = 32 * 1024;
/// The smallest hole.
const PAGE: usize = 4096;
/// An encoded block number and hash.
const PAIR: usize = 24;

/// Hashes by block number.
pub(super) type Hashes = BTreeMap<u64, u128>;

#[derive(Debug, Default)]
pub(super) struct Contents {
    pub summary: Summary,
    pub hashes: Hashes,
}

impl Contents {
    /// The bytes in all blocks.
    pub fn bytes(&self) -> u64 {
        let end = self
            .hashes
            .last_key_value()
            .map_or(0, |(last, _)| (last + 1) * BLOCK);
        (self.hashes.len() as u64 * BLOCK).saturating_sub(end.saturating_sub(self.summary.size))
    }
}

/// The files of a replica, by key.
#[derive(Debug, Default)]
pub(super) struct Index(pub BTreeMap<String, Contents>);

impl Index {
    pub fn bytes(&self) -> u64 {
        self.0.values().map(Contents::bytes).sum()
    }

    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        for contents in self.0.values() {
            for pairs in encode(&contents.hashes).chunks(PAIR * 1024) {
                Frame::Hashes(pairs.to_vec()).write(out)?;
            }
            Frame::Close(contents.summary.clone()).write(out)?;
        }
        Frame::End(self.0.len() as u64).write(out)
    }

    pub fn read(from: &mut dyn Read) -> io::Result<Index> {
        let (mut index, mut pairs) = (Index::default(), Vec::new());
        loop {
            let frame = Frame::read(from)?;
            if let Frame::Hashes(more) = frame {
                pairs.extend(more.as_chunks().0.iter().map(decode));
            } else if let Frame::Close(summary) = frame {
                let hashes = pairs.drain(..).collect();
                index
                    .0
                    .insert(summary.key.clone(), Contents { summary, hashes });
            } else {
                let is_whole = frame == Frame::End(index.0.len() as u64);
                return is_whole.then_some(index).ok_or_else(unexpected);
            }
        }
    }
}

fn encode(hashes: &Hashes) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(hashes.len() * PAIR);
    for (number, hash) in hashes {
        bytes.extend_from_slice(&number.to_le_bytes());
        bytes.extend_from_slice(&hash.to_le_bytes());
    }
    bytes
}

fn decode(pair: &[u8; PAIR]) -> (u64, u128) {
    let (number, hash) = pair
        .first_chunk()
        .zip(pair.last_chunk())
        .expect("a pair holds both");
    (u64::from_le_bytes(*number), u128::from_le_bytes(*hash))
}

pub(super) fn digest(hashes: &Hashes) -> Vec<u8> {
    xxh3_128(&encode(hashes)).to_le_bytes().to_vec()
}

/// A safe file name for any path or label.
pub(super) fn key(name: &[u8]) -> String {
    format!("{:032x}", xxh3_128(name))
}

/// Changes whenever the file does. Unlike the modification time, a task cannot set it.
pub(super) fn stamp(metadata: &Metadata) -> String {
    let (inode, size) = (metadata.ino(), metadata.len());
    format!(
        "{inode} {size} {}.{}",
        metadata.ctime(),
        metadata.ctime_nsec()
    )
}

/// Calls `each` with the blocks in the first `size` bytes of a file, which may change meanwhile.
pub(super) fn scan(
    file: &File,
    size: u64,
    mut each: impl FnMut(&Block, u128) -> io::Result<()>,
) -> io::Result<Hashes> {
    let find = |what| match seek(file, what) {
        Err(Errno::NXIO) => Ok(size),
        found => found,
    };
    let (mut hashes, mut block) = (Vec::new(), Block::default());
    let mut data = 0..0;
    while block.number * BLOCK < size {
        if block.number * BLOCK >= data.end {
            let start = find(SeekFrom::Data(block.number * BLOCK))?;
            if start >= size {
                break;
            }
            data = start..find(SeekFrom::Hole(start))?;
            block.number = start / BLOCK;
        }
        let offset = block.number * BLOCK;
        let length = BLOCK.min(size - offset);
        block.has_holes = offset < data.start || offset + length > data.end;
        if block.data.len() != length as usize {
            block.data = vec![0; length as usize];
        }
        match file.read_exact_at(&mut block.data, offset) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            read => read?,
        }
        let hash = xxh3_128(&block.data);
        each(&block, hash)?;
        hashes.push((block.number, hash));
        block.number += 1;
    }
    Ok(hashes.into_iter().collect())
}

/// Like [`scan`], for the blocks that an index lists. File systems differ in which zeros they report as holes.
pub(super) fn reread(
    file: &File,
    stored: &Contents,
    mut each: impl FnMut(&Block, u128) -> io::Result<()>,
) -> io::Result<Hashes> {
    let mut hole = 0;
    let hashes = stored.hashes.keys().map(|&number| {
        let offset = offset(number)?;
        let length = BLOCK.min(stored.summary.size.saturating_sub(offset));
        let mut data = vec![0; length as usize];
        file.read_exact_at(&mut data, offset)?;
        if hole <= offset {
            hole = seek(file, SeekFrom::Hole(offset))?;
        }
        let (hash, has_holes) = (xxh3_128(&data), hole < offset + length);
        each(
            &Block {
                number,
                data,
                has_holes,
            },
            hash,
        )?;
        Ok((number, hash))
    });
    hashes.collect()
}

pub(super) fn write(file: &File, block: &Block) -> io::Result<()> {
    let offset = offset(block.number)?;
    if !block.has_holes {
        return file.write_all_at(&block.data, offset);
    }
    clear(file, block.number)?;
    for (page, offset) in block.data.chunks(PAGE).zip((offset..).step_by(PAGE)) {
        if *page != [0; PAGE][..page.len()] {
            file.write_all_at(page, offset)?;
        }
    }
    Ok(())
}

/// Makes a block a hole. The caller sets the file's size afterwards.
pub(super) fn clear(file: &File, number: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    match rustix::fs::fallocate(file, flags, offset(number)?, BLOCK) {
        Err(Errno::OPNOTSUPP) => file.write_all_at(&[0; BLOCK as usize], offset(number)?),
        cleared => Ok(cleared?),
    }
}

fn offset(number: u64) -> io::Result<u64> {
    number.checked_mul(BLOCK).ok_or_else(unexpected)
}
