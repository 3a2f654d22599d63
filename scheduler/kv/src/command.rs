//! The commands of the store and their outcomes, as the ledger stores them.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

use crate::{Acl, Caller, Error, limits};

/// The stored form of an [`Action`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Command {
    /// Absent if a newer release wrote it.
    #[prost(oneof = "Action", tags = "1, 2, 3, 4, 5")]
    pub action: Option<Action>,
}

/// A change of the store.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Action {
    /// Opens a session.
    #[prost(message, tag = "1")]
    Open(Open),
    /// Moves a session to a new connection.
    #[prost(message, tag = "2")]
    Attach(Attach),
    /// Closes a session.
    #[prost(message, tag = "3")]
    Close(Close),
    /// Removes what has expired. Only the leader decides this.
    #[prost(message, tag = "4")]
    Expire(Expire),
    /// Changes nodes.
    #[prost(message, tag = "5")]
    Write(Write),
}

impl Action {
    /// The bytes of its [`Command`].
    pub fn into_bytes(self) -> Bytes {
        Command { action: Some(self) }.encode_to_vec().into()
    }
}

/// Opens a session.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Open {
    /// The requested timeout, which is clamped.
    #[prost(uint32, tag = "1")]
    pub timeout_ms: u32,
    /// Random bytes that a client needs to resume the session.
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// The client's address.
    #[prost(string, tag = "3")]
    pub address: String,
    /// The highest zxid that the client has seen.
    #[prost(int64, tag = "4")]
    pub seen: i64,
    /// Replaces [`limits::TIMEOUT_MAX`], from format level 3.
    #[prost(uint32, optional, tag = "20")]
    pub max_timeout_ms: Option<u32>,
    /// Whether it is a master's own, and so exempt from the limits on sessions. From format level 3.
    #[prost(bool, tag = "21")]
    pub is_internal: bool,
}

/// Raises the epoch of a session, so that the writes of its earlier connections fail.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Attach {
    /// The session.
    #[prost(int64, tag = "1")]
    pub session: i64,
    /// That of [`Open`].
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// The highest zxid that the client has seen.
    #[prost(int64, tag = "3")]
    pub seen: i64,
}

/// Closes a session and deletes its ephemeral nodes.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Close {
    /// The session.
    #[prost(int64, tag = "1")]
    pub session: i64,
    /// The epoch of the caller's connection.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}

/// Closes silent sessions, or removes empty containers and expired TTL nodes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Expire {
    /// The sessions.
    #[prost(int64, repeated, tag = "1")]
    pub sessions: Vec<i64>,
    /// Whether to remove the nodes.
    #[prost(bool, tag = "2")]
    pub sweep: bool,
}

/// Transactions of one caller. They apply in order, and each succeeds or fails by itself.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Write {
    /// The caller's session, or 0.
    #[prost(int64, tag = "1")]
    pub session: i64,
    /// The epoch of its connection.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Its permissions.
    #[prost(message, required, tag = "3")]
    pub caller: Caller,
    /// The transactions.
    #[prost(message, repeated, tag = "4")]
    pub transactions: Vec<Transaction>,
    /// The store's size limit in bytes. The proposing master sets it, because apply reads no configuration.
    #[prost(uint64, tag = "5")]
    pub quota: u64,
    /// For an import, the source's latest zxid. The store's is raised to it.
    #[prost(int64, tag = "6")]
    pub source_zxid: i64,
    /// The size limits of the subtrees that it changes, from format level 3. The proposing master sets them too.
    #[prost(message, repeated, tag = "7")]
    pub shares: Vec<Share>,
    /// The format level whose rules apply, or 0 below level 3. The proposing master sets it.
    #[prost(uint32, tag = "20")]
    pub level: u32,
}

/// The size limit of a subtree.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Share {
    /// Its top node.
    #[prost(string, tag = "1")]
    pub path: String,
    /// The limit in bytes.
    #[prost(uint64, tag = "2")]
    pub quota: u64,
}

impl Write {
    /// One transaction without a session.
    pub fn of(caller: Caller, operations: Vec<Operation>) -> Write {
        let transactions = vec![Transaction { operations }];
        Write {
            caller,
            transactions,
            ..Write::default()
        }
    }

    /// What it counts for in the write rate.
    pub fn cost(&self) -> usize {
        let operations = self
            .transactions
            .iter()
            .map(|it| it.operations.len().max(1));
        operations.sum::<usize>() + self.encoded_len() / limits::BYTES_PER_WRITE
    }
}

/// Operations that apply together under one zxid, or not at all.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Transaction {
    /// Each sees the effects of those before it.
    #[prost(message, repeated, tag = "1")]
    pub operations: Vec<Operation>,
}

/// The type of an [`Operation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Kind {
    /// Compares the version.
    Check = 0,
    /// Creates a node.
    Create = 1,
    /// Deletes a node without children.
    Delete = 2,
    /// Sets the value.
    SetData = 3,
    /// Sets the ACL.
    SetAcl = 4,
    /// Sets the value, or creates the node.
    Put = 5,
    /// Creates the missing ancestors of the path, with the ACL of the nearest existing one.
    CreateParents = 6,
    /// Deletes all descendants.
    DeleteBelow = 7,
    /// Creates a node with the counters of another store's, unless an equal one exists.
    Import = 8,
}

/// The type of a new node. The numbers are ZooKeeper's create flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Mode {
    /// It stays until it is deleted.
    Persistent = 0,
    /// It is deleted with its session.
    Ephemeral = 1,
    /// Its name gets a counter as suffix.
    Sequential = 2,
    /// Both of these.
    EphemeralSequential = 3,
    /// It is deleted after its last child.
    Container = 4,
    /// It is deleted when it has no children and has not changed for its TTL.
    Ttl = 5,
    /// The same, with a counter as suffix.
    TtlSequential = 6,
}

/// One step of a [`Transaction`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Operation {
    /// A [`Kind`].
    #[prost(enumeration = "Kind", tag = "1")]
    pub kind: i32,
    /// The node.
    #[prost(string, tag = "2")]
    pub path: String,
    /// The new value. ZooKeeper distinguishes a null value from an empty one.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub data: Option<Bytes>,
    /// The new ACL.
    #[prost(message, repeated, tag = "4")]
    pub acl: Vec<Acl>,
    /// The expected version of the value, or of the ACL.
    #[prost(int32, optional, tag = "5")]
    pub version: Option<i32>,
    /// A [`Mode`].
    #[prost(enumeration = "Mode", tag = "6")]
    pub mode: i32,
    /// The TTL of a new node.
    #[prost(int64, optional, tag = "7")]
    pub ttl_ms: Option<i64>,
    /// The counters of an imported node.
    #[prost(message, optional, boxed, tag = "8")]
    pub stat: Option<Box<Stat>>,
    /// Whether a new node gets its parent's ACL, and not `acl`.
    #[prost(bool, tag = "9")]
    pub inherits_acl: bool,
}

impl Operation {
    /// An operation without a condition or a value.
    pub fn new(kind: Kind, path: impl Into<String>) -> Operation {
        Operation {
            kind: kind.into(),
            path: path.into(),
            ..Operation::default()
        }
    }
}

/// The counters of a node. Source: ZooKeeper's `Stat`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Stat {
    /// The zxid that created it.
    #[prost(int64, tag = "1")]
    pub czxid: i64,
    /// The zxid that last set its value.
    #[prost(int64, tag = "2")]
    pub mzxid: i64,
    /// When it was created, in milliseconds since 1970.
    #[prost(int64, tag = "3")]
    pub ctime: i64,
    /// When its value was last set.
    #[prost(int64, tag = "4")]
    pub mtime: i64,
    /// Changes of its value.
    #[prost(int32, tag = "5")]
    pub version: i32,
    /// Creations and deletions of its children.
    #[prost(int32, tag = "6")]
    pub cversion: i32,
    /// Changes of its ACL.
    #[prost(int32, tag = "7")]
    pub aversion: i32,
    /// The session of an ephemeral node, or 0.
    #[prost(int64, tag = "8")]
    pub owner: i64,
    /// Bytes of its value.
    #[prost(int32, tag = "9")]
    pub length: i32,
    /// Its children.
    #[prost(int32, tag = "10")]
    pub children: i32,
    /// The zxid that last created or deleted a child.
    #[prost(int64, tag = "11")]
    pub pzxid: i64,
}

/// The result of a [`Command`], or of a request that changes nothing.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Outcome {
    /// The store's zxid afterwards.
    #[prost(int64, tag = "1")]
    pub zxid: i64,
    /// The [`Error`] that refused all of it.
    #[prost(enumeration = "Error", optional, tag = "2")]
    pub error: Option<i32>,
    /// The session that was opened or attached, or those that were renewed.
    #[prost(int64, repeated, tag = "3")]
    pub sessions: Vec<i64>,
    /// The epoch of the connection that opened or attached it.
    #[prost(uint64, tag = "4")]
    pub epoch: u64,
    /// One for each transaction.
    #[prost(message, repeated, tag = "5")]
    pub verdicts: Vec<Verdict>,
}

impl Outcome {
    /// Why all of it was refused.
    pub fn refusal(&self) -> Option<Error> {
        self.error.is_some().then(|| self.error())
    }
}

/// The result of a [`Transaction`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Verdict {
    /// The store's zxid afterwards.
    #[prost(int64, tag = "1")]
    pub zxid: i64,
    /// The [`Error`] of the operation after those in `done`.
    #[prost(enumeration = "Error", optional, tag = "2")]
    pub error: Option<i32>,
    /// The operations that succeeded. After an error they were undone.
    #[prost(message, repeated, tag = "3")]
    pub done: Vec<Done>,
}

impl Verdict {
    /// Why it failed.
    pub fn failure(&self) -> Option<Error> {
        self.error.is_some().then(|| self.error())
    }
}

/// The result of an [`Operation`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Done {
    /// What a sequential node appended to the requested path.
    #[prost(string, tag = "1")]
    pub suffix: String,
    /// The node's counters afterwards.
    #[prost(message, required, tag = "2")]
    pub stat: Stat,
}
