//! Changes of ACLs in the coordination store, and the SASL users of its ZooKeeper port.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kv::KvAcl;

/// Changes the ACL of a node, or those of a subtree. Repeating it is harmless.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KvAclChange {
    /// The absolute path.
    pub path: String,
    /// The change of each ACL.
    pub edit: KvAclEdit,
    /// Include the descendants.
    #[serde(default)]
    pub recursive: bool,
    /// Only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

/// A change of one ACL. An identity is written as `SCHEME:ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum KvAclEdit {
    /// Replaces all entries.
    Set(Vec<KvAcl>),
    /// Adds permissions.
    Grant(KvAcl),
    /// Removes the entries of an identity.
    Revoke(String),
    /// Moves the permissions of one identity to another.
    Replace {
        /// The identity that loses them.
        from: String,
        /// The identity that gets them.
        to: String,
    },
}

/// The result of a [`KvAclChange`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KvAclChanged {
    /// The number of ACLs that this request changed.
    pub changed: usize,
    /// The number that still need the change. Unless this was a dry run, repeat the request until it is 0.
    pub remaining: usize,
    /// The first nodes that needed the change.
    pub nodes: Vec<KvAclDifference>,
}

/// The change of one node's ACL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KvAclDifference {
    /// The absolute path.
    pub path: String,
    /// The old ACL.
    pub before: Vec<KvAcl>,
    /// The new ACL.
    pub after: Vec<KvAcl>,
}

/// A request for a SASL user.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewKvUser {
    /// `admin`, `deployer` or `viewer`.
    pub role: String,
    /// The subtree that it is limited to.
    #[serde(default)]
    pub prefix: Option<String>,
    /// Printable ASCII characters. No route returns it.
    pub password: String,
}

impl fmt::Debug for NewKvUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NewKvUser")
    }
}

/// A SASL user without its password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KvUser {
    /// Its name. Its identity in ACLs is `sasl:NAME`.
    pub name: String,
    /// Its role, which applies only to the store.
    pub role: String,
    /// The subtree that it is limited to.
    pub prefix: Option<String>,
    /// When it was created, in seconds since 1970.
    pub created: i64,
}

/// All SASL users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KvUserList {
    /// The users, by name.
    pub users: Vec<KvUser>,
}
