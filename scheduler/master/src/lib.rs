//! The machine that a master runs: quorum, ledger, sessions, streams and, while it leads, decisions.
//!
//! What lives here is the composition: one [`Master`] takes every [`Input`] and says every [`Output`].
//! What deliberately does not: sockets, files, clocks, entropy and foreign dialects (the shell), what
//! applying a command means (the modules), and Raft itself (`shoal-quorum`).
//!
//! A driver steps every input that waits, then polls outputs until there is none: what was submitted
//! between two polls travels in one entry and one sync.

mod agents;
mod aside;
pub mod batch;
mod built_in;
pub mod charter;
mod compaction;
pub mod config;
mod dependencies;
pub mod drains;
mod edge;
pub mod event;
mod everywhere;
mod files;
mod fleet;
pub mod format;
mod frameworks;
mod guests;
mod hashes;
mod homes;
pub mod hostnames;
pub mod input;
mod kv;
mod launch_level;
mod lazy;
mod lead;
mod leases;
mod level1;
mod level2;
pub mod life;
pub mod limits;
pub mod listeners;
mod master;
mod members;
mod named;
mod narrate;
pub mod networks;
mod orphans;
pub mod peer;
mod pins;
pub mod placed;
mod placing;
mod preemption;
mod proposals;
mod propose;
mod queue;
mod reads;
mod recovery;
mod repeats;
mod replicate;
mod requests;
mod required_level;
mod routes;
mod scans;
mod sessions;
pub mod site_settings;
mod snapshot;
mod starts;
pub mod state;
mod streams;
pub mod teams;
mod timely;
pub mod transfers;
mod trash;
mod tunnels;
pub mod upgrade;
mod words;

pub use built_in::{is_built_in, jobs_framework, runs_framework, services_framework};
pub use charter::{Charter, CharterCommand, Identity};
pub use config::{Config, MasterInfo, RemovalRate, Tuning};
pub use edge::{Site, pins_framework};
pub use event::{EntryEvents, Event, KilledBy, OfServices, Ordered, Position, Reported, What};
pub use fleet::Agents;
pub use input::{Answer, Ask, Conn, Input, KvRequest, Leadership, Output, Refused, Request, View};
pub use master::{Master, Stats};
pub use named::VolumeUsers;
pub use peer::{Forwarded, LedgerMessage, PeerMessage};
pub use preemption::is_within_quota;
pub use snapshot::MODULES;
pub use state::{LedgerCommand, Outcome, State};
