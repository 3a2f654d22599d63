//! The frames on the keeper's socket: a length, and that many bytes of `postcard`.

use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::limits;

/// An invalid frame. The connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FrameError {
    /// The length exceeds [`limits::FRAME_BYTES`].
    #[error("a frame of {0} bytes is longer than the {limit} allowed", limit = limits::FRAME_BYTES)]
    TooLong(usize),
    #[error("cannot decode a frame: {0}")]
    Malformed(postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>),
}

/// Encodes a message with its length prefix.
///
/// # Errors
/// [`FrameError::TooLong`] if it exceeds the limit.
pub fn frame<T: Serialize>(message: &T) -> Result<Vec<u8>, FrameError> {
    let mut bytes = vec![0; 4];
    postcard::to_extend(message, &mut bytes).expect("a message is always encodable");
    let length = bytes.len() - 4;
    if length > limits::FRAME_BYTES {
        return Err(FrameError::TooLong(length));
    }
    let header = u32::try_from(length)
        .expect("a frame is short")
        .to_le_bytes();
    bytes[..4].copy_from_slice(&header);
    Ok(bytes)
}

/// Splits a byte stream into messages. Buffers at most one frame and the rest of the read that completed it.
#[derive(Debug, Default)]
pub struct Frames {
    bytes: Vec<u8>,
    taken: usize,
}

impl Frames {
    /// Appends received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        if self.taken > 0 {
            self.bytes.drain(..self.taken);
            self.taken = 0;
        }
        self.bytes.extend_from_slice(bytes);
    }

    /// Decodes the next message, if it is complete.
    ///
    /// # Errors
    /// The frame is invalid, which makes the rest of the stream unreadable.
    pub fn take<T: DeserializeOwned>(&mut self) -> Result<Option<T>, FrameError> {
        let rest = &self.bytes[self.taken..];
        let Some((header, rest)) = rest.split_first_chunk::<4>() else {
            return Ok(None);
        };
        let length = u32::from_le_bytes(*header) as usize;
        if length > limits::FRAME_BYTES {
            return Err(FrameError::TooLong(length));
        }
        let Some(body) = rest.get(..length) else {
            return Ok(None);
        };
        let message = postcard::from_bytes(body).map_err(FrameError::Malformed)?;
        self.taken += 4 + length;
        Ok(Some(message))
    }
}
