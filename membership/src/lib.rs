//! Cluster membership and failure detection: SWIM (through `foca`) with Lifeguard's extensions, and Serf's
//! tags, user events and queries.
//!
//! [`Membership`] is a pure state machine: it takes an [`Input`] and the time, and emits [`Output`]s. The shell
//! in `node/net/gossip` owns sockets, clocks and threads. Gossip is only a hint, and decides nothing about
//! leases, leaders or resources.
//!
//! # Layout
//!
//! Each module imports only modules from the rows below its own.
//!
//! | Module | Job |
//! | --- | --- |
//! | `machine` | Routes inputs to the parts, and applies `foca`'s effects; start at [`Membership::step`] |
//! | `sync` | Push/pull state sync |
//! | `broadcast` | User events and queries |
//! | `detector` | Probes, suspicion and local health |
//! | `admission` | Joining, and the defences against replayed packets and forged members |
//! | `members` | The member table, metadata and name conflicts |
//! | `runtime` | Time, the RNG, timers, streams and the output queue |
//! | `config`, `io` | Settings, inputs and outputs |
//! | `wire` | Packet formats, encryption, and the validated values that packets carry |
//! | `coordinates`, `stats`, `limits` | Vivaldi network coordinates; counters; bounds |
//!
//! # Terms
//!
//! - A *generation* counts the starts of a node. A higher one supersedes a lower one.
//! - An *incarnation* is SWIM's counter, which a node raises to refute a suspicion or its own failure.
//! - An *identity* is a node id, a generation, a renewal and an address. The *renewal* rises only when the
//!   incarnation numbers run out.
//! - A member is *up* while it is alive, suspect or leaving, and *departed* once it has failed or left.
//! - *Metadata* is a node's name and tags, versioned within a generation. Only the version is gossiped; a node
//!   that sees a newer one fetches the metadata from the sender.
//! - A *call* is a ping outside `foca`. Its answer must repeat a nonce, the *round*.
//! - A *witness* is a member that tries to reach a target on behalf of another member.
//!
//! Source: SWIM (Das et al. 2002), Lifeguard (Dadgar et al. 2018) and Serf. The formats are ours.

mod admission;
mod broadcast;
mod config;
mod coordinates;
mod detector;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod io;
pub mod limits;
mod machine;
mod members;
mod runtime;
mod stats;
mod sync;
mod wire;

pub use admission::locate::{Location, Locator};
pub use config::{Config, ConfigError, Profile, Tuning};
pub use coordinates::Coordinate;
pub use io::{Input, Output, StreamId};
pub use machine::Membership;
pub use shoal_api::member::{Member, MemberEvent, MemberStatus, Tags};
pub use stats::{DropReason, Stats, TRIP_MICROS, Traffic, Volume};
pub use wire::{
    AnswerBody, Clocks, EncryptionConfig, EventBody, EventError, EventName, Filter, FilterError,
    KEY_BYTES, Key, KeyId, Keyring, KeyringError, Label, LabelError, LamportTime, NoKey, NodeTags,
    Policy, Query, QueryEnd, QueryError, QueryKey, QueryOptions, QueryRequest, QueryToken, Reply,
    TagsError, UserEvent,
};
