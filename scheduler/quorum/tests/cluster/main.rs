//! Tests several in-memory replicas with a lossy network, slow disks, and crashes that lose
//! unsynced writes.
//!
//! Each test module covers one guarantee.

mod bootstrap;
mod elections;
mod faults;
mod hostile;
mod membership;
mod net;
mod reads;
mod replica;
mod snapshots;
