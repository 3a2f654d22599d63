//! Runs the membership state machine on real sockets: discovery, tags, the keyring and event handlers.
//!
//! # Modules
//!
//! - `gossip`: the driver: UDP, TCP streams and seeds. `gossip::memory` saves the known members to
//!   disk. Packets are encrypted in `shoal-membership`, not in this crate.
//! - `gossip::drive`, `gossip::seeds`: execute requests, such as a join; resolve the seeds' names.
//! - `gossip::user_events`: delivers events to subscribers, and a query's replies to its caller.
//! - `gossip::tags`: changes this node's tags, and merges the operator's with the built-in ones.
//! - `keyring`: this node's keys. `keyring::cluster` rotates keys on all members through queries,
//!   and `keyring::managed` installs the keys that the masters of a TLS cluster distribute.
//! - `handlers`: scripts that run on member events, user events and queries.
//! - `tags`, `master_tags`, `domain`: the built-in tags; their updates on a master; region and
//!   zone.
//! - `masters`: the masters that an agent may dial.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod domain;
pub mod gossip;
pub mod handlers;
pub mod keyring;
pub mod limits;
pub mod master_tags;
pub mod masters;
pub mod tags;
