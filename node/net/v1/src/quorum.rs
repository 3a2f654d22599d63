//! The masters: which ones vote, which one leads, and the requests that change this.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The leading master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Leader {
    /// Its node id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// The address of its API.
    pub http: String,
    /// The address of its peer port.
    pub peer: String,
    /// The Raft term.
    pub term: u64,
    /// Its process id.
    pub pid: u32,
    /// Its Raft id.
    pub raft_id: String,
}

/// The quorum, as one master sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Quorum {
    /// The cluster id. Null before bootstrap.
    pub cluster: Option<String>,
    /// Changes with a forced recovery or a restore. Null before bootstrap.
    pub incarnation: Option<u64>,
    /// Voters and learners, by Raft id.
    pub masters: Vec<QuorumMaster>,
    /// The Raft term.
    pub term: u64,
    /// The last ledger index that the answering master has applied.
    pub index: u64,
    /// The leader's Raft id, if a leader is known.
    pub leader: Option<String>,
    /// How long a voter may be missing before a spare takes its vote.
    pub replace_dead_seconds: u64,
}

/// One master in the quorum. Its node id, name and addresses are null until it has registered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QuorumMaster {
    /// Its Raft id.
    pub raft_id: String,
    /// Its node id.
    pub id: Option<String>,
    /// Its name.
    pub name: Option<String>,
    /// `leader` or `follower`.
    pub role: String,
    /// Whether it votes. A master that does not vote is a spare.
    pub voter: bool,
    /// The address of its peer port.
    pub peer: Option<String>,
    /// The address of its API.
    pub http: Option<String>,
    /// Its gossip status: `alive`, `suspect`, `leaving`, `left` or `failed`.
    pub status: String,
    /// Its replicated log index. Null unless the leader served the request.
    pub matched: Option<u64>,
    /// Whether it has responded to the leader recently. Null unless the leader served the request.
    pub answers: Option<bool>,
    /// How long it has been missing. Null if it is not.
    pub missing_seconds: Option<u64>,
}

/// Selects the master for a change of the quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QuorumChange {
    /// A name or a Raft id. Only a transfer may omit it, and then selects any caught-up master.
    #[serde(default)]
    pub master: Option<String>,
}

/// The result of a change of the quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QuorumChanged {
    /// The leader's name, if a leader is known.
    pub leader: Option<String>,
}
