//! The errors of the store. Their numbers are ZooKeeper's, and are stored in the ledger's outcomes.

use prost::Enumeration;

/// Why an operation failed. A failed operation changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration, thiserror::Error)]
#[repr(i32)]
pub enum Error {
    /// An argument is invalid or too large.
    #[error("the path, the mode or a size is invalid")]
    BadArguments = -8,
    /// The node or its parent is missing.
    #[error("the node or its parent does not exist")]
    NoNode = -101,
    /// An ACL or the caller's scope forbids it.
    #[error("the node's ACL or the caller's permissions forbid it")]
    NoAuth = -102,
    /// The compare-and-set failed.
    #[error("the node has another version")]
    BadVersion = -103,
    /// The parent is ephemeral.
    #[error("an ephemeral node cannot have children")]
    NoChildrenForEphemerals = -108,
    /// The path is taken.
    #[error("the node exists")]
    NodeExists = -110,
    /// The node has children.
    #[error("the node has children")]
    NotEmpty = -111,
    /// The session is unknown, or its password is wrong.
    #[error("the session has expired")]
    SessionExpired = -112,
    /// The ACL is empty or malformed.
    #[error("the ACL is invalid")]
    InvalidAcl = -114,
    /// A newer connection has taken the session over.
    #[error("the session has moved to another connection")]
    SessionMoved = -118,
    /// The store is full, or has too many sessions.
    #[error("the store has reached `kv_quota`, or its limit of sessions")]
    QuotaExceeded = -125,
    /// This master has accepted too many writes over HTTP, or too many sessions.
    #[error("this master has reached `kv_write_rate`")]
    RateExceeded = -1_001,
    /// The client has seen a later state than this cluster has.
    #[error("the client has used another cluster")]
    ClientAhead = -1_002,
    /// A subtree is full. ZooKeeper clients see [`Error::QuotaExceeded`].
    #[error("the team has used its share of the store")]
    ShareExceeded = -1_003,
}
