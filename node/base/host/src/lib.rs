//! Access to the local machine and process: clocks, entropy, descriptors, cgroups, shutdown and exit codes.
//!
//! The lowest shell crate: it depends on no other shell crate.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod address;
pub mod backlog;
pub mod cancel;
pub mod cgroups;
pub mod clock;
pub mod control_socket;
pub mod descriptors;
pub mod dial;
pub mod entropy;
mod error_code;
pub mod failure;
pub mod io_runtime;
pub mod limits;
pub mod machine;
pub mod mounts;
pub mod process_stat;
pub mod progress;
pub mod reserve;
pub mod roles;
pub mod scripts;
pub mod stop;
pub mod telemetry;
pub mod text;
pub mod trial;
