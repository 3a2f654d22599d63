//! Simulates only the gossip, with many members in one process. It runs the real state machine in
//! virtual time, on a network with lost datagrams, delayed streams and partitions.
//!
//! [`world`] is the simulation, and [`measures`] has the measurements. Agents, masters and the
//! ledger are in [`crate::cluster`].

pub mod measures;
pub mod world;
