//! The notifications about jobs and about services as one queue.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;
use shoal_api::Timestamp;
use shoal_builtin::jobs::{LetterDelivery, LetterRow};
use shoal_builtin::{Jobs, JobsCommand};
use shoal_master::{Request, State};

use super::form;
use super::services::{self, ServiceNotification};
use crate::drive::mailbox::Mailbox;
use crate::limits::NOTIFY_OUTPUT;
use crate::records;

/// A position in the queue. Services come first, so that an outage does not wait behind a backlog of jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// The number of a record.
    Service(u64),
    /// The number of a letter.
    Job(u64),
}

/// A queued notification.
#[derive(Clone, Debug)]
pub struct Queued {
    pub key: Key,
    /// The name of the job, or the id of the service.
    pub object: String,
    pub event: String,
    pub at: Timestamp,
    /// The names of the channels that have received it.
    pub delivered: Vec<String>,
}

/// The progress of one notification in one round.
#[derive(Debug)]
pub struct Delivery {
    pub key: Key,
    /// The channels that received it.
    pub channels: BTreeSet<String>,
    /// Whether it leaves the queue.
    pub is_over: bool,
}

/// Whether the output of the run in a letter is still being fetched.
fn is_unfinished(jobs: &Jobs, letter: &LetterRow, now: Timestamp) -> bool {
    let run = letter.run.as_ref();
    let is_unread = run.is_some_and(|(id, _)| jobs.is_unread(*id));
    is_unread && now.as_seconds() - letter.at.as_seconds() < NOTIFY_OUTPUT.as_secs_f64()
}

/// The notifications that are ready to be sent, in the order of their keys.
pub fn ready(state: &State, now: Timestamp) -> Vec<Queued> {
    let of_services = services::queued(&state.records).map(|(number, record)| Queued {
        key: Key::Service(number),
        object: record.service,
        event: record.event,
        at: Timestamp::from_nanos(record.time),
        delivered: record.delivered,
    });
    // The later letters of a job wait with an unfinished one.
    let mut unfinished = BTreeSet::new();
    let letters = state.jobs.letters().filter(|(_, row)| {
        if is_unfinished(&state.jobs, row, now) {
            unfinished.insert(&row.job);
        }
        !unfinished.contains(&row.job)
    });
    let of_jobs = letters.map(|(number, row)| Queued {
        key: Key::Job(number),
        object: row.job.to_string(),
        event: row.news.as_str().to_owned(),
        at: row.at,
        delivered: row.delivered.iter().map(ToString::to_string).collect(),
    });
    of_services.chain(of_jobs).collect()
}

/// The documents of the wanted notifications.
pub fn documents(state: &State, is_wanted: impl Fn(Key) -> bool) -> Vec<(Key, Value)> {
    let cluster = state.charter.identity();
    let cluster = cluster.map(|identity| identity.cluster.to_string());
    let (cluster, mut documents) = (cluster.unwrap_or_default(), Vec::new());
    for (number, record) in services::queued(&state.records) {
        if is_wanted(Key::Service(number)) {
            let document = record.document(&format!("{cluster}-s{number}"));
            documents.push((Key::Service(number), document));
        }
    }
    for (number, row) in state.jobs.letters() {
        if is_wanted(Key::Job(number)) {
            let output = row.run.as_ref().and_then(|(id, _)| state.jobs.output(*id));
            let document = form::document(&format!("{cluster}-{number}"), row, output);
            documents.push((Key::Job(number), document));
        }
    }
    documents
}

/// Writes deliveries to the ledger. If that fails, the notifications are sent again.
pub async fn record(master: &Mailbox, deliveries: Vec<Delivery>) {
    let (mut letters, mut of_services) = (Vec::new(), Vec::new());
    for delivery in deliveries {
        match delivery.key {
            Key::Service(number) => of_services.push((services::name(number), delivery)),
            Key::Job(letter) => letters.push(LetterDelivery {
                letter,
                channels: delivery.channels.into_iter().map(Arc::from).collect(),
                is_over: delivery.is_over,
            }),
        }
    }
    if !letters.is_empty() {
        let command = JobsCommand::Delivered(letters);
        let _ = master.ask(Request::ChangeJobs(command)).await;
    }
    if of_services.is_empty() {
        return;
    }
    let updated = records::update(master, |records, transaction| {
        for (name, delivery) in &of_services {
            match records.get::<ServiceNotification>(name) {
                Some(mut record) if !delivery.is_over => {
                    record.delivered.extend(delivery.channels.iter().cloned());
                    transaction.put(name, &record);
                }
                Some(_) | None => transaction.delete::<ServiceNotification>(name),
            }
        }
        Ok::<(), ()>(())
    });
    let _ = updated.await;
}
