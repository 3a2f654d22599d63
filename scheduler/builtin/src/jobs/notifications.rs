//! The outbox of job notifications. They stay in the ledger until they are delivered, so delivery is at least once
//! across failovers.
//!
//! The masters' configuration defines the channels.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::Timestamp;
use shoal_api::job::{JobName, JobRunId, JobSpec, News};
use shoal_ledger::Row;

use super::{Counter, EndedRow, Jobs, Moment, evict_first};
use crate::limits::LETTERS;

/// A pending notification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LetterRow {
    pub job: JobName,
    /// The owner in the job's definition.
    pub owner: Arc<str>,
    pub news: News,
    /// The time of the event.
    pub at: Timestamp,
    pub run: Option<(JobRunId, EndedRow)>,
    /// Human-readable.
    pub message: Arc<str>,
    /// The channels that have received it.
    pub delivered: Vec<Arc<str>>,
}

impl Row for LetterRow {}

/// The delivery progress of a notification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LetterDelivery {
    /// The notification's number.
    pub letter: u64,
    /// The channels that have received it.
    pub channels: Vec<Arc<str>>,
    /// Whether no channel is left, so that it can be removed.
    pub is_over: bool,
}

fn owner(spec: &JobSpec) -> Arc<str> {
    let mut context = spec.task.context.iter();
    let found = context.find(|(key, _)| &**key == "CHRONOS_JOB_OWNER");
    found.map_or_else(|| Arc::from(""), |(_, owner)| Arc::clone(owner))
}

impl Jobs {
    /// The pending notifications with their numbers, oldest first.
    pub fn letters(&self) -> impl Iterator<Item = (u64, &LetterRow)> {
        self.letters.iter().map(|(number, row)| (*number, row))
    }

    /// Queues a notification, if the job subscribes to this event.
    pub(super) fn notify(
        &mut self,
        job: u64,
        news: News,
        run: Option<(JobRunId, EndedRow)>,
        message: &str,
        now: Moment,
    ) {
        let Some((name, row)) = self.numbered(job) else {
            return;
        };
        if !row.spec.news.contains(&news) {
            return;
        }
        let letter = LetterRow {
            job: name.clone(),
            owner: owner(&row.spec),
            news,
            at: now.wall,
            run,
            message: Arc::from(message),
            delivered: Vec::new(),
        };
        let number = self.next(Counter::LastLetter);
        self.letters.insert(number, letter);
        evict_first(&mut self.letters, LETTERS);
    }

    pub(super) fn deliver(&mut self, deliveries: Vec<LetterDelivery>) {
        for delivery in deliveries {
            if delivery.is_over {
                self.letters.remove(&delivery.letter);
                continue;
            }
            self.letters.update(&delivery.letter, |row| {
                for channel in delivery.channels {
                    if !row.delivered.contains(&channel) {
                        row.delivered.push(channel);
                    }
                }
            });
        }
    }
}
