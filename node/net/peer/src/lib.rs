//! The peer port: Raft, forwarding and agent sessions between nodes, behind one handshake and, in a
//! TLS cluster, mutual TLS.
//!
//! This crate only accepts, refuses and carries connections. It does not interpret their payloads.
//!
//! # Modules
//!
//! - `listener`, `slots`, `dialer`, `handshake`: accept and open connections.
//! - `tls`, `chain`, `identity`, `level`: mutual TLS, certificates, and validation of the
//!   handshake.
//! - `methods`, `admission`, `node_proof`: authorization by purpose; a node's proof over HTTP.
//! - `connection`, `transport`, `frame`: an open connection, its byte stream and its framing.
//! - `link`, `feed`, `tunnel`, `audit`: links between masters; the feed; reverse tunnels; audit
//!   entries.
//! - `masters`, `gateways`, `relay`, `proxy`, `uplink`: the choice of a master, and a remote site's
//!   path to it.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod admission;
pub mod audit;
mod chain;
mod connection;
mod dialer;
pub mod feed;
mod frame;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod gateways;
mod handshake;
mod identity;
mod level;
pub mod limits;
mod link;
mod listener;
pub mod masters;
mod methods;
pub mod node_proof;
mod proxy;
mod relay;
mod slots;
mod tls;
mod transport;
pub mod tunnel;
mod uplink;

pub use connection::{Connection, FrameReader, FrameWriter, ReadError, Stream};
pub use dialer::{DialError, dial, dial_enroll};
pub use identity::{HandshakeError, Identity, PeerIdentity};
pub use level::SharedLevel;
pub use link::{Link, LinkEvent};
pub use listener::serve;
pub use proxy::Proxy;
pub use relay::Relay;
pub use tls::connect_node;
pub use uplink::Uplink;

#[cfg(test)]
mod tests;
