//! Private networks on one agent.
//!
//! The agent's *router* is a network namespace. It holds one link per task, the WireGuard device, the nftables rules
//! and the DNS sockets, and reaches the outside through a port of the agent's bridge. A firewall reload on the host
//! therefore cannot open a network, and the host's processes have no route into one.
//!
//! The agent derives a plan from the masters' table and its own leases, and reconciles the router with it. The data
//! plane process runs the [`Server`], so that names and tunnels outlive the agent.

mod addresses;
mod dial;
mod dns;
mod flows;
mod follow;
mod handshakes;
mod links;
mod plan;
mod protocol;
mod reachability;
mod router;
mod rules;
mod ruleset;
mod server;
mod silence;
#[cfg(test)]
mod tests;
mod tunnel;

pub use dial::{connect, probe, udp_socket};
pub use follow::follow;
pub use handshakes::Refusal;
pub use protocol::{Client, Config, Record, Status, Zone};
pub use router::Channels;
pub(crate) use router::Router;
pub use server::Server;
