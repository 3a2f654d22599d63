//! The fingerprint by which a controller recognizes that nothing it reads has changed.

use std::hash::{Hash, Hasher};

use shoal_ledger::records::{Record, Records};
use shoal_ledger::{Module, StateHash};

/// A hash of everything that a round reads, except time. It is comparable only within one term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Inputs(u64);

impl Inputs {
    /// Adds a value.
    pub fn value(mut self, value: impl Hash) -> Inputs {
        value.hash(&mut self);
        self
    }

    /// Adds tables of the ledger, in constant time.
    pub fn tables(self, hash: StateHash) -> Inputs {
        self.value(hash.0)
    }

    /// Adds all tables of a module, in constant time.
    pub fn module(self, module: &impl Module) -> Inputs {
        self.tables(module.hash())
    }

    /// Adds the records of one type, without decoding them.
    pub fn records<R: Record>(self, records: &Records) -> Inputs {
        self.value(records.version::<R>())
    }
}

impl Hasher for Inputs {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = StateHash::of_row(self.0, bytes).0 as u64;
    }
}
