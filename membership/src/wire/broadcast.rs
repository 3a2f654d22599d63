//! The protobuf messages of events, queries and replies, and their validation. Tag numbers are never
//! reused.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use shoal_api::{Name, NodeId};

use super::proto::Life;
use super::{
    EventBody, EventName, Filter, Identity, LamportTime, Part, QueryKey, QueryOptions,
    QueryRequest, UserEvent,
};
use crate::limits;

/// A decoded broadcast with its original bytes, which are forwarded unchanged.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    pub bytes: Bytes,
    pub content: Content,
}

#[derive(Clone, Debug)]
pub(crate) enum Content {
    Event(UserEvent),
    Query(Box<QueryPart>),
    /// An operator's removal of a departed member.
    Removal {
        identity: Identity,
        prune: bool,
    },
    /// A type from a newer release.
    Unknown,
}

/// A validated query, with its filter compiled.
#[derive(Clone, Debug)]
pub(crate) struct QueryPart {
    pub key: QueryKey,
    pub name: EventName,
    pub payload: Bytes,
    pub filter: Filter,
    pub origin: Identity,
    pub acks: bool,
    pub relay: u8,
    pub timeout: Duration,
}

/// A validated reply. An acknowledgement has no `answer`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AnswerPart {
    pub key: QueryKey,
    pub node: NodeId,
    pub answer: Option<Bytes>,
}

/// One section: `repeated bytes items = 1`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Broadcasts {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub items: Vec<Bytes>,
}

impl Broadcasts {
    pub fn check(self) -> Option<Part> {
        if self.items.is_empty() || self.items.len() > limits::BROADCASTS_PER_SECTION {
            return None;
        }
        let items: Option<Vec<_>> = self.items.into_iter().map(read).collect();
        Some(Part::Broadcasts(items?))
    }
}

fn read(bytes: Bytes) -> Option<Received> {
    if bytes.is_empty() || bytes.len() > limits::BROADCAST_BYTES {
        return None;
    }
    let broadcast = Broadcast::decode(bytes.clone()).ok()?;
    let content = match (broadcast.event, broadcast.query, broadcast.removal) {
        (Some(event), None, None) => Content::Event(event.check()?),
        (None, Some(query), None) => Content::Query(Box::new(query.check()?)),
        (None, None, Some(removal)) => removal.check()?,
        (None, None, None) => Content::Unknown,
        (Some(_), _, _) | (_, Some(_), _) => return None,
    };
    Some(Received { bytes, content })
}

/// One broadcast: exactly one of its fields.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Broadcast {
    #[prost(message, optional, tag = "1")]
    pub event: Option<Event>,
    #[prost(message, optional, tag = "2")]
    pub query: Option<Query>,
    #[prost(message, optional, tag = "3")]
    pub removal: Option<Removal>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Event {
    #[prost(uint64, tag = "1")]
    pub ltime: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub payload: Bytes,
    #[prost(bool, tag = "4")]
    pub coalesce: bool,
}

impl From<&UserEvent> for Event {
    fn from(event: &UserEvent) -> Event {
        Event {
            ltime: event.ltime.0,
            name: event.name.as_str().to_owned(),
            payload: event.payload.clone(),
            coalesce: event.coalesce,
        }
    }
}

impl Event {
    pub fn check(self) -> Option<UserEvent> {
        let name = EventName::new(&self.name).ok()?;
        let body = EventBody::new(name, self.payload, self.coalesce).ok()?;
        Some(body.at(LamportTime(self.ltime)))
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Query {
    #[prost(uint64, tag = "1")]
    pub ltime: u64,
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(bytes = "bytes", tag = "4")]
    pub payload: Bytes,
    #[prost(string, repeated, tag = "5")]
    pub nodes: Vec<String>,
    #[prost(message, repeated, tag = "6")]
    pub tags: Vec<super::proto::Tag>,
    #[prost(bytes = "bytes", tag = "7")]
    pub origin: Bytes,
    #[prost(bool, tag = "8")]
    pub acks: bool,
    #[prost(uint32, tag = "9")]
    pub relay: u32,
    #[prost(uint64, tag = "10")]
    pub timeout_millis: u64,
}

impl Query {
    /// Leaves the time, id, origin and timeout for the originator to fill in.
    pub fn of(request: &QueryRequest) -> Query {
        let options = &request.options;
        let tags = options.tags.iter();
        Query {
            name: request.name.as_str().to_owned(),
            payload: request.payload.clone(),
            nodes: (options.nodes.iter())
                .map(|name| name.as_str().to_owned())
                .collect(),
            tags: tags
                .map(|(key, value)| super::proto::Tag {
                    key: key.to_string(),
                    value: value.to_string(),
                })
                .collect(),
            acks: options.acks,
            relay: u32::from(options.relay),
            ..Query::default()
        }
    }

    pub fn check(self) -> Option<QueryPart> {
        let name = EventName::new(&self.name).ok()?;
        let nodes: Result<Vec<_>, _> = self.nodes.iter().map(|name| Name::new(name)).collect();
        let tags = self.tags.into_iter();
        let options = QueryOptions {
            nodes: nodes.ok()?,
            tags: tags
                .map(|tag| (Arc::from(tag.key), Arc::from(tag.value)))
                .collect(),
            acks: self.acks,
            timeout: Some(Duration::from_millis(self.timeout_millis)),
            relay: u8::try_from(self.relay).ok()?,
        };
        let request = QueryRequest::new(name, self.payload, options).ok()?;
        let options = request.options;
        Some(QueryPart {
            key: key(self.ltime, self.id),
            name: request.name,
            payload: request.payload,
            filter: Filter::new(options.nodes, &options.tags).ok()?,
            origin: Identity::decode_all(&self.origin)?,
            acks: options.acks,
            relay: options.relay,
            timeout: options.timeout?,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Removal {
    #[prost(bytes = "bytes", tag = "1")]
    pub identity: Bytes,
    #[prost(bool, tag = "2")]
    pub prune: bool,
}

impl Removal {
    fn check(self) -> Option<Content> {
        Some(Content::Removal {
            identity: Identity::decode_all(&self.identity)?,
            prune: self.prune,
        })
    }
}

/// An acknowledgement, or an answer, to one query.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Answer {
    #[prost(uint64, tag = "1")]
    pub ltime: u64,
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    #[prost(message, optional, tag = "3")]
    pub node: Option<Life>,
    #[prost(bytes = "bytes", optional, tag = "4")]
    pub answer: Option<Bytes>,
}

impl From<&AnswerPart> for Answer {
    fn from(part: &AnswerPart) -> Answer {
        Answer {
            ltime: part.key.ltime.0,
            id: part.key.id,
            node: Some(node(part.node)),
            answer: part.answer.clone(),
        }
    }
}

impl Answer {
    pub fn check(self) -> Option<Part> {
        Some(Part::Answer(self.part()?))
    }

    fn part(self) -> Option<AnswerPart> {
        let fits = |answer: &Bytes| answer.len() <= limits::ANSWER_BYTES;
        self.answer.as_ref().is_none_or(fits).then_some(())?;
        Some(AnswerPart {
            key: key(self.ltime, self.id),
            node: self.node?.node()?,
            answer: self.answer,
        })
    }
}

/// A reply that the receiver forwards to the query's originator.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Relay {
    #[prost(message, optional, tag = "1")]
    pub to: Option<Life>,
    #[prost(message, optional, tag = "2")]
    pub answer: Option<Answer>,
}

impl Relay {
    pub fn check(self) -> Option<Part> {
        Some(Part::Relay {
            to: self.to?.node()?,
            answer: self.answer?.part()?,
        })
    }
}

/// An acknowledgement or an answer has arrived.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Receipt {
    #[prost(uint64, tag = "1")]
    pub ltime: u64,
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    #[prost(bool, tag = "3")]
    pub answer: bool,
}

impl Receipt {
    pub fn check(self) -> Option<Part> {
        Some(Part::Receipt {
            key: key(self.ltime, self.id),
            answer: self.answer,
        })
    }
}

/// A node's Lamport clocks, and the fingerprints of its newest events.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EventDigest {
    #[prost(uint64, tag = "1")]
    pub event_clock: u64,
    #[prost(uint64, tag = "2")]
    pub query_clock: u64,
    #[prost(fixed64, repeated, tag = "3")]
    pub newest: Vec<u64>,
    /// This digest answers another, and needs no reply.
    #[prost(bool, tag = "4")]
    pub last: bool,
    /// The sender is joining, and needs the receiver's clocks even if the events match.
    #[prost(bool, tag = "5")]
    pub joining: bool,
}

impl EventDigest {
    pub fn check(self) -> Option<Part> {
        (self.newest.len() <= limits::EVENTS_COMPARED).then_some(Part::EventDigest(self))
    }
}

/// One section of events that the receiver lacked.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Events {
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<Event>,
}

impl Events {
    pub fn check(self) -> Option<Part> {
        let events: Option<Vec<_>> = self.events.into_iter().map(Event::check).collect();
        Some(Part::Events(events?))
    }
}

/// Encodes a node id without a generation.
pub(crate) fn node(node: NodeId) -> Life {
    super::Life::unversioned(node, shoal_api::Generation(0)).into()
}

/// Encodes the broadcast that removes a departed member.
pub(crate) fn removal(identity: Identity, prune: bool) -> Bytes {
    let removal = Removal {
        identity: identity.to_bytes(),
        prune,
    };
    let broadcast = Broadcast {
        removal: Some(removal),
        ..Broadcast::default()
    };
    broadcast.encode_to_vec().into()
}

fn key(ltime: u64, id: u64) -> QueryKey {
    QueryKey {
        ltime: LamportTime(ltime),
        id,
    }
}
