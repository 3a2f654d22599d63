//! The byte format of the checkpoint log: checksummed frames of records. The shell owns the file.
//!
//! A frame is one append and one sync. Its header has the body's length, the body's CRC, and a CRC of both. A frame is
//! written only after the previous one is on disk, so an invalid frame is a torn write if no valid one follows, and
//! corruption otherwise.

use thiserror::Error;

use crate::checkpoint::Record;
use crate::limits;

/// The first bytes of a checkpoint log.
pub const MAGIC: &[u8; 8] = b"shoalcp1";
const HEADER: usize = 12;

/// Why bytes are not a checkpoint log that can be continued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FramesError {
    /// The magic is wrong, or an intact frame holds a record that this build cannot decode.
    #[error("not a checkpoint log of this version")]
    Unknown,
    /// Synced data is corrupt or missing.
    #[error("damaged at byte {offset}")]
    Damaged { offset: usize },
}

/// Collects records into frames.
#[derive(Debug, Default)]
pub struct Frames {
    bytes: Vec<u8>,
    /// Where the last frame begins, if it is open.
    open: Option<usize>,
}

impl Frames {
    /// Adds a record.
    pub fn push(&mut self, record: &Record) {
        let body = record.encode();
        let begin = *self.open.get_or_insert_with(|| {
            let begin = self.bytes.len();
            self.bytes.resize(begin + HEADER, 0);
            begin
        });
        let length = u32::try_from(body.len()).expect("a record is short");
        self.bytes.extend(length.to_le_bytes());
        self.bytes.extend(body);
        if self.bytes.len() - begin >= limits::FRAME_BYTES {
            self.close();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// In bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether a full frame is ready to be written.
    pub fn is_long(&self) -> bool {
        self.bytes.len() >= limits::FRAME_BYTES
    }

    /// Closes the open frame, and drains the buffer.
    pub fn take(&mut self) -> Vec<u8> {
        self.close();
        std::mem::take(&mut self.bytes)
    }

    fn close(&mut self) {
        let Some(begin) = self.open.take() else {
            return;
        };
        let body = &self.bytes[begin + HEADER..];
        let length = u32::try_from(body.len()).expect("a frame is bounded");
        let header = header(length, crc32fast::hash(body));
        self.bytes[begin..begin + HEADER].copy_from_slice(&header);
    }
}

/// Splits the first frame from a sequence of complete frames.
///
/// # Panics
/// If the bytes are not what [`Frames::take`] gave.
pub fn split_first(frames: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, _) = frames.split_first_chunk::<4>()?;
    Some(frames.split_at(HEADER + u32::from_le_bytes(*length) as usize))
}

/// Returns the records of a log, and the end of its last complete frame. The caller truncates the torn tail after it.
/// `synced` is the length that is known to have reached the disk, or 0.
///
/// # Errors
/// After a [`FramesError`], no part of the log is reliable.
pub fn read(bytes: &[u8], synced: u64) -> Result<(Vec<Record>, usize), FramesError> {
    if (bytes.len() as u64) < synced {
        let offset = bytes.len();
        return Err(FramesError::Damaged { offset });
    }
    if !bytes.starts_with(MAGIC) {
        return Err(FramesError::Unknown);
    }
    let mut records = Vec::new();
    let mut at = MAGIC.len();
    while at < bytes.len() {
        let Some(body) = whole_frame(&bytes[at..]) else {
            let more = (at + 1..bytes.len()).any(|later| whole_frame(&bytes[later..]).is_some());
            if more {
                return Err(FramesError::Damaged { offset: at });
            }
            break;
        };
        read_records(body, &mut records).ok_or(FramesError::Unknown)?;
        at += HEADER + body.len();
    }
    if (at as u64) < synced {
        return Err(FramesError::Damaged { offset: at });
    }
    Ok((records, at))
}

fn header(length: u32, sum: u32) -> [u8; HEADER] {
    let mut header = [0; HEADER];
    header[..4].copy_from_slice(&length.to_le_bytes());
    header[4..8].copy_from_slice(&sum.to_le_bytes());
    let of_both = crc32fast::hash(&header[..8]);
    header[8..].copy_from_slice(&of_both.to_le_bytes());
    header
}

/// The body of the frame at the beginning of these bytes, if it is whole.
fn whole_frame(bytes: &[u8]) -> Option<&[u8]> {
    let (head, rest) = bytes.split_first_chunk::<HEADER>()?;
    let number = |at: usize| {
        let four = head[at..at + 4].try_into().expect("four bytes");
        u32::from_le_bytes(four)
    };
    if *head != header(number(0), number(4)) {
        return None;
    }
    let body = rest.get(..number(0) as usize)?;
    (crc32fast::hash(body) == number(4)).then_some(body)
}

fn read_records(mut body: &[u8], records: &mut Vec<Record>) -> Option<()> {
    while let Some((length, rest)) = body.split_first_chunk::<4>() {
        let (record, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        records.push(Record::decode(record).ok()?);
        body = rest;
    }
    body.is_empty().then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_a_newer_agent_is_neither_cut_nor_called_damage() {
        let body = [1, 0, 0, 0, 99];
        let log = [&MAGIC[..], &header(5, crc32fast::hash(&body)), &body].concat();
        assert_eq!(read(&log, 0).err(), Some(FramesError::Unknown));
    }
}
