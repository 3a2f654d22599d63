//! The routes of the coordination store.

use super::{Endpoint, MakeEndpoint};

/// A route at or below `/shoal/v1/kv`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KvRoute {
    /// Reads or watches nodes.
    List,
    /// Sets a value.
    Put,
    /// Deletes a node.
    Delete,
    /// Creates nodes with the counters and ACLs of a ZooKeeper ensemble.
    Import,
    /// Opens a session.
    Open,
    /// Renews a session.
    Renew,
    /// Closes a session.
    Close,
}

pub(super) const ROUTES: &[(&str, MakeEndpoint)] = &[
    ("kv", |_| Endpoint::Kv(KvRoute::List)),
    ("kv/put", |_| Endpoint::Kv(KvRoute::Put)),
    ("kv/delete", |_| Endpoint::Kv(KvRoute::Delete)),
    ("kv/import", |_| Endpoint::Kv(KvRoute::Import)),
    ("kv/sessions/open", |_| Endpoint::Kv(KvRoute::Open)),
    ("kv/sessions/renew", |_| Endpoint::Kv(KvRoute::Renew)),
    ("kv/sessions/close", |_| Endpoint::Kv(KvRoute::Close)),
];

impl KvRoute {
    /// The methods that it takes.
    pub fn methods(self) -> &'static [&'static str] {
        if self == KvRoute::List {
            &["GET"]
        } else {
            &["POST"]
        }
    }
}
