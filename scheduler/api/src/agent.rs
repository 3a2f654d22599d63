//! What an agent says of itself.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{Name, NodeId};
use crate::resource::{Amount, Range, Resources};

/// Where something listens, as others reach it. The host is a name or an address without brackets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HostPort {
    /// A host name or an IP address.
    pub host: Arc<str>,
    /// A port; 0 is "none".
    pub port: u16,
}

impl HostPort {
    /// From parts.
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

/// Whether an agent can start tasks, or why not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Room {
    /// It can.
    #[default]
    Free,
    /// The disk is full, or nearly so.
    Full,
    /// It may not: the disk is mounted so, or its folders are somebody else's.
    ReadOnly,
    /// Its machine is shutting down. Since level 3.
    ShuttingDown,
}

/// Where something stands, for whoever spreads work so that no single fault ends all of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultDomain {
    /// Far away from others, such as a city.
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
    /// A number.
    Scalar(Amount),
    /// Numbers.
    Ranges(Vec<Range>),
    /// A word.
    Text(Arc<str>),
    /// Not to be had by name: Mesos has a field of its own for it. It stands among the attributes as it
    /// distinguishes as they do, and so that older ledgers stay readable.
    Domain(FaultDomain),
}

/// What distinguishes an agent for placement; it is not consumed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribute {
    /// Its name; the same name may stand more than once.
    pub name: Arc<str>,
    /// Its value.
    pub value: AttributeValue,
}

impl From<FaultDomain> for Attribute {
    /// Under a name that no other attribute has.
    fn from(domain: FaultDomain) -> Attribute {
        Attribute {
            name: Arc::from(""),
            value: AttributeValue::Domain(domain),
        }
    }
}

/// What an agent is and has; sent with each session's hello and kept in the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentInfo {
    /// The node it runs on.
    pub node: NodeId,
    /// The node's name.
    pub name: Name,
    /// The agent's HTTP address, as advertised; its host is the hostname in offers.
    pub http: HostPort,
    /// Everything it has, allocated or not.
    pub resources: Resources,
    /// In the order given.
    pub attributes: Vec<Attribute>,
    /// The version of its software. Read it with [`FormatLevel::of_agent`](crate::FormatLevel::of_agent).
    pub version: Arc<str>,
}

impl AgentInfo {
    /// Where it stands, if it says so.
    pub fn domain(&self) -> Option<&FaultDomain> {
        self.attributes.iter().find_map(|own| match &own.value {
            AttributeValue::Domain(domain) => Some(domain),
            AttributeValue::Scalar(_) | AttributeValue::Ranges(_) | AttributeValue::Text(_) => None,
        })
    }
}
