//! The messages between masters: Shoal's own `prost` frames, versioned by their field numbers.
//!
//! The `raft` crate's message types are never decoded from the network. `wire.rs` translates.

use bytes::Bytes;
use prost::Message as _;
use shoal_api::{RaftId, Term};
use thiserror::Error;

use crate::limits;

/// A message between two masters. It is opaque to the transport.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Message {
    /// The recipient's Raft id. Any other replica drops the message.
    #[prost(uint64, tag = "1")]
    pub(crate) to: u64,
    /// The payload.
    #[prost(oneof = "Body", tags = "2, 3, 4")]
    pub(crate) body: Option<Body>,
}

/// The payload of a message.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub(crate) enum Body {
    /// A message of Raft.
    #[prost(message, tag = "2")]
    Raft(RaftFrame),
    /// A piece of a snapshot.
    #[prost(message, tag = "3")]
    Piece(SnapshotPiece),
    /// How much of a snapshot has arrived.
    #[prost(message, tag = "4")]
    Received(SnapshotReceived),
}

/// A message of Raft.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RaftFrame {
    #[prost(enumeration = "FrameKind", tag = "1")]
    pub(crate) kind: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) log_term: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) commit: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) commit_term: u64,
    #[prost(bool, tag = "7")]
    pub(crate) reject: bool,
    #[prost(uint64, tag = "8")]
    pub(crate) reject_hint: u64,
    #[prost(bytes = "bytes", tag = "9")]
    pub(crate) context: Bytes,
    #[prost(message, repeated, tag = "10")]
    pub(crate) entries: Vec<EntryFrame>,
}

/// The type of a Raft message. Raft's node-local message types have no number here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum FrameKind {
    Unknown = 0,
    Append = 1,
    AppendResponse = 2,
    RequestVote = 3,
    RequestVoteResponse = 4,
    RequestPreVote = 5,
    RequestPreVoteResponse = 6,
    Heartbeat = 7,
    HeartbeatResponse = 8,
    TimeoutNow = 9,
    ReadIndex = 10,
    ReadIndexResponse = 11,
}

/// One entry in an append.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct EntryFrame {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(bool, tag = "3")]
    pub(crate) membership: bool,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
}

/// One piece of a snapshot. Every piece repeats the snapshot's metadata, so it is self-contained.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SnapshotPiece {
    /// The sender's term.
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index_term: u64,
    #[prost(message, optional, tag = "4")]
    pub(crate) membership: Option<MembershipFrame>,
    /// The piece's number, starting at 0.
    #[prost(uint64, tag = "5")]
    pub(crate) sequence: u64,
    /// The total number of pieces.
    #[prost(uint64, tag = "6")]
    pub(crate) pieces: u64,
    /// Whether a chunk of the state machine ends with this piece.
    #[prost(bool, tag = "7")]
    pub(crate) ends_chunk: bool,
    #[prost(bytes = "bytes", tag = "8")]
    pub(crate) data: Bytes,
}

/// How much of a snapshot has arrived.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SnapshotReceived {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    /// Pieces that arrived without a gap.
    #[prost(uint64, tag = "3")]
    pub(crate) received: u64,
    /// Whether the receiver rejects the snapshot.
    #[prost(bool, tag = "4")]
    pub(crate) refused: bool,
}

/// A membership on the wire.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MembershipFrame {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) outgoing: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) learners: Vec<u64>,
    #[prost(uint64, repeated, tag = "4")]
    pub(crate) learners_next: Vec<u64>,
    #[prost(uint64, repeated, tag = "5")]
    pub(crate) removed: Vec<u64>,
}

/// Why a message cannot be decoded. The transport drops and counts it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MessageError {
    /// The message exceeds the size limit.
    #[error("quorum message has {bytes} bytes, at most {limit} are allowed")]
    TooLong {
        /// Its size in bytes.
        bytes: usize,
        /// The size limit in bytes.
        limit: usize,
    },
    /// The bytes are not a valid frame.
    #[error("quorum message is malformed: {0}")]
    Malformed(String),
}

impl Message {
    /// Encodes the message.
    pub fn to_bytes(&self) -> Bytes {
        Bytes::from(self.encode_to_vec())
    }

    /// The encoded size in bytes.
    pub fn size(&self) -> usize {
        self.encoded_len()
    }

    /// The sender's term and vote as this message reveals them, for invariant checks. `None` if it
    /// reveals neither.
    pub fn term_and_vote(&self, from: RaftId) -> Option<(Term, Option<RaftId>)> {
        let Some(Body::Raft(frame)) = &self.body else {
            return None;
        };
        let vote = match frame.kind() {
            // Pre-votes carry the next term, and read-index requests carry none.
            FrameKind::RequestPreVote
            | FrameKind::RequestPreVoteResponse
            | FrameKind::ReadIndex
            | FrameKind::ReadIndexResponse
            | FrameKind::Unknown => return None,
            FrameKind::RequestVote => Some(from),
            FrameKind::RequestVoteResponse if !frame.reject => Some(RaftId(self.to)),
            FrameKind::RequestVoteResponse
            | FrameKind::Append
            | FrameKind::AppendResponse
            | FrameKind::Heartbeat
            | FrameKind::HeartbeatResponse
            | FrameKind::TimeoutNow => None,
        };
        Some((Term(frame.term), vote))
    }

    /// Decodes a message. Its entries share the given buffer.
    ///
    /// # Errors
    /// [`MessageError`] if the bytes are too long or malformed.
    pub fn from_bytes(bytes: Bytes) -> Result<Message, MessageError> {
        if bytes.len() > limits::MESSAGE_BYTES {
            return Err(MessageError::TooLong {
                bytes: bytes.len(),
                limit: limits::MESSAGE_BYTES,
            });
        }
        Message::decode(bytes).map_err(|error| MessageError::Malformed(error.to_string()))
    }
}
