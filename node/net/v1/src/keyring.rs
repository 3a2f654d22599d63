//! The keys that encrypt gossip.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The gossip keys that the members report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterKeyring {
    /// The number of live members.
    pub members: usize,
    /// How many of them responded within 10 s.
    pub answered: usize,
    /// Whether all of them responded without an error.
    pub complete: bool,
    /// The members that reported an error.
    pub failed: Vec<KeyringFailure>,
    /// The members that did not respond.
    pub silent: Vec<KeyringMember>,
    /// The keys, by id.
    pub keys: Vec<KeyUsage>,
}

/// One key in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyUsage {
    /// Eight hexadecimal digits that do not reveal the key.
    pub id: String,
    /// How many members have it.
    pub members: usize,
    /// How many members encrypt with it.
    pub primary: usize,
}

/// A member that was asked for its keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyringMember {
    /// Its node id.
    pub id: String,
    /// Its name, or its id if the name is unknown.
    pub name: String,
}

/// A member that reported an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyringFailure {
    /// The member.
    #[serde(flatten)]
    pub member: KeyringMember,
    /// The error.
    pub error: String,
}

/// The gossip keys of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalKeyring {
    /// Its `gossip_encryption`.
    pub encryption: String,
    /// Its keys.
    pub keys: Vec<LocalKey>,
}

/// One key of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalKey {
    /// Eight hexadecimal digits that do not reveal the key.
    pub id: String,
    /// Whether the node encrypts with it.
    pub primary: bool,
}

/// The keys of the cluster or of one node.
#[derive(Debug, JsonSchema)]
#[schemars(untagged)]
pub enum KeyringListing {
    /// By default.
    Cluster(ClusterKeyring),
    /// With `local=true`.
    Local(LocalKeyring),
}

/// A key to install.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct NewGossipKey {
    /// 32 bytes in base64.
    pub key: String,
}

impl std::fmt::Debug for NewGossipKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NewGossipKey(redacted)")
    }
}

/// Selects an installed key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GossipKeyId {
    /// Its id.
    pub id: String,
}
