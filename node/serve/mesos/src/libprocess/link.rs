//! The connection on which a node posts messages to a driver.

use std::io;
use std::net::SocketAddr;

use rustix::net::sockopt;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use crate::libprocess::limits;
use crate::libprocess::pid::Peer;
use crate::libprocess::wire::Writer;

static REFUSALS: Semaphore = Semaphore::const_new(limits::REFUSALS);

/// A message for a driver: its name without `mesos.internal.` and `Message`, and its body.
pub(crate) type Outgoing = (&'static str, Writer);

/// Delivers messages in order. It never reconnects. When it is dropped, queued messages are still written.
#[derive(Debug)]
pub(crate) struct Link {
    queue: mpsc::Sender<Vec<u8>>,
    peer: Peer,
    sender: String,
}

impl Link {
    /// Starts to connect to a peer that passed [`Peer::may_be_dialled`]. `sender` is this node's pid.
    pub(crate) fn open(peer: &Peer, sender: &str) -> Link {
        Link::holding(peer, sender, ())
    }

    /// Sends one message on a connection of its own, unless too many of those are open.
    pub(crate) async fn refuse(peer: &Peer, sender: &str, message: Outgoing) {
        if let Ok(permit) = REFUSALS.try_acquire() {
            Link::holding(peer, sender, permit).send(message).await;
        }
    }

    fn holding(peer: &Peer, sender: &str, guard: impl Send + 'static) -> Link {
        let (queue, queued) = mpsc::channel(limits::QUEUED_MESSAGES);
        let address = peer.pid.address;
        tokio::spawn(async move {
            if let Err(error) = deliver(address, queued).await {
                tracing::debug!(%address, %error, "the connection to a v0 driver failed");
            }
            drop(guard);
        });
        Link {
            queue,
            peer: peer.clone(),
            sender: sender.to_owned(),
        }
    }

    pub(crate) fn peer(&self) -> &Peer {
        &self.peer
    }

    pub(crate) fn sender(&self) -> &str {
        &self.sender
    }

    /// Queues a message. It is lost if the connection has ended, which [`Link::closed`] reports.
    pub(crate) async fn send(&self, (name, body): Outgoing) {
        let (pid, sender, body) = (&self.peer.pid, &self.sender, body.as_ref());
        let head = format!(
            "POST /{}/mesos.internal.{name}Message HTTP/1.1\r\nUser-Agent: libprocess/{sender}\r\n\
             Libprocess-From: {sender}\r\nConnection: Keep-Alive\r\nHost: {}\r\nContent-Length: {}\r\n\r\n",
            pid.name,
            pid.address,
            body.len()
        );
        let _closed = self.queue.send([head.as_bytes(), body].concat()).await;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    /// Waits until the connection has ended or failed.
    pub(crate) async fn closed(&self) {
        self.queue.closed().await;
    }

    /// Whether the driver's port still accepts connections.
    pub(crate) async fn is_listening(&self) -> bool {
        connect(self.peer.pid.address).await.is_ok()
    }
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = timeout(limits::CONNECT, TcpStream::connect(address)).await??;
    stream.set_nodelay(true)?;
    let unread = u32::try_from(limits::WRITE.as_millis()).unwrap_or(u32::MAX);
    sockopt::set_tcp_user_timeout(&stream, unread)?;
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, limits::KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(&stream, limits::WRITE)?;
    Ok(stream)
}

async fn deliver(address: SocketAddr, mut queued: mpsc::Receiver<Vec<u8>>) -> io::Result<()> {
    let mut stream = connect(address).await?;
    let (mut reader, mut writer) = stream.split();
    let write = async {
        while let Some(request) = queued.recv().await {
            timeout(limits::WRITE, writer.write_all(&request)).await??;
        }
        // Closing with unread responses resets the connection, which can discard the last message.
        tokio::time::sleep(limits::LINGER).await;
        Ok(())
    };
    let mut responses = tokio::io::sink();
    tokio::select! {
        written = write => written,
        read = tokio::io::copy(&mut reader, &mut responses) => read.map(drop),
    }
}
