//! Keeps snapshots and exports out of the part of a disk that is reserved for tasks.

use std::io::{self, Write};
use std::path::Path;

use shoal_host::reserve::Reserve;

/// The space that one writer may use.
pub(super) struct DiskBudget {
    reserve: Reserve,
    refusal: &'static str,
}

impl DiskBudget {
    /// The space on the disk of a directory. Errors begin with `refusal`.
    pub fn of(directory: &Path, refusal: &'static str) -> DiskBudget {
        DiskBudget {
            reserve: Reserve::of(directory),
            refusal,
        }
    }

    /// Fails with `StorageFull` unless `bytes` more fit.
    pub fn take(&self, bytes: u64) -> io::Result<()> {
        self.reserve.take(bytes).map_err(|error| {
            io::Error::new(
                io::ErrorKind::StorageFull,
                format!("{}: {error}", self.refusal),
            )
        })
    }
}

/// A writer whose bytes must fit in a [`DiskBudget`].
pub(super) struct Bounded<W>(pub W, pub DiskBudget);

impl<W: Write> Write for Bounded<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.1.take(bytes.len() as u64)?;
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
