//! The routes and documents for certificates, evictions and key rotations, shared by the server and the CLI.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_document::warning::Warning;

/// `GET` returns a [`ClusterStatus`].
pub const STATUS_PATH: &str = "/shoal/v1/cluster";
/// `GET` returns a [`NodeList`].
pub const NODES_PATH: &str = "/shoal/v1/cluster/nodes";
/// `POST` starts a CA rotation and returns the [`ClusterStatus`].
pub const ROTATE_CA_PATH: &str = "/shoal/v1/cluster/rotate-ca";
/// `POST` starts a gossip key rotation and returns the [`ClusterStatus`].
pub const ROTATE_GOSSIP_KEY_PATH: &str = "/shoal/v1/cluster/rotate-gossip-key";
/// `POST` with an [`Enforce`] ends the migration to TLS and returns the [`ClusterStatus`].
pub const ENFORCE_PATH: &str = "/shoal/v1/cluster/enforce";
/// `POST` with a [`ConfineImages`] changes that setting and returns the [`ClusterStatus`].
pub const CONFINE_IMAGES_PATH: &str = "/shoal/v1/cluster/confine-images";

/// `POST` evicts the node with this name or id and returns its [`NodeEntry`].
pub fn evict_path(node: &str) -> String {
    format!("{NODES_PATH}/{}/evict", shoal_http::query::encode(node))
}

/// The security state of a cluster. Times are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The trust domain in the certificates of all nodes.
    pub domain: String,
    /// False during a migration, while plaintext and callers without a token are accepted.
    pub enforced: bool,
    /// The CA that signs certificates.
    pub ca: CaStatus,
    /// Earlier CAs whose certificates are accepted for a few more seconds.
    pub retiring_cas: Vec<CaStatus>,
    /// The id of the key that encrypts gossip; null while nodes use their configured keys.
    pub gossip_key: Option<String>,
    /// Whether a gossip key rotation is in progress.
    pub gossip_key_rotating: bool,
    /// The number of nodes that hold a certificate and are not evicted.
    pub nodes: usize,
    /// The number of evicted nodes.
    pub evicted: usize,
    /// The names of live members that do not use a certificate.
    pub without_certificate: Vec<String>,
    /// Whether agents confine every container that they start.
    #[serde(default)]
    pub confine_images: bool,
    /// In the response of a rotation of the gossip key, its side effects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

/// Sets whether agents confine every container that they start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfineImages {
    /// The new value. Running tasks are not affected.
    pub enabled: bool,
}

/// A certificate authority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CaStatus {
    /// 1 for the first CA of the cluster, and one more for each rotation.
    pub generation: u64,
    /// The SHA-256 hash of its certificate, in hexadecimal.
    pub fingerprint: String,
    /// When it expires.
    pub expires: i64,
}

/// All nodes, by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeList {
    /// Nodes that were issued a certificate, and live members without one.
    pub nodes: Vec<NodeEntry>,
}

/// One node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeEntry {
    /// Its name.
    pub name: String,
    /// Its node id.
    pub id: String,
    /// The roles that its certificate grants.
    pub roles: String,
    /// The site in its certificate.
    pub site: Option<String>,
    /// Whether the cluster trusts it.
    pub trust: NodeTrust,
    /// Its gossip status, or `unknown`.
    pub status: String,
}

/// Whether the cluster trusts a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NodeTrust {
    /// It holds a certificate, which it may renew.
    Trusted,
    /// It holds a certificate, but runs without `tls = true`.
    NeedsRestart,
    /// It is a member without a certificate.
    NoCertificate,
    /// It is a master that is revoked as soon as it has left the quorum.
    Evicting,
    /// It is revoked.
    Evicted,
}

/// The request to end the migration to TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Enforce {
    /// Locks out live members that do not use a certificate.
    #[serde(default)]
    pub force: bool,
}
