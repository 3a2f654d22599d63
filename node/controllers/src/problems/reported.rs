//! The record of a problem that was reported and has not ended.

use prost::Message;
use shoal_ledger::records::Record;

use crate::notifications::{Audience, Object};

/// One problem of one object. The record's name consists of the problem's topic and the object.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Incident {
    /// The id of the problem when it was first reported.
    #[prost(string, tag = "1")]
    pub problem: String,
    /// Its condition.
    #[prost(string, tag = "2")]
    pub condition: String,
    /// Absent for a problem that names no object.
    #[prost(message, optional, tag = "3")]
    pub object: Option<Object>,
    /// The channels that were notified of its beginning, and are notified of its end.
    #[prost(message, required, tag = "4")]
    pub audience: Audience,
    /// When it was first reported, in nanoseconds since 1970.
    #[prost(int64, tag = "5")]
    pub since: i64,
    /// Consecutive incidents of this name that began soon after the previous one had ended.
    #[prost(uint32, tag = "6")]
    pub flaps: u32,
}

impl Record for Incident {
    const KIND: u32 = 84;
}
