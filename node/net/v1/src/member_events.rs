//! The events of `members/stream`: changes of members, user events, queries and the node's log.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::members::{GossipPayload, MemberInfo};

/// The data of one server-sent event. New types may be added.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GossipEvent {
    /// The time by the answering node's clock. Absent for `missed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<f64>,
    /// Its type, and the fields of that type.
    #[serde(flatten)]
    pub details: GossipDetails,
}

/// The types of events.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum GossipDetails {
    /// A member joined.
    MemberJoin {
        /// The member.
        member: MemberInfo,
    },
    /// A member is alive again.
    MemberAlive {
        /// The member.
        member: MemberInfo,
    },
    /// A member is suspected to have failed.
    MemberSuspect {
        /// The member.
        member: MemberInfo,
    },
    /// A member announced that it leaves.
    MemberLeaving {
        /// The member.
        member: MemberInfo,
    },
    /// A member left.
    MemberLeave {
        /// The member.
        member: MemberInfo,
    },
    /// A member failed.
    MemberFailed {
        /// The member.
        member: MemberInfo,
    },
    /// A member's name or tags changed.
    MemberUpdate {
        /// The member.
        member: MemberInfo,
    },
    /// A member was removed from the list.
    MemberReap {
        /// The member.
        member: ReapedMember,
    },
    /// A user event arrived.
    User {
        /// Its name.
        name: String,
        /// Its Lamport time.
        ltime: u64,
        /// Receivers may handle only the newest event with this name.
        coalesce: bool,
        /// Its payload.
        #[serde(flatten)]
        payload: GossipPayload,
    },
    /// A query arrived.
    Query {
        /// Its name.
        name: String,
        /// Its Lamport time.
        ltime: u64,
        /// The sender's node id.
        from: String,
        /// Its payload.
        #[serde(flatten)]
        payload: GossipPayload,
    },
    /// The node logged a line.
    Log {
        /// `error`, `warn`, `info`, `debug` or `trace`.
        level: String,
        /// The module that logged it.
        target: String,
        /// The message.
        message: String,
        /// Its structured fields.
        fields: BTreeMap<String, LogFieldValue>,
    },
    /// The client read too slowly.
    Missed {
        /// The number of missed items.
        count: u64,
        /// `events` or `log`.
        of: String,
    },
    /// A type that this release does not know.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

/// A member that is no longer in the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReapedMember {
    /// Its node id.
    pub id: String,
}

/// The value of a field of a log line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum LogFieldValue {
    /// A string.
    Text(String),
    /// A number. Null if it is not finite.
    Number(Option<serde_json::Number>),
    /// A boolean.
    Flag(bool),
}

impl fmt::Display for LogFieldValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LogFieldValue::Text(text) => text.fmt(f),
            LogFieldValue::Number(Some(number)) => number.fmt(f),
            LogFieldValue::Number(None) => f.write_str("null"),
            LogFieldValue::Flag(flag) => flag.fmt(f),
        }
    }
}
