//! Bounds on the length and the shape of a body, checked before it is parsed.
//!
//! Parsed JSON takes 32 bytes per value and over 600 per object, so the length alone does not bound memory.

use crate::limits;

/// Under this key, `serde_json` parses the contents of a string as JSON, which would escape the count.
const RAW_VALUE_KEY: &str = "$serde_json::private::RawValue";

/// What a route accepts.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Length of the body.
    pub bytes: usize,
    /// Elements of JSON arrays and members of JSON objects, at any depth.
    pub values: usize,
    /// JSON objects, at any depth.
    pub objects: usize,
}

/// The limit that a JSON document exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Excess {
    /// [`Bounds::values`].
    #[error("more than the limit of {0} JSON values")]
    Values(usize),
    /// [`Bounds::objects`].
    #[error("more than the limit of {0} JSON objects")]
    Objects(usize),
    /// JSON inside a string, which cannot be counted.
    #[error("the reserved key {RAW_VALUE_KEY}")]
    ReservedKey,
}

impl Bounds {
    /// For a body that is parsed as a whole.
    pub const DOCUMENT: Bounds = Bounds {
        bytes: limits::HTTP_BODY_BYTES,
        values: limits::JSON_VALUES,
        objects: limits::JSON_OBJECTS,
    };

    /// For a handler that bounds its own memory while it decodes.
    pub const BULK: Bounds = Bounds {
        bytes: limits::HTTP_BODY_BYTES,
        values: limits::JSON_BULK_VALUES,
        objects: limits::JSON_BULK_OBJECTS,
    };

    /// Counts the values and objects of a JSON document without allocating. Syntax errors are left
    /// to the parser.
    ///
    /// # Errors
    /// The first limit that the text exceeds.
    pub fn check(self, text: &[u8]) -> Result<(), Excess> {
        if text.len() <= self.values.min(self.objects) {
            return Ok(());
        }
        let (mut values, mut objects) = (0, 0);
        let (mut in_string, mut escaped, mut expects_value) = (false, false, false);
        for (at, &byte) in text.iter().enumerate() {
            match byte {
                b' ' | b'\t' | b'\n' | b'\r' if !in_string => {}
                // A JSON parser stops here too. This lets binary bodies pass, whatever their content type.
                ..b' ' => break,
                _ if escaped => escaped = false,
                _ if in_string => (in_string, escaped) = (byte != b'"', byte == b'\\'),
                b'{' if starts_with_reserved_key(&text[at + 1..]) => {
                    return Err(Excess::ReservedKey);
                }
                _ => {
                    values += usize::from(expects_value && byte != b']' && byte != b'}');
                    objects += usize::from(byte == b'{');
                    in_string = byte == b'"';
                    expects_value = matches!(byte, b'[' | b'{' | b',');
                    if objects > self.objects {
                        return Err(Excess::Objects(self.objects));
                    }
                    if values > self.values {
                        return Err(Excess::Values(self.values));
                    }
                }
            }
        }
        Ok(())
    }
}

fn starts_with_reserved_key(members: &[u8]) -> bool {
    let members = members.trim_ascii_start();
    // The key can be written with `\uXXXX` escapes, which take six bytes per character.
    let start = &members[..members.len().min(6 * RAW_VALUE_KEY.len() + 2)];
    let mut keys = serde_json::Deserializer::from_slice(start).into_iter::<String>();
    matches!(start, [b'"', b'$' | b'\\', ..])
        && keys
            .next()
            .is_some_and(|key| key.is_ok_and(|key| key == RAW_VALUE_KEY))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_objects_are_counted_outside_strings() {
        let bounds = Bounds {
            values: 4,
            objects: 2,
            ..Bounds::DOCUMENT
        };
        for (text, expected) in [
            ("[1, 2, [ ], {}]", Ok(())),
            ("[1,\n2, [0], {}]", Err(Excess::Values(4))),
            (r#"{"a":1,"b":2,"c":3,"d":4}"#, Ok(())),
            (r#"{"a":1,"b":2,"c":3,"d":4,"e":5}"#, Err(Excess::Values(4))),
            (r#"{"a":{"a":{}}}"#, Err(Excess::Objects(2))),
            (
                r#"{ "\u0024serde_json::private::RawValue":"[]"}"#,
                Err(Excess::ReservedKey),
            ),
            ("[[[[[[[[", Err(Excess::Values(4))),
            (r#"["{{{,,,,,\"{{{,,,,,"]"#, Ok(())),
            (r#"["\\",{},{},{}]"#, Err(Excess::Objects(2))),
            ("\x12\x06{{{{{{", Ok(())),
        ] {
            assert_eq!(bounds.check(text.as_bytes()), expected, "{text}");
        }
    }
}
