//! The simulator. It steps the real state machines of a cluster from one seeded event queue, with a
//! faulty network, disks and processes.
//!
//! The crate has a world (time, [`network`], [`disk`] and simulated processes), clients
//! (frameworks), a plan of faults drawn from the seed, and the [`invariants`] that must always
//! hold, one per file. A seed determines a run, so every finding is reproducible. The simulator
//! does not know how a state machine upholds the invariants, and uses no threads, sockets, files or
//! clocks. Real processes are tested in `tests/real`.
//!
//! Two worlds share these parts. [`replicas`] is the quorum with a ledger of one trivial module,
//! and [`cluster`] is everything from the gossip to the tasks. The latter runs either with
//! frameworks, or with mostly disconnected agents that run local jobs.
//!
//! # Modules
//!
//! - `worlds`: the list of worlds: `replicas`, `cluster`, `gossip`, `feed`, `floating` and `lanes`.
//! - `queue`, `hosts`, `network`, `disk`, `log`: the event queue and the simulated environment.
//! - `faults`, `aimed`, `bug`: random faults; targeted faults; injected bugs.
//! - `invariants`, `jepsen`: the checks; Jepsen's Chronos test.
//! - `report`, `trace`, `coverage`: a run's findings, fingerprint and ledger coverage.

pub mod aimed;
pub mod bug;
pub mod cluster;
pub mod coverage;
pub mod disk;
pub mod faults;
pub mod feed;
pub mod floating;
pub mod gossip;
pub mod hosts;
pub mod invariants;
pub mod jepsen;
pub mod lanes;
pub mod log;
pub mod network;
pub mod queue;
pub mod replicas;
pub mod report;
pub mod trace;
pub mod worlds;
