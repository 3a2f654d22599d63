//! Raft as a state machine without IO, and the protocol that bootstraps a cluster.
//!
//! This is the only crate that uses the `raft` crate. `node/base/disk` performs the writes of
//! [`Output::Persist`], and the shell carries [`Message`]s. Time is an argument, randomness comes
//! from a seed, and proposed bytes are opaque.
//!
//! A driver owns one [`Quorum`]. It passes one or more inputs to [`Quorum::step`], and then calls
//! [`Quorum::poll_output`] until that returns `None`. All proposals between two polls share one
//! append and one sync. When [`Quorum::next_deadline`] passes, the driver steps [`Input::Wake`]. It
//! must execute the outputs in order. The state machine withholds outputs that depend on a write
//! until [`Input::Persisted`].
//!
//! # Modules
//!
//! - `quorum`: the state machine. `quorum::change` adds, promotes and removes members. A spare
//!   master is a Raft *learner*, and `shoal_controllers::promotions` decides when it becomes a
//!   voter.
//! - `quorum::change` also transfers leadership.
//! - `quorum::snapshots`: requests a snapshot with [`Output::WantSnapshot`], and compacts the log.
//! - `bootstrap`: forms a new cluster exactly once.
//! - `election`: election timeouts and early campaigns. `Quorum::stream_broken` schedules an early
//!   campaign when the connection to the leader breaks.
//! - `reads`: linearizable reads, by ReadIndex.
//! - `persistence`, `tail`: pending disk writes; the in-memory end of the log.
//! - `sending`, `receiving`: snapshot transfer.
//! - `message`, `wire`: messages between masters; their translation for the `raft` crate.
//! - `config`, `input`, `output`, `entry`, `membership`, `status`: the types of the interface.

pub mod bootstrap;
mod config;
mod election;
mod entry;
mod input;
pub mod limits;
mod membership;
mod message;
mod output;
mod persistence;
mod quorum;
mod reads;
mod receiving;
mod sending;
mod status;
mod tail;
mod wire;

pub use config::{Config, ConfigError};
pub use entry::{Batch, EntryKind, HardState, LogEntry, Recovered, RecoveryError, Snapshot, found};
pub use input::{Input, ReadId, Ticket};
pub use membership::{ChangeRefusal, Membership, MembershipChange};
pub use message::{Message, MessageError};
pub use output::{Applied, DropReason, Output, TransferOutcome};
pub use quorum::{Quorum, StartError, Survey};
pub use status::{PeerProgress, RaftRole, Stats, Status};
