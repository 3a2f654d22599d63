//! What Jepsen asked of Chronos: jobs are added while the network breaks, and each of their times must have had its run.
//!
//! What lives here is the question ([`Terms`], drawn from a seed) and the judge ([`judge`]), for simulated clusters
//! ([`Times`](crate::cluster::times)) and for real ones alike. What deliberately does not: any cluster.
//!
//! Source: Jepsen's test of Chronos, August 2015, read in its code.

mod judge;
mod terms;

pub use judge::{Asked, Judgement, Ran, Window, judge};
pub use terms::{CLIENTS, Nemesis, Terms};
