//! The routes of the coordination store.

/// A route at or below `/shoal/v1/kv`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KvRoute {
    /// Reads or watches nodes.
    List,
    /// Sets a value.
    Put,
    /// Deletes a node.
    Delete,
    /// Creates nodes with the counters and ACLs of a ZooKeeper ensemble.
    Import,
    /// Changes ACLs.
    Acl,
    /// Lists the SASL users.
    Users,
    /// Creates a SASL user.
    CreateUser(String),
    /// Revokes a SASL user.
    RevokeUser(String),
    /// Opens a session.
    Open,
    /// Renews a session.
    Renew,
    /// Closes a session.
    Close,
}
