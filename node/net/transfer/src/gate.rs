//! Limits the metadata between the files of an archive. Long names and similar headers are read
//! into memory whole, and an untrusted archive can make them arbitrarily large.

use std::cell::Cell;
use std::io::{self, Read, Seek, SeekFrom};
use std::rc::Rc;

use crate::limits;

/// A reader of an archive that limits the bytes outside file contents.
#[derive(Debug)]
pub struct Gate<R> {
    inner: R,
    left: Rc<Cell<u64>>,
}

/// Switches the limit of a [`Gate`] on and off.
#[derive(Debug)]
pub struct Keeper(Rc<Cell<u64>>);

impl<R: Read> Gate<R> {
    /// Wraps a reader, and returns the handle that controls its limit.
    pub fn new(inner: R) -> (Gate<R>, Keeper) {
        let left = Rc::new(Cell::new(limits::HEADER_BYTES));
        let keeper = Keeper(Rc::clone(&left));
        (Gate { inner, left }, keeper)
    }
}

impl Keeper {
    /// Lifts the limit, because the content of a file follows.
    pub fn open(&self) {
        self.0.set(u64::MAX);
    }

    /// Restores the limit for the next headers. The previous file must have been read completely.
    pub fn shut(&self) {
        self.0.set(limits::HEADER_BYTES);
    }
}

impl<R: Read> Read for Gate<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        let left = self.left.get().checked_sub(length as u64);
        let left = left.ok_or_else(|| io::Error::other("a file name is too long"))?;
        self.left.set(left);
        Ok(length)
    }
}

impl<R: Seek> Seek for Gate<R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.inner.seek(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_without_end_is_refused() {
        // The header of a long name claims a size of 4 GiB.
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::GNULongName);
        header.set_size(1 << 32);
        header.set_cksum();
        let archive = (&header.as_bytes()[..]).chain(io::repeat(b'a'));
        let (gate, _keeper) = Gate::new(archive);
        let mut archive = tar::Archive::new(gate);
        let first = archive.entries().unwrap().next().unwrap();
        assert!(first.err().unwrap().to_string().contains("too long"));
    }
}
