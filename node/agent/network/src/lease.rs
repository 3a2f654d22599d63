//! The record of one network namespace, and the network settings for a task in it.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use shoal_api::network::{Joined, PortMapping};
use shoal_api::{ContainerId, TaskKey};
use shoal_keeper::protocol::OwnNetwork;

use crate::names::{self, NameFile};
use crate::plugins::{self, Plan};
use crate::resolver::{ResolvConf, UPSTREAM_FILE};
use crate::space;

/// The name prefix of a router's namespace.
pub const ROUTER_PREFIX: &str = "shoal-router-";

/// The networks of a task, or of the tasks of one executor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Lease {
    pub container: ContainerId,
    /// The tasks that use the namespace and have not stopped.
    pub tasks: Vec<TaskKey>,
    /// The name of the namespace.
    pub space: String,
    /// The task's hostname. The router's lease uses this field for its address and the prefix
    /// length of the private range.
    pub hostname: String,
    /// In the order of the task's networks. Each is persisted before it is created.
    pub parts: Vec<Part>,
    /// Whether all parts were created.
    pub is_whole: bool,
}

/// One network of a lease.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Part {
    /// The agent's own bridge.
    Bridge {
        name: String,
        address: Ipv4Addr,
        ports: Vec<PortMapping>,
    },
    /// A CNI network, with the result of its plugins.
    Plugins {
        plan: Box<Plan>,
        interface: String,
        result: Value,
    },
    /// A link to the router of private networks.
    Private(Member),
}

/// A task's membership in its private networks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub address: Ipv4Addr,
    pub gateway: Ipv4Addr,
    pub ports: Vec<PortMapping>,
    /// Their full names.
    pub networks: Vec<String>,
    /// Whether the task is cut off from the outside.
    pub is_internal: bool,
    /// The task's instance names.
    pub names: Vec<String>,
    /// Stored by [`Lease::stored`].
    #[serde(skip)]
    pub resolution: Resolution,
}

/// How the DNS server's answers to one task differ from those to its neighbours.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolution {
    /// The names that resolve to the task's own address first.
    pub own_names: Vec<String>,
    /// Its service and its index there.
    pub instance: (String, Option<u32>),
    /// The name servers that replace the host's.
    pub servers: Vec<String>,
    /// The path of its network namespace.
    pub namespace: String,
}

/// The network settings with which a task starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The namespace and the hostname, for the keeper.
    pub network: OwnNetwork,
    /// The files that are mounted over the host's name resolution files.
    pub files: Vec<NameFile>,
}

/// The file of a lease. Releases before 0.4 ignore `resolution`.
#[derive(Serialize)]
struct LeaseWithResolution<'a> {
    #[serde(flatten)]
    lease: &'a Lease,
    resolution: Option<&'a Resolution>,
}

impl Lease {
    /// The contents of its file.
    pub fn stored(&self) -> impl Serialize {
        LeaseWithResolution {
            lease: self,
            resolution: self.member().map(|it| &it.resolution),
        }
    }

    /// Reads what [`Lease::stored`] or an earlier release wrote.
    pub fn read(file: &std::path::Path) -> std::io::Result<Lease> {
        #[derive(Deserialize)]
        struct Added {
            resolution: Option<Resolution>,
        }
        let (mut lease, added) = (crate::parse::<Lease>(file)?, crate::parse::<Added>(file)?);
        for part in &mut lease.parts {
            if let Part::Private(member) = part {
                member.resolution = added.resolution.clone().unwrap_or_default();
            }
        }
        Ok(lease)
    }

    pub fn is_router(&self) -> bool {
        self.space.starts_with(ROUTER_PREFIX)
    }

    pub fn member(&self) -> Option<&Member> {
        self.parts.iter().find_map(|part| match part {
            Part::Private(member) => Some(member),
            Part::Bridge { .. } | Part::Plugins { .. } => None,
        })
    }

    pub fn bridge_addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.parts.iter().filter_map(|part| match part {
            Part::Bridge { address, .. } => Some(*address),
            Part::Plugins { .. } | Part::Private(_) => None,
        })
    }

    pub fn place(&self, forwarder: Option<Ipv4Addr>) -> Place {
        let joined = self.joined();
        let mut addresses: Vec<IpAddr> = joined
            .iter()
            .flat_map(|one| one.addresses.clone())
            .collect();
        let resolver = self.parts.iter().find_map(|part| match part {
            Part::Bridge { .. } => None,
            Part::Plugins { result, .. } => plugins::resolver(result),
            Part::Private(member) => Some(ResolvConf::of_host().for_private(member.gateway)),
        });
        let forwarder = forwarder.filter(|_| joined.iter().any(|network| network.is_local));
        let mut resolver = resolver.or_else(|| {
            let gateway = forwarder?;
            let fallback = ResolvConf::read(UPSTREAM_FILE);
            Some(ResolvConf::of_host().for_bridge(gateway, &fallback))
        });
        if joined.is_empty() {
            (addresses, resolver) = (vec![Ipv4Addr::LOCALHOST.into()], Some(String::new()));
        }
        let aliases = self.member().map_or(&[][..], |member| &member.names);
        Place {
            network: OwnNetwork {
                space: space::path(&self.space).display().to_string(),
                hostname: self.hostname.clone(),
            },
            files: names::files(&self.hostname, aliases, &addresses, resolver),
        }
    }

    pub fn joined(&self) -> Vec<Joined> {
        let joined = self.parts.iter().map(|part| match part {
            Part::Bridge {
                name,
                address,
                ports,
            } => Joined {
                name: Arc::from(name.as_str()),
                addresses: vec![IpAddr::V4(*address)],
                ports: ports.clone(),
                is_local: true,
            },
            Part::Plugins { plan, result, .. } => Joined {
                name: Arc::from(plan.name.as_str()),
                addresses: plugins::addresses(result),
                ports: plan.ports.clone(),
                is_local: false,
            },
            Part::Private(member) => Joined {
                name: Arc::from(shoal_api::private_network::JOINED),
                addresses: vec![IpAddr::V4(member.address)],
                ports: member.ports.clone(),
                is_local: true,
            },
        });
        joined.collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::{Leases, lock};

    #[test]
    fn a_torn_lease_is_removed_and_one_of_an_unknown_format_stays() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("lease.json");
        for (text, stays) in [
            ("", false),
            ("\0\0", false),
            ("{\"tasks\":[", false),
            ("{}", true),
        ] {
            std::fs::write(&file, text).unwrap();
            let leases = Leases::read(directory.path()).unwrap();
            assert!(lock(&leases.all).is_empty());
            assert_eq!(file.exists(), stays);
        }
    }
}
