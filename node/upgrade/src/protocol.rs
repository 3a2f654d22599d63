//! The messages of a `Purpose::Upgrade` connection, and a node's way to open one.

use std::io;

use bytes::Bytes;
use shoal_api::HostPort;
use shoal_auth::purpose::Purpose;
use shoal_controllers::upgrades::record::Report;
use shoal_peer::{Connection, Identity};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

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
}

/// Dials the masters in turn, with a growing pause.
#[derive(Clone, Debug)]
pub struct Dialer {
    pub(crate) me: Identity,
    masters: watch::Receiver<Vec<HostPort>>,
    attempts: usize,
    failures: u32,
}

impl Dialer {
    /// A dialer whose first attempt is immediate.
    pub fn new(me: Identity, masters: watch::Receiver<Vec<HostPort>>) -> Dialer {
        Dialer {
            me,
            masters,
            attempts: 0,
            failures: 0,
        }
    }

    /// Opens a connection with its first call. It counts as a failure until [`Dialer::succeeded`].
    pub(crate) async fn call(&mut self, call: &Call) -> io::Result<Connection> {
        sleep(UPGRADE_RETRY_MAX.min(UPGRADE_RETRY_MIN * self.failures.saturating_pow(2))).await;
        self.failures = self.failures.saturating_add(1);
        let masters = self
            .masters
            .wait_for(|it| !it.is_empty())
            .await
            .map_err(io::Error::other)?
            .clone();
        let master = &masters[self.attempts % masters.len()];
        self.attempts += 1;
        let mut connection = shoal_peer::dial(&self.me, master, Purpose::Upgrade)
            .await
            .map_err(io::Error::other)?;
        connection.send(call).await?;
        Ok(connection)
    }

    pub(crate) fn succeeded(&mut self) {
        self.failures = 1;
    }
}

/// Receives a message that is due now.
pub(crate) async fn expect<M: prost::Message + Default>(
    connection: &mut Connection,
) -> io::Result<M> {
    timeout(UPGRADE_STALL, connection.receive())
        .await?
        .map_err(io::Error::other)
}
