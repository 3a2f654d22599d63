//! The routes of `/shoal/v1` for certificates, tokens, secrets, the audit log and scheduled backups.

/// A security route, by the group of handlers that serves it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecurityRoute {
    /// Certificates and keys.
    Cluster(ClusterRoute),
    /// Join tokens.
    JoinTokens(JoinTokenRoute),
    /// API tokens.
    Tokens(TokenRoute),
    /// Secrets.
    Secrets(SecretRoute),
    /// The audit log.
    Audit,
    /// The scheduled backups of this master.
    Backups,
}

/// The routes below `cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterRoute {
    /// The CAs, the keys and the mode.
    Status,
    /// The nodes that have joined.
    Nodes,
    /// Revokes a node.
    Evict(String),
    /// Replaces the CA.
    RotateCa,
    /// Replaces the gossip key.
    RotateGossipKey,
    /// Ends a migration to TLS.
    Enforce,
}

/// The routes below `cluster/join-tokens`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinTokenRoute {
    /// Lists the tokens.
    List,
    /// Creates a token.
    Create,
    /// Revokes a token.
    Revoke(String),
}

/// The routes below `tokens`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenRoute {
    /// Lists the tokens.
    List,
    /// Describes the caller.
    Own,
    /// Creates a token.
    Create,
    /// Revokes a token.
    Revoke(String),
}

/// The routes below `secrets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretRoute {
    /// Lists the secrets, without their values.
    List,
    /// Returns a value.
    Get(String),
    /// Stores a new version.
    Set(String),
    /// Deletes all versions.
    Delete(String),
}

/// Builds a route from the name in its path, which is empty if the path has none.
type MakeRoute = fn(String) -> SecurityRoute;

/// The paths below `/shoal/v1/`. A name in braces matches one segment.
pub(super) const ROUTES: &[(&str, MakeRoute)] = {
    use SecurityRoute::{Audit, Backups, Cluster, JoinTokens, Secrets, Tokens};
    &[
        ("cluster", |_| Cluster(ClusterRoute::Status)),
        ("cluster/nodes", |_| Cluster(ClusterRoute::Nodes)),
        ("cluster/nodes/{node}/evict", |node| {
            Cluster(ClusterRoute::Evict(node))
        }),
        ("cluster/rotate-ca", |_| Cluster(ClusterRoute::RotateCa)),
        ("cluster/rotate-gossip-key", |_| {
            Cluster(ClusterRoute::RotateGossipKey)
        }),
        ("cluster/enforce", |_| Cluster(ClusterRoute::Enforce)),
        ("cluster/join-tokens", |_| JoinTokens(JoinTokenRoute::List)),
        ("cluster/join-tokens/create", |_| {
            JoinTokens(JoinTokenRoute::Create)
        }),
        ("cluster/join-tokens/{token}/revoke", |id| {
            JoinTokens(JoinTokenRoute::Revoke(id))
        }),
        ("tokens", |_| Tokens(TokenRoute::List)),
        ("tokens/self", |_| Tokens(TokenRoute::Own)),
        ("tokens/create", |_| Tokens(TokenRoute::Create)),
        ("tokens/{token}/revoke", |id| Tokens(TokenRoute::Revoke(id))),
        ("secrets", |_| Secrets(SecretRoute::List)),
        ("secrets/{secret}", |name| Secrets(SecretRoute::Get(name))),
        ("secrets/{secret}/set", |name| {
            Secrets(SecretRoute::Set(name))
        }),
        ("secrets/{secret}/delete", |name| {
            Secrets(SecretRoute::Delete(name))
        }),
        ("audit", |_| Audit),
        ("backups", |_| Backups),
    ]
};

impl SecurityRoute {
    /// Its label in the metrics.
    pub(super) fn label(&self) -> &'static str {
        match self {
            SecurityRoute::Cluster(_) | SecurityRoute::JoinTokens(_) => "cluster",
            SecurityRoute::Tokens(_) => "tokens",
            SecurityRoute::Secrets(_) => "secrets",
            SecurityRoute::Audit => "audit",
            SecurityRoute::Backups => "backup",
        }
    }

    /// Whether it changes state.
    pub(super) fn changes(&self) -> bool {
        !matches!(
            self,
            SecurityRoute::Cluster(ClusterRoute::Status | ClusterRoute::Nodes)
                | SecurityRoute::JoinTokens(JoinTokenRoute::List)
                | SecurityRoute::Tokens(TokenRoute::List | TokenRoute::Own)
                | SecurityRoute::Secrets(SecretRoute::List | SecretRoute::Get(_))
                | SecurityRoute::Audit
                | SecurityRoute::Backups
        )
    }
}
