//! An agent's description: its address, resources, attributes and fault domain.

use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::feature::Feature;
use crate::base::id::{AgentId, Name, NodeId};
use crate::base::level::FormatLevel;
use crate::limits::ADVERTISED_MOUNTS;
use crate::resource::{Amount, Range, Resources};

/// The attribute that says whether an agent permits `pid = "host"`.
const HOST_PID: &str = "shoal_host_pid";
/// The attribute that lists the architectures whose programs an agent runs, unless they are [`USUAL_ARCHITECTURES`].
const ARCHITECTURES: &str = "shoal_architectures";
const USUAL_ARCHITECTURES: &str = "amd64,386";
/// The attribute that repeats for each mount point of a network file system.
const NETWORK_MOUNT: &str = "shoal_network_mount";
/// The attribute that repeats for each mount point of a local file system below those.
const LOCAL_MOUNT: &str = "shoal_local_mount";

/// An advertised address. An IPv6 host has no brackets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HostPort {
    /// A host name or an IP address.
    pub host: Arc<str>,
    /// 0 means no port.
    pub port: u16,
}

impl HostPort {
    pub fn new(host: &str, port: u16) -> HostPort {
        HostPort {
            host: Arc::from(host),
            port,
        }
    }

    /// The host as an IP address, if it is one.
    pub fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// An agent id as a client sent it, which may be malformed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AgentName {
    Id(AgentId),
    /// A string that no ledger can have assigned.
    Foreign(Arc<str>),
}

/// Whether an agent can start tasks, or why not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Room {
    #[default]
    Free,
    /// The disk is full, or nearly so.
    Full,
    /// The disk is mounted read-only, or the agent's directories belong to another user.
    ReadOnly,
    /// Its machine is shutting down. Since level 3.
    ShuttingDown,
}

/// A node's location, which schedulers use to spread work across failure domains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultDomain {
    /// A geographic area, such as a city.
    pub region: Arc<str>,
    /// A part of the region that fails as one, such as a building.
    pub zone: Arc<str>,
}

impl fmt::Display for FaultDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.region, self.zone)
    }
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttributeValue {
    Scalar(Amount),
    Ranges(Vec<Range>),
    Text(Arc<str>),
    /// Cannot be selected by name, because Mesos has a separate field for it. It is stored as an attribute so that
    /// older ledgers stay readable.
    Domain(FaultDomain),
}

/// A property of an agent that constraints can select. Tasks do not consume it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribute {
    /// Need not be unique.
    pub name: Arc<str>,
    pub value: AttributeValue,
}

impl From<FaultDomain> for Attribute {
    /// Uses the empty name, which no other attribute has.
    fn from(domain: FaultDomain) -> Attribute {
        Attribute {
            name: Arc::from(""),
            value: AttributeValue::Domain(domain),
        }
    }
}

/// An agent's description. Each hello carries it, and the ledger stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentInfo {
    /// The node it runs on.
    pub node: NodeId,
    pub name: Name,
    /// The agent's HTTP address, as advertised; its host is the hostname in offers.
    pub http: HostPort,
    /// The total, allocated or not.
    pub resources: Resources,
    /// In the order given.
    pub attributes: Vec<Attribute>,
    /// The version of its software. Read it with [`FormatLevel::of_agent`](crate::FormatLevel::of_agent).
    pub version: Arc<str>,
}

impl AgentInfo {
    /// Whether its tasks may join the host's PID namespace. An agent that is too old to advertise this counts as
    /// permitting it until it refuses a task.
    pub fn permits_host_pid(&self) -> bool {
        match self.attributes.iter().find(|it| &*it.name == HOST_PID) {
            Some(own) => matches!(&own.value, AttributeValue::Text(text) if &**text == "true"),
            None => !self.supports(Feature::HostPidPermissions),
        }
    }

    /// Sets the result of [`AgentInfo::permits_host_pid`]. It adds an attribute only if the version implies the opposite.
    #[must_use]
    pub fn with_host_pid(mut self, is_permitted: bool) -> AgentInfo {
        self.attributes.retain(|it| &*it.name != HOST_PID);
        if self.permits_host_pid() != is_permitted {
            self.attributes.push(Attribute {
                name: Arc::from(HOST_PID),
                value: AttributeValue::Text(is_permitted.to_string().into()),
            });
        }
        self
    }

    /// Whether it runs the programs of an architecture, natively or with an emulator. An agent that is too old to
    /// advertise this counts as running all.
    pub fn runs_architecture(&self, name: &str) -> bool {
        let own = self.attributes.iter().find(|it| &*it.name == ARCHITECTURES);
        let list = match own.map(|it| &it.value) {
            Some(AttributeValue::Text(list)) => &**list,
            _ if self.supports(Feature::ImagePlatforms) => USUAL_ARCHITECTURES,
            _ => return true,
        };
        list.split(',').any(|it| it == name)
    }

    /// Sets the results of [`AgentInfo::runs_architecture`].
    #[must_use]
    pub fn with_architectures(mut self, names: &[&str]) -> AgentInfo {
        self.attributes.retain(|it| &*it.name != ARCHITECTURES);
        let list = names.join(",");
        if list != USUAL_ARCHITECTURES {
            self.attributes.push(Attribute {
                name: Arc::from(ARCHITECTURES),
                value: AttributeValue::Text(list.into()),
            });
        }
        self
    }

    /// Whether a host path is on a file system that only this agent has. That is assumed unless it advertises otherwise.
    pub fn is_local_path(&self, path: &str) -> bool {
        let above = self.attributes.iter().filter_map(|it| {
            let AttributeValue::Text(point) = &it.value else {
                return None;
            };
            let is_mount = [NETWORK_MOUNT, LOCAL_MOUNT].contains(&&*it.name);
            (is_mount && Path::new(path).starts_with(&**point)).then_some((point.len(), &it.name))
        });
        above.max().is_none_or(|(_, name)| &**name == LOCAL_MOUNT)
    }

    /// Sets the results of [`AgentInfo::is_local_path`] from the host's mount points of each kind.
    #[must_use]
    pub fn with_mounts(mut self, network: &[&str], local: &[&str]) -> AgentInfo {
        let mut room = ADVERTISED_MOUNTS;
        for point in network {
            let below = local.iter().filter(|it| Path::new(it).starts_with(point));
            let below = below.map(|it| (LOCAL_MOUNT, it));
            let all = Vec::from_iter([(NETWORK_MOUNT, point)].into_iter().chain(below));
            // Without all local mounts below it, their data would count as shared.
            let Some(rest) = room.checked_sub(all.len()) else {
                continue;
            };
            room = rest;
            self.attributes
                .extend(all.into_iter().map(|(name, point)| Attribute {
                    name: Arc::from(name),
                    value: AttributeValue::Text(Arc::from(*point)),
                }));
        }
        self
    }

    /// Whether the release that the agent reports has a feature.
    pub fn supports(&self, feature: Feature) -> bool {
        FormatLevel::of_agent(&self.version).supports(feature)
    }

    /// Its fault domain, if one is configured.
    pub fn domain(&self) -> Option<&FaultDomain> {
        self.attributes.iter().find_map(|own| match &own.value {
            AttributeValue::Domain(domain) => Some(domain),
            AttributeValue::Scalar(_) | AttributeValue::Ranges(_) | AttributeValue::Text(_) => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deepest_advertised_mount_decides_whether_a_path_is_local() {
        let plain = AgentInfo {
            node: NodeId(1),
            name: Name::new("a").unwrap(),
            http: HostPort::new("a", 1),
            resources: Resources::new(),
            attributes: Vec::new(),
            version: Arc::from("0"),
        };
        let info = plain.clone().with_mounts(&["/nas"], &["/", "/nas/disk"]);
        assert_eq!(info.attributes.len(), 2);
        let paths = ["/nas", "/nas/db", "/nas/disk/db", "/nastier", "/srv"];
        assert_eq!(
            paths.map(|it| info.is_local_path(it)),
            [false, false, true, true, true]
        );
        let crowded = plain.with_mounts(&["/nas", "/b"], &["/nas/disk"; ADVERTISED_MOUNTS]);
        assert!(crowded.is_local_path("/nas/db") && !crowded.is_local_path("/b"));
    }
}
