//! What the agent and its data plane exchange about private networks. An address is `Ipv4Addr::to_bits`.

/// The desired state. The default turns everything off.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Config {
    /// Changes whenever another field does. The data plane echoes it in its [`Status`].
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// The path of the router's namespace.
    #[prost(string, tag = "2")]
    pub namespace: String,
    /// The namespace's inode, which changes when the router is rebuilt.
    #[prost(uint64, tag = "3")]
    pub inode: u64,
    /// The router's address.
    #[prost(fixed32, tag = "4")]
    pub gateway: u32,
    /// The prefix length of the cluster's range, which contains the gateway.
    #[prost(uint32, tag = "5")]
    pub range_prefix: u32,
    /// The networks that have a task on this agent.
    #[prost(message, repeated, tag = "6")]
    pub zones: Vec<Zone>,
    /// The tasks on this agent.
    #[prost(message, repeated, tag = "7")]
    pub clients: Vec<Client>,
    /// Absent while there is no other agent.
    #[prost(message, optional, tag = "8")]
    pub wireguard: Option<shoal_wireguard::Config>,
    /// Whether the agent has left the table. Another agent may have its subnet, so no client is forwarded to the range.
    #[prost(bool, tag = "88")]
    pub is_detached: bool,
}

/// The names of one network.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Zone {
    /// The network's full name.
    #[prost(string, tag = "1")]
    pub network: String,
    /// Sorted by name.
    #[prost(message, repeated, tag = "2")]
    pub records: Vec<Record>,
}

/// The addresses of one name.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Record {
    /// In lower case, without a final dot.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Possibly none.
    #[prost(fixed32, repeated, tag = "2")]
    pub addresses: Vec<u32>,
}

/// A task that may query the DNS server.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Client {
    /// Its address.
    #[prost(fixed32, tag = "1")]
    pub address: u32,
    /// The zones that it sees, in the order of search.
    #[prost(string, repeated, tag = "2")]
    pub networks: Vec<String>,
    /// Whether outside names are hidden from it.
    #[prost(bool, tag = "3")]
    pub is_internal: bool,
    /// Its own names, which come before the zones. Their addresses keep their order.
    #[prost(message, repeated, tag = "50")]
    pub records: Vec<Record>,
    /// The IP addresses of the name servers that replace the host's.
    #[prost(string, repeated, tag = "51")]
    pub servers: Vec<String>,
    /// The path of its network namespace, from which those servers are queried.
    #[prost(string, tag = "52")]
    pub namespace: String,
}

/// The actual state.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Status {
    /// The revision of the last [`Config`].
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// Why the DNS server does not run; empty if it does.
    #[prost(string, tag = "2")]
    pub error: String,
    /// The tunnels.
    #[prost(message, optional, tag = "3")]
    pub wireguard: Option<shoal_wireguard::Status>,
}

impl Status {
    /// The state of each tunnel.
    pub fn peers(&self) -> &[shoal_wireguard::PeerStatus] {
        self.wireguard.as_ref().map_or(&[], |it| &it.peers)
    }
}

impl Config {
    /// The addresses of a name in the first of these networks that has it.
    pub(super) fn lookup(&self, networks: &[String], name: &str) -> Option<&[u32]> {
        networks.iter().find_map(|network| {
            let zone = self.zones.iter().find(|zone| zone.network == *network)?;
            let at = zone.records.binary_search_by_key(&name, |it| &it.name);
            Some(&zone.records[at.ok()?].addresses[..])
        })
    }
}
