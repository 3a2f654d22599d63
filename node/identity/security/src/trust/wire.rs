//! The frames of a `Trust` connection: one [`Hello`] from the node, then [`Update`]s from the master.

use std::time::Duration;

use prost::{Enumeration, Message};
use shoal_pki::Bundle;

use crate::limits;

/// The timing of a trust connection.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The interval between heartbeats.
    pub heartbeat: Duration,
    /// How long either end waits for the other.
    pub silence: Duration,
    /// How long the node waits for one master before it also dials the next.
    pub stagger: Duration,
}

impl Pace {
    /// For a node near the masters.
    pub const NEAR: Pace = Pace {
        heartbeat: limits::TRUST_HEARTBEAT,
        silence: limits::TRUST_SILENCE,
        stagger: limits::TRUST_STAGGER,
    };
    /// For a node in a remote site.
    pub const REMOTE: Pace = Pace {
        heartbeat: limits::TRUST_REMOTE_HEARTBEAT,
        silence: limits::TRUST_REMOTE_SILENCE,
        stagger: limits::TRUST_REMOTE_STAGGER,
    };
}

/// The node's only frame.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Hello {
    /// The DNS names and IP addresses that the node wants in its certificate.
    #[prost(string, repeated, tag = "1")]
    pub hosts: Vec<String>,
}

/// What a master says about itself and the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Verdict {
    /// The master has no quorum, or is being evicted. Its update may still be newer than the node's state.
    Stale = 0,
    /// The master is in contact with a quorum.
    Current = 1,
    /// The node is revoked. The update carries nothing else.
    Evicted = 2,
    /// The master has no record with the node's key. The update carries nothing else.
    Unknown = 3,
}

/// A change, or a heartbeat if it has neither a bundle nor a certificate.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Update {
    /// Whether the node should stay connected.
    #[prost(enumeration = "Verdict", tag = "1")]
    pub verdict: i32,
    /// The incarnation of the master's ledger.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// The revision of the master's records. Not every revision changes the bundle.
    #[prost(uint64, tag = "3")]
    pub revision: u64,
    /// The bundle, in the first update and whenever its contents change.
    #[prost(message, optional, tag = "4")]
    pub bundle: Option<Bundle>,
    /// A new certificate for the node, in DER.
    #[prost(bytes = "vec", optional, tag = "5")]
    pub certificate: Option<Vec<u8>>,
    /// Whether the node is a master that is being removed from the quorum before its eviction.
    #[prost(bool, tag = "6")]
    pub evicting: bool,
}
