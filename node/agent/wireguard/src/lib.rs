//! WireGuard tunnels between agents, in the kernel or in user space.
//!
//! [`WireGuard`] keeps one network device equal to a [`Config`]. It uses the kernel's WireGuard if
//! there is one, and otherwise boringtun on a persistent TUN device. Both kinds of device keep their
//! address and routes when the process exits, and the next process adopts them.
//!
//! An idle tunnel sends nothing, unless this host needs keepalives to stay reachable.
//!
//! The tunnels carry IPv4, over IPv4 or IPv6. Forwarding and firewall rules are the caller's.
//!
//! # Modules
//!
//! - `supervisor`, `device`, `worker`: the public handle, and periodic reconciliation.
//! - `config`, `status`, `key`: desired state; observed state; keys.
//! - `backend`, `kernel`, `userspace`: the common interface and its two implementations.
//! - `link`, `namespace`: the device's MTU, address, routes and namespace.
//! - `probe`, `dial_back`: tunnel tests; detection of peers that need no keepalives.

mod backend;
mod config;
mod device;
mod dial_back;
mod kernel;
mod key;
pub mod limits;
mod link;
mod namespace;
mod probe;
mod status;
mod supervisor;
mod userspace;
mod worker;

pub use backend::Descriptors;
pub use config::{Config, DEFAULT_PORT, Peer, Subnet};
pub use key::{Key, generate_key, public_key};
pub use link::mtu_towards;
pub use probe::{PROBE_PORT, Probe, probe};
pub use status::{PeerStatus, Status};
pub use supervisor::WireGuard;
