//! An open peer connection. Frames are written in batches and read one by one, with size limits.

use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use metrics::Counter;
use prost::Message;
use shoal_auth::purpose::Purpose;
use shoal_host::telemetry::metrics::{catalogue, counter};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::frame::Frame;
use crate::identity::PeerIdentity;
use crate::limits;
use crate::transport::Transport;

/// The most that framing adds to a payload: its length, a protobuf tag and a varint.
const FRAMING_BYTES: usize = 4 + 1 + 4;

/// Why a connection cannot be read any further.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// A frame is too long or invalid, so the rest of the stream cannot be parsed.
    #[error("a frame is malformed")]
    Malformed,
    /// The connection broke.
    #[error("the connection failed: {0}")]
    Broken(#[from] io::Error),
}

/// A connection whose handshake is done.
#[derive(Debug)]
pub struct Connection {
    /// The identity of the remote node.
    pub peer: PeerIdentity,
    /// What it carries.
    pub purpose: Purpose,
    /// Its incoming side.
    pub reader: FrameReader,
    /// Its outgoing side.
    pub writer: FrameWriter,
}

impl Connection {
    pub(super) fn new(
        transport: Transport,
        peer: PeerIdentity,
        purpose: Purpose,
        frame_bytes: usize,
    ) -> io::Result<Connection> {
        if matches!(purpose, Purpose::Raft | Purpose::Forward) {
            transport.read_ahead(limits::PEER_TLS_READ_BYTES)?;
        }
        Ok(Connection {
            peer,
            purpose,
            reader: FrameReader {
                stream: transport.clone(),
                buffer: BytesMut::new(),
                frame_bytes,
                counted: Counted::new("in", purpose),
            },
            writer: FrameWriter {
                stream: transport,
                closes_on_drop: true,
                counted: Counted::new("out", purpose),
            },
        })
    }

    pub(super) fn revoke_when(&self, reason: impl Future<Output = &'static str> + Send + 'static) {
        self.reader.stream.revoke_when(reason);
    }

    /// Moves the connection to the current runtime, which avoids wake-ups across threads.
    ///
    /// # Errors
    /// The socket cannot be registered.
    pub fn on_this_runtime(self) -> io::Result<Connection> {
        self.reader.stream.move_to_this_runtime()?;
        Ok(self)
    }

    /// The IP address of the other end, while it is connected.
    pub fn remote_ip(&self) -> Option<std::net::IpAddr> {
        Some(self.reader.stream.remote_address().ok()?.ip())
    }

    /// Sends one protobuf message as a frame.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn send(&mut self, message: &impl Message) -> io::Result<()> {
        let mut payloads = vec![message.encode_to_vec().into()];
        self.writer.write(&mut payloads).await
    }

    /// Receives one protobuf message. Safe to cancel.
    ///
    /// # Errors
    /// The connection closed or broke, or the frame is not such a message.
    pub async fn receive<M: Message + Default>(&mut self) -> Result<M, ReadError> {
        let payload = self.reader.next().await?;
        let payload = payload.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
        M::decode(payload).map_err(|_| ReadError::Malformed)
    }

    /// Returns the raw stream, for traffic without frames.
    ///
    /// # Errors
    /// The read buffer still holds unread bytes.
    pub fn into_stream(mut self) -> io::Result<Stream> {
        if !self.reader.buffer.is_empty() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        self.writer.closes_on_drop = false;
        Ok(self.reader.stream)
    }
}

/// A connection after its handshake that carries bytes. What is written may stay in a buffer until it is flushed.
pub type Stream = Transport;

struct Counted {
    frames: Counter,
    bytes: Counter,
}

impl Counted {
    fn new(direction: &'static str, purpose: Purpose) -> Counted {
        let labels = [direction, purpose.label()];
        Counted {
            frames: counter(&catalogue::PEER_FRAMES, &labels),
            bytes: counter(&catalogue::PEER_BYTES, &labels),
        }
    }

    fn count(&self, frames: u64, bytes: usize) {
        self.frames.increment(frames);
        self.bytes.increment(bytes as u64);
    }
}

impl std::fmt::Debug for Counted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Counted")
    }
}

/// The incoming side.
#[derive(Debug)]
pub struct FrameReader {
    stream: Transport,
    buffer: BytesMut,
    frame_bytes: usize,
    counted: Counted,
}

impl FrameReader {
    /// The next payload, or `None` after the peer has closed cleanly. Safe to cancel.
    ///
    /// # Errors
    /// [`ReadError`]; nothing more can be read then.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ReadError> {
        let limit = self.frame_bytes;
        let Some(bytes) = next_frame(&mut self.stream, &mut self.buffer, limit).await? else {
            return Ok(None);
        };
        self.counted.count(1, bytes.len());
        let frame = Frame::decode(bytes).map_err(|_| ReadError::Malformed)?;
        Ok(Some(frame.payload))
    }
}

/// Reads the next frame, which has a four-byte big-endian length prefix. Extra bytes stay in the
/// buffer, so cancelling loses nothing.
pub(super) async fn next_frame(
    stream: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    limit: usize,
) -> Result<Option<Bytes>, ReadError> {
    loop {
        let mut missing = 4;
        if let Some(head) = buffer.first_chunk::<4>() {
            let length = u32::from_be_bytes(*head) as usize;
            if length > limit {
                return Err(ReadError::Malformed);
            }
            if buffer.len() >= 4 + length {
                buffer.advance(4);
                return Ok(Some(buffer.split_to(length).freeze()));
            }
            missing = 4 + length - buffer.len();
        }
        // Grow the buffer with the received data, not by the announced length.
        buffer.reserve(missing.clamp(4 * 1024, limits::PEER_READ_BYTES));
        if stream.read_buf(buffer).await? == 0 {
            return match buffer.is_empty() {
                true => Ok(None),
                false => Err(ReadError::Broken(io::ErrorKind::UnexpectedEof.into())),
            };
        }
    }
}

/// The outgoing side. When it is dropped, the peer reads the end of the connection.
#[derive(Debug)]
pub struct FrameWriter {
    stream: Transport,
    closes_on_drop: bool,
    counted: Counted,
}

impl Drop for FrameWriter {
    fn drop(&mut self) {
        if self.closes_on_drop {
            self.stream.close_write();
        }
    }
}

impl FrameWriter {
    /// Writes all payloads in one write. Not safe to cancel.
    ///
    /// # Errors
    /// The connection broke. Any part of the data may have arrived.
    pub async fn write(&mut self, payloads: &mut Vec<Bytes>) -> io::Result<()> {
        let count = payloads.len() as u64;
        // A master has thousands of connections, so none keeps a buffer between writes.
        let lengths = payloads.iter().map(|payload| payload.len() + FRAMING_BYTES);
        let mut buffer = BytesMut::with_capacity(lengths.sum());
        for payload in payloads.drain(..) {
            put(&mut buffer, &Frame { payload });
        }
        self.counted.count(count, buffer.len());
        self.stream.write_all(&buffer).await?;
        self.stream.flush().await
    }
}

/// Sends a handshake or its answer.
pub(super) async fn send_first_frame(
    transport: &mut Transport,
    message: &impl Message,
) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    put(&mut buffer, message);
    transport.write_all(&buffer).await?;
    transport.flush().await
}

/// Appends a message after its length.
pub(super) fn put(buffer: &mut BytesMut, message: &impl Message) {
    let length = message.encoded_len();
    assert!(
        length <= limits::PEER_FRAME_BYTES,
        "a frame of {length} bytes is sent"
    );
    buffer.reserve(4 + length);
    buffer.put_u32(u32::try_from(length).expect("the bound of a frame fits"));
    message
        .encode(buffer)
        .expect("the buffer has room for its own frame");
}

/// Disables Nagle's algorithm, and sets the timeouts that detect a dead peer.
pub fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let unread = u32::try_from(limits::PEER_UNREAD.as_millis()).unwrap_or(u32::MAX);
    rustix::net::sockopt::set_tcp_user_timeout(stream, unread)?;
    rustix::net::sockopt::set_socket_keepalive(stream, true)?;
    rustix::net::sockopt::set_tcp_keepidle(stream, Duration::from_secs(10))?;
    rustix::net::sockopt::set_tcp_keepintvl(stream, Duration::from_secs(5))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn frames(bytes: &[u8], limit: usize) -> (Vec<Bytes>, Result<(), ReadError>) {
        let (mut stream, mut buffer) = (bytes, BytesMut::new());
        let mut all = Vec::new();
        loop {
            match next_frame(&mut stream, &mut buffer, limit).await {
                Ok(Some(frame)) => all.push(frame),
                Ok(None) => return (all, Ok(())),
                Err(error) => return (all, Err(error)),
            }
        }
    }

    #[tokio::test]
    async fn frames_are_told_apart() {
        let mut buffer = BytesMut::new();
        for text in ["a", "", "ccc"] {
            put(
                &mut buffer,
                &Frame {
                    payload: Bytes::from_static(text.as_bytes()),
                },
            );
        }
        let (all, end) = frames(&buffer, 100).await;
        let payloads: Vec<Bytes> = all
            .into_iter()
            .map(|frame| Frame::decode(frame).unwrap().payload)
            .collect();
        assert_eq!(payloads, ["a", "", "ccc"].map(Bytes::from));
        assert!(end.is_ok());
    }

    #[tokio::test]
    async fn garbage_ends_the_stream() {
        let (all, end) = frames(b"GET / HTTP/1.1\r\n\r\n", 4096).await;
        assert!(all.is_empty() && matches!(end, Err(ReadError::Malformed)));
        let (all, end) = frames(b"\0\0\0\x09short", 4096).await;
        assert!(all.is_empty() && matches!(end, Err(ReadError::Broken(_))));
    }
}
