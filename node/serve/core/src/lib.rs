//! What all API dialects share: the route table, authorization checks and the state of the handlers.
//!
//! # Modules
//!
//! - `route`, `state`, `basics`, `responses`, `counters`: routing, shared state, common endpoints
//!   and metrics.
//! - `identity`, `authentication`, `authenticator`, `root`, `lease`: authentication, and token
//!   expiry in streams.
//! - `access`, `authorization`, `teams`, `lanes`, `values`, `audit`: authorization and the audit log.
//! - `origin`, `page`, `cors`, `websocket`: browser requests.
//! - `changes`, `review`, `publishing`: checks of changes, and dry runs.
//! - `listing`, `lines`, `moment`, `facts`, `discovery`: read endpoints.
//! - `reader`, `streams`, `followers`: event streams.
//! - `forward`, `dial`, `blobs`, `downloads`, `images`, `blocking`: requests to other nodes, and
//!   blocking IO.
//! - `exec`, `copy`, `offsite`, `chaos`, `reboot`, `usage`: operations on this node.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod access;
pub mod audit;
pub mod authentication;
pub mod authenticator;
pub mod authorization;
pub mod basics;
pub mod blobs;
pub mod blocking;
pub mod changes;
pub mod chaos;
pub mod copy;
pub mod cors;
pub mod counters;
pub mod dial;
pub mod discovery;
pub mod downloads;
pub mod exec;
pub mod facts;
pub mod followers;
pub mod forward;
pub mod identity;
pub mod images;
pub mod lanes;
pub mod lease;
pub mod limits;
pub mod lines;
pub mod listing;
pub mod loaded_images;
pub mod moment;
pub mod offsite;
pub mod origin;
pub mod page;
pub mod publishing;
pub mod reader;
pub mod reboot;
pub mod responses;
pub mod review;
pub mod root;
pub mod route;
pub mod state;
pub mod streams;
pub mod teams;
pub mod usage;
pub mod values;

pub use shoal_consequences::visibility;
pub mod websocket;
