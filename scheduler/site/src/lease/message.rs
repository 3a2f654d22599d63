//! The datagrams of leases. They share a channel with notes, whose parser ignores them.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;

use crate::limits;
use crate::plan::Node;

/// A request, or an answer together with the request that it repeats.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Message {
    /// Always present.
    #[prost(message, optional, tag = "60")]
    pub request: Option<Request>,
    /// Present in an answer.
    #[prost(message, optional, tag = "61")]
    pub vote: Option<Vote>,
    /// The digest of the newest membership that the sender knows.
    #[prost(fixed64, tag = "62")]
    pub members: u64,
    /// Whether all of those members have confirmed it.
    #[prost(bool, tag = "63")]
    pub is_confirmed: bool,
}

/// What a claimant asks of a voter.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Request {
    /// The service's id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Identifies the instance or the standby on the claimant's agent.
    #[prost(string, tag = "2")]
    pub task: String,
    /// The claimant's generation.
    #[prost(uint64, tag = "3")]
    pub generation: u64,
    /// The number of the claim in that generation. A released number is never used again.
    #[prost(uint64, tag = "4")]
    pub number: u64,
    /// The claimant's clock, in nanoseconds.
    #[prost(uint64, tag = "5")]
    pub sent: u64,
    /// How long a promise lasts.
    #[prost(uint32, tag = "6")]
    pub duration_ms: u32,
    /// What is asked.
    #[prost(enumeration = "Kind", tag = "7")]
    pub kind: i32,
}

/// The kinds of requests. Only a claim creates a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Kind {
    /// Asks whether a claim would be granted.
    Probe = 0,
    /// A probe of a claimant that reaches enough voters to succeed the holder.
    Contend = 1,
    /// The same, of an instance to which a standby should hand back.
    HandBack = 2,
    /// Asks for a promise, or renews one.
    Claim = 3,
    /// The task has no process. It is not answered.
    Release = 4,
}

/// A voter's answer.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Vote {
    /// The member for which the voter refuses. Absent if it grants the request.
    #[prost(message, optional, tag = "1")]
    pub holder: Option<Node>,
    /// Whether the voter's plan has the service as exclusive.
    #[prost(bool, tag = "2")]
    pub is_informed: bool,
    /// Whether the voter may have lost a promise with its checkpoint.
    #[prost(bool, tag = "3")]
    pub is_new: bool,
    /// Whether the voter has stored its newest membership, and backs no process that predates it.
    #[prost(bool, tag = "4")]
    pub confirms: bool,
}

impl Message {
    /// Returns `None` if `bytes` are not a lease message within the limits.
    pub fn parse(bytes: Bytes) -> Option<Message> {
        let fits = bytes.len() <= limits::DATAGRAM_BYTES;
        let message = fits.then(|| Message::decode(bytes).ok())??;
        let request = message.request.as_ref()?;
        let is_valid = request.service.len() + request.task.len() <= limits::LEASE_NAME_BYTES
            && (limits::TAKEOVER_MIN..=limits::LEASE_MAX).contains(&request.duration());
        is_valid.then_some(message)
    }
}

impl Request {
    pub(super) fn duration(&self) -> Duration {
        Duration::from_millis(self.duration_ms.into())
    }

    /// Orders the claims of one member.
    pub(super) fn id(&self) -> (u64, u64) {
        (self.generation, self.number)
    }
}
