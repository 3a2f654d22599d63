//! The framing of snapshots and backups: a sequence of byte strings, each with a checksum.
//!
//! ```text
//! { length u32 | crc32 u32 | piece }* | end u32 | count u32
//! ```
//!
//! The caller interprets the pieces, and handles the magic bytes before the first frame.

use std::io::{self, Read};

use bytes::{BufMut, Bytes};

use crate::limits::CHUNK_BYTES;

/// The end marker, in place of a length. No piece is this long, whereas 0 is a valid length.
pub const END: u32 = u32::MAX;
const _: () = assert!(CHUNK_BYTES < END as usize);

/// The frame header of a piece: its length and its checksum.
pub fn before(piece: &[u8]) -> [u8; 8] {
    assert!(
        piece.len() <= CHUNK_BYTES,
        "a piece of {} bytes",
        piece.len()
    );
    pair(
        u32::try_from(piece.len()).expect("the bound fits"),
        crc32fast::hash(piece),
    )
}

/// The trailer that follows `count` pieces.
pub fn end(count: u32) -> [u8; 8] {
    pair(END, count)
}

fn pair(first: u32, second: u32) -> [u8; 8] {
    let mut out = [0; 8];
    let mut rest = &mut out[..];
    rest.put_u32_le(first);
    rest.put_u32_le(second);
    out
}

/// Why the next piece cannot be read.
#[derive(Debug)]
pub enum FrameError {
    /// An I/O error.
    Io(io::Error),
    /// The data is corrupt or truncated.
    Damaged {
        /// The byte offset of the frame.
        offset: u64,
        /// A description of the damage.
        why: &'static str,
    },
}

/// Reads the frames that follow the magic bytes. It holds one piece in memory at a time.
#[derive(Debug)]
pub struct Frames<R> {
    reader: R,
    offset: u64,
    count: u32,
    ended: bool,
}

impl<R: Read> Frames<R> {
    /// Wraps a reader that is positioned at `offset` in its file.
    pub fn new(reader: R, offset: u64) -> Frames<R> {
        Frames {
            reader,
            offset,
            count: 0,
            ended: false,
        }
    }

    /// The next piece. Returns `None` at the trailer, if its count matches and no data follows. The
    /// trailer's count excludes `uncounted` header pieces.
    pub fn read(&mut self, uncounted: u32) -> Result<Option<Bytes>, FrameError> {
        if self.ended {
            return Ok(None);
        }
        let offset = self.offset;
        let damaged = |why| FrameError::Damaged { offset, why };
        let mut head = [0; 8];
        self.fill(&mut head, offset)?;
        let [a, b, c, d, e, f, g, h] = head;
        let length = u32::from_le_bytes([a, b, c, d]);
        let check = u32::from_le_bytes([e, f, g, h]);
        if length == END {
            if Some(check) != self.count.checked_sub(uncounted) {
                return Err(damaged("its chunk count does not match"));
            }
            let more = self.reader.read(&mut [0]).map_err(FrameError::Io)?;
            if more > 0 {
                return Err(damaged("it has trailing data"));
            }
            self.ended = true;
            return Ok(None);
        }
        if length as usize > CHUNK_BYTES {
            return Err(damaged("a chunk's length exceeds the limit"));
        }
        let mut piece = vec![0; length as usize];
        self.fill(&mut piece, offset)?;
        if crc32fast::hash(&piece) != check {
            return Err(damaged("a checksum does not match"));
        }
        self.offset += 8 + u64::from(length);
        self.count += 1;
        Ok(Some(Bytes::from(piece)))
    }

    /// Where the next frame begins.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    fn fill(&mut self, bytes: &mut [u8], offset: u64) -> Result<(), FrameError> {
        match self.reader.read_exact(bytes) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(FrameError::Damaged {
                    offset,
                    why: "it is truncated",
                })
            }
            result => result.map_err(FrameError::Io),
        }
    }
}
