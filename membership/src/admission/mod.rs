//! How a node joins a cluster, and which packets and members it admits.
//!
//! A decoded packet passes the [`ReplayFilter`], the [`JoinGate`] and the [`Challenges`], in that order. Each
//! unknown member that it names then passes the [`RateLimiter`].

mod challenge;
mod join_gate;
pub(crate) mod locate;
mod rate_limit;
mod replay;
mod seeds;

pub(crate) use challenge::Challenges;
pub(crate) use join_gate::JoinGate;
pub(crate) use rate_limit::RateLimiter;
pub(crate) use replay::ReplayFilter;
pub(crate) use seeds::Seeds;
