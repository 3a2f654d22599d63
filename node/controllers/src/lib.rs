//! The work of the leader outside apply. [`Kind`] lists the controllers.
//!
//! Each is a [`Controller`], which a [`Machine`] runs. A controller is a client of its master, and keeps its progress
//! in the ledger's records, so a new leader continues from those alone. This crate performs no IO: the master's shell
//! and the simulator drive the same machines.
//!
//! # Modules
//!
//! - `kind`, `machine`, `inputs`, `grace`: the list of controllers, their state machine and its
//!   helpers.
//! - `projects`, `rollouts`, `windows`, `updates`, `prefetches`, `restarts`, `autoscaler`:
//!   deployments and scaling.
//! - `transfers`, `snapshots`, `failovers`, `volumes`, `offsite`: volume moves, snapshots, failover
//!   and backups.
//! - `promotions`, `stalls`, `evictions`, `members`: promotion of spares, stalled voters and node
//!   records.
//! - `upgrades`, `reboots`: rolling upgrades and reboots.
//! - `keys`, `certificates`: key rotation; ingress certificates.
//! - `alerts`, `problems`, `notifications`, `health`: notifications and the state of services.
//! - `images`, `networks`, `outputs`, `serversets`: loaded images; subnets; job output; serversets.

pub mod alerts;
pub mod autoscaler;
pub mod certificates;
pub mod evictions;
pub mod failovers;
mod grace;
pub mod health;
pub mod images;
mod inputs;
pub mod keys;
mod kind;
pub mod limits;
mod machine;
pub mod members;
pub mod networks;
pub mod notifications;
pub mod offsite;
pub mod outputs;
pub mod prefetches;
pub mod problems;
pub mod projects;
pub mod promotions;
pub mod reboots;
pub mod restarts;
pub mod rollouts;
pub mod serversets;
pub mod snapshots;
pub mod stalls;
pub mod transfers;
pub mod updates;
pub mod upgrades;
pub mod volumes;
mod windows;

pub use inputs::Inputs;
pub use kind::Kind;
pub use machine::{Controller, Deadlines, Input, Machine, Output, Round};
