//! The sending half of a connection, which its commands and streams share, and the reasons to close it.

use tokio::io::AsyncWriteExt;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::limits;
use crate::response::Response;

/// Why a connection is closed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Close {
    /// The client disconnected, or the node is stopping.
    Finished,
    /// The port has [`limits::CONNECTIONS`].
    Limit,
    /// The client violated the protocol.
    Protocol,
    /// The client exceeded [`limits::CLIENT_TIMEOUT`], or missed events.
    Slow,
    /// Its token was revoked or has expired.
    Revoked,
}

/// A queue of whole responses, so that a stopped stream never leaves half a record on the connection.
#[derive(Clone)]
pub(crate) struct Output(mpsc::Sender<Vec<u8>>);

impl Output {
    /// The queue, and the future that writes it to the socket until all its clones are dropped.
    pub fn new(mut socket: OwnedWriteHalf) -> (Output, impl Future<Output = Result<(), Close>>) {
        let (queue, mut queued) = mpsc::channel::<Vec<u8>>(limits::QUEUED_RESPONSES);
        let writer = async move {
            while let Some(bytes) = queued.recv().await {
                let written = timeout(limits::CLIENT_TIMEOUT, socket.write_all(&bytes)).await;
                written
                    .map_err(|_| Close::Slow)?
                    .map_err(|_| Close::Finished)?;
            }
            Ok(())
        };
        (Output(queue), writer)
    }

    pub async fn send(&self, seq: u64, response: Response) -> Result<(), Close> {
        self.0
            .send(response.encode(seq))
            .await
            .map_err(|_| Close::Finished)
    }
}
