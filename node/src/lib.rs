//! The node: the shell around the machines, and the `shoal` command line.
//!
//! What lives here does IO and decides nothing: sockets, files, processes, threads, clocks, the
//! translation of HTTP into the words, and the wiring of machines to all of that. What deliberately
//! does not: any rule of the ledger, the quorum, the gossip or the agent; those are pure crates.

// It panics where standard error is closed: `cli::say` does not.
#![warn(clippy::print_stderr)]

pub mod acls;
pub mod api;
pub mod authorize;
pub mod backlog;
pub mod bench;
pub mod cgroups;
pub mod cli;
pub mod clock;
pub mod config;
pub mod credentials;
pub mod descriptors;
pub mod dev;
pub mod dns;
pub mod doctor;
pub mod drive;
pub mod entropy;
pub mod exec;
pub mod executor;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod gossip;
pub mod handlers;
pub mod images;
pub mod keyring;
pub mod limits;
pub mod log;
pub mod machine;
pub mod masters;
pub mod metrics;
pub mod node;
pub mod notify;
mod outputs;
pub mod peer;
mod program;
pub mod rate_limits;
mod reserve;
pub mod roles;
mod scaler;
pub mod scripts;
pub mod stop;
pub mod tags;
mod tls;
pub mod tunnels;
pub mod upgrade;
mod web;
