//! The container networks that a task requests, and its addresses in them.
//!
//! A task without any uses the host's network. The agent creates the networks.

pub mod private_network;

use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::workload::task::check::Findings;

/// A container network to join.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// Its name on the agent. `None` is the agent's bridge.
    pub name: Option<Arc<str>>,
    /// The host ports that are forwarded to the task.
    pub ports: Vec<PortMapping>,
    /// Passed to the CNI plugins.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
}

/// Forwards a host port to a container port. Source: Mesos, `NetworkInfo.PortMapping`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PortMapping {
    /// Must be among the task's resources.
    pub host: u16,
    /// Where the task listens.
    pub container: u16,
    pub transport: Transport,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Transport {
    Tcp,
    Udp,
}

impl Transport {
    pub const ALL: [Transport; 2] = [Transport::Tcp, Transport::Udp];

    /// Its name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Transport::Tcp => "tcp",
            Transport::Udp => "udp",
        }
    }

    /// Parses a name, ignoring case.
    pub fn named(name: &str) -> Option<Transport> {
        let mut all = Transport::ALL.into_iter();
        all.find(|one| one.as_str().eq_ignore_ascii_case(name))
    }
}

/// The port mapping of a service that uses container networks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mapping {
    /// The host port.
    pub outside: Outside,
    /// The container port. With 0, it equals the host port.
    pub inside: u16,
    pub transports: Vec<Transport>,
    /// The default is the service's first network.
    pub network: Option<Arc<str>>,
}

/// The host port that an instance requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outside {
    /// No host port.
    Nothing,
    /// A dynamic port.
    Any,
    /// A fixed port.
    Number(u16),
}

/// A task's attachment to a network.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Joined {
    /// The network's name on the agent.
    pub name: Arc<str>,
    /// The task's own, at least one; at most [`crate::limits::ADDRESSES_PER_NETWORK`].
    pub addresses: Vec<IpAddr>,
    /// The host ports that are forwarded to the task.
    pub ports: Vec<PortMapping>,
    /// Whether the addresses are routable only on the task's host. Other hosts then use the mapped ports.
    pub is_local: bool,
}

/// The details in a status update of a task that uses container networks.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Attached {
    /// The latest results of the task's checks.
    pub findings: Findings,
    /// In the order in which the task requested them.
    pub networks: Vec<Joined>,
}

/// The task's first address that other hosts can route to. Without one, they use its host's address.
pub fn routed(networks: &[Joined]) -> Option<IpAddr> {
    let mut open = networks.iter().filter(|network| !network.is_local);
    open.find_map(|network| network.addresses.first().copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_local_addresses_are_not_routed() {
        let joined = |name: &str, address: [u8; 4], is_local| Joined {
            name: Arc::from(name),
            addresses: vec![address.into()],
            ports: Vec::new(),
            is_local,
        };
        let (own, far) = (
            joined("own", [172, 31, 128, 2], true),
            joined("far", [10, 9, 0, 1], false),
        );
        assert_eq!(routed(&[]), None);
        assert_eq!(routed(std::slice::from_ref(&own)), None);
        assert_eq!(routed(&[own, far]), Some([10, 9, 0, 1].into()));
        assert_eq!(Transport::named("UDP"), Some(Transport::Udp));
        assert_eq!(Transport::named("sctp"), None);
    }
}
