//! The queue of notifications about services and problems, in the ledger's record store.

use prost::Message;
use shoal_ledger::records::{Record, Records, Transaction};

use crate::limits::NOTIFY_SERVICE_QUEUE;

/// A notification that has not reached all of its channels.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ServiceNotification {
    /// The id of the service or the problem.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The name of a [`shoal_workload::model::ServiceEvent`], `problem` or `resolved`.
    #[prost(string, tag = "2")]
    pub event: String,
    /// When it happened, in nanoseconds since 1970.
    #[prost(int64, tag = "3")]
    pub time: i64,
    /// The recipients of mail, separated by commas.
    #[prost(string, tag = "4")]
    pub owner: String,
    /// What happened, in a few words.
    #[prost(string, tag = "5")]
    pub subject: String,
    /// The details.
    #[prost(string, tag = "6")]
    pub message: String,
    /// The state of the service, as in `shoal status`.
    #[prost(string, tag = "7")]
    pub state: String,
    /// The healthy instances.
    #[prost(uint32, tag = "8")]
    pub healthy: u32,
    /// The desired instances.
    #[prost(uint32, tag = "9")]
    pub desired: u32,
    /// The id of the deployment, for an event of a deployment.
    #[prost(string, optional, tag = "10")]
    pub deployment: Option<String>,
    /// The names of the channels that have received it.
    #[prost(string, repeated, tag = "11")]
    pub delivered: Vec<String>,
    /// Set if it is about a problem of `shoal status`.
    #[prost(message, optional, tag = "12")]
    pub problem: Option<ProblemNotice>,
}

/// The beginning or the end of a problem.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ProblemNotice {
    /// The channels that receive it.
    #[prost(message, required, tag = "1")]
    pub audience: Audience,
    /// The name of the condition.
    #[prost(string, tag = "2")]
    pub condition: String,
    /// The objects for which the problem began or ended.
    #[prost(message, repeated, tag = "3")]
    pub objects: Vec<Object>,
    /// The problems that it causes.
    #[prost(message, repeated, tag = "4")]
    pub effects: Vec<Consequence>,
    /// The command to run next.
    #[prost(string, tag = "5")]
    pub next: String,
}

/// The channels that receive a notification about a problem.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Audience {
    /// Those that subscribe to errors.
    #[prost(bool, tag = "1")]
    pub errors: bool,
    /// Those that subscribe to warnings.
    #[prost(bool, tag = "2")]
    pub warnings: bool,
    /// Whether the problem was reported as a warning before. The channels that received that are left out.
    #[prost(bool, tag = "3")]
    pub is_escalation: bool,
}

impl Audience {
    /// The name of the highest severity.
    pub fn severity(self) -> &'static str {
        if self.errors { "error" } else { "warning" }
    }
}

/// What a problem concerns.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Object {
    /// Such as `agent` or `service`.
    #[prost(string, tag = "1")]
    pub kind: String,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// A problem that another one causes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Consequence {
    /// Its id in `shoal status`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Its message.
    #[prost(string, tag = "2")]
    pub message: String,
}

impl Record for ServiceNotification {
    const KIND: u32 = 13;
}

/// The name of a record. Names sort as their numbers do.
pub(super) fn name(number: u64) -> String {
    format!("{number:020}")
}

/// The queued notifications with their numbers, oldest first.
pub(super) fn queued(records: &Records) -> impl Iterator<Item = (u64, ServiceNotification)> {
    let all = records.list::<ServiceNotification>();
    all.filter_map(|(name, record)| Some((name.parse().ok()?, record)))
}

/// Appends notifications to the queue, and drops the oldest if it overflows.
pub fn enqueue(records: &Records, transaction: &mut Transaction, new: &[ServiceNotification]) {
    let mut numbers: Vec<u64> = queued(records).map(|(number, _)| number).collect();
    for notification in new {
        // Numbers follow the clock, so that they are not reused after the queue was empty.
        let micros = u64::try_from(notification.time / 1_000).unwrap_or_default();
        let number = numbers.last().map_or(micros, |last| micros.max(last + 1));
        transaction.put(&name(number), notification);
        numbers.push(number);
    }
    for number in &numbers[..numbers.len().saturating_sub(NOTIFY_SERVICE_QUEUE)] {
        transaction.delete::<ServiceNotification>(&name(*number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_its_oldest() {
        let mut records = Records::default();
        for count in [NOTIFY_SERVICE_QUEUE, 2] {
            let mut transaction = Transaction::new(&records);
            let new = vec![ServiceNotification::default(); count];
            enqueue(&records, &mut transaction, &new);
            assert!(records.apply(transaction));
        }
        let numbers: Vec<u64> = queued(&records).map(|(number, _)| number).collect();
        assert_eq!(numbers, Vec::from_iter(2..NOTIFY_SERVICE_QUEUE as u64 + 2));
    }
}
