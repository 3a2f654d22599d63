//! Percent-encodes `"`, `<` and `>` in the queries of HTTP/1.1 requests. Scripts send them raw, and `hyper` refuses them.
//!
//! This is not a second parser: `hyper` alone decides where a request ends. After a chunked body, an upgrade or a
//! length that the scanner cannot read, the rest of the connection passes unchanged.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// How much of a line the scanner keeps. A `Content-Length` header fits.
const LINE_BYTES: usize = 48;

/// A client's stream with encoded queries.
#[derive(Debug)]
pub(crate) struct Encoded<S> {
    stream: S,
    scanner: Scanner,
    unread: Bytes,
}

#[derive(Debug, Default)]
struct Scanner {
    state: State,
    line: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Path,
    Query,
    /// With the length of the body.
    Headers(usize),
    /// With the bytes that are left.
    Body(usize),
}

const UNCHANGED: State = State::Body(usize::MAX);

impl Scanner {
    /// Returns a replacement for the next bytes of the stream, if they need one.
    fn encode(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (mut at, mut copied, mut encoded) = (0, 0, Vec::new());
        while let rest @ [_, ..] = &bytes[at..] {
            if let State::Body(left) = self.state {
                self.state = left
                    .checked_sub(rest.len())
                    .map_or(State::Path, State::Body);
                at += left.min(rest.len());
                continue;
            }
            let end = rest.iter().position(|it| *it == b'\n');
            let part = end.map_or(rest, |end| &rest[..=end]);
            if matches!(self.state, State::Path | State::Query) {
                for (offset, byte) in (at..).zip(part) {
                    if *byte == b'?' {
                        self.state = State::Query;
                    } else if self.state == State::Query && matches!(byte, b'"' | b'<' | b'>') {
                        encoded.extend_from_slice(&bytes[copied..offset]);
                        encoded.extend(format!("%{byte:02X}").bytes());
                        copied = offset + 1;
                    }
                }
            }
            let kept = part.len().min(LINE_BYTES - self.line.len());
            self.line.extend_from_slice(&part[..kept]);
            at += part.len();
            if end.is_some() {
                self.state = self.after_line();
                self.line.clear();
            }
        }
        (copied > 0).then(|| [&encoded, &bytes[copied..]].concat())
    }

    fn after_line(&self) -> State {
        let is_blank = matches!(&self.line[..], b"\n" | b"\r\n");
        let State::Headers(length) = self.state else {
            return if is_blank {
                State::Path
            } else {
                State::Headers(0)
            };
        };
        let value = |name: &[u8]| {
            let (start, value) = self.line.split_at_checked(name.len())?;
            start.eq_ignore_ascii_case(name).then_some(value)
        };
        if is_blank {
            State::Body(length)
        } else if let Some(value) = value(b"content-length:") {
            let text = str::from_utf8(value).ok().filter(|it| it.ends_with('\n'));
            text.and_then(|it| it.trim().parse().ok())
                .map_or(UNCHANGED, State::Headers)
        } else if value(b"transfer-encoding:")
            .or(value(b"upgrade:"))
            .is_some()
        {
            UNCHANGED
        } else {
            self.state
        }
    }
}

impl<S> Encoded<S> {
    pub fn new(stream: S) -> Encoded<S> {
        Encoded {
            stream,
            scanner: Scanner::default(),
            unread: Bytes::new(),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Encoded<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            let start = buffer.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            let Some(encoded) = self.scanner.encode(&buffer.filled()[start..]) else {
                return Poll::Ready(Ok(()));
            };
            buffer.set_filled(start);
            self.unread = encoded.into();
        }
        let length = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Encoded<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_queries_change_however_the_stream_is_split() {
        let padded = format!("Content-Length: {:040}", 9);
        for last in ["Upgrade: x", "Transfer-Encoding: chunked", &padded] {
            let expected = format!(
                "PUT /\"?%22 HTTP/1.1\r\nA: ?\"\r\ncontent-LENGTH: 4\r\n\r\n\n\n?\"\r\n\
                GET /?%22a%22 HTTP/1.1\n\nPUT /?%22 HTTP/1.1\r\n{last}\r\n\r\nGET /?\"\n"
            );
            let sent = expected.replace("%22", "\"");
            for size in 1..=sent.len() {
                let mut scanner = Scanner::default();
                let parts = sent.as_bytes().chunks(size);
                let bytes = parts.flat_map(|it| scanner.encode(it).unwrap_or_else(|| it.to_vec()));
                assert_eq!(String::from_utf8(bytes.collect()).unwrap(), expected);
            }
        }
    }
}
