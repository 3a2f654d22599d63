//! The interface of a ledger module: a part of the state with a hash, a snapshot and invariants.
//!
//! Commands are not part of it. Each module defines its own, and the state machine that composes
//! the modules decodes them.

use thiserror::Error;

use crate::entry::ModuleNumber;
use crate::hash::StateHash;
use crate::snapshot::{Snapshot, SnapshotError, Writer};

/// A part of the ledger's state. A clone is a snapshot view: it shares structure, and later writes
/// do not affect it.
pub trait Module: Clone {
    /// Its number in commands and snapshots.
    const NUMBER: ModuleNumber;

    /// The hash of all its rows.
    fn hash(&self) -> StateHash;

    /// Writes its tables as snapshot sections.
    fn write(&self, writer: &mut Writer);

    /// Restores it from its snapshot sections, and rebuilds the derived data.
    ///
    /// # Errors
    /// [`SnapshotError`] names the section that cannot be read.
    fn read(snapshot: &mut Snapshot) -> Result<Self, SnapshotError>;

    /// Checks every invariant, with a full scan.
    ///
    /// # Errors
    /// The first [`Violation`], which indicates a bug or corrupted memory.
    fn check(&self) -> Result<(), Violation>;
}

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("module {} violates '{invariant}': {detail}", module.0)]
pub struct Violation {
    /// The module that has the invariant.
    pub module: ModuleNumber,
    /// Its name.
    pub invariant: &'static str,
    /// The location and the details of the violation.
    pub detail: String,
}
