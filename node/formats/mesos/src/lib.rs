//! Mesos' messages and their JSON encoding, and their translation to and from Shoal's types.
//!
//! This crate is stateless and does no IO. The ledger decides what a call does. The node routes and
//! authorizes requests.
//!
//! # Modules
//!
//! - `call`, `event`: the scheduler API.
//! - `operator`, `agent`, `nested`, `executor`: the operator, agent and executor APIs.
//! - `listing`, `maintenance`, `master`: v0 listings; maintenance; a master's identity.
//! - `resources`, `terms`, `duration`: resources, reservations and durations.
//! - `proto`, `codec`, `json`, `record_io`, `negotiate`: messages, encodings and content
//!   negotiation.
//! - `room`, `refusal`: memory estimates before decoding; errors.

pub mod agent;
pub mod call;
pub mod codec;
pub mod duration;
pub mod event;
pub mod executor;
pub mod json;
pub mod limits;
pub mod listing;
pub mod maintenance;
pub mod master;
pub mod negotiate;
pub mod nested;
pub mod operator;
pub mod proto;
pub mod record_io;
pub mod refusal;
pub mod resources;
pub mod room;
pub mod terms;
