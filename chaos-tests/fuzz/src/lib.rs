//! Fuzz targets for every decoder of external input.
//!
//! The crate has one function per decoder ([`TARGETS`]), the cost limits of an input ([`meter`]),
//! and two engines for the same functions. The program `fuzz` mutates blindly and
//! deterministically, and runs in CI. The script `guided`, beside the manifest, builds the targets
//! with libFuzzer. This crate knows no private format, except how to fix its checksum. A crate with
//! such a format provides a module `fuzzing`, behind a feature of that name.
//!
//! A target checks more than the absence of panics. Accepted input must survive a round trip, and
//! memory and time must stay proportional to the input.
//!
//! # Modules
//!
//! - `target`, `targets`: the definition of a target; all targets.
//! - `corpus`, `mutate`: stored inputs; random mutation.
//! - `run`, `watch`: run one target; supervise a process per target.
//! - `meter`: peak memory and CPU time of an input.

pub mod corpus;
pub mod limits;
pub mod meter;
pub mod mutate;
pub mod run;
pub mod target;
pub mod targets;
pub mod watch;

pub use target::{Target, Verdict, check};
pub use targets::{PLANTED, TARGETS};

/// The heap of both programs, which counts what is allocated.
#[global_allocator]
pub static HEAP: peak_alloc::PeakAlloc = peak_alloc::PeakAlloc;
