//! The protocol between a client and an agent while a command runs. A frame is a type byte, a
//! four-byte big-endian length and the payload.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::limits::EXEC_FRAME_BYTES;

/// One message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// From the client: input for the command. An empty frame closes the input.
    Input(Bytes),
    /// From the client: its terminal was resized.
    Resized(Size),
    /// From the client: a signal for the command.
    Signal(u8),
    /// From the agent: the command wrote this to its standard output, or to its terminal.
    Output(Bytes),
    /// From the agent: the command wrote this to its standard error.
    Errors(Bytes),
    /// From the agent, last: the command has ended, and all that it wrote was sent.
    Ended(Outcome),
    /// From the agent: a heartbeat, which also detects a disconnected client.
    Alive,
    /// From the agent: the command can accept one more input frame. If a client keeps at most
    /// [`EXEC_AHEAD`](crate::limits::EXEC_AHEAD) of them in flight, its other frames are handled
    /// immediately, even while the command reads nothing.
    Taken,
}

/// A frame is invalid, so the rest of the stream cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("received a malformed exec message")]
pub struct Malformed;

impl From<Malformed> for io::Error {
    fn from(error: Malformed) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

impl Frame {
    /// Appends the encoded frame to a buffer.
    pub fn put(&self, buffer: &mut BytesMut) {
        let size;
        let text;
        let signal;
        let (kind, payload): (u8, &[u8]) = match self {
            Frame::Input(bytes) => (1, bytes),
            Frame::Resized(Size { columns, rows }) => {
                let ([a, b], [c, d]) = (columns.to_be_bytes(), rows.to_be_bytes());
                size = [a, b, c, d];
                (2, &size)
            }
            Frame::Signal(number) => {
                signal = [*number];
                (3, &signal)
            }
            Frame::Output(bytes) => (4, bytes),
            Frame::Errors(bytes) => (5, bytes),
            Frame::Ended(outcome) => {
                text = serde_json::to_vec(outcome).expect("an outcome is JSON");
                (6, &text)
            }
            Frame::Alive => (7, &[]),
            Frame::Taken => (8, &[]),
        };
        assert!(payload.len() <= EXEC_FRAME_BYTES, "a frame is too long");
        buffer.reserve(5 + payload.len());
        buffer.put_u8(kind);
        buffer.put_u32(u32::try_from(payload.len()).expect("the bound fits"));
        buffer.put_slice(payload);
    }

    /// Removes the next frame from a buffer. `None` until it is complete.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn take(buffer: &mut BytesMut) -> Result<Option<Frame>, Malformed> {
        let Some([kind, length @ ..]) = buffer.first_chunk::<5>() else {
            return Ok(None);
        };
        let (kind, length) = (*kind, u32::from_be_bytes(*length) as usize);
        if length > EXEC_FRAME_BYTES {
            return Err(Malformed);
        }
        if buffer.len() < 5 + length {
            return Ok(None);
        }
        buffer.advance(5);
        let payload = buffer.split_to(length).freeze();
        Frame::read(kind, payload).map(Some)
    }

    fn read(kind: u8, payload: Bytes) -> Result<Frame, Malformed> {
        Ok(match (kind, &payload[..]) {
            (1, _) => Frame::Input(payload),
            (2, [a, b, c, d]) => Frame::Resized(Size {
                columns: u16::from_be_bytes([*a, *b]),
                rows: u16::from_be_bytes([*c, *d]),
            }),
            (3, [number]) => Frame::Signal(*number),
            (4, _) => Frame::Output(payload),
            (5, _) => Frame::Errors(payload),
            (6, text) => Frame::Ended(serde_json::from_slice(text).map_err(|_| Malformed)?),
            (7, []) => Frame::Alive,
            (8, []) => Frame::Taken,
            _ => return Err(Malformed),
        })
    }
}

/// Reads frames from a stream.
#[derive(Debug)]
pub struct Frames<R> {
    stream: R,
    buffer: BytesMut,
}

impl<R: AsyncRead + Unpin> Frames<R> {
    /// Creates a reader. `read` holds the bytes that were already read from the stream.
    pub fn new(stream: R, read: &[u8]) -> Frames<R> {
        let buffer = BytesMut::from(read);
        Frames { stream, buffer }
    }

    /// The next frame, or `None` at the end of the stream. Safe to cancel.
    ///
    /// # Errors
    /// The connection broke, or a frame is malformed.
    pub async fn next(&mut self) -> io::Result<Option<Frame>> {
        loop {
            if let Some(frame) = Frame::take(&mut self.buffer)? {
                return Ok(Some(frame));
            }
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return match self.buffer.is_empty() {
                    true => Ok(None),
                    false => Err(io::ErrorKind::UnexpectedEof.into()),
                };
            }
        }
    }
}

/// Writes one frame.
///
/// # Errors
/// The connection broke.
pub async fn write(stream: &mut (impl AsyncWrite + Unpin), frame: &Frame) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    frame.put(&mut buffer);
    stream.write_all(&buffer).await?;
    stream.flush().await
}

/// A command to run in a task. The type is frozen, and [`ExecRequest`] extends it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wanted {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Its terminal.
    #[serde(default)]
    pub terminal: Option<Terminal>,
}

/// A command to run in a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Wanted")]
pub struct ExecRequest {
    /// The program, which is looked up in the task's PATH, and its arguments.
    pub command: Vec<String>,
    /// The terminal to allocate. Without one, the command uses pipes.
    #[serde(default)]
    pub terminal: Option<Terminal>,
    /// `USER[:GROUP]` in the task's image. It needs the permission to run the task as root. Default: the task's user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

/// The client's terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Terminal {
    /// The terminal type, as in `TERM`. It may be empty.
    #[serde(default)]
    pub kind: String,
    /// Its size.
    #[serde(flatten)]
    pub size: Size,
}

/// The size of a terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TerminalSize")]
pub struct Size {
    /// Characters in a line.
    pub columns: u16,
    /// Lines.
    pub rows: u16,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Outcome {
    /// It exited with this code.
    Code(u8),
    /// It was killed by this signal.
    Signal(u8),
    /// It could not be started, for this reason.
    Failed(String),
}

/// The name of the protocol in the header `Upgrade`.
pub const PROTOCOL: &str = "shoal-exec";

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_is_written_is_read_again() {
        let size = Size {
            columns: 300,
            rows: 2,
        };
        let all = [
            Frame::Input(Bytes::from_static(b"ls\n")),
            Frame::Input(Bytes::new()),
            Frame::Resized(size),
            Frame::Signal(2),
            Frame::Output(Bytes::from(vec![7; EXEC_FRAME_BYTES])),
            Frame::Errors(Bytes::from_static(b"no")),
            Frame::Alive,
            Frame::Taken,
            Frame::Ended(Outcome::Code(3)),
            Frame::Ended(Outcome::Failed("why".to_owned())),
        ];
        let mut bytes = Vec::new();
        for frame in &all {
            write(&mut bytes, frame).await.unwrap();
        }
        let (before, after) = bytes.split_at(3);
        let mut frames = Frames::new(after, before);
        for frame in all {
            assert_eq!(frames.next().await.unwrap(), Some(frame));
        }
        assert_eq!(frames.next().await.unwrap(), None);
    }

    #[test]
    fn garbage_is_refused() {
        for bad in [
            &b"\x01\xff\xff\xff\xff"[..],
            b"\x02\0\0\0\x01x",
            b"\x06\0\0\0\x01x",
            b"\x07\0\0\0\x01x",
            b"GET / HTTP/1.1",
            b"\x09\0\0\0\0",
        ] {
            assert_eq!(Frame::take(&mut BytesMut::from(bad)), Err(Malformed));
        }
        assert_eq!(
            Frame::take(&mut BytesMut::from(&b"\x01\0\0\0\x05ab"[..])),
            Ok(None)
        );
    }
}
