//! The leader's controllers: [`rollouts`] across sites, [`restarts`] after a secret has changed, and the rotation of
//! [`keys`].
//!
//! Each is a [`Controller`], which a [`Machine`] runs. A controller is a client of its master, and keeps its progress
//! in the ledger's records, so a new leader continues from those alone. This crate performs no IO: the master's shell
//! and the simulator drive the same machines.

pub mod keys;
pub mod limits;
mod machine;
pub mod networks;
pub mod restarts;
pub mod rollouts;
pub mod transfers;
pub mod upgrades;

pub use machine::{Controller, Input, Machine, Output, Round};
