//! The protobuf bodies of sections. Each `check` validates a decoded body. Tag numbers are never reused.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use shoal_api::member::Tags;
use shoal_api::{Generation, Name, NodeId};

use super::{Identity, NodeTags, Part, Report};
use crate::limits;

pub(crate) use super::broadcast::{
    Answer, Broadcast, Broadcasts, Event, EventDigest, Events, Query, Receipt, Relay, node, removal,
};

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Life {
    #[prost(fixed64, tag = "1")]
    pub node_high: u64,
    #[prost(fixed64, tag = "2")]
    pub node_low: u64,
    #[prost(uint64, tag = "3")]
    pub generation: u64,
    #[prost(uint64, tag = "4")]
    pub version: u64,
}

impl From<super::Life> for Life {
    fn from(life: super::Life) -> Life {
        Life {
            node_high: (life.node.0 >> 64) as u64,
            node_low: life.node.0 as u64,
            generation: life.generation.0,
            version: life.version,
        }
    }
}

impl Life {
    pub fn node(&self) -> Option<NodeId> {
        let node = NodeId(u128::from(self.node_high) << 64 | u128::from(self.node_low));
        (node != NodeId(0)).then_some(node)
    }

    pub fn check(self) -> Option<super::Life> {
        let in_range = self.generation > 0 && u32::try_from(self.generation).is_ok();
        let node = self.node()?;
        in_range.then_some(super::Life {
            node,
            generation: Generation(self.generation),
            version: self.version,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Direct {
    #[prost(message, optional, tag = "1")]
    pub to: Option<Life>,
    #[prost(bytes = "bytes", tag = "2")]
    pub bytes: Bytes,
}

impl Direct {
    pub fn check(self) -> Option<Part> {
        let (to, bytes) = (self.to?.check()?, self.bytes);
        (bytes.len() <= limits::DIRECT_BYTES).then_some(Part::Direct { to, bytes })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct News {
    #[prost(message, repeated, tag = "1")]
    pub held: Vec<Life>,
    #[prost(message, repeated, tag = "2")]
    pub leaving: Vec<Life>,
}

impl News {
    pub fn check(self) -> Option<Part> {
        let lives = |lives: Vec<Life>| lives.into_iter().map(Life::check).collect();
        Some(Part::News {
            held: Option::<Vec<_>>::filter(lives(self.held), |lives| {
                lives.iter().all(|life: &super::Life| life.version > 0)
            })?,
            leaving: lives(self.leaving)?,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Pull {
    #[prost(message, repeated, tag = "1")]
    pub nodes: Vec<Life>,
}

impl Pull {
    pub fn check(self) -> Option<Part> {
        if self.nodes.len() > limits::PULLS_PER_DATAGRAM {
            return None;
        }
        let nodes: Option<Vec<_>> = self.nodes.iter().map(Life::node).collect();
        Some(Part::Pull(nodes?))
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Tag {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct Meta {
    #[prost(message, optional, tag = "1")]
    pub life: Option<Life>,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(message, repeated, tag = "3")]
    pub tags: Vec<Tag>,
}

impl From<&super::Meta> for Meta {
    fn from(meta: &super::Meta) -> Meta {
        Meta {
            life: Some(meta.life.into()),
            name: meta.name.as_str().to_owned(),
            tags: (meta.tags.iter())
                .map(|(key, value)| Tag {
                    key: key.to_string(),
                    value: value.to_string(),
                })
                .collect(),
        }
    }
}

impl Meta {
    pub fn check(self) -> Option<super::Meta> {
        let life = self.life?.check().filter(|life| life.version > 0)?;
        let name = Name::new(&self.name).ok()?;
        let count = self.tags.len();
        let tags: Tags = (self.tags.into_iter())
            .map(|tag| (Arc::from(tag.key), Arc::from(tag.value)))
            .collect();
        if tags.len() != count {
            return None;
        }
        let tags = NodeTags::new(tags).ok()?.into_tags();
        Some(super::Meta { life, name, tags })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Metas {
    #[prost(message, repeated, tag = "1")]
    pub metas: Vec<Meta>,
}

impl Metas {
    pub fn check(self) -> Option<Part> {
        let metas: Option<Vec<_>> = self.metas.into_iter().map(Meta::check).collect();
        Some(Part::Meta(metas?))
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Hello {
    #[prost(bytes = "bytes", tag = "1")]
    pub identity: Bytes,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(fixed64, tag = "3")]
    pub challenge: u64,
    #[prost(message, optional, tag = "4")]
    pub seeks: Option<Life>,
}

impl Hello {
    pub fn check(self) -> Option<Part> {
        Some(Part::Hello {
            identity: Identity::decode_all(&self.identity)?,
            name: Name::new(&self.name).ok()?,
            challenge: self.challenge,
            seeks: self.seeks.and_then(|life| life.node()),
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Welcome {
    #[prost(bytes = "bytes", tag = "1")]
    pub identity: Bytes,
    #[prost(fixed64, tag = "2")]
    pub challenge: u64,
    #[prost(message, optional, tag = "3")]
    pub holder: Option<Life>,
    /// The identity of the node that the hello seeks; empty if it is unknown.
    #[prost(bytes = "bytes", tag = "4")]
    pub sought: Bytes,
    #[prost(bool, tag = "5")]
    pub sought_is_up: bool,
}

impl Welcome {
    pub fn check(self) -> Option<Part> {
        let holder = match self.holder {
            Some(life) => Some(life.node()?),
            None => None,
        };
        Some(Part::Welcome {
            identity: Identity::decode_all(&self.identity)?,
            challenge: self.challenge,
            holder,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Rumour {
    #[prost(bytes = "bytes", tag = "1")]
    pub identity: Bytes,
    #[prost(uint32, tag = "2")]
    pub incarnation: u32,
    #[prost(bool, tag = "3")]
    pub gone: bool,
}

impl Rumour {
    pub fn check(self) -> Option<Part> {
        Some(Part::Rumour {
            identity: Identity::decode_all(&self.identity)?,
            incarnation: u16::try_from(self.incarnation).ok()?,
            gone: self.gone,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Doubt {
    #[prost(bytes = "bytes", tag = "1")]
    pub identity: Bytes,
    #[prost(uint32, tag = "2")]
    pub incarnation: u32,
    #[prost(bool, tag = "3")]
    pub suspected: bool,
    #[prost(fixed32, tag = "4")]
    pub round: u32,
}

impl From<super::Doubt> for Doubt {
    fn from(doubt: super::Doubt) -> Doubt {
        Doubt {
            identity: doubt.identity.to_bytes(),
            incarnation: u32::from(doubt.incarnation),
            suspected: doubt.suspected,
            round: doubt.round,
        }
    }
}

impl Doubt {
    pub fn check(self) -> Option<super::Doubt> {
        Some(super::Doubt {
            identity: Identity::decode_all(&self.identity)?,
            incarnation: u16::try_from(self.incarnation).ok()?,
            suspected: self.suspected,
            round: self.round,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Here {
    #[prost(bytes = "bytes", tag = "1")]
    pub identity: Bytes,
    #[prost(uint32, tag = "2")]
    pub incarnation: u32,
    #[prost(fixed32, tag = "3")]
    pub round: u32,
}

impl Here {
    pub fn new(identity: Identity, incarnation: u16, round: u32) -> Here {
        Here {
            identity: identity.to_bytes(),
            incarnation: u32::from(incarnation),
            round,
        }
    }

    pub fn check(self) -> Option<Report> {
        Some(Report {
            identity: Identity::decode_all(&self.identity)?,
            incarnation: u16::try_from(self.incarnation).ok()?,
            round: self.round,
        })
    }
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Nack {
    #[prost(uint32, tag = "1")]
    pub number: u32,
}

#[derive(Clone, PartialEq, Message)]
pub struct Digest {
    #[prost(fixed32, repeated, tag = "1")]
    pub buckets: Vec<u32>,
}

impl Digest {
    pub fn check(self) -> Option<Part> {
        (self.buckets.len() == limits::SYNC_BUCKETS).then_some(Part::Digest(self.buckets))
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    #[prost(bytes = "bytes", tag = "1")]
    pub identity: Bytes,
    #[prost(uint32, tag = "2")]
    pub incarnation: u32,
    #[prost(bool, tag = "3")]
    pub gone: bool,
    #[prost(bool, tag = "4")]
    pub leaving: bool,
    #[prost(uint64, tag = "5")]
    pub age_millis: u64,
    #[prost(message, optional, tag = "6")]
    pub meta: Option<Meta>,
    #[prost(bool, tag = "7")]
    pub removed: bool,
    #[prost(bool, tag = "8")]
    pub brief: bool,
}

impl From<&super::Entry> for Entry {
    fn from(entry: &super::Entry) -> Entry {
        Entry {
            identity: entry.identity.to_bytes(),
            incarnation: u32::from(entry.incarnation),
            gone: entry.gone,
            leaving: entry.leaving,
            age_millis: u64::try_from(entry.age.as_millis()).unwrap_or(u64::MAX),
            meta: entry.meta.as_ref().map(Meta::from),
            removed: entry.removed,
            brief: entry.brief,
        }
    }
}

impl Entry {
    fn check(self) -> Option<super::Entry> {
        let identity = Identity::decode_all(&self.identity)?;
        let meta = match self.meta {
            Some(meta) => Some(meta.check()?),
            None => None,
        };
        let about_itself = (meta.as_ref()).is_none_or(|meta| meta.life.is_of(&identity));
        if !about_itself {
            return None;
        }
        Some(super::Entry {
            identity,
            incarnation: u16::try_from(self.incarnation).ok()?,
            gone: self.gone,
            leaving: self.leaving,
            removed: self.removed,
            brief: self.brief,
            age: Duration::from_millis(self.age_millis),
            meta,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Entries {
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<Entry>,
}

impl Entries {
    pub fn check(self) -> Option<Part> {
        let entries: Option<Vec<_>> = self.entries.into_iter().map(Entry::check).collect();
        Some(Part::Entries(entries?))
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Want {
    #[prost(fixed64, tag = "1")]
    pub buckets: u64,
}
