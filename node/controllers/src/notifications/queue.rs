//! The notifications about jobs, services and problems as one queue.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::Incarnation;
use shoal_builtin::JobsCommand;
use shoal_builtin::jobs::{LetterDelivery, LetterRow, OutputRow};
use shoal_ledger::records::Transaction;
use shoal_master::{Request, State};

use super::record::{self, Audience, ServiceNotification};

/// A position in the queue. Services come first, so that an outage does not wait behind a backlog of jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// The number of a record.
    Service(u64),
    /// The number of a job's pending notification, a `LetterRow`.
    Job(u64),
}

/// A queued notification.
#[derive(Clone, Debug)]
pub struct Queued {
    /// Its position.
    pub key: Key,
    /// The name of the job, or the id of the service or the problem.
    pub object: String,
    /// The name of its event.
    pub event: String,
    /// The channels that receive it, if it is about a problem.
    pub audience: Option<Audience>,
    /// The names of the channels that have received it.
    pub delivered: BTreeSet<String>,
    /// Whether the output of its run is still being fetched.
    pub lacks_output: bool,
}

/// A notification to send.
#[derive(Debug)]
pub struct Notification {
    /// Its position.
    pub key: Key,
    /// The id by which a receiver recognizes a duplicate.
    pub id: String,
    /// What it says.
    pub content: Content,
}

/// What a notification says.
#[derive(Debug)]
pub enum Content {
    /// An event of a service or a problem.
    Service(Box<ServiceNotification>),
    /// An event of a job, with the output of its run.
    Job(Box<LetterRow>, Option<OutputRow>),
}

/// The queue, in the order of its keys.
pub fn queued(state: &State) -> Vec<Queued> {
    let of_services = record::queued(&state.records).map(|(number, record)| Queued {
        key: Key::Service(number),
        object: record.service,
        event: record.event,
        audience: record.problem.map(|it| it.audience),
        delivered: record.delivered.into_iter().collect(),
        lacks_output: false,
    });
    let of_jobs = state.jobs.letters().map(|(number, row)| Queued {
        key: Key::Job(number),
        object: row.job.to_string(),
        event: row.news.as_str().to_owned(),
        audience: None,
        delivered: row.delivered.iter().map(ToString::to_string).collect(),
        lacks_output: row
            .run
            .as_ref()
            .is_some_and(|(id, _)| state.jobs.is_unread(*id)),
    });
    of_services.chain(of_jobs).collect()
}

pub(super) fn read(state: &State, key: Key) -> Option<Notification> {
    let cluster = state.charter.identity().map(|it| it.cluster.to_string());
    let cluster = cluster.unwrap_or_default();
    let (id, content) = match key {
        Key::Service(number) => {
            let record = state.records.get(&record::name(number))?;
            (
                format!("{cluster}-s{number}"),
                Content::Service(Box::new(record)),
            )
        }
        Key::Job(number) => {
            let (_, row) = state.jobs.letters().find(|(it, _)| *it == number)?;
            let output = row.run.as_ref().and_then(|(id, _)| state.jobs.output(*id));
            // A restored cluster uses the numbers after its backup again.
            let id = match state.incarnation() {
                Incarnation(..=1) => format!("{cluster}-{number}"),
                Incarnation(later) => format!("{cluster}-{later}-{number}"),
            };
            (id, Content::Job(Box::new(row.clone()), output.cloned()))
        }
    };
    Some(Notification { key, id, content })
}

/// The requests that store deliveries, along with `writes`. Each notification comes with whether it leaves the queue.
pub(super) fn store(
    state: &State,
    mut writes: Transaction,
    changed: Vec<(Queued, bool)>,
) -> impl Iterator<Item = Request> {
    let mut letters = Vec::new();
    for (row, is_over) in changed {
        let channels = row.delivered.into_iter();
        match row.key {
            Key::Job(letter) => letters.push(LetterDelivery {
                letter,
                channels: channels.map(Arc::from).collect(),
                is_over,
            }),
            Key::Service(number) => {
                let name = record::name(number);
                match state.records.get::<ServiceNotification>(&name) {
                    Some(mut record) if !is_over => {
                        record.delivered = channels.collect();
                        writes.put(&name, &record);
                    }
                    Some(_) | None => writes.delete::<ServiceNotification>(&name),
                }
            }
        }
    }
    let of_services = (!writes.is_empty()).then_some(Request::ChangeRecords(writes));
    let of_jobs = (!letters.is_empty()).then_some(JobsCommand::Delivered(letters));
    of_services
        .into_iter()
        .chain(of_jobs.map(Request::ChangeJobs))
}
