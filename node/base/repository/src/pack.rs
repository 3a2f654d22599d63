//! A pack is a sequence of encrypted blobs, an encrypted header that lists them, and the header's length.

use std::io;

use crate::crypto::Key;
use crate::format::{Blob, Id, Kind};

/// The bit in the type of a header entry.
const COMPRESSED: u8 = 2;

/// A pack that is being filled.
#[derive(Debug, Default)]
pub(crate) struct Pack {
    pub bytes: Vec<u8>,
    pub blobs: Vec<Blob>,
}

impl Pack {
    pub fn add(&mut self, key: &Key, (kind, id): (Kind, Id), plain: &[u8]) -> io::Result<()> {
        let stored = key.encrypt(&zstd::bulk::compress(plain, 1)?);
        let (offset, length, uncompressed_length) =
            (self.bytes.len(), stored.len(), Some(plain.len()));
        self.blobs.push(Blob {
            id,
            kind,
            offset,
            length,
            uncompressed_length,
        });
        self.bytes.extend(stored);
        Ok(())
    }

    pub fn finish(&self, key: &Key) -> Vec<u8> {
        let mut header = Vec::new();
        for blob in &self.blobs {
            header.push(blob.kind as u8 | COMPRESSED);
            header.extend((blob.length as u32).to_le_bytes());
            header.extend((blob.size() as u32).to_le_bytes());
            header.extend(blob.id.0);
        }
        let header = key.encrypt(&header);
        [
            &self.bytes[..],
            &header,
            &(header.len() as u32).to_le_bytes(),
        ]
        .concat()
    }
}

pub(crate) fn path(pack: Id) -> String {
    format!("data/{:02x}/{pack}", pack.0[0])
}

/// The blobs of a whole pack. `None` if its header is damaged.
pub(crate) fn header(key: &Key, pack: &[u8]) -> Option<Vec<Blob>> {
    let (rest, length) = pack.split_last_chunk()?;
    let start = rest
        .len()
        .checked_sub(u32::from_le_bytes(*length) as usize)?;
    let header = key.decrypt(&rest[start..]).ok()?;
    let (mut rest, mut blobs) = (&header[..], Vec::new());
    while let Some([code]) = take(&mut rest) {
        let mut number = || take(&mut rest).map(|it| u32::from_le_bytes(it) as usize);
        blobs.push(Blob {
            kind: [Kind::Data, Kind::Tree][usize::from(code & 1)],
            offset: blobs.last().map_or(0, Blob::end),
            length: number()?,
            uncompressed_length: (code & COMPRESSED != 0).then(number).flatten(),
            id: Id(take(&mut rest)?),
        });
    }
    Some(blobs)
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

/// The plain text of a blob, from the bytes of its pack that begin at `start`. `None` if it is damaged.
pub(crate) fn extract(key: &Key, bytes: &[u8], start: usize, blob: &Blob) -> Option<Vec<u8>> {
    let mut plain = key
        .decrypt(bytes.get(blob.offset - start..blob.end() - start)?)
        .ok()?;
    if let Some(length) = blob.uncompressed_length {
        plain = zstd::bulk::decompress(&plain, length).ok()?;
    }
    (Id::of(&plain) == blob.id).then_some(plain)
}
