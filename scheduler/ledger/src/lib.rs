//! The building blocks of the ledger: entries of commands, copy-on-write tables, a hash of the
//! whole state, request deduplication, snapshots, and a store of opaque records.
//!
//! Other crates have the modules (agents, offers, services, jobs) with their commands and rows, the
//! consensus that orders entries, and the disk IO. A command's body is opaque here; the state
//! machine that composes the modules decodes it.
//!
//! # Modules
//!
//! - `entry`, `compression`: log entries; LZ4.
//! - `module`: the interface of a ledger module.
//! - `table`, `sorted`: hashed tables; the copy-on-write map.
//! - `hash`, `form`, `proto`: the state hash, and the encodings of values.
//! - `outcomes`: request deduplication.
//! - `snapshot`, `records`: snapshots; the record store.

mod compression;
pub mod entry;
pub mod form;
pub mod hash;
pub mod limits;
pub mod module;
pub mod outcomes;
pub mod proto;
pub mod records;
pub mod snapshot;
pub mod sorted;
pub mod table;

pub use entry::{Command, DecodeError, Entry, Header, ModuleNumber};
pub use form::append_hashed;
pub use hash::{Sealed, StateHash};
pub use module::{Module, Violation};
pub use outcomes::{Admission, Outcomes};
pub use proto::Proto;
pub use snapshot::{SectionId, Snapshot, SnapshotError, Writer};
pub use sorted::Sorted;
pub use table::{Row, Table, TableNumber};
