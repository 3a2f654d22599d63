//! Gossip's outgoing and incoming TCP streams. A frame is a four-byte length followed by the body.
//!
//! This module limits the streams' number, size and duration. The state machine interprets the
//! frames.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use shoal_membership::StreamId;
use shoal_membership::limits::{FRAME_BYTES, STREAM_FRAMES};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use tracing::debug;

use crate::limits;

/// An event on a stream.
#[derive(Debug)]
pub(super) enum StreamEvent {
    Frame {
        stream: StreamId,
        from: SocketAddr,
        bytes: Bytes,
    },
    Closed {
        stream: StreamId,
        /// The protocol violation that closed the stream, if any.
        fault: Option<Fault>,
    },
}

/// A protocol violation on a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// A frame's length is zero or exceeds the limit.
    Length,
    /// A frame is truncated.
    Cut,
    /// A frame or the whole stream timed out.
    Late,
    /// The peer sent too many frames.
    Many,
}

impl Fault {
    /// All variants, in declaration order.
    pub const ALL: [Fault; 4] = [Fault::Length, Fault::Cut, Fault::Late, Fault::Many];

    /// The metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            Fault::Length => "frame_length",
            Fault::Cut => "frame_cut",
            Fault::Late => "frame_late",
            Fault::Many => "frames_many",
        }
    }
}

/// Why a stream broke.
#[derive(Debug, Error)]
pub(super) enum Broken {
    #[error("received invalid data: {}", .0.as_str())]
    Fault(Fault),
    #[error(transparent)]
    System(#[from] io::Error),
}

impl From<Elapsed> for Broken {
    fn from(_: Elapsed) -> Broken {
        Broken::Fault(Fault::Late)
    }
}

/// All streams of this node.
#[derive(Debug)]
pub(super) struct Streams {
    listener: TcpListener,
    sender: mpsc::Sender<StreamEvent>,
    events: mpsc::Receiver<StreamEvent>,
    /// The send queue of each stream. Removing it closes the stream after the queued frames.
    queues: BTreeMap<StreamId, mpsc::Sender<Bytes>>,
    /// The number of open incoming streams.
    taken: usize,
    accepted: u64,
}

impl Streams {
    pub fn new(listener: TcpListener) -> Streams {
        let (sender, events) = mpsc::channel(limits::FRAMES);
        Streams {
            listener,
            sender,
            events,
            queues: BTreeMap::new(),
            taken: 0,
            accepted: 0,
        }
    }

    /// Waits for the next event. Accepts incoming streams up to [`limits::STREAMS_TAKEN`]; further
    /// ones wait in the kernel's backlog.
    pub async fn next(&mut self) -> StreamEvent {
        loop {
            tokio::select! {
                biased;
                Some(event) = self.events.recv() => {
                    if let StreamEvent::Closed { stream, .. } = &event {
                        self.forget(*stream);
                    }
                    return event;
                }
                taken = self.listener.accept(), if self.taken < limits::STREAMS_TAKEN => {
                    match taken {
                        Ok((socket, from)) => self.take(socket, from),
                        Err(error) => {
                            // Probably out of file descriptors, so pause before retrying.
                            debug!(%error, "cannot accept a gossip stream");
                            tokio::time::sleep(limits::ACCEPT_RETRY).await;
                        }
                    }
                }
            }
        }
    }

    fn forget(&mut self, stream: StreamId) {
        self.queues.remove(&stream);
        if let StreamId::Accepted(_) = stream {
            self.taken -= 1;
        }
    }

    fn take(&mut self, socket: TcpStream, from: SocketAddr) {
        self.accepted += 1;
        self.taken += 1;
        let stream = StreamId::Accepted(self.accepted);
        let from = SocketAddr::new(from.ip().to_canonical(), from.port());
        let (queue, queued) = mpsc::channel(STREAM_FRAMES);
        self.queues.insert(stream, queue);
        let sender = self.sender.clone();
        tokio::spawn(async move {
            let result = timeout(
                limits::STREAM,
                exchange(socket, stream, from, queued, &sender),
            )
            .await;
            end(stream, result, &sender).await;
        });
    }

    /// Opens a stream.
    pub fn open(&mut self, stream: StreamId, to: SocketAddr) {
        let (queue, queued) = mpsc::channel(STREAM_FRAMES);
        self.queues.insert(stream, queue);
        let sender = self.sender.clone();
        let own = self.listener.local_addr().ok().map(|address| address.ip());
        tokio::spawn(async move {
            let whole = async {
                let opened = timeout(limits::STREAM_OPEN, shoal_host::dial::connect(own, to)).await;
                let socket = opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
                exchange(socket, stream, to, queued, &sender).await
            };
            let result = timeout(limits::STREAM, whole).await;
            end(stream, result, &sender).await;
        });
    }

    /// Queues a frame. If the queue is full, the stream is closed.
    pub fn send(&mut self, stream: StreamId, bytes: Bytes) {
        if let Some(queue) = self.queues.get(&stream)
            && queue.try_send(bytes).is_err()
        {
            self.queues.remove(&stream);
        }
    }

    /// Closes a stream after its queued frames are sent.
    pub fn close(&mut self, stream: StreamId) {
        self.queues.remove(&stream);
    }
}

async fn end(
    stream: StreamId,
    result: Result<Result<(), Broken>, Elapsed>,
    sender: &mpsc::Sender<StreamEvent>,
) {
    let broken = result.map_err(Broken::from).flatten().err();
    if let Some(error) = &broken {
        debug!(?stream, %error, "a gossip stream failed");
    }
    let fault = match broken {
        Some(Broken::Fault(fault)) => Some(fault),
        Some(Broken::System(_)) | None => None,
    };
    // The receiver is dropped when gossip stops.
    let _over = sender.send(StreamEvent::Closed { stream, fault }).await;
}

/// Transfers frames in both directions until either side finishes.
async fn exchange(
    socket: TcpStream,
    stream: StreamId,
    from: SocketAddr,
    queued: mpsc::Receiver<Bytes>,
    sender: &mpsc::Sender<StreamEvent>,
) -> Result<(), Broken> {
    socket.set_nodelay(true)?;
    let (reading, writing) = socket.into_split();
    tokio::select! {
        read = read(reading, stream, from, sender) => read,
        written = write(writing, queued) => Ok(written?),
    }
}

async fn write(mut socket: OwnedWriteHalf, mut queued: mpsc::Receiver<Bytes>) -> io::Result<()> {
    while let Some(bytes) = queued.recv().await {
        let length = u32::try_from(bytes.len()).expect("frames are bounded");
        let mut whole = Vec::with_capacity(4 + bytes.len());
        whole.extend_from_slice(&length.to_be_bytes());
        whole.extend_from_slice(&bytes);
        socket.write_all(&whole).await?;
    }
    socket.shutdown().await
}

async fn read(
    mut socket: OwnedReadHalf,
    stream: StreamId,
    from: SocketAddr,
    sender: &mpsc::Sender<StreamEvent>,
) -> Result<(), Broken> {
    // A correct peer stays below this limit.
    for _ in 0..2 * STREAM_FRAMES {
        let Some(bytes) = timeout(limits::STREAM_FRAME, frame(&mut socket)).await?? else {
            return Ok(());
        };
        let event = StreamEvent::Frame {
            stream,
            from,
            bytes,
        };
        if sender.send(event).await.is_err() {
            return Ok(());
        }
    }
    Err(Broken::Fault(Fault::Many))
}

/// Reads the next frame. `None` at the end of the stream.
pub(super) async fn frame(socket: &mut (impl AsyncRead + Unpin)) -> Result<Option<Bytes>, Broken> {
    let mut length = [0; 4];
    match socket.read_exact(&mut length).await {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error.into()),
    }
    let length = u32::from_be_bytes(length) as usize;
    if length == 0 || length > FRAME_BYTES {
        return Err(Broken::Fault(Fault::Length));
    }
    let mut bytes = vec![0; length];
    match socket.read_exact(&mut bytes).await {
        Ok(_) => Ok(Some(bytes.into())),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            Err(Broken::Fault(Fault::Cut))
        }
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_invalid_frame_closes_its_stream_with_a_fault() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("it binds");
        let address = listener.local_addr().expect("it is bound");
        let mut streams = Streams::new(listener);
        for (bytes, expected) in [
            (&[0, 0, 0, 0][..], Some(Fault::Length)),
            (b"GET / HTTP/1.1\r\n\r\n", Some(Fault::Length)),
            (&[0, 0, 0, 9, 1], Some(Fault::Cut)),
            (&[], None),
        ] {
            let sending = std::thread::spawn(move || {
                use std::io::Write;
                let mut socket = std::net::TcpStream::connect(address).expect("it listens");
                socket.write_all(bytes).expect("it is sent");
            });
            let fault = match streams.next().await {
                StreamEvent::Closed { fault, .. } => fault,
                StreamEvent::Frame { .. } => panic!("{bytes:?} has no frame"),
            };
            assert_eq!(fault, expected, "{bytes:?}");
            sending.join().expect("it is sent");
        }
    }
}
