//! The wire format of a peer connection: length-prefixed `prost` messages.
//!
//! Payloads are opaque here. Each purpose has its own encoding, which the receiver decodes.

use bytes::Bytes;
use shoal_api::Protocol;

/// Distinguishes a handshake from other data that happens to be valid protobuf.
pub const MAGIC: u32 = 0x5348_4f41;
/// The newest protocol that this version speaks.
pub const PROTOCOL_MAX: u32 = Protocol::NEWEST.0;

/// The first frame of both sides.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Handshake {
    /// Always [`MAGIC`].
    #[prost(fixed32, tag = "1")]
    pub magic: u32,
    /// The oldest protocol spoken.
    #[prost(uint32, tag = "2")]
    pub protocol_min: u32,
    /// The newest protocol spoken.
    #[prost(uint32, tag = "3")]
    pub protocol_max: u32,
    /// The cluster id: 16 bytes, or empty if the node has no cluster.
    #[prost(bytes = "bytes", tag = "4")]
    pub cluster: Bytes,
    /// The node id: 16 bytes.
    #[prost(bytes = "bytes", tag = "5")]
    pub node: Bytes,
    /// The node's generation, starting at 1.
    #[prost(uint64, tag = "6")]
    pub generation: u64,
    /// The Raft id, or 0 if the node is not a master.
    #[prost(uint64, tag = "7")]
    pub raft_id: u64,
    /// Bits of [`shoal_host::roles::NodeRoles`].
    #[prost(uint32, tag = "8")]
    pub roles: u32,
    /// Reserved for authentication; always empty.
    #[prost(bytes = "bytes", tag = "9")]
    pub auth: Bytes,
    /// The connection's purpose; see [`shoal_auth::purpose::Purpose`].
    #[prost(uint32, tag = "10")]
    pub purpose: u32,
    /// The node's name.
    #[prost(string, tag = "11")]
    pub name: String,
    /// Whether the node is in a remote site.
    #[prost(bool, tag = "12")]
    pub is_remote: bool,
    /// An advertised peer address. From a dialer, that of the master that it wants; empty for any. From a listener,
    /// its own.
    #[prost(string, tag = "13")]
    pub master: String,
}

/// The listener's answer to a handshake.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// The listener's decision.
    #[prost(oneof = "AnswerBody", tags = "1, 2, 3")]
    pub body: Option<AnswerBody>,
}

/// Whether the listener accepts, refuses or relays the connection.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum AnswerBody {
    /// The listener's own handshake.
    #[prost(message, tag = "1")]
    Welcome(Handshake),
    /// The reason for the refusal.
    #[prost(string, tag = "2")]
    Refused(String),
    /// The TCP connection leads to the wanted master from here on, and a new handshake follows.
    #[prost(message, tag = "3")]
    Relayed(()),
}

/// Any later frame.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Frame {
    /// In the encoding of the connection's purpose.
    #[prost(bytes = "bytes", tag = "1")]
    pub payload: Bytes,
}
