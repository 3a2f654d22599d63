//! What every node needs to verify peers and callers without the masters.

use std::fmt;

use prost::Message;
use shoal_api::{Incarnation, NodeId};
use shoal_ledger::records::Records;

use crate::authority::Authority;
use crate::cluster_key::ClusterKey;
use crate::error::PkiError;
use crate::records::{ApiTokenRecord, GossipKeys, NodeRecord};

/// A master's extract of the records. It contains the gossip keys, so it travels only over TLS.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Bundle {
    /// The incarnation of the ledger that it came from.
    #[prost(uint64, tag = "1")]
    pub incarnation: u64,
    /// The revision of the records.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The CAs, without their private keys.
    #[prost(message, required, tag = "3")]
    pub authority: Authority,
    /// The gossip keys, 32 bytes each or empty; see [`GossipKeys::sealed`].
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub gossip_keys: Vec<Vec<u8>>,
    /// The ids of evicted nodes.
    #[prost(string, repeated, tag = "5")]
    pub evicted: Vec<String>,
    /// The API tokens, with the hashes of their secrets.
    #[prost(message, repeated, tag = "6")]
    pub api_tokens: Vec<ApiTokenRecord>,
    /// The peer addresses of the masters, as `HOST:PORT`.
    #[prost(string, repeated, tag = "7")]
    pub masters: Vec<String>,
}

impl fmt::Debug for Bundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bundle{:?}", self.version())
    }
}

impl Bundle {
    /// Extracts the bundle from the records.
    ///
    /// # Errors
    /// The ledger has no CA, or the cluster key is wrong.
    pub fn of(
        records: &Records,
        incarnation: Incarnation,
        key: &ClusterKey,
        masters: Vec<String>,
    ) -> Result<Bundle, PkiError> {
        let gossip: GossipKeys = records.get(GossipKeys::NAME).unwrap_or_default();
        let nodes = records.list::<NodeRecord>();
        let evicted = nodes.filter(|(_, node)| node.evicted.is_some());
        Ok(Bundle {
            incarnation: incarnation.0,
            revision: records.revision(),
            authority: Authority::of(records)?.public(),
            gossip_keys: gossip.open(key)?,
            evicted: evicted.map(|(id, _)| id.to_owned()).collect(),
            api_tokens: records.list().map(|(_, token)| token).collect(),
            masters,
        })
    }

    /// Orders bundles: a greater version is newer.
    pub fn version(&self) -> (u64, u64) {
        (self.incarnation, self.revision)
    }

    /// Whether a node was evicted.
    pub fn is_evicted(&self, node: NodeId) -> bool {
        self.evicted.contains(&node.to_string())
    }
}
