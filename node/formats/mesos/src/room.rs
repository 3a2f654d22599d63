//! Estimates the memory of a message before it is decoded.
//!
//! An empty message takes two bytes on the wire and up to thousands in memory, because it has room
//! for all its fields. A body of 1 MiB could therefore take gigabytes. The estimate allocates
//! nothing. The length of a body is limited elsewhere.

use std::fmt;

use prost::encoding::{WireType, decode_key, decode_varint};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::json::Message;
use crate::limits::{
    EMPTY_MESSAGES, JSON_EXPANSION, MESSAGE_DEPTH, MESSAGE_MEMORY, MESSAGE_MEMORY_FLOOR,
    PROTOBUF_EXPANSION, UNWEIGHED_BYTES,
};

/// The memory cost of one occurrence of a field.
#[derive(Clone, Copy, Debug)]
pub struct Part {
    /// Its own size, without the data that it points to.
    bytes: usize,
    /// The fields in it.
    inside: Option<fn(u32) -> Option<Part>>,
    /// The number of a field by its name in JSON. `None` for a string or a map entry.
    number: Option<fn(&str) -> u32>,
}

/// The limit that a call would exceed once decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Excess {
    /// The limit for a body of this length, in bytes.
    #[error(
        "would take more than {0} bytes of memory once decoded, the limit for a body of its length"
    )]
    Memory(usize),
    /// [`EMPTY_MESSAGES`].
    #[error("has more than the limit of {EMPTY_MESSAGES} empty messages")]
    EmptyMessages,
}

/// The maximum size of one message in memory. On the wire it can be two bytes.
const PART_BYTES: usize = 16 * 1024;
const _: () = assert!(UNWEIGHED_BYTES / 2 * PART_BYTES <= MESSAGE_MEMORY);

impl Part {
    /// A message.
    pub const fn message<M: Message>() -> Part {
        const {
            assert!(size_of::<M>() <= PART_BYTES);
        }
        Part {
            bytes: size_of::<M>(),
            inside: Some(M::part),
            number: Some(M::field),
        }
    }

    /// A string, or bytes.
    pub const fn text() -> Part {
        Part {
            bytes: size_of::<String>(),
            inside: None,
            number: None,
        }
    }

    /// An entry of a map from strings to messages.
    pub const fn entry<M: Message>() -> Part {
        Part {
            bytes: size_of::<String>(),
            inside: Some(|field| (field == 2).then(Part::message::<M>)),
            number: None,
        }
    }

    /// An entry of a map from strings to strings.
    pub const fn text_entry() -> Part {
        Part {
            bytes: 2 * size_of::<String>(),
            inside: None,
            number: None,
        }
    }
}

/// Checks what a protobuf body would take. Malformed input is left to the decoder.
pub fn weigh_protobuf<M: Message>(body: &[u8]) -> Result<(), Excess> {
    let mut scale = Scale::new(body, PROTOBUF_EXPANSION);
    if body.len() > UNWEIGHED_BYTES {
        scale.protobuf(body, M::part, MESSAGE_DEPTH);
    }
    scale.verdict()
}

/// Checks what a JSON body would take. Malformed input is left to the decoder.
pub fn weigh_json<M: Message>(body: &[u8]) -> Result<(), Excess> {
    let mut scale = Scale::new(body, JSON_EXPANSION);
    if body.len() > UNWEIGHED_BYTES {
        let root = JsonPart(Part::message::<M>(), &mut scale);
        // The decoder stops at the same error, so it allocates no more than was weighed.
        let _malformed = root.deserialize(&mut serde_json::Deserializer::from_slice(body));
    }
    scale.verdict()
}

/// Totals of one body.
struct Scale {
    limit: usize,
    bytes: usize,
    empty_messages: usize,
}

impl Scale {
    fn new(body: &[u8], expansion: usize) -> Scale {
        let limit = body.len().saturating_mul(expansion);
        Scale {
            limit: limit.clamp(MESSAGE_MEMORY_FLOOR, MESSAGE_MEMORY),
            bytes: 0,
            empty_messages: 0,
        }
    }

    fn verdict(&self) -> Result<(), Excess> {
        if self.bytes > self.limit {
            return Err(Excess::Memory(self.limit));
        }
        match self.empty_messages > EMPTY_MESSAGES {
            true => Err(Excess::EmptyMessages),
            false => Ok(()),
        }
    }

    fn protobuf(&mut self, mut body: &[u8], part: fn(u32) -> Option<Part>, depth: usize) {
        while self.verdict().is_ok()
            && let Ok((field, wire)) = decode_key(&mut body)
        {
            let length = match wire {
                WireType::Varint => match decode_varint(&mut body) {
                    Ok(_) => continue,
                    Err(_) => return,
                },
                WireType::ThirtyTwoBit => 4,
                WireType::SixtyFourBit => 8,
                WireType::LengthDelimited => match decode_varint(&mut body) {
                    Ok(length) => usize::try_from(length).unwrap_or(usize::MAX),
                    Err(_) => return,
                },
                // The fields of a group count as fields of the enclosing message.
                WireType::StartGroup | WireType::EndGroup => continue,
            };
            let Some((value, rest)) = body.split_at_checked(length) else {
                return;
            };
            body = rest;
            if wire == WireType::LengthDelimited
                && let Some(Part { bytes, inside, .. }) = part(field)
            {
                self.bytes += bytes;
                if let Some(inside) = inside
                    && depth > 0
                {
                    self.empty_messages += usize::from(value.is_empty());
                    self.protobuf(value, inside, depth - 1);
                }
            }
        }
    }
}

/// Weighs the JSON value of a field: one part, a list of parts, or a map.
struct JsonPart<'a>(Part, &'a mut Scale);

impl<'de> DeserializeSeed<'de> for JsonPart<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        self.1.verdict().map_err(D::Error::custom)?;
        parser.deserialize_any(self)
    }
}

// A number or a boolean in place of a part stops the estimate, because the decoder refuses it too.
impl<'de> Visitor<'de> for JsonPart<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a message or a string")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        self.1.bytes += self.0.bytes;
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(JsonPart(self.0, self.1))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let JsonPart(part, scale) = self;
        // Field 2 of an entry of a map is its value.
        let number = part.number.unwrap_or(|_| 2);
        let mut keys = 0;
        while let Some(field) = map.next_key_seed(FieldNumber(number))? {
            keys += 1;
            match part.inside.and_then(|inside| inside(field)) {
                Some(inner) => map.next_value_seed(JsonPart(inner, scale))?,
                None => map.next_value::<IgnoredAny>().map(drop)?,
            }
            scale.bytes += part.number.map_or(part.bytes, |_| 0);
        }
        scale.bytes += part.bytes;
        scale.empty_messages += usize::from(keys == 0);
        Ok(())
    }
}

/// Reads a key as the number of its field.
struct FieldNumber(fn(&str) -> u32);

impl<'de> DeserializeSeed<'de> for FieldNumber {
    type Value = u32;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<u32, D::Error> {
        parser.deserialize_identifier(self)
    }
}

impl Visitor<'_> for FieldNumber {
    type Value = u32;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<u32, E> {
        Ok(self.0(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{Codec, DecodeError};
    use crate::proto::v1::scheduler::Call;

    fn field(number: u8, body: &[u8]) -> Vec<u8> {
        let mut out = vec![number << 3 | 2];
        prost::encoding::encode_varint(body.len() as u64, &mut out);
        out.extend_from_slice(body);
        out
    }

    #[test]
    fn many_empty_parts_are_refused_unread_in_either_encoding() {
        let operations = field(4, &[0x12, 0].repeat(40_000));
        let protobuf = [&[0x10, 3][..], &operations].concat();
        assert_eq!(
            Codec::Protobuf.decode::<Call>(&protobuf),
            Err(DecodeError::TooMuch(Excess::Memory(
                protobuf.len() * PROTOBUF_EXPANSION
            )))
        );
        let json = format!(
            "{{\"type\":\"ACCEPT\",\"accept\":{{\"operations\":[{}{{}}]}}}}",
            "{},".repeat(40_000)
        );
        assert_eq!(
            Codec::Json.decode::<Call>(json.as_bytes()),
            Err(DecodeError::TooMuch(Excess::Memory(MESSAGE_MEMORY_FLOOR)))
        );
        let after = Codec::Json.decode::<Call>(br#"{"type":"REVIVE"}"#);
        assert!(after.is_ok(), "{after:?}");
    }

    #[test]
    fn many_small_empty_messages_are_refused_in_either_encoding() {
        let refused = Err(DecodeError::TooMuch(Excess::EmptyMessages));
        let protobuf = field(5, &[0x0a, 0].repeat(EMPTY_MESSAGES + 1));
        assert_eq!(Codec::Protobuf.decode::<Call>(&protobuf), refused);
        let ids = "{},".repeat(EMPTY_MESSAGES);
        let json = format!(r#"{{"decline":{{"offer_ids":[{ids}{{}}]}}}}"#);
        assert_eq!(Codec::Json.decode::<Call>(json.as_bytes()), refused);
    }

    #[test]
    fn an_accept_with_one_operation_per_minimal_task_fits() {
        let operation = r#"{"type":"LAUNCH","launch":{"task_infos":[{"name":"","task_id":{"value":"t"},"agent_id":{"value":"a"},"resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":1}}],"command":{"value":"x"}}]}}"#;
        for count in [1_000, 3_000, shoal_api::limits::TASKS_PER_ACCEPT] {
            let operations = vec![operation; count].join(",");
            let json = format!(r#"{{"type":"ACCEPT","accept":{{"operations":[{operations}]}}}}"#);
            let call: Call = Codec::Json.decode(json.as_bytes()).expect("it fits");
            let again = Codec::Protobuf.decode::<Call>(&Codec::Protobuf.encode(&call));
            assert_eq!(again.err(), None);
        }
    }

    #[test]
    fn as_many_tasks_as_an_accept_may_have_fit() {
        let resource =
            |name: &str| format!(r#"{{"name":"{name}","type":"SCALAR","scalar":{{"value":0.1}}}}"#);
        let resources = ["cpus", "mem", "disk", "gpus"].map(resource).join(",");
        let task = format!(
            r#"{{"name":"t","task_id":{{"value":"t"}},"agent_id":{{"value":"a"}},"resources":[{resources}],"command":{{"value":"true","environment":{{"variables":[{{"name":"A","value":"b"}}]}}}}}}"#
        );
        let tasks = vec![task; shoal_api::limits::TASKS_PER_ACCEPT].join(",");
        let json = format!(
            r#"{{"type":"ACCEPT","accept":{{"operations":[{{"type":"LAUNCH","launch":{{"task_infos":[{tasks}]}}}}]}}}}"#
        );
        let call: Call = Codec::Json.decode(json.as_bytes()).expect("it fits");
        let again = Codec::Protobuf.decode::<Call>(&Codec::Protobuf.encode(&call));
        assert_eq!(again, Ok(call));
    }
}
