//! Packet formats, and the validated values that packets carry.
//!
//! A packet is decoded in two layers: `envelope` decrypts it and splits it into sections, and `message` turns
//! each section into a [`Part`]. A packet is valid as a whole or is dropped. Nothing here depends on the state of
//! the cluster.

mod broadcast;
mod codec;
mod envelope;
pub(crate) mod identity;
mod keyring;
mod lamport;
mod message;
pub(crate) mod proto;
mod query;
mod tags;
mod user_event;

pub(crate) use broadcast::{AnswerPart, Content, QueryPart, Received};
pub(crate) use codec::{SwimCodec, SwimPacket, third_party};
pub(crate) use envelope::{Carrier, Cipher, Section, Sequence, Writer};
pub use envelope::{Label, LabelError};
pub(crate) use identity::Identity;
pub use keyring::{EncryptionConfig, KEY_BYTES, Key, KeyId, Keyring, KeyringError, NoKey, Policy};
pub use lamport::{Clocks, LamportTime};
pub(crate) use message::{Doubt, Entry, Life, Meta, Packet, Part, Report, kind};
pub use query::{
    AnswerBody, Filter, FilterError, Query, QueryEnd, QueryError, QueryKey, QueryOptions,
    QueryRequest, QueryToken, Reply,
};
pub use tags::{NodeTags, TagsError};
pub use user_event::{EventBody, EventError, EventName, UserEvent};
