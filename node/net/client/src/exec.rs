//! What client and agent tell each other while a command runs: a byte that says what, a length of four bytes,
//! the big end first, and so many bytes.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::limits::EXEC_FRAME_BYTES;

/// One message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// From the client: input for the command; its end, if empty.
    Input(Bytes),
    /// From the client: its terminal has another size.
    Resized(Size),
    /// From the client: a signal for the command.
    Signal(u8),
    /// From the agent: the command wrote this to its standard output, or to its terminal.
    Output(Bytes),
    /// From the agent: the command wrote this to its standard error.
    Errors(Bytes),
    /// From the agent, last: the command has ended, and all that it wrote was sent.
    Ended(Outcome),
    /// From the agent: nothing happens. A client that is gone is found by this.
    Alive,
    /// From the agent: the command has room for one more message of input. A client that has no more than
    /// [`EXEC_AHEAD`](crate::limits::EXEC_AHEAD) of them on their way is heard at once, whatever the command reads.
    Taken,
}

/// Why bytes are no frame; nothing that follows can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("received a malformed exec message")]
pub struct Malformed;

impl From<Malformed> for io::Error {
    fn from(error: Malformed) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

impl Frame {
    /// Appends it.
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

    /// Takes the next one out, once all of it is there.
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
    /// Those of this stream, of which so much was read before.
    pub fn new(stream: R, read: &[u8]) -> Frames<R> {
        let buffer = BytesMut::from(read);
        Frames { stream, buffer }
    }

    /// The next one; `None` at the end. Safe to cancel.
    ///
    /// # Errors
    /// The connection broke, or what came is no frame.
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

/// What a client asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Wanted")]
pub struct ExecRequest {
    /// The program, which is looked up in the task's PATH, and its arguments.
    pub command: Vec<String>,
    /// A terminal for it; pipes without.
    #[serde(default)]
    pub terminal: Option<Terminal>,
    /// `USER[:GROUP]` in the task's image. It needs the permission to run the task as root. Default: the task's user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

/// A terminal as the client has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Terminal {
    /// Its kind, as TERM names it; may be empty.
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

/// What became of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Outcome {
    /// It ended by itself, with this code.
    Code(u8),
    /// A signal ended it.
    Signal(u8),
    /// It never ran; why, for people.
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
