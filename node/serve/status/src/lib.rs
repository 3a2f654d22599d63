//! Maps a view of the ledger, and what a master has observed, to the problems of `shoal status`.
//!
//! [`conditions`] is the table of all conditions and their detectors. `causes` links each problem to its root cause, and
//! `report` assembles the status of the cluster or of one workload from the result. An [`Inspector`] holds the inputs of one
//! request. The other modules describe objects that both the status and their own routes show.
//!
//! Nothing here reads a clock or does IO, so the simulator runs the same code.
//!
//! # Other modules
//!
//! - `inspector`, `observed`, `compat`: the inputs, including reports of older agents.
//! - `incidents`: problems as the notification controller reads them.
//! - `wait`: the wait after many agents disconnect together.
//! - `floating`, `image_volumes`, `ingress`, `jobs`, `offsite`, `published`, `urls`, `volumes`: one
//!   subject each.

mod causes;
mod compat;
pub mod conditions;
pub mod floating;
pub mod image_volumes;
mod incidents;
pub mod ingress;
mod inspector;
pub mod jobs;
pub mod limits;
mod observed;
pub mod offsite;
pub mod published;
mod report;
#[cfg(test)]
mod tests;
mod urls;
pub mod volumes;
mod wait;

pub use conditions::site_rollouts::sees_rollout;
pub use inspector::{Examined, Inspector, blocker};
pub use observed::{AgentReports, Expiries, Observed, Voter};
pub use wait::Wait;
