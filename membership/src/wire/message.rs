//! The validated sections of a packet. Their names follow the protobuf messages in `proto`, which are
//! frozen.
//!
//! Unknown fields are skipped. A missing required field or a value out of range makes the whole packet
//! malformed.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use shoal_api::member::Tags;
use shoal_api::{Generation, Name, NodeId, Timestamp};

use super::{AnswerPart, Identity, QueryKey, Received, Section, SwimPacket, UserEvent, proto};
use crate::coordinates::Coordinate;
use crate::stats::{DropReason, Traffic};

/// Section types. Numbers are never reused.
pub(crate) mod kind {
    pub const SENDER: u8 = 1;
    pub const SWIM: u8 = 2;
    pub const NEWS: u8 = 3;
    pub const PULL: u8 = 4;
    pub const META: u8 = 5;
    pub const HELLO: u8 = 6;
    pub const WELCOME: u8 = 7;
    pub const RUMOUR: u8 = 8;
    pub const DIGEST: u8 = 9;
    pub const ENTRIES: u8 = 10;
    pub const WANT: u8 = 11;
    pub const CALL: u8 = 12;
    pub const HERE: u8 = 13;
    pub const DOUBT: u8 = 14;
    pub const CONFIRM: u8 = 15;
    pub const NACK: u8 = 16;
    pub const COORDINATE: u8 = 17;
    pub const TIME: u8 = 18;
    pub const BROADCASTS: u8 = 20;
    pub const ANSWER: u8 = 21;
    pub const RELAY: u8 = 22;
    pub const RECEIPT: u8 = 23;
    pub const EVENT_DIGEST: u8 = 24;
    pub const EVENTS: u8 = 25;
    pub const DIRECT: u8 = 26;
}

/// One generation of a node, with the version of its metadata (0 if unspecified).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Life {
    pub node: NodeId,
    pub generation: Generation,
    pub version: u64,
}

impl Life {
    pub fn unversioned(node: NodeId, generation: Generation) -> Life {
        Life {
            node,
            generation,
            version: 0,
        }
    }

    /// Whether `identity` has the same node and generation.
    pub fn is_of(&self, identity: &Identity) -> bool {
        identity.node == self.node && identity.generation == self.generation
    }
}

/// One version of a node's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub life: Life,
    pub name: Name,
    pub tags: Tags,
}

/// One member in a state sync.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub identity: Identity,
    pub incarnation: u16,
    /// Failed or left.
    pub gone: bool,
    /// This generation has announced that it leaves.
    pub leaving: bool,
    /// An operator has removed it.
    pub removed: bool,
    /// It departed within [`crate::limits::SHORT_LIFETIME`].
    pub brief: bool,
    /// The time since it departed.
    pub age: Duration,
    pub meta: Option<Meta>,
}

/// A request to check that a member is alive. The answer repeats the nonce `round`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Doubt {
    pub identity: Identity,
    pub incarnation: u16,
    pub suspected: bool,
    pub round: u32,
}

/// The answer to a [`Doubt`] with the same round. The section type says whether the member was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub identity: Identity,
    pub incarnation: u16,
    pub round: u32,
}

/// A validated section of a known type.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    Swim(SwimPacket),
    /// Notices: metadata versions that the sender has, and members that are leaving.
    News {
        held: Vec<Life>,
        leaving: Vec<Life>,
    },
    /// Requests the metadata of these nodes.
    Pull(Vec<NodeId>),
    Meta(Vec<Meta>),
    /// Asks a seed, which is known only by address, for its identity.
    Hello {
        identity: Identity,
        name: Name,
        challenge: u64,
        /// The sender does not want to join, only to locate this node.
        seeks: Option<NodeId>,
    },
    /// Answers a hello. With a holder, the name is taken and the join is refused.
    Welcome {
        identity: Identity,
        challenge: u64,
        holder: Option<NodeId>,
    },
    /// Notifies the receiver that it is a suspect or, with `gone`, considered dead.
    Rumour {
        identity: Identity,
        incarnation: u16,
        gone: bool,
    },
    /// Starts a sync with the hashes of the sender's buckets.
    Digest(Vec<u32>),
    Entries(Vec<Entry>),
    /// Requests the entries of the buckets in this bitmap.
    Want(u64),
    /// Asks the receiver to prove that it is alive, and may notify it of a suspicion.
    Call(Doubt),
    /// Answers a call. A witness forwards it to the requester.
    Here(Report),
    /// Asks the receiver to call another member, as a witness.
    Doubt(Doubt),
    /// The witness could not reach the member either.
    Confirm(Report),
    /// The target of the receiver's indirect ping with this number did not answer.
    Nack(u8),
    /// The sender's network coordinate.
    Coordinate(Coordinate),
    /// The sender's wall-clock time.
    Time(Timestamp),
    Broadcasts(Vec<Received>),
    /// A reply to one of the receiver's queries.
    Answer(AnswerPart),
    /// A reply that the receiver forwards to the query's originator.
    Relay {
        to: NodeId,
        answer: AnswerPart,
    },
    /// Confirms that one of the receiver's replies has arrived.
    Receipt {
        key: QueryKey,
        answer: bool,
    },
    EventDigest(proto::EventDigest),
    /// Events that the receiver's digest lacked.
    Events(Vec<UserEvent>),
    /// A payload for one generation of one member.
    Direct {
        to: Life,
        bytes: Bytes,
    },
}

/// A datagram or a frame whose sections are all well formed.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub sender: Life,
    pub parts: Vec<Part>,
    /// The number of sections of unknown types.
    pub skipped: u64,
    pub traffic: Traffic,
}

impl Packet {
    /// Decodes all sections. The first must name the sender.
    ///
    /// # Errors
    /// The reason to drop the whole packet.
    pub fn read(sections: Vec<Section>) -> Result<Packet, DropReason> {
        let mut sections = sections.into_iter();
        let first = sections.next().ok_or(DropReason::Sender)?;
        if first.kind != kind::SENDER {
            return Err(DropReason::Sender);
        }
        let sender = proto::Life::decode(first.body)
            .ok()
            .and_then(|life| life.check())
            .filter(|life| life.version > 0)
            .ok_or(DropReason::Sender)?;
        let mut packet = Packet {
            sender,
            parts: Vec::new(),
            skipped: 0,
            traffic: Traffic::Gossip,
        };
        for section in sections {
            let kind = section.kind;
            match read_part(section)? {
                Some(part) => {
                    if packet.parts.is_empty() {
                        packet.traffic = if let Part::Swim(swim) = &part {
                            Traffic::of_swim(&swim.header.message)
                        } else {
                            Traffic::of(kind)
                        };
                    }
                    packet.parts.push(part);
                }
                None => packet.skipped += 1,
            }
        }
        Ok(packet)
    }

    /// Whether the packet names a higher generation of the node `me`. Such a packet cannot be an old recording, so
    /// it needs no admission.
    pub fn supersedes(&self, me: Life) -> bool {
        let newer = |life: &Life| life.node == me.node && life.generation > me.generation;
        let later = |id: &Identity| id.node == me.node && id.generation > me.generation;
        self.parts.iter().any(|part| {
            matches!(part, Part::News { held, leaving } if held.iter().chain(leaving).any(newer))
                || matches!(part, Part::Swim(swim) if swim.identities().any(later))
        })
    }
}

impl Traffic {
    pub(crate) fn of(section: u8) -> Traffic {
        match section {
            kind::PULL | kind::META => Traffic::Meta,
            kind::HELLO | kind::WELCOME => Traffic::Join,
            kind::RUMOUR | kind::CALL | kind::HERE | kind::DOUBT | kind::CONFIRM => {
                Traffic::Suspicion
            }
            kind::DIGEST | kind::ENTRIES | kind::WANT => Traffic::Sync,
            kind::NACK => Traffic::Probe,
            kind::BROADCASTS
            | kind::ANSWER
            | kind::RELAY
            | kind::RECEIPT
            | kind::EVENT_DIGEST
            | kind::EVENTS
            | kind::DIRECT => Traffic::Broadcast,
            _ => Traffic::Gossip,
        }
    }

    pub(crate) fn of_swim(message: &foca::Message<Identity>) -> Traffic {
        use foca::Message;
        match message {
            Message::Ping(_)
            | Message::Ack(_)
            | Message::PingReq { .. }
            | Message::IndirectPing { .. }
            | Message::IndirectAck { .. }
            | Message::ForwardedAck { .. } => Traffic::Probe,
            Message::Announce | Message::Feed => Traffic::Join,
            Message::Gossip | Message::Broadcast | Message::TurnUndead => Traffic::Gossip,
        }
    }
}

fn read_part(section: Section) -> Result<Option<Part>, DropReason> {
    let body = section.body;
    let part = match section.kind {
        kind::SENDER => return Err(DropReason::Sender),
        kind::SWIM => {
            return SwimPacket::decode(&body)
                .map(|packet| Some(Part::Swim(packet)))
                .ok_or(DropReason::Swim);
        }
        kind::NEWS => read(body, proto::News::check),
        kind::PULL => read(body, proto::Pull::check),
        kind::META => read(body, proto::Metas::check),
        kind::HELLO => read(body, proto::Hello::check),
        kind::WELCOME => read(body, proto::Welcome::check),
        kind::RUMOUR => read(body, proto::Rumour::check),
        kind::DIGEST => read(body, proto::Digest::check),
        kind::ENTRIES => read(body, proto::Entries::check),
        kind::WANT => read(body, |want: proto::Want| Some(Part::Want(want.buckets))),
        kind::CALL => read(body, |call: proto::Doubt| call.check().map(Part::Call)),
        kind::HERE => read(body, |here: proto::Here| here.check().map(Part::Here)),
        kind::DOUBT => read(body, |doubt: proto::Doubt| doubt.check().map(Part::Doubt)),
        kind::CONFIRM => read(body, |here: proto::Here| here.check().map(Part::Confirm)),
        kind::NACK => read(body, |nack: proto::Nack| {
            u8::try_from(nack.number).ok().map(Part::Nack)
        }),
        kind::COORDINATE => Coordinate::decode(&body).map(Part::Coordinate),
        kind::TIME => {
            let nanos = body[..].try_into().ok().map(i64::from_le_bytes);
            nanos.map(Timestamp::from_nanos).map(Part::Time)
        }
        kind::BROADCASTS => read(body, proto::Broadcasts::check),
        kind::ANSWER => read(body, proto::Answer::check),
        kind::RELAY => read(body, proto::Relay::check),
        kind::RECEIPT => read(body, proto::Receipt::check),
        kind::EVENT_DIGEST => read(body, proto::EventDigest::check),
        kind::EVENTS => read(body, proto::Events::check),
        kind::DIRECT => read(body, proto::Direct::check),
        _ => return Ok(None),
    };
    part.map(Some).ok_or(DropReason::Body)
}

fn read<M: Message + Default>(body: Bytes, check: impl Fn(M) -> Option<Part>) -> Option<Part> {
    M::decode(body).ok().and_then(check)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::limits;
    use crate::wire::NodeTags;
    use crate::wire::identity::tests::identity;

    fn life(version: u64) -> Life {
        Life {
            node: NodeId(u128::MAX),
            generation: Generation(u64::from(u32::MAX)),
            version,
        }
    }

    /// The largest metadata that the limits allow.
    fn largest_meta() -> Meta {
        let value: Arc<str> = "v"
            .repeat(limits::TAG_VALUE_BYTES - limits::TAG_OVERHEAD_BYTES - 1)
            .into();
        let tags: Tags = ["a", "b"].map(|key| (Arc::from(key), value.clone())).into();
        let tags = NodeTags::new(tags).expect("within bounds").into_tags();
        Meta {
            life: life(u64::MAX),
            name: Name::new(&"n".repeat(shoal_api::limits::NAME_BYTES)).expect("a name"),
            tags,
        }
    }

    #[test]
    fn sizes_stay_below_their_bounds() {
        let wire_life = proto::Life::from(life(u64::MAX));
        assert!(wire_life.encoded_len() <= limits::LIFE_BYTES);
        let meta = proto::Meta::from(&largest_meta());
        assert!(
            meta.encoded_len() <= limits::META_BYTES,
            "{}",
            meta.encoded_len()
        );
        let many: Tags = (0..limits::TAGS)
            .map(|i| (Arc::from(format!("{i:02}")), Arc::from("x".repeat(6))))
            .collect();
        let many = Meta {
            tags: NodeTags::new(many).expect("within bounds").into_tags(),
            ..largest_meta()
        };
        assert!(proto::Meta::from(&many).encoded_len() <= limits::META_BYTES);
        let identity = identity(u128::MAX, u64::from(u32::MAX), u32::MAX, "[fd00::1]:65535");
        let entry = Entry {
            identity,
            incarnation: u16::MAX,
            gone: true,
            leaving: true,
            removed: true,
            brief: true,
            age: Duration::MAX,
            meta: None,
        };
        assert!(proto::Entry::from(&entry).encoded_len() <= limits::ENTRY_BYTES);
        let rumour = proto::Rumour {
            identity: identity.to_bytes(),
            incarnation: u32::from(u16::MAX),
            gone: true,
        };
        assert!(rumour.encoded_len() <= limits::RUMOUR_BYTES);
    }

    #[test]
    fn metadata_round_trips() {
        let meta = largest_meta();
        assert_eq!(proto::Meta::from(&meta).check(), Some(meta));
    }

    #[test]
    fn a_missing_sender_or_a_malformed_body_is_refused() {
        let section = |kind: u8, body: Vec<u8>| Section {
            kind,
            body: body.into(),
        };
        let sender = section(kind::SENDER, proto::Life::from(life(1)).encode_to_vec());
        for (sections, reason) in [
            (vec![], DropReason::Sender),
            (vec![section(kind::SENDER, vec![])], DropReason::Sender),
            (vec![section(kind::NEWS, vec![])], DropReason::Sender),
            (vec![sender.clone(), sender.clone()], DropReason::Sender),
            (
                vec![sender.clone(), section(kind::SWIM, vec![1])],
                DropReason::Swim,
            ),
            (
                vec![sender.clone(), section(kind::META, vec![0x0a, 0])],
                DropReason::Body,
            ),
            (
                vec![sender.clone(), section(kind::DIGEST, vec![])],
                DropReason::Body,
            ),
            (
                vec![sender.clone(), section(kind::PULL, vec![0x0a, 9])],
                DropReason::Body,
            ),
        ] {
            assert_eq!(Packet::read(sections).err(), Some(reason));
        }
        let unknown = vec![sender, section(250, vec![1, 2, 3])];
        let packet = Packet::read(unknown).expect("unknown sections are skipped");
        assert_eq!((packet.parts.len(), packet.skipped), (0, 1));
    }
}
