//! Reads extended attributes from the PAX header of a tar entry. Source: POSIX, `pax`, and star for the keys.
//!
//! The `tar` crate splits PAX records at newlines, which binary values such as capability masks can contain. This module
//! records the headers while the crate reads them, and splits the records by their lengths.

use std::cell::RefCell;
use std::io::{self, Read};

use tar::{EntryType, Header};

use crate::attributes::Attribute;

const BLOCK: usize = 512;
const PREFIX: &[u8] = b"SCHILY.xattr.";

/// The bytes between the contents of two entries. The caller bounds them with a [`Gate`](shoal_transfer::Gate).
#[derive(Debug, Default)]
pub struct Headers(RefCell<Option<Vec<u8>>>);

struct Recorder<'a, R>(R, &'a Headers);

impl<R: Read> Read for Recorder<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        if let Some(recorded) = self.1.0.borrow_mut().as_mut() {
            recorded.extend_from_slice(&buffer[..length]);
        }
        Ok(length)
    }
}

impl Headers {
    /// Wraps the reader of an archive.
    pub fn watch(&self, archive: impl Read) -> impl Read {
        Recorder(archive, self)
    }

    /// Starts to record. The previous entry must have been read to its end.
    pub fn start(&self) {
        self.0.replace(Some(Vec::new()));
    }

    /// Stops recording, and returns the attributes of the entry that was found.
    pub fn finish(&self) -> Vec<Attribute> {
        let recorded = self.0.take().unwrap_or_default();
        // The recording begins with the padding of the previous entry.
        let mut records = extended_header(&recorded[recorded.len() % BLOCK..]).unwrap_or_default();
        let mut attributes = Vec::new();
        while let Some((key, value, rest)) = record(records) {
            if let Some(name) = key.strip_prefix(PREFIX) {
                attributes.push((name.to_vec(), value.to_vec()));
            }
            records = rest;
        }
        attributes
    }
}

fn extended_header(mut blocks: &[u8]) -> Option<&[u8]> {
    loop {
        let (header, rest) = blocks.split_at_checked(BLOCK)?;
        let header = Header::from_byte_slice(header);
        let size = usize::try_from(header.entry_size().ok()?).ok()?;
        if header.entry_type() == EntryType::XHeader {
            return rest.get(..size);
        }
        blocks = rest.get(size.checked_next_multiple_of(BLOCK)?..)?;
    }
}

/// Splits `LENGTH KEY=VALUE\n` off the front.
fn record(records: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let space = records.iter().position(|byte| *byte == b' ')?;
    let length = str::from_utf8(&records[..space]).ok()?.parse().ok()?;
    let (record, rest) = records.split_at_checked(length)?;
    let pair = record.get(space + 1..)?.strip_suffix(b"\n")?;
    let equals = pair.iter().position(|byte| *byte == b'=')?;
    Some((&pair[..equals], &pair[equals + 1..], rest))
}
