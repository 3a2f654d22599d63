//! The state machine of a master. One [`Master`] takes every [`Input`] and produces every [`Output`].
//!
//! Each group of modules depends only on those below it:
//!
//! | Group | Main type | Job |
//! | --- | --- | --- |
//! | `master` | [`Master`] | Routes inputs, requests and the effects of apply; serves linearizable reads |
//! | `leader` | `Leader` | Group commit, offers, placement, agent leases, job schedules, drains and standbys |
//! | `frameworks` | `Frameworks` | The streams of external frameworks, and resends of their status updates |
//! | `sessions` | `SessionManager` | The sessions of agents, their commands and their status updates |
//! | `replication` | `Replica` | The Raft node, pending commands, membership, compaction and hash checks |
//! | `ledger` | [`State`] | The replicated state, and the rules of apply that span its modules |
//!
//! Sockets, files, clocks, entropy and foreign formats belong to the shell, and Raft itself to `shoal-quorum`.
//!
//! A shell steps all pending inputs, and then polls until no output is left. The commands submitted between two polls
//! share one entry and one sync.
//!
//! On a constant, "Ours" marks a value chosen for Shoal, and "Source" names the system that the value comes from.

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
    EntryEvents, Event, EventKind, KilledBy, OfServices, Ordered, Position, Reported,
};
pub use ledger::metadata::{Charter, CharterChange, CharterCommand, Identity};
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
