//! Injects faults on this machine, and ends them on time.
//!
//! The node's [`Injector`] checks an [`Order`], writes it to a plan file and starts a guard process. The guard applies
//! the fault and reverts it, so a fault ends even if its node is paused, killed or cut off. The masters select the
//! targets; see `shoal-serve-chaos`. [`freeze`] pauses tasks for snapshots, also under a guard.
//!
//! # Modules
//!
//! - `injector`, `guard`: start guards; apply and revert one fault.
//! - `order`, `plan`, `halts`: messages; the plan file; halts that are not in the ledger yet.
//! - `effects`: dispatches to `delay` (netem), `firewall` (nftables), `stress` (CPU and memory) and
//!   `processes` (signals).
//! - `freeze`: pauses tasks for snapshots.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod delay;
mod effects;
mod firewall;
pub mod freeze;
pub mod guard;
mod halts;
mod injector;
pub mod limits;
mod order;
mod plan;
mod processes;
pub mod stress;

pub use halts::Halts;
pub use injector::{Host, Injector, halt_all};
pub use order::{Direction, Effect, GuardReport, Key, Network, Order, TaskName};
pub use plan::Trust;
pub use processes::Task;
