//! Access to the local machine and process: clocks, entropy, descriptors, cgroups, shutdown and exit codes.
//!
//! The lowest shell crate: it depends on no other shell crate. The modules that only a node needs exist only on Linux.
//!
//! # Modules
//!
//! - `clock`, `entropy`: monotonic and wall time; random bits.
//! - `machine`, `mounts`, `cgroups`, `process_stat`, `descriptors`: resources of the machine and of
//!   processes.
//! - `signal`, `stop`, `cancel`: signals, node shutdown and cancellation.
//! - `scripts`, `process_group`: child processes.
//! - `io_runtime`, `address`, `dial`, `control_socket`, `socket_owner`: the Tokio runtime, addresses and sockets.
//! - `failure`, `error_code`, `progress`, `telemetry`: errors, progress bars, logs and metrics.
//! - `backlog`, `reserve`: bounds on queued bytes; reserved disk space.
//! - `roles`, `trial`, `text`: a node's roles; upgrade trials; decoding of text files.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod address;
pub mod backlog;
pub mod cancel;
#[cfg(target_os = "linux")]
pub mod cgroups;
pub mod clock;
pub mod control_socket;
#[cfg(target_os = "linux")]
pub mod descriptors;
pub mod dial;
pub mod entropy;
mod error_code;
pub mod failure;
pub mod io_runtime;
pub mod limits;
#[cfg(target_os = "linux")]
pub mod machine;
#[cfg(target_os = "linux")]
pub mod mounts;
pub mod process_group;
#[cfg(target_os = "linux")]
pub mod process_stat;
pub mod progress;
#[cfg(target_os = "linux")]
pub mod reserve;
pub mod roles;
#[cfg(target_os = "linux")]
pub mod scripts;
pub mod signal;
#[cfg(target_os = "linux")]
pub mod socket_owner;
pub mod stop;
pub mod telemetry;
pub mod text;
#[cfg(target_os = "linux")]
pub mod trial;
