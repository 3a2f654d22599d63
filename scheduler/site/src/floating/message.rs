//! The datagrams of the election. They share gossip's direct channel with notes, and no field number.

use prost::Message as _;

/// One datagram.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Message {
    /// The floating address.
    #[prost(fixed32, tag = "55")]
    pub address: u32,
    /// What the sender does.
    #[prost(enumeration = "Kind", tag = "56")]
    pub kind: i32,
    /// The sender's rank.
    #[prost(message, required, tag = "57")]
    pub rank: Rank,
    /// In [`Kind::Follow`], the sender's monotonic time in nanoseconds. The [`Kind::Release`] for the successor
    /// returns it, so that the successor can reject a late one.
    #[prost(uint64, optional, tag = "58")]
    pub stamp: Option<u64>,
}

impl Message {
    /// Returns `None` if `bytes` are not a datagram of the election.
    pub fn parse(bytes: &[u8]) -> Option<Message> {
        let message = Message::decode(bytes).ok()?;
        (message.address != 0 && Kind::try_from(message.kind).is_ok()).then_some(message)
    }
}

/// What the sender of a [`Message`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Kind {
    /// It holds the address.
    Hold = 0,
    /// It answers the holder.
    Follow = 1,
    /// It hears no holder, and probes for the address.
    Claim = 2,
    /// It has removed the address.
    Release = 3,
}

/// Orders two claimants or two holders. The greater rank wins, and then the greater node id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Rank {
    /// See [`super::Health::priority`].
    #[prost(uint32, tag = "1")]
    pub priority: u32,
    /// The agents that answer this holder.
    #[prost(uint32, tag = "2")]
    pub followers: u32,
    /// How long it has held the address.
    #[prost(uint64, tag = "3")]
    pub held_seconds: u64,
}
