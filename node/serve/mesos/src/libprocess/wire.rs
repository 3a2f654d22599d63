//! Reads and writes protobuf field by field.
//!
//! A v0 message holds the same types as a v1 call, under other field numbers. Copying fields without decoding them
//! leaves validation and the limits on decoded memory to the v1 decoder.

use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};

/// A message whose top-level fields are well formed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Fields<'a>(&'a [u8]);

#[derive(Clone, Copy, Debug)]
enum Value<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
    Fixed,
}

impl<'a> Fields<'a> {
    /// `None` if the bytes are not protobuf.
    pub(crate) fn of(bytes: &'a [u8]) -> Option<Fields<'a>> {
        let mut rest = bytes;
        while !rest.is_empty() {
            take(&mut rest)?;
        }
        Some(Fields(bytes))
    }

    fn values(self, number: u32) -> impl Iterator<Item = Value<'a>> {
        let mut rest = self.0;
        std::iter::from_fn(move || take(&mut rest))
            .filter_map(move |(found, value)| (found == number).then_some(value))
    }

    /// Every occurrence of a string or message field.
    pub(crate) fn all(self, number: u32) -> impl Iterator<Item = &'a [u8]> {
        self.values(number).filter_map(|value| match value {
            Value::Bytes(bytes) => Some(bytes),
            Value::Varint(_) | Value::Fixed => None,
        })
    }

    /// The last occurrence of a string or message field.
    pub(crate) fn bytes(self, number: u32) -> Option<&'a [u8]> {
        self.all(number).last()
    }

    /// The fields of a nested message.
    pub(crate) fn nested(self, number: u32) -> Option<Fields<'a>> {
        Fields::of(self.bytes(number)?)
    }

    /// An integer, enum or boolean field; 0 if it is absent.
    pub(crate) fn varint(self, number: u32) -> u64 {
        match self.values(number).last() {
            Some(Value::Varint(value)) => value,
            Some(Value::Bytes(_) | Value::Fixed) | None => 0,
        }
    }

    /// A message of the string and message fields in `numbers`, each moved from the first number to the second.
    pub(crate) fn renumber(self, numbers: &[(u32, u32)]) -> Writer {
        numbers.iter().fold(Writer::new(), |writer, &(from, to)| {
            self.all(from)
                .fold(writer, |writer, it| writer.bytes(to, it))
        })
    }
}

fn take<'a>(rest: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    if rest.is_empty() {
        return None;
    }
    let (number, kind) = decode_key(rest).ok()?;
    let value = match kind {
        WireType::Varint => Value::Varint(decode_varint(rest).ok()?),
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
            Value::Bytes(rest.split_off(..length)?)
        }
        WireType::ThirtyTwoBit => rest.split_off(..4).map(|_| Value::Fixed)?,
        WireType::SixtyFourBit => rest.split_off(..8).map(|_| Value::Fixed)?,
        // No Mesos message has groups.
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some((number, value))
}

/// A message that is being written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Writer(Vec<u8>);

impl Writer {
    pub(crate) fn new() -> Writer {
        Writer::default()
    }

    /// Continues an encoded message. A scalar field that is written again replaces the earlier value.
    pub(crate) fn after(encoded: &[u8]) -> Writer {
        Writer(encoded.to_vec())
    }

    pub(crate) fn bytes(mut self, number: u32, bytes: impl AsRef<[u8]>) -> Writer {
        let bytes = bytes.as_ref();
        encode_key(number, WireType::LengthDelimited, &mut self.0);
        encode_varint(bytes.len() as u64, &mut self.0);
        self.0.extend_from_slice(bytes);
        self
    }

    /// Writes nothing for `None`.
    pub(crate) fn message(mut self, number: u32, message: Option<&impl Message>) -> Writer {
        if let Some(message) = message {
            prost::encoding::message::encode(number, message, &mut self.0);
        }
        self
    }

    /// One of Mesos' id types, which all have a single string.
    pub(crate) fn id(self, number: u32, id: &str) -> Writer {
        self.bytes(number, Writer::new().bytes(1, id))
    }

    /// An `int32`, an enum or a boolean.
    pub(crate) fn int(mut self, number: u32, value: impl Into<i32>) -> Writer {
        prost::encoding::int32::encode(number, &value.into(), &mut self.0);
        self
    }

    pub(crate) fn double(mut self, number: u32, value: f64) -> Writer {
        prost::encoding::double::encode(number, &value, &mut self.0);
        self
    }
}

impl AsRef<[u8]> for Writer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_move_in_order_and_others_are_left_out() {
        let sent = Writer::new()
            .bytes(3, "a")
            .double(4, 1.5)
            .int(2, true)
            .bytes(3, "b");
        let fields = Fields::of(sent.as_ref()).unwrap();
        assert_eq!((fields.varint(2), fields.varint(9)), (1, 0));
        let moved = Writer::new().bytes(1, "a").bytes(1, "b");
        assert_eq!(fields.renumber(&[(3, 1), (7, 2)]), moved);
    }

    #[test]
    fn truncated_fields_and_groups_are_malformed() {
        for bytes in [&b"\x0a\x02a"[..], b"\x08", b"\x09abc", b"\x0b\x0c", b"\x00"] {
            assert!(Fields::of(bytes).is_none(), "{bytes:?}");
        }
    }
}
