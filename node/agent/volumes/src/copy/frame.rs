//! The frames of a copy's streams and of a replica's files: a length, a checksum and a protobuf message.

use std::io::{self, Read, Write};

use prost::Message as _;
use shoal_client::copy::{CopyError, Failure};
use xxhash_rust::xxh3::xxh3_64;

use crate::limits;
use crate::tree::Node;

const HEADER_BYTES: usize = 12;
/// An empty frame, which readers skip.
pub const HEARTBEAT: &[u8] = &[0; HEADER_BYTES];

/// A difference is `Total`, then `Begin` to `End` for each tree, then `Done`.
/// An index is `Hashes` and `Close` for each file, then `End`.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Frame {
    /// The estimated bytes of all trees.
    #[prost(uint64, tag = "1")]
    Total(u64),
    /// The estimated bytes of the next tree.
    #[prost(uint64, tag = "2")]
    Begin(u64),
    #[prost(message, tag = "3")]
    Node(Node),
    /// New data for the file of the last node.
    #[prost(message, tag = "4")]
    Write(Block),
    /// The number of a block of that file that has become a hole.
    #[prost(uint64, tag = "5")]
    Clear(u64),
    /// Bytes that the target already has.
    #[prost(uint64, tag = "6")]
    Skipped(u64),
    /// Block numbers and their hashes.
    #[prost(bytes, tag = "7")]
    Hashes(Vec<u8>),
    #[prost(message, tag = "8")]
    Close(Summary),
    /// The number of nodes in the tree, or of files in the index.
    #[prost(uint64, tag = "9")]
    End(u64),
    /// How long tasks were frozen, in milliseconds.
    #[prost(uint64, tag = "10")]
    Done(u64),
    /// A [`CopyError`] as JSON.
    #[prost(bytes, tag = "11")]
    Failed(Vec<u8>),
}

#[derive(Clone, PartialEq, prost::Message)]
struct Envelope {
    #[prost(oneof = "Frame", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11")]
    frame: Option<Frame>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Block {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub data: Vec<u8>,
    #[prost(bool, tag = "3")]
    pub has_holes: bool,
}

/// Describes the contents of a regular file.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Summary {
    /// The file's name in a replica.
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// The hash of all block numbers and hashes.
    #[prost(bytes = "vec", tag = "3")]
    pub digest: Vec<u8>,
    /// While the source file has this stamp, it has these contents.
    #[prost(string, optional, tag = "4")]
    pub source_stamp: Option<String>,
    /// While the replica's file has this stamp, it has these contents.
    #[prost(string, optional, tag = "5")]
    pub replica_stamp: Option<String>,
}

impl Frame {
    /// Writes the frame with one call, so that a buffered stream can carry heartbeats between its pieces.
    pub fn write(self, out: &mut dyn Write) -> io::Result<()> {
        let length = self.encoded_len();
        let mut bytes = Vec::with_capacity(HEADER_BYTES + length);
        bytes.extend_from_slice(HEARTBEAT);
        self.encode(&mut bytes);
        let checksum = xxh3_64(&bytes[HEADER_BYTES..]);
        bytes[..4].copy_from_slice(
            &u32::try_from(length)
                .map_err(io::Error::other)?
                .to_le_bytes(),
        );
        bytes[4..HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
        out.write_all(&bytes)
    }

    /// Reads the next frame. `Failed` becomes an error.
    pub fn read(from: &mut dyn Read) -> io::Result<Frame> {
        let broken =
            |error| Failure::Unavailable.error(format!("the copy was interrupted: {error}"));
        let mut header = [0; HEADER_BYTES];
        while header == HEARTBEAT {
            from.read_exact(&mut header).map_err(broken)?;
        }
        let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        verify(length <= limits::COPY_FRAME_BYTES, "a frame is too long")?;
        let mut bytes = vec![0; length];
        from.read_exact(&mut bytes).map_err(broken)?;
        verify(
            xxh3_64(&bytes).to_le_bytes() == header[4..],
            "a frame has a wrong checksum",
        )?;
        let frame = Envelope::decode(&bytes[..])?.frame.ok_or_else(unexpected)?;
        if let Frame::Failed(error) = frame {
            return Err(io::Error::other(serde_json::from_slice::<CopyError>(
                &error,
            )?));
        }
        Ok(frame)
    }
}

/// Ends a stream with an error, which its reader returns.
///
/// # Errors
/// The stream cannot be written.
pub fn fail(out: &mut dyn Write, error: &CopyError) -> io::Result<()> {
    Frame::Failed(serde_json::to_vec(error)?).write(out)
}

pub(super) fn verify(is_intact: bool, otherwise: &str) -> io::Result<()> {
    let damaged = || io::Error::other(format!("verification failed: {otherwise}"));
    is_intact.then_some(()).ok_or_else(damaged)
}

pub(super) fn unexpected() -> io::Error {
    io::Error::other("the copy has an unexpected frame")
}
