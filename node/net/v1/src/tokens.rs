//! The routes and documents of `/shoal/v1/tokens`, shared by the server and the CLI. Times are seconds since 1970.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_document::warning::Warning;
use shoal_http::query::encode;

/// `GET` returns a [`TokenList`].
pub const LIST_PATH: &str = "/shoal/v1/tokens";
/// `GET` returns the caller's [`TokenInfo`].
pub const SELF_PATH: &str = "/shoal/v1/tokens/self";
/// `POST` takes a [`NewToken`] and returns a [`CreatedToken`].
pub const CREATE_PATH: &str = "/shoal/v1/tokens/create";

/// `POST` revokes the token with this name or id, and returns a [`RevokedToken`].
pub fn revoke_path(token: &str) -> String {
    format!("{LIST_PATH}/{}/revoke", encode(token))
}

/// `POST` takes a [`TokenExtension`] for the token with this name or id, and returns its [`TokenInfo`].
pub fn extend_path(token: &str) -> String {
    format!("{LIST_PATH}/{}/extend", encode(token))
}

/// A new expiry for a token, whose secret stays the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenExtension {
    /// Its lifetime from now. The default is that of a new token, and never shortens the lifetime.
    #[serde(default)]
    pub ttl_seconds: Option<u64>,
    /// Whether it never expires.
    #[serde(default)]
    pub no_expiry: bool,
}

/// A request for a token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// Unique among the tokens that have not expired.
    pub name: String,
    /// `admin`, `deployer`, `operator`, `viewer` or `metrics`.
    pub role: String,
    /// The path that it is limited to.
    #[serde(default)]
    pub prefix: Option<String>,
    /// Whether it may run privileged tasks.
    #[serde(default)]
    pub allow_root: bool,
    /// Whether it may inject and halt faults. Only for a token without a prefix.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_chaos: bool,
    /// The first and the last port that it may publish. Only for a token with a prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publish_ports: Option<[u16; 2]>,
    /// Its lifetime. The server has a default.
    #[serde(default)]
    pub ttl_seconds: Option<u64>,
    /// Whether it never expires.
    #[serde(default)]
    pub no_expiry: bool,
    /// Whether it may run tasks as root in confined containers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_container_root: bool,
    /// Whether it may open sessions on hosts. Only for a token without a prefix.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_host: bool,
}

/// A token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenInfo {
    /// The public part of the token.
    pub id: String,
    /// Its name. Its principal is `token:NAME`.
    pub name: String,
    /// Its role.
    pub role: String,
    /// The path that it is limited to.
    pub prefix: Option<String>,
    /// Whether it may run privileged tasks.
    pub allow_root: bool,
    /// Whether it may inject and halt faults.
    #[serde(default)]
    pub allow_chaos: bool,
    /// The first and the last port that it may publish, if it has a prefix.
    #[serde(default)]
    pub publish_ports: Option<[u16; 2]>,
    /// When it was created.
    pub created: i64,
    /// When it expires, if ever.
    pub expires: Option<i64>,
    /// Whether it has expired, by the master's clock.
    pub expired: bool,
    /// Whether it may run tasks as root in confined containers.
    #[serde(default)]
    pub allow_container_root: bool,
    /// Whether it may open sessions on hosts.
    #[serde(default)]
    pub allow_host: bool,
    /// The rule of single sign-on that issued it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sso_rule: Option<String>,
}

impl TokenInfo {
    /// Whether it can create tokens now.
    pub fn can_create_tokens(&self) -> bool {
        self.is_cluster_admin() && self.sso_rule.is_none()
    }

    /// Whether it can manage the cluster now.
    pub fn is_cluster_admin(&self) -> bool {
        self.role == "admin" && self.prefix.is_none() && !self.expired
    }
}

/// All tokens, by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenList {
    /// The tokens. An expired one is listed until the next token is created.
    pub tokens: Vec<TokenInfo>,
    /// The number of matching tokens.
    #[serde(default)]
    pub total: usize,
}

/// A new token. This is the only document that contains its secret.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct CreatedToken {
    /// What it permits.
    #[serde(flatten)]
    pub info: TokenInfo,
    /// The text to send as a Bearer token or a Basic password.
    pub token: String,
}

impl std::fmt::Debug for CreatedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.info.fmt(f)
    }
}

/// A revoked token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevokedToken {
    /// What it permitted.
    #[serde(flatten)]
    pub info: TokenInfo,
    /// How many valid tokens can still manage the cluster.
    pub admins_left: usize,
    /// The side effects of the revocation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}
