//! Simulated disks. A write is durable once its completion is delivered. Before that, a crash may
//! lose it.
//!
//! The node's real recovery code decides which writes survive a crash. The last writes are
//! serialized in the real format and damaged, and a restart finds whatever that code accepts as
//! intact.

use std::collections::VecDeque;

use shoal_api::Prng;

/// The contents of a disk, which writes are applied to.
pub trait Image {
    /// One atomic write.
    type Write: Clone;

    /// Makes a write part of what a restart finds.
    fn apply(&mut self, write: Self::Write);
}

/// The damage to a disk when its node dies, in addition to the loss of writes in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// A power failure: each unsynced write is independently kept, lost or torn.
    Torn,
    /// Bit rot, in synced or unsynced bytes.
    Rot,
}

/// What a disk loses when its node dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Any number of the writes in flight.
    UnderWay,
    /// Whatever the damage destroys. If the node must not start from the rest, everything is lost.
    Damage(Damage),
    /// Everything.
    All,
}

impl Loss {
    /// Returns this loss. If `may` is false, a loss that would destroy the disk is reduced to the
    /// writes in flight.
    pub fn of_one_at_a_time(self, may: bool) -> Loss {
        match self {
            Loss::Damage(Damage::Rot) | Loss::All if !may => Loss::UnderWay,
            Loss::UnderWay | Loss::Damage(_) | Loss::All => self,
        }
    }
}

/// Durable data is missing, so the node must refuse to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused;

/// One write, as a disk remembers it.
#[derive(Clone, Debug)]
pub struct Written<W> {
    /// Its number.
    pub number: u64,
    /// The last write that was synced when this one was made.
    pub synced: u64,
    /// The written data.
    pub write: W,
}

/// Writes that can be serialized in a node's real disk format.
pub trait Layout: Image {
    /// Damages the bytes of the last synced writes and of those in flight, and reads them back.
    /// Returns how many of those in flight survive, intact and in order.
    ///
    /// # Errors
    /// [`Refused`] if a synced write does not survive.
    fn survivors(
        synced: &[Written<Self::Write>],
        under_way: &[Written<Self::Write>],
        damage: Damage,
        rng: &mut Prng,
    ) -> Result<usize, Refused>;
}

/// Damages a disk's contents: the synced bytes, followed by the unsynced pieces.
pub fn ruin(synced: &[u8], pieces: &[Vec<u8>], damage: Damage, rng: &mut Prng) -> Vec<u8> {
    let mut bytes = synced.to_vec();
    match damage {
        Damage::Torn => {
            for piece in pieces {
                let length = piece.len() as u64;
                let (from, to) = match rng.below(4) {
                    0 => (0, 0),
                    1 => (0, length),
                    2 => (0, rng.below(length + 1)),
                    3.. => (rng.below(length + 1), length),
                };
                let kept = from as usize..to as usize;
                let mut there = vec![0; piece.len()];
                there[kept.clone()].copy_from_slice(&piece[kept]);
                bytes.extend(there);
            }
        }
        Damage::Rot => {
            // The process died in the middle of a write, if one was in flight.
            let whole = rng.below(pieces.len() as u64 + 1) as usize;
            bytes.extend(pieces[..whole].concat());
            if let Some(next) = pieces.get(whole) {
                bytes.extend(&next[..rng.below(next.len() as u64 + 1) as usize]);
            }
            let at = rng.below(bytes.len() as u64) as usize;
            for byte in bytes.iter_mut().skip(at).take(1 + rng.below(8) as usize) {
                *byte ^= 1 + rng.below(255) as u8;
            }
        }
    }
    bytes
}

/// The number of synced writes that are remembered. It is enough to place damage in the middle.
const REMEMBERED: usize = 6;

/// Whether a disk reports durability truthfully.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Honesty {
    /// A write that it reports as durable is durable.
    #[default]
    Honest,
    /// An injected bug: a crash loses up to this many of the last writes that were reported as durable.
    Lies {
        /// The number of writes in its cache. Older ones have been written back.
        unsynced: usize,
    },
}

/// The sync is forgotten.
pub const FORGETS_SYNC: Honesty = Honesty::Lies { unsynced: 64 };
/// The sync happens slightly after it is reported.
pub const SYNCS_LATE: Honesty = Honesty::Lies { unsynced: 2 };

/// One disk.
///
/// # Invariants
/// - writes reach the image in the order in which they were made;
/// - an honest disk's image has every write whose completion was delivered.
#[derive(Debug)]
pub struct Disk<I: Image> {
    image: I,
    pending: VecDeque<Written<I::Write>>,
    unsynced: VecDeque<I::Write>,
    /// The last that were synced, oldest first.
    recent: VecDeque<Written<I::Write>>,
    sequence: u64,
    synced: u64,
    honesty: Honesty,
}

impl<I: Image> Disk<I> {
    /// A disk with initial contents.
    pub fn new(image: I, honesty: Honesty) -> Disk<I> {
        Disk {
            image,
            pending: VecDeque::new(),
            unsynced: VecDeque::new(),
            recent: VecDeque::new(),
            sequence: 0,
            synced: 0,
            honesty,
        }
    }

    /// The minimum that a restart would find.
    pub fn image(&self) -> &I {
        &self.image
    }

    /// The image, for changes by an offline tool while its node is down.
    pub fn image_mut(&mut self) -> &mut I {
        &mut self.image
    }

    /// Begins a write; its number is for [`Disk::complete`].
    pub fn write(&mut self, write: I::Write) -> u64 {
        self.sequence += 1;
        self.pending.push_back(Written {
            number: self.sequence,
            synced: self.synced,
            write,
        });
        self.sequence
    }

    /// The number of the last write that was begun.
    pub fn last(&self) -> u64 {
        self.sequence
    }

    /// Marks all writes up to a number as synced, and returns them in order.
    pub fn complete(&mut self, through: u64) -> Vec<I::Write> {
        let mut done = Vec::new();
        while let Some(front) = self.pending.front() {
            if front.number > through {
                break;
            }
            let written = self.pending.pop_front().expect("a front was seen");
            self.synced = written.number;
            let write = written.write.clone();
            if self.recent.len() == REMEMBERED {
                self.recent.pop_front();
            }
            self.recent.push_back(written);
            match self.honesty {
                Honesty::Honest => self.image.apply(write.clone()),
                Honesty::Lies { unsynced } => {
                    self.unsynced.push_back(write.clone());
                    if self.unsynced.len() > unsynced {
                        let old = self.unsynced.pop_front().expect("it is over its bound");
                        self.image.apply(old);
                    }
                }
            }
            done.push(write);
        }
        done
    }

    /// Crashes the node. Any prefix of the writes in flight may have reached the disk.
    pub fn crash(&mut self, rng: &mut Prng) {
        let kept = rng.below(self.pending.len() as u64 + 1) as usize;
        if self.unsynced.is_empty() {
            self.keep(kept);
        }
        self.begin_again();
    }

    /// Applies the first `count` writes in flight.
    fn keep(&mut self, count: usize) {
        for written in self.pending.drain(..count) {
            self.image.apply(written.write);
        }
    }

    /// Clears the writes in flight. A restart reads and truncates what it finds, which then counts
    /// as synced.
    fn begin_again(&mut self) {
        self.pending.clear();
        self.unsynced.clear();
        self.recent.clear();
    }

    /// Completes all writes, as in a graceful shutdown.
    pub fn flush(&mut self) {
        for write in self.unsynced.drain(..) {
            self.image.apply(write);
        }
        self.keep(self.pending.len());
    }
}

impl<I: Layout> Disk<I> {
    /// Crashes the node with this loss. A lying disk is already faulty, and gets no further damage.
    ///
    /// # Errors
    /// [`Refused`] if the node must not start from what is left.
    pub fn lose(&mut self, loss: Loss, rng: &mut Prng) -> Result<(), Refused> {
        let damage = match loss {
            Loss::Damage(damage) if self.honesty == Honesty::Honest => damage,
            Loss::Damage(_) | Loss::UnderWay => {
                self.crash(rng);
                return Ok(());
            }
            Loss::All => {
                self.crash(rng);
                return Err(Refused);
            }
        };
        let (recent, pending) = (
            self.recent.make_contiguous(),
            self.pending.make_contiguous(),
        );
        let kept = I::survivors(recent, pending, damage, rng)?;
        self.keep(kept);
        self.begin_again();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default)]
    struct Lines(Vec<u32>);

    impl Image for Lines {
        type Write = u32;

        fn apply(&mut self, write: u32) {
            self.0.push(write);
        }
    }

    #[test]
    fn a_crash_loses_only_what_was_not_complete() {
        for seed in 0..50 {
            let mut disk = Disk::new(Lines::default(), Honesty::Honest);
            let numbers: Vec<u64> = (0..10).map(|line| disk.write(line)).collect();
            assert_eq!(disk.complete(numbers[3]).len(), 4);
            disk.crash(&mut Prng::new(seed));
            let kept = disk.image().0.len();
            assert!((4..=10).contains(&kept));
            assert!(disk.image().0.iter().copied().eq(0..kept as u32));
        }
    }

    #[test]
    fn a_disk_that_forgets_to_sync_loses_more() {
        let mut disk = Disk::new(Lines::default(), FORGETS_SYNC);
        let last = (0..10).map(|line| disk.write(line)).last().unwrap();
        disk.complete(last);
        disk.crash(&mut Prng::new(1));
        assert!(disk.image().0.is_empty());
    }
}
