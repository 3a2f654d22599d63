//! Decodes requests: a MessagePack header, and a body if the command has one. Nothing here performs IO.
//!
//! Go sends nil for an empty map, list or payload, and other clients omit the field.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use bytes::Bytes;
use rmp_serde::decode::Error as MessagePackError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use thiserror::Error;

use crate::limits;

/// One request.
#[derive(Debug, PartialEq)]
pub struct Request {
    /// The client's number for it, which each response repeats.
    pub(crate) seq: u64,
    /// The command as the client named it.
    pub(crate) name: String,
    pub(crate) command: Command,
}

/// Why a connection's input cannot be decoded. The protocol has no framing, so the connection cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// It exceeds [`limits::REQUEST_BYTES`].
    #[error("the request exceeds {} bytes", limits::REQUEST_BYTES)]
    TooLong,
    /// It has the wrong types, or exceeds [`limits::DEPTH`]. The cause is omitted because it can quote a secret.
    #[error("the request is not valid in Serf's RPC protocol")]
    Malformed,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Command {
    Handshake(Handshake),
    Auth(Secret),
    Members(MemberFilter),
    Event(Event),
    Tags(Tags),
    Join(Join),
    Leave,
    ForceLeave(Target),
    Stats,
    Coordinate(Target),
    ListKeys,
    ChangeKey(KeyChange, Secret),
    Stream(Stream),
    Monitor(Monitor),
    Query(Query),
    Respond(Respond),
    Stop(Stop),
    Unsupported,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum KeyChange {
    Install,
    Use,
    Remove,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Header {
    command: String,
    #[serde(default)]
    seq: u64,
}

/// An auth key or a gossip key.
#[derive(PartialEq, Deserialize)]
pub(crate) struct Secret {
    #[serde(rename = "Key", alias = "AuthKey")]
    pub key: String,
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(redacted)")
    }
}

/// Declares request bodies in which each field may be missing or nil.
macro_rules! bodies {
    ($($name:ident { $($(#[$attribute:meta])* $field:ident: $kind:ty),* })*) => {$(
        #[derive(Debug, Default, PartialEq, Deserialize)]
        #[serde(default, rename_all = "PascalCase")]
        pub(crate) struct $name {
            $($(#[$attribute])* #[serde(deserialize_with = "or_default")] pub $field: $kind),*
        }
    )*};
}

bodies! {
    Handshake { version: i64 }
    MemberFilter { name: String, status: String, tags: BTreeMap<String, String> }
    Event { name: String, payload: Bytes, coalesce: bool }
    Tags { tags: BTreeMap<String, String>, delete_tags: Vec<String> }
    Join { existing: Vec<String> }
    Target { node: String, prune: bool }
    Stream { #[serde(rename = "Type")] types: String }
    Monitor { log_level: String }
    Query {
        name: String,
        payload: Bytes,
        filter_nodes: Vec<String>,
        filter_tags: BTreeMap<String, String>,
        request_ack: bool,
        relay_factor: u8,
        #[serde(rename = "Timeout")] timeout_nanos: u64
    }
    Respond { #[serde(rename = "ID")] id: u64, payload: Bytes }
    Stop { stop: u64 }
}

fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::<T>::deserialize(from).map(Option::unwrap_or_default)
}

impl Request {
    /// The first request in `input` and its length, or `None` if it is incomplete.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(input: &[u8]) -> Result<Option<(Request, usize)>, DecodeError> {
        let length = input.len().min(limits::REQUEST_BYTES);
        let mut rest = &input[..length];
        match Request::read(&mut rest) {
            Ok(request) => Ok(Some((request, length - rest.len()))),
            Err(
                MessagePackError::InvalidMarkerRead(error)
                | MessagePackError::InvalidDataRead(error),
            ) if error.kind() == ErrorKind::UnexpectedEof => match length < limits::REQUEST_BYTES {
                true => Ok(None),
                false => Err(DecodeError::TooLong),
            },
            Err(_) => Err(DecodeError::Malformed),
        }
    }

    fn read(input: &mut &[u8]) -> Result<Request, MessagePackError> {
        let Header { command: name, seq } = value(input)?;
        let command = match name.as_str() {
            "handshake" => Command::Handshake(value(input)?),
            "auth" => Command::Auth(value(input)?),
            "members" => Command::Members(MemberFilter::default()),
            "members-filtered" => Command::Members(value(input)?),
            "event" => Command::Event(value(input)?),
            "tags" => Command::Tags(value(input)?),
            "join" => Command::Join(value(input)?),
            "leave" => Command::Leave,
            "force-leave" => Command::ForceLeave(value(input)?),
            "stats" => Command::Stats,
            "get-coordinate" => Command::Coordinate(value(input)?),
            "list-keys" => Command::ListKeys,
            "install-key" => Command::ChangeKey(KeyChange::Install, value(input)?),
            "use-key" => Command::ChangeKey(KeyChange::Use, value(input)?),
            "remove-key" => Command::ChangeKey(KeyChange::Remove, value(input)?),
            "stream" => Command::Stream(value(input)?),
            "monitor" => Command::Monitor(value(input)?),
            "query" => Command::Query(value(input)?),
            "respond" => Command::Respond(value(input)?),
            "stop" => Command::Stop(value(input)?),
            _ => Command::Unsupported,
        };
        Ok(Request { seq, name, command })
    }
}

fn value<T: DeserializeOwned>(input: &mut &[u8]) -> Result<T, MessagePackError> {
    // The first pass keeps nothing, so the second allocates only for elements that have arrived.
    let mut whole = *input;
    bounded::<serde::de::IgnoredAny>(input)?;
    bounded(&mut whole)
}

fn bounded<T: DeserializeOwned>(input: &mut &[u8]) -> Result<T, MessagePackError> {
    let mut decoder = rmp_serde::Deserializer::new(input);
    decoder.set_max_depth(limits::DEPTH);
    T::deserialize(&mut decoder)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(payload: &[u8]) -> Vec<u8> {
        [
            b"\x82\xa7Command\xa5event\xa3Seq\x07\x81\xa7Payload",
            payload,
        ]
        .concat()
    }

    #[test]
    fn a_payload_is_binary_a_string_or_nil_and_may_arrive_in_pieces() {
        let cases: [(&[u8], &[u8]); 4] = [
            (b"\xc4\x01\xff", b"\xff"),
            (b"\xa1\xff", b"\xff"),
            (b"\xa1x", b"x"),
            (b"\xc0", b""),
        ];
        for (encoded, payload) in cases {
            let input = event(encoded);
            let (request, length) = Request::decode(&input.repeat(2)).unwrap().unwrap();
            let expected = Event {
                payload: Bytes::from_static(payload),
                ..Event::default()
            };
            assert_eq!(
                (request.seq, request.command, length),
                (7, Command::Event(expected), input.len())
            );
            for end in 0..length {
                assert_eq!(Request::decode(&input[..end]), Ok(None));
            }
        }
    }

    #[test]
    fn size_and_depth_are_bounded() {
        let mut long = event(b"\xc6\xff\xff\xff\xff");
        long.resize(limits::REQUEST_BYTES, 0);
        assert_eq!(Request::decode(&long), Err(DecodeError::TooLong));
        let deep = event(&[0x91; limits::DEPTH + 1]);
        assert_eq!(Request::decode(&deep), Err(DecodeError::Malformed));
        assert_eq!(
            Request::decode(b"GET / HTTP/1.1"),
            Err(DecodeError::Malformed)
        );
    }
}
