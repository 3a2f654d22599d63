//! The observed state of a device.

/// The observed state of a device.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Status {
    /// The device's name.
    #[prost(string, tag = "1")]
    pub interface: String,
    /// Whether the kernel encrypts the packets.
    #[prost(bool, tag = "2")]
    pub kernel: bool,
    /// The configured UDP port.
    #[prost(uint32, tag = "3")]
    pub port: u32,
    /// The MTU in effect.
    #[prost(uint32, tag = "4")]
    pub mtu: u32,
    /// The device's IPv4 address.
    #[prost(fixed32, tag = "5")]
    pub address: u32,
    /// Why the device differs from its configuration, or empty.
    #[prost(string, tag = "6")]
    pub error: String,
    /// The peers, ordered by name.
    #[prost(message, repeated, tag = "7")]
    pub peers: Vec<PeerStatus>,
    /// Packets that the user-space device refused or could not deliver.
    #[prost(uint64, tag = "8")]
    pub dropped_packets: u64,
    /// The path of the device's network namespace, or empty.
    #[prost(string, tag = "9")]
    pub namespace: String,
}

/// The observed state of one tunnel.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PeerStatus {
    /// The node's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The `IP:PORT` in use, or empty.
    #[prost(string, tag = "2")]
    pub endpoint: String,
    /// The IPv4 address that answers probes.
    #[prost(fixed32, tag = "3")]
    pub address: u32,
    /// The age of the session, if there is a valid one.
    #[prost(uint64, optional, tag = "4")]
    pub handshake_age_seconds: Option<u64>,
    /// Starts at 0 when the peer is recreated.
    #[prost(uint64, tag = "5")]
    pub received_bytes: u64,
    /// Starts at 0 when the peer is recreated. It also grows while packets wait for a handshake.
    #[prost(uint64, tag = "6")]
    pub sent_bytes: u64,
    /// The peer has no valid session, although it needs one and had time for a handshake.
    #[prost(bool, tag = "7")]
    pub down: bool,
    /// The tunnel has no keepalives, and needs a session only while it carries traffic.
    #[prost(bool, tag = "8")]
    pub on_demand: bool,
}
