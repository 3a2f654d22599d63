//! The channels in the ledger's record store, and which channels keep failing.

use prost::Message;
use shoal_ledger::records::{Record, Records};

use super::queue::Queued;

/// What the leader must know of a channel to decide what it receives, and when.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChannelRecord {
    /// The name of the record. The ledger records deliveries by it.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The revision of the records that stored it, which distinguishes it from an earlier channel of this name. 0 for
    /// a channel in a master's file.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The key of its destination, such as `webhook`.
    #[prost(string, tag = "3")]
    pub kind: String,
    /// Whether it receives every event of jobs and services.
    #[prost(bool, tag = "4")]
    pub all_events: bool,
    /// The events that it receives otherwise.
    #[prost(string, repeated, tag = "5")]
    pub events: Vec<String>,
    /// Whether it receives the problems that are errors.
    #[prost(bool, tag = "6")]
    pub errors: bool,
    /// Whether it receives the problems that are warnings.
    #[prost(bool, tag = "7")]
    pub warnings: bool,
    /// The most messages in a minute.
    #[prost(uint32, tag = "8")]
    pub per_minute: u32,
    /// The interval, if it is a heartbeat.
    #[prost(uint32, optional, tag = "9")]
    pub every_seconds: Option<u32>,
    /// Its whole definition, encrypted with the cluster key. Empty for a channel in a master's file.
    #[prost(bytes = "vec", tag = "10")]
    pub encrypted: Vec<u8>,
}

impl Record for ChannelRecord {
    const KIND: u32 = 82;
}

impl ChannelRecord {
    /// The channels in use: those of the file, and the stored ones with other names.
    pub fn in_use(of_file: &[ChannelRecord], records: &Records) -> Vec<ChannelRecord> {
        let stored = records.list::<ChannelRecord>().map(|(_, it)| it);
        let stored = stored.filter(|it| of_file.iter().all(|own| own.name != it.name));
        of_file.iter().cloned().chain(stored).collect()
    }

    /// Whether it comes from the ledger.
    pub fn is_stored(&self) -> bool {
        self.revision > 0
    }

    /// Whether it should receive a notification, and has not.
    pub fn awaits(&self, row: &Queued) -> bool {
        let is_subscribed = match row.audience {
            None => self.all_events || self.events.contains(&row.event),
            Some(to) if to.is_escalation => self.errors && !self.warnings,
            Some(to) => (to.errors && self.errors) || (to.warnings && self.warnings),
        };
        is_subscribed && !row.delivered.contains(&self.name)
    }
}

/// Marks a channel, by its name, that keeps failing.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FailureRecord {
    /// When the leader first recorded it, in nanoseconds since 1970.
    #[prost(int64, tag = "1")]
    pub since: i64,
    /// Why an attempt failed. It contains no credentials.
    #[prost(string, tag = "2")]
    pub error: String,
    /// Whether the channel is a heartbeat.
    #[prost(bool, tag = "3")]
    pub is_heartbeat: bool,
}

impl Record for FailureRecord {
    const KIND: u32 = 83;
}
