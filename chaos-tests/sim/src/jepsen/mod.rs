//! Jepsen's Chronos test: jobs are added during network faults, and each of their scheduled times
//! must have a run.
//!
//! This module has the test's parameters ([`Terms`], drawn from a seed) and its checker
//! ([`judge`]). It contains no cluster, and serves both simulated ones
//! ([`Times`](crate::cluster::times)) and real ones.
//!
//! Source: the code of Jepsen's Chronos test, August 2015.

mod judge;
mod terms;

pub use judge::{Asked, Judgement, Ran, Window, judge};
pub use terms::{CLIENTS, Nemesis, Terms};
