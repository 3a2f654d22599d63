//! A disk with seeded fault injection, for tests of code that writes through [`Io`].
//!
//! Power can fail at any write or sync. Each unsynced write is then kept, lost or torn
//! independently. Space can run out in the middle of a write, and return later. After a failed sync
//! the contents are undefined, as when the kernel has dropped the dirty pages.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use shoal_api::Prng;

use crate::file::{Io, System};

/// The faults to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultPlan {
    /// The number of operations until the power fails. The last of them fails.
    pub left: u64,
    /// The rate of writes that fail for lack of space, per mille. At most 1 000.
    pub full: u16,
    /// The rate of failing syncs, per mille. At most 1 000.
    pub broken: u16,
}

impl FaultPlan {
    /// No faults.
    pub const GOOD: FaultPlan = FaultPlan {
        left: u64::MAX,
        full: 0,
        broken: 0,
    };
    /// 15% of the writes fail for lack of space.
    pub const FULL_AT_TIMES: FaultPlan = FaultPlan {
        full: 150,
        ..FaultPlan::GOOD
    };

    /// The power fails at operation number `left`, which must be at least 1.
    pub const fn fails_after(left: u64) -> FaultPlan {
        FaultPlan {
            left,
            ..FaultPlan::GOOD
        }
    }
}

/// A write that no sync has covered, and what it replaced.
#[derive(Debug)]
struct Unsynced {
    file: u64,
    offset: u64,
    before: Vec<u8>,
    after: Vec<u8>,
}

#[derive(Debug)]
struct State {
    rng: Prng,
    plan: FaultPlan,
    unsynced: Vec<Unsynced>,
}

/// An [`Io`] that injects the faults of a [`FaultPlan`].
///
/// # Panics
/// Its methods panic if the underlying real disk fails.
#[derive(Debug)]
pub struct Faulty(Mutex<State>);

fn off() -> io::Error {
    io::Error::other("the power is off")
}

fn number(file: &File) -> u64 {
    file.metadata().expect("an open file has metadata").ino()
}

impl State {
    /// Writes the bytes, and records the previous contents so that the write can be undone.
    fn put(&mut self, file: &File, bytes: &[u8], offset: u64) {
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let reader = File::open(path).expect("an open file can be opened again");
        let mut before = vec![0; bytes.len()];
        let mut have = 0;
        while have < before.len() {
            let more = reader.read_at(&mut before[have..], offset + have as u64);
            match more.expect("what was written can be read") {
                0 => break,
                more => have += more,
            }
        }
        file.write_all_at(bytes, offset)
            .expect("there is room here");
        self.unsynced.push(Unsynced {
            file: number(file),
            offset,
            before,
            after: bytes.to_vec(),
        });
    }

    /// Counts an operation. Returns an error if the power has failed.
    fn spend(&mut self) -> io::Result<()> {
        if self.plan.left == 0 {
            return Err(off());
        }
        self.plan.left -= 1;
        if self.plan.left == 0 {
            Err(off())
        } else {
            Ok(())
        }
    }

    fn chance(&mut self, of_thousand: u16) -> bool {
        self.rng.chance(of_thousand)
    }
}

impl Faulty {
    /// Creates a disk that injects the faults of `plan`.
    pub fn new(rng: Prng, plan: FaultPlan) -> Faulty {
        Faulty(Mutex::new(State {
            rng,
            plan,
            unsynced: Vec::new(),
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Simulates the power cut: keeps, drops or tears each unsynced write in a directory.
    pub fn cut(&self, directory: &Path) {
        let mut state = self.state();
        let State { rng, unsynced, .. } = &mut *state;
        let files: BTreeMap<u64, PathBuf> = std::fs::read_dir(directory)
            .expect("the folder can be listed")
            .map(|entry| entry.expect("the folder can be listed"))
            .filter_map(|entry| Some((entry.metadata().ok()?.ino(), entry.path())))
            .collect();
        let open = |number| {
            let path = files.get(&number)?;
            OpenOptions::new().write(true).open(path).ok()
        };
        let put = |file: &File, bytes: &[u8], offset| {
            file.write_all_at(bytes, offset)
                .expect("there is room here");
        };
        for write in unsynced.iter().rev() {
            if let Some(file) = open(write.file) {
                put(&file, &write.before, write.offset);
            }
        }
        for write in unsynced.drain(..) {
            let Some(file) = open(write.file) else {
                continue;
            };
            let length = write.after.len() as u64;
            let (from, to) = match rng.below(4) {
                0 => (0, 0),
                1 => (0, length),
                2 => (0, rng.below(length + 1)),
                3.. => (rng.below(length + 1), length),
            };
            let kept = &write.after[from as usize..to as usize];
            put(&file, kept, write.offset + from);
        }
    }
}

impl Io for Faulty {
    fn allocate(&self, file: &File, bytes: u64) -> io::Result<()> {
        let mut state = self.state();
        state.spend()?;
        let full = state.plan.full;
        if state.chance(full) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        System.allocate(file, bytes)
    }

    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.state();
        if state.plan.left == 0 {
            return Err(off());
        }
        let full = state.plan.full;
        let ends = state.spend().is_err();
        if ends || state.chance(full) {
            let short = state.rng.below(bytes.len() as u64 + 1) as usize;
            state.put(file, &bytes[..short], offset);
            return Err(if ends {
                off()
            } else {
                io::ErrorKind::StorageFull.into()
            });
        }
        state.put(file, bytes, offset);
        Ok(())
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        let mut state = self.state();
        state.spend()?;
        let broken = state.plan.broken;
        if state.chance(broken) {
            return Err(io::Error::other("the disk does not answer"));
        }
        let number = number(file);
        state.unsynced.retain(|write| write.file != number);
        Ok(())
    }
}
