//! The coordination store.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns a [`KvList`]. The routes that change the store are below it.
pub const PATH: &str = "/shoal/v1/kv";

/// A longer value is sent as Base64, because JSON escapes can make a string six times as long.
const TEXT_BYTES: usize = 1 << 20;

/// A node, and its descendants down to the requested depth.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KvList {
    /// The nodes that the caller may read, level by level. Empty if the node does not exist.
    pub nodes: Vec<KvNode>,
    /// The zxid of the latest change of these nodes, or 0. Pass it as `unchanged` to wait for the next.
    pub revision: i64,
    /// The `offset` of the next page, if there is one.
    pub next: Option<usize>,
    /// The size and the limits of the whole store. Only an admin without a prefix sees them.
    pub store: Option<KvStore>,
}

/// The size and the limits of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KvStore {
    /// The size that the quota limits.
    pub bytes: u64,
    /// The `kv_quota` of this master.
    pub quota_bytes: u64,
    /// The cluster's format level. Level 3 adds `sasl` ACLs and values above 1 MiB.
    pub format_level: u32,
}

/// A node of the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KvNode {
    /// Its absolute path.
    pub path: String,
    /// Its value, if it has one and values were requested.
    pub value: Option<KvValue>,
    /// Bytes of its value.
    pub size: i32,
    /// Changes of its value, for compare-and-set.
    pub version: i32,
    /// Changes of its ACL.
    pub acl_version: i32,
    /// The number of its children.
    pub children: i32,
    /// The suffix of its next sequential child.
    pub sequence: i32,
    /// The zxid that created it. Zxids ascend, so that of a lock is a fencing token.
    pub created_zxid: i64,
    /// The zxid that last set its value.
    pub modified_zxid: i64,
    /// The zxid that last created or deleted a child.
    pub children_zxid: i64,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: i64,
    /// When its value was last set, in milliseconds since 1970.
    pub modified_ms: i64,
    /// The id of its session, if it is ephemeral.
    pub session: Option<i64>,
    /// Its ZooKeeper ACL. Only an admin sees it.
    pub acl: Vec<KvAcl>,
}

/// A value. Responses use `text` for valid UTF-8 of up to 1 MiB.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum KvValue {
    /// A string.
    Text(String),
    /// Any bytes, in standard Base64.
    Base64(String),
}

impl KvValue {
    /// The value with these bytes.
    pub fn of(bytes: &[u8]) -> KvValue {
        match std::str::from_utf8(bytes) {
            Ok(text) if text.len() <= TEXT_BYTES => KvValue::Text(text.to_owned()),
            Ok(_) | Err(_) => KvValue::Base64(STANDARD.encode(bytes)),
        }
    }

    /// Its bytes, or `None` for invalid Base64.
    pub fn bytes(&self) -> Option<Vec<u8>> {
        match self {
            KvValue::Text(text) => Some(text.clone().into_bytes()),
            KvValue::Base64(text) => STANDARD.decode(text).ok(),
        }
    }
}

/// An entry of a ZooKeeper ACL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KvAcl {
    /// The sum of read 1, write 2, create 4, delete 8 and admin 16.
    pub permissions: i32,
    /// `world`, `digest`, `ip` or `sasl`.
    pub scheme: String,
    /// The identity in that scheme.
    pub id: String,
}

/// Sets a value. A missing node and its missing ancestors are created, with the ACL of their parent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KvPut {
    /// The absolute path.
    pub path: String,
    /// The value.
    pub value: Option<KvValue>,
    /// Fail unless the node exists with this version.
    pub if_version: Option<i32>,
    /// Fail if the node exists.
    #[serde(default)]
    pub if_absent: bool,
    /// The key of a session. The node must not exist, and is deleted when the session ends.
    pub session: Option<String>,
}

/// The node after a [`KvPut`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KvWritten {
    /// Its version.
    pub version: i32,
    /// The zxid of the change.
    pub zxid: i64,
}

/// Deletes a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KvDelete {
    /// The absolute path.
    pub path: String,
    /// Fail unless the node has this version.
    pub if_version: Option<i32>,
    /// Delete its descendants too, in the same transaction.
    #[serde(default)]
    pub recursive: bool,
}

/// Nodes of a ZooKeeper ensemble, parents first. They are created together, or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KvImport {
    /// The ensemble's latest zxid. The store's zxid is raised to it.
    pub zxid: i64,
    /// An existing node is accepted if it has the same value and ACL.
    pub nodes: Vec<KvNode>,
}

/// Opens a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KvOpen {
    /// How long it lasts without a renewal, from 4,000 to 40,000. Other values are clamped.
    pub timeout_ms: u32,
}

/// An open session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KvSession {
    /// What its ephemeral nodes show as `session`.
    pub id: i64,
    /// The secret that uses, renews and closes it.
    pub key: String,
    /// It lasts at least this long from when the request that opened or renewed it was sent.
    pub timeout_ms: u32,
}

/// Names a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KvSessionKey {
    /// That of [`KvSession`].
    pub key: String,
}
