//! The members of the gossip, and the user events and queries among them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The members, as the answering node sees them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MemberList {
    /// The members, by id.
    pub members: Vec<ListedMember>,
    /// The number of matching members.
    #[serde(default)]
    pub total: usize,
    /// The time by the answering node's clock.
    pub time: f64,
}

/// A member in the list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListedMember {
    /// The member.
    #[serde(flatten)]
    pub member: MemberInfo,
    /// During a name conflict, the id of the live member that keeps the name, which is the lower id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name_taken_by: Option<String>,
}

/// One member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberInfo {
    /// Its node id.
    pub id: String,
    /// Its name. Null until it is known.
    pub name: Option<String>,
    /// Its gossip address.
    pub addr: String,
    /// `alive`, `suspect`, `leaving`, `left` or `failed`.
    pub status: String,
    /// Its tags, including the built-in ones.
    pub tags: BTreeMap<String, String>,
    /// Increases with each start of the node.
    pub generation: u64,
}

/// A node's view of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalMember {
    /// The node as a member.
    #[serde(flatten)]
    pub member: MemberInfo,
    /// Its package version.
    pub version: String,
    /// The number of members with each status.
    pub members: BTreeMap<String, u64>,
    /// Whether it knows another live member.
    pub joined: bool,
    /// The id of a live node with its name.
    pub name_taken_by: Option<String>,
    /// Its Lamport clock for user events.
    pub event_time: u64,
    /// Its Lamport clock for queries.
    pub query_time: u64,
    /// What waits to be gossiped.
    pub queued: GossipQueues,
    /// The queries in progress.
    pub queries: OpenQueries,
}

/// The messages that wait to be gossiped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GossipQueues {
    /// Updates of members.
    pub news: usize,
    /// Broadcasts, such as user events and queries.
    pub broadcasts: usize,
}

/// The queries in progress on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenQueries {
    /// Those that it has sent.
    pub asked: usize,
    /// Those that are open for its response.
    pub open: usize,
}

/// The round-trip time between two members, estimated from their network coordinates.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RoundTrip {
    /// The name of one member.
    pub from: Option<String>,
    /// The name of the other.
    pub to: Option<String>,
    /// The estimate.
    pub rtt_seconds: f64,
}

/// A request to join a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinMembers {
    /// From 1 to 64 gossip addresses, as `HOST:PORT`.
    pub addresses: Vec<String>,
}

/// The result of a join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinResult {
    /// The number of addresses that responded.
    pub contacted: usize,
    /// The addresses that did not respond.
    pub silent: Vec<String>,
    /// The id of a live node with this node's name.
    pub name_taken_by: Option<String>,
}

/// A request to mark a failed member as left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveMember {
    /// Its name or id.
    pub member: String,
    /// Remove it from the list at once.
    #[serde(default)]
    pub prune: bool,
}

/// A change of a node's tags.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeTags {
    /// The tags to add or replace.
    pub set: BTreeMap<String, String>,
    /// The keys of the tags to delete.
    pub delete: Vec<String>,
}

/// A user event to broadcast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewUserEvent {
    /// Its name.
    pub name: String,
    /// Its payload as a string.
    pub payload: Option<String>,
    /// Its payload in base64, instead of `payload`.
    pub payload_base64: Option<String>,
    /// Receivers may handle only the newest event with this name.
    #[serde(default)]
    pub coalesce: bool,
}

/// A query to send.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewQuery {
    /// Its name.
    pub name: String,
    /// Its payload as a string.
    pub payload: Option<String>,
    /// Its payload in base64, instead of `payload`.
    pub payload_base64: Option<String>,
    /// Only the members with these names. All by default.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// Only the members whose tags match these regular expressions, by key.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
    /// At most 20. The default depends on the cluster's size.
    pub timeout_seconds: Option<f64>,
    /// Also send each response through this many other members, up to 5.
    #[serde(default)]
    pub relay: u8,
}

/// The responses to a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QueryResult {
    /// The number of selected live members.
    pub asked: usize,
    /// The names of the members that acknowledged it.
    pub acks: Vec<String>,
    /// The responses.
    pub answers: Vec<QueryResponse>,
}

/// One member's response to a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QueryResponse {
    /// Its name, or its id if the name is unknown.
    pub name: String,
    /// Its node id.
    pub id: String,
    /// At most 1024 bytes.
    #[serde(flatten)]
    pub payload: GossipPayload,
}

/// A received payload. It has exactly one of the two fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GossipPayload {
    /// The payload, if it is UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    /// The payload in base64, if it is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_base64: Option<String>,
}

/// A request to probe all members.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProbeMembers {
    /// At most 20. The default depends on the cluster's size.
    pub timeout_seconds: Option<f64>,
}

/// The result of probing all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reachability {
    /// The number of live members.
    pub asked: usize,
    /// The names of the members that responded.
    pub acks: Vec<String>,
    /// The members that did not respond.
    pub silent: Vec<MemberInfo>,
}
