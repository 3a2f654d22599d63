//! Enforces the limits on the size, the file count and the duration of one image pull.

use std::cell::Cell;
use std::io;
use std::path::Path;
use std::time::Instant;

use shoal_host::cancel::Cancel;
use shoal_host::reserve::Reserve;

use crate::blocking::block_on;
use crate::limits::{self, RESERVE_FILE_BYTES};

/// The remaining budget of one pull. All steps of the pull share it, on one thread.
#[derive(Debug)]
pub struct Allowance {
    bytes: Cell<u64>,
    files: Cell<u64>,
    until: Cell<Instant>,
    cancel: Cancel,
    reserve: Reserve,
}

impl Allowance {
    /// Creates the full budget for a pull into `home`.
    pub fn new(home: &Path, cancel: Cancel) -> Allowance {
        Allowance {
            bytes: Cell::new(limits::IMAGE_BYTES),
            files: Cell::new(limits::IMAGE_FILES),
            until: Cell::new(Instant::now() + limits::PULL_TIME),
            cancel,
            reserve: Reserve::of(home),
        }
    }

    /// Blocks on a network operation until it completes or the pull is cancelled. Its time does not count.
    ///
    /// # Errors
    /// The pull was cancelled.
    pub fn block_on<T>(&self, work: impl Future<Output = T>) -> Result<T, String> {
        let start = Instant::now();
        let done = block_on(self.cancel.interrupt(work))?;
        self.until.set(self.until.get() + start.elapsed());
        done.map_err(|cancelled| cancelled.to_string())
    }

    /// Restarts the time limit, because a download that the pull waits for is in progress.
    pub fn renew(&self) {
        self.until.set(Instant::now() + limits::PULL_TIME);
    }

    /// Deducts `bytes` from the budget.
    ///
    /// # Errors
    /// The pull was cancelled or timed out, the image is too large, or the disk is too full.
    pub fn take(&self, bytes: u64) -> io::Result<()> {
        let refused = |why: String| Err(io::Error::other(why));
        if self.cancel.is_cancelled() {
            return refused("cancelled because the task was killed".to_owned());
        }
        if Instant::now() >= self.until.get() {
            return refused(format!("timed out after {:?}", limits::PULL_TIME));
        }
        let Some(left) = self.bytes.get().checked_sub(bytes) else {
            return refused(format!(
                "it is larger than {} bytes, compressed and extracted",
                limits::IMAGE_BYTES
            ));
        };
        self.bytes.set(left);
        self.reserve.take(bytes)
    }

    /// Reserves disk space for the parent directories of `path`, assuming that none exists yet.
    ///
    /// # Errors
    /// The disk is too full.
    pub fn take_parents(&self, path: &[u8]) -> io::Result<()> {
        let directories = path.split(|byte| *byte == b'/').count() as u64;
        self.reserve.take(directories * RESERVE_FILE_BYTES)
    }

    /// Deducts one file from the budget.
    ///
    /// # Errors
    /// The image has too many files, or [`Allowance::take`] fails.
    pub fn take_file(&self) -> io::Result<()> {
        let left = self.files.get().checked_sub(1).ok_or_else(|| {
            io::Error::other(format!("it has more than {} files", limits::IMAGE_FILES))
        })?;
        self.files.set(left);
        self.reserve.take_file()?;
        self.take(0)
    }
}
