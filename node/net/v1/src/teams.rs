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

/// `GET` returns a [`HostnameList`].
pub const HOSTNAMES_PATH: &str = "/shoal/v1/hostnames";
/// `POST` takes a [`HostnameRelease`]. It returns a [`HostnameList`] of the names that have passed to another service.
pub const RELEASE_PATH: &str = "/shoal/v1/hostnames/release";

/// A host name or wildcard, and its owner.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct OwnedHostname {
    /// In lower case.
    pub hostname: String,
    /// The service that used it first. A token can use the name if its prefix covers this path.
    pub owner: String,
    /// Whether a service has the name, or a running deployment can roll back to it.
    pub in_use: bool,
}

/// The host names whose owners the caller may see.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HostnameList {
    /// In alphabetical order.
    pub hostnames: Vec<OwnedHostname>,
}

/// The host names to take from their owners, all or none.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HostnameRelease {
    /// Names or wildcards, without paths.
    pub hostnames: Vec<String>,
}
