//! The messages of a `Purpose::Upgrade` connection, and a node's way to open one.

use std::io;

use bytes::Bytes;
use shoal_api::HostPort;
use shoal_auth::purpose::Purpose;
use shoal_controllers::upgrades::record::Report;
pub use shoal_peer::masters::Dialer;
use shoal_peer::masters::{Masters, backoff};
use shoal_peer::{Connection, Identity};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::limits::{UPGRADE_RETRY_MAX, UPGRADE_RETRY_MIN, UPGRADE_STALL};

/// From a node. Unless it asks for a binary, the master answers with the node's order, and later sends each new one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Call {
    /// A report to store.
    #[prost(message, optional, tag = "1")]
    pub report: Option<Report>,
    /// The digest of a binary. The answer is a series of [`Chunk`].
    #[prost(string, optional, tag = "2")]
    pub fetch: Option<String>,
    /// Whether the binary may be compressed with Zstandard.
    #[prost(bool, tag = "100")]
    pub accepts_zstd: bool,
}

/// A part of a binary. The last one is empty. An agent gets only that one, after the binary has arrived as a download.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Chunk {
    /// The next bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub data: Bytes,
    /// Why the transfer failed.
    #[prost(string, optional, tag = "2")]
    pub error: Option<String>,
    /// In the last chunk, the digest of the compressed file, if that was sent.
    #[prost(string, optional, tag = "100")]
    pub compressed: Option<String>,
}

/// The dialer of a node's upgrade connections.
pub fn dialer(me: Identity, addresses: watch::Receiver<Vec<HostPort>>) -> Dialer {
    let masters = Masters {
        me,
        addresses,
        purpose: Purpose::Upgrade,
    };
    Dialer::new(masters, backoff(UPGRADE_RETRY_MIN, UPGRADE_RETRY_MAX))
}

/// Receives a message that is due now.
pub(crate) async fn expect<M: prost::Message + Default>(
    connection: &mut Connection,
) -> io::Result<M> {
    timeout(UPGRADE_STALL, connection.receive())
        .await?
        .map_err(io::Error::other)
}
