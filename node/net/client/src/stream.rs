//! Reads server-sent events from the API as they arrive.
//!
//! Source: the HTML standard's "Server-sent events", as far as Shoal's API uses it.

use std::io::{self, BufRead, BufReader, Read};

use crate::limits;
pub use crate::transport::Body;

/// One received event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    /// The event type.
    pub kind: String,
    /// The event's data.
    pub data: String,
}

/// An open stream.
#[derive(Debug)]
pub struct Stream<R> {
    lines: BufReader<R>,
    /// The position of the last block that was read, if the server gave one.
    pub seen: Option<String>,
}

impl<R: Read> Stream<R> {
    /// Reads events from a response's body.
    pub fn new(body: R) -> Stream<R> {
        Stream {
            lines: BufReader::new(body),
            seen: None,
        }
    }

    /// The next event; `None` at the end of the stream.
    ///
    /// # Errors
    /// The connection broke, or the data is not an event stream.
    pub fn next_event(&mut self) -> io::Result<Option<Sent>> {
        let mut sent = Sent::default();
        loop {
            let Some(line) = self.line()? else {
                return Ok(None);
            };
            if line.is_empty() {
                if !sent.data.is_empty() {
                    return Ok(Some(sent));
                }
                sent = Sent::default();
                continue;
            }
            let (field, value) = line.split_once(':').unwrap_or((&line, ""));
            let value = value.strip_prefix(' ').unwrap_or(value);
            match field {
                "id" => self.seen = Some(value.to_owned()),
                "event" => value.clone_into(&mut sent.kind),
                "data" => {
                    if !sent.data.is_empty() {
                        sent.data.push('\n');
                    }
                    sent.data.push_str(value);
                }
                // Comments and unused fields.
                _ => {}
            }
        }
    }

    fn line(&mut self) -> io::Result<Option<String>> {
        let mut line = Vec::new();
        let mut bounded = (&mut self.lines).take(limits::CLIENT_EVENT_BYTES);
        bounded.read_until(b'\n', &mut line)?;
        match line.pop() {
            None => Ok(None),
            Some(b'\n') => String::from_utf8(line)
                .map(Some)
                .map_err(|_| malformed("an event is not text")),
            Some(_) => Err(malformed("an event is truncated or too long")),
        }
    }
}

fn malformed(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_read_across_chunks() {
        let body = b": hi\n\nid: 7.0\nevent: a\ndat".chain(&b"a: {1}\n\nid: 9\n\n"[..]);
        let mut stream = Stream::new(body);
        let sent = stream.next_event().unwrap().unwrap();
        assert_eq!((sent.kind.as_str(), sent.data.as_str()), ("a", "{1}"));
        assert_eq!(stream.seen.as_deref(), Some("7.0"));
        assert_eq!(stream.next_event().unwrap(), None);
        assert_eq!(stream.seen.as_deref(), Some("9"));
    }

    #[test]
    fn a_broken_stream_is_an_error() {
        for body in [&b"data: cut"[..], b"data: \xff\n\n"] {
            assert!(Stream::new(body).next_event().is_err(), "{body:?}");
        }
    }
}
