//! The routes and documents of `/shoal/v1/teams`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_http::query::encode;

/// `GET` returns a [`TeamList`].
pub const LIST_PATH: &str = "/shoal/v1/teams";

/// `POST` with the verb `set` takes a [`TeamChange`]. Both `set` and `remove` return the [`Team`].
pub fn path(prefix: &str, verb: &str) -> String {
    format!("{LIST_PATH}/{}/{verb}", encode(prefix))
}

/// The limits to change. The others keep their values.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TeamChange {
    /// The roles that its tokens may use.
    pub roles: Option<Vec<String>>,
    /// The highest priority that its tokens may set.
    pub max_priority: Option<u32>,
    /// Its share of the key-value store. 0 removes the limit.
    pub kv_quota_bytes: Option<u64>,
    /// The NFS exports that its services and jobs may mount, as `SERVER:/PATH`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nfs_exports: Option<Vec<String>>,
}

/// A prefix and its limits.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Team {
    /// A path such as `/shop`.
    pub prefix: String,
    /// The roles that its tokens may use.
    pub roles: Vec<String>,
    /// The highest priority that its tokens may set.
    pub max_priority: u32,
    /// Its share of the key-value store.
    pub kv_quota_bytes: Option<u64>,
    /// What it uses of the store.
    pub kv_bytes: u64,
    /// The NFS exports that its services and jobs may mount.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nfs_exports: Vec<String>,
}

/// The teams that the caller may see.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TeamList {
    /// In the order of their prefixes.
    pub teams: Vec<Team>,
}
