//! The machine that a master runs: quorum, ledger, sessions, streams and, while it leads, decisions.
//!
//! What lives here is the composition: one [`Master`] takes every [`Input`] and says every [`Output`].
//! What deliberately does not: sockets, files, clocks, entropy and foreign dialects (the shell), what
//! applying a command means (the modules), and Raft itself (`shoal-quorum`).
//!
//! A driver steps every input that waits, then polls outputs until there is none: what was submitted
//! between two polls travels in one entry and one sync.

pub mod config;
mod frameworks;
pub mod input;
mod leader;
mod ledger;
pub mod limits;
mod master;
pub mod peer;
mod replication;
mod sessions;
mod stats;

pub use config::{Config, MasterInfo, RemovalRate, Tuning};
pub use input::{Answer, Ask, Conn, Input, KvRequest, Leadership, Output, Request, View};
pub use ledger::built_in::fleet::Agents;
pub use ledger::built_in::pins::pins_framework;
pub use ledger::built_in::placed;
pub use ledger::built_in::usage::is_within_quota;
pub use ledger::built_in::{is_built_in, jobs_framework, runs_framework, services_framework};
pub use ledger::events::{
    EntryEvents, Event, KilledBy, OfServices, Ordered, Position, Reported, What,
};
pub use ledger::incarnation as life;
pub use ledger::metadata::{Charter, CharterCommand, Identity};
pub use ledger::networking::{hostnames, listeners, networks};
pub use ledger::refusal::Refused;
pub use ledger::sites::Site;
pub use ledger::sites::site_settings;
pub use ledger::snapshot::MODULES;
pub use ledger::state::{LedgerCommand, Outcome, State};
pub use ledger::volumes::named::VolumeUsers;
pub use ledger::volumes::transfers;
pub use ledger::{batch, drains, format, incarnation, state, teams};
pub use master::Master;
pub use peer::{Forwarded, LedgerMessage, PeerMessage};
pub use replication::upgrade;
pub use stats::Stats;
