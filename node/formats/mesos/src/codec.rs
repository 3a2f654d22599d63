//! Encodes and decodes messages in Mesos' two encodings.

use bytes::Bytes;
use serde::Deserializer;
use serde::de::IgnoredAny;
use thiserror::Error;

use crate::json::missing::Missing;
use crate::json::{Message, read};
use crate::limits;
use crate::room;

/// An encoding of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Codec {
    /// One line of JSON.
    Json,
    /// Protocol buffers.
    Protobuf,
}

impl Codec {
    /// Its name in `Content-Type` and `Accept`.
    pub const fn media_type(self) -> &'static str {
        match self {
            Codec::Json => "application/json",
            Codec::Protobuf => "application/x-protobuf",
        }
    }

    /// Encodes a message.
    pub fn encode<M: Message>(self, message: &M) -> Bytes {
        match self {
            Codec::Json => {
                let mut out = Vec::with_capacity(256);
                message.put(&mut out);
                Bytes::from(out)
            }
            Codec::Protobuf => Bytes::from(message.encode_to_vec()),
        }
    }

    /// Decodes a body, and checks its required fields.
    ///
    /// # Errors
    /// The body is invalid or too large.
    pub fn decode<M: Message>(self, body: &[u8]) -> Result<M, DecodeError> {
        if body.len() > limits::CALL_BYTES {
            return Err(DecodeError::TooLarge);
        }
        let message: M = match self {
            Codec::Json => from_json(body)?,
            Codec::Protobuf => {
                room::weigh_protobuf::<M>(body)?;
                M::decode(body).map_err(|_| DecodeError::Protobuf {
                    message: short_name::<M>(),
                })?
            }
        };
        let mut missing = Missing::default();
        message.missing(&mut missing);
        let fields = missing.into_fields();
        if fields.is_empty() {
            return Ok(message);
        }
        match self {
            Codec::Json => Err(DecodeError::Fields {
                message: short_name::<M>(),
                why: format!("Missing required fields: {}", fields.join(", ")),
            }),
            Codec::Protobuf => Err(DecodeError::Protobuf {
                message: short_name::<M>(),
            }),
        }
    }
}

/// Why a body cannot be decoded, with Mesos' messages. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// Longer than [`limits::CALL_BYTES`].
    #[error("The body is larger than {} bytes", limits::CALL_BYTES)]
    TooLarge,
    /// The body is within the length limit, but its decoded form would exceed a limit.
    #[error("The call {0}; split it into several calls")]
    TooMuch(#[from] room::Excess),
    /// Not JSON.
    #[error("Failed to parse body into JSON: syntax error at line {line} near: {near}")]
    Syntax {
        /// The line number, from 1.
        line: usize,
        /// The rest of that line, shortened.
        near: String,
    },
    /// Valid JSON with trailing data.
    #[error(
        "Failed to parse body into JSON: Parsed JSON included non-whitespace trailing characters: \
         {near}"
    )]
    Trailing {
        /// The trailing data, shortened.
        near: String,
    },
    /// Valid JSON that does not match the message.
    #[error("Failed to convert JSON into {message} protobuf: {why}")]
    Fields {
        /// The name of the message, without its package.
        message: &'static str,
        /// The field and its error.
        why: String,
    },
    /// Not the protobuf of this message, or required fields are missing.
    #[error("Failed to parse body into {message} protobuf")]
    Protobuf {
        /// The name of the message, without its package.
        message: &'static str,
    },
}

impl DecodeError {
    /// The message without its prefix, for a response that has its own.
    pub(crate) fn bare(&self) -> String {
        let text = self.to_string();
        let bare = text.strip_prefix("Failed to parse body into JSON: ");
        bare.unwrap_or(&text).to_owned()
    }
}

/// Checks that the input is exactly one JSON array. Trailing data could inject fields when the
/// array is embedded in a message.
///
/// # Errors
/// Mesos' message for the invalid input.
pub(crate) fn check_list(text: &[u8]) -> Result<(), String> {
    let mut parser = serde_json::Deserializer::from_slice(text);
    let read = parser.deserialize_ignored_any(IgnoredAny);
    read.map_err(|error| syntax(text, &error).bare())?;
    parser.end().map_err(|error| {
        let near = near(text, &error);
        DecodeError::Trailing { near }.bare()
    })?;
    if text.trim_ascii_start().first() != Some(&b'[') {
        return Err("Unexpected JSON type parsed".to_owned());
    }
    Ok(())
}

fn short_name<M: Message>() -> &'static str {
    M::NAME.rsplit('.').next().unwrap_or(M::NAME)
}

fn from_json<M: Message>(body: &[u8]) -> Result<M, DecodeError> {
    let mut parser = serde_json::Deserializer::from_slice(body);
    room::weigh_json::<M>(body)?;
    match read::message::<M, _>(&mut parser) {
        Ok(message) => match parser.end() {
            Ok(()) => Ok(message),
            Err(error) => Err(DecodeError::Trailing {
                near: near(body, &error),
            }),
        },
        Err(error) if error.is_data() => Err(not_fitting::<M>(body, &error)),
        Err(error) => Err(syntax(body, &error)),
    }
}

/// Reports a field error only if the whole body is valid JSON, like a parser that reads the body
/// before it converts any field.
fn not_fitting<M: Message>(body: &[u8], error: &serde_json::Error) -> DecodeError {
    let mut parser = serde_json::Deserializer::from_slice(body);
    if let Err(error) = parser.deserialize_ignored_any(IgnoredAny) {
        return syntax(body, &error);
    }
    let text = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    let why = text.strip_suffix(&position).unwrap_or(&text);
    let why = match why.split_once(", expected ") {
        Some((_, wanted)) if why.starts_with("invalid type") => format!("Expecting {wanted}"),
        Some(_) | None => why.to_owned(),
    };
    DecodeError::Fields {
        message: short_name::<M>(),
        why,
    }
}

fn syntax(body: &[u8], error: &serde_json::Error) -> DecodeError {
    DecodeError::Syntax {
        line: error.line().max(1),
        near: near(body, error),
    }
}

/// The rest of the line from where the parser stopped, without control characters.
fn near(body: &[u8], error: &serde_json::Error) -> String {
    let line = body
        .split(|b| *b == b'\n')
        .nth(error.line().saturating_sub(1));
    let line = line.unwrap_or_default();
    let rest = &line[error.column().saturating_sub(1).min(line.len())..];
    let rest = &rest[..rest.len().min(limits::QUOTED_BYTES)];
    String::from_utf8_lossy(rest)
        .chars()
        .filter(|c| !c.is_control())
        .collect()
}
