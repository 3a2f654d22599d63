//! Members: nodes as the gossip sees them.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::id::{Generation, Name, NodeId};

/// The tag that a master carries while its disk is full.
pub const DISK_FULL_TAG: &str = "shoal_disk_full";

/// A member's state in the failure detector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MemberStatus {
    /// It answers probes.
    Alive,
    /// It did not answer a probe; it may refute.
    Suspect,
    /// It has announced that it will leave.
    Leaving,
    /// It left gracefully.
    Left,
    /// It stopped answering.
    Failed,
}

impl MemberStatus {
    /// Its name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            MemberStatus::Alive => "alive",
            MemberStatus::Suspect => "suspect",
            MemberStatus::Leaving => "leaving",
            MemberStatus::Left => "left",
            MemberStatus::Failed => "failed",
        }
    }
}

impl fmt::Display for MemberStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Key-value metadata that a node publishes.
pub type Tags = BTreeMap<Arc<str>, Arc<str>>;

/// A node as the gossip sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    pub generation: Generation,
    /// `None` until its tags have been pulled.
    pub name: Option<Name>,
    /// Where it gossips.
    pub gossip: SocketAddr,
    pub status: MemberStatus,
    pub tags: Tags,
}

/// A change in the list of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberEvent {
    /// It is new, has returned, or has a higher generation.
    Joined(Member),
    StatusChanged(Member),
    /// Its tags, name or address changed.
    Updated(Member),
    /// It was removed from the member list.
    Reaped(NodeId),
}
