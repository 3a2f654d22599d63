//! Queues one notification when a cause in `shoal status` begins, and one when it ends.
//!
//! The unit is an *incident*: one problem of one object. The ledger holds the reported incidents, in the transaction
//! that queues their notification, so a new leader repeats none. All timers are in memory.

mod message;
mod reported;
mod tracker;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use shoal_api::{Feature, Timestamp};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Request, View};

use crate::limits::{PROBLEM_MESSAGES, PROBLEM_OBJECTS, PROBLEM_POLL};
use crate::notifications::{ChannelRecord, Object, enqueue};
use crate::{Controller, Inputs, Round};
pub use reported::Incident;
use tracker::Tracker;

/// The analysis of `shoal status`.
pub trait Source: Debug {
    /// All problems of the cluster.
    fn problems(&self, view: &View, calendar: Timestamp) -> Vec<Problem>;
}

/// An entry of `shoal status`.
#[derive(Clone, Debug, Default)]
pub struct Problem {
    /// Its stable id.
    pub id: String,
    /// The id of its cause. That of a root cause is its own.
    pub cause: String,
    /// Equal for the stages of one incident, such as a service that is down and then degraded. Otherwise the id.
    pub topic: String,
    /// The name of its condition.
    pub condition: String,
    /// Whether it is an error rather than a warning.
    pub is_error: bool,
    /// What it concerns. It may be empty.
    pub objects: Vec<Object>,
    /// The objects that cannot report while it lasts, so that the absence of their other problems proves nothing.
    pub silences: Vec<Object>,
    /// The objects whose problems may be passing effects of it, so that they are reported only if they last.
    pub disturbs: Vec<Object>,
    /// What is wrong.
    pub message: String,
    /// The command to run next.
    pub next: String,
}

/// The controller. It starts no round while no channel subscribes to problems.
#[derive(Debug)]
pub struct Problems<S> {
    source: S,
    of_file: Vec<ChannelRecord>,
    tracker: Option<Tracker>,
}

impl<S: Source> Problems<S> {
    /// A controller for the channels in this master's file, and the stored ones.
    pub fn new(source: S, of_file: Vec<ChannelRecord>) -> Problems<S> {
        Problems {
            source,
            of_file,
            tracker: None,
        }
    }

    fn has_subscriber(&self, records: &Records) -> bool {
        let channels = ChannelRecord::in_use(&self.of_file, records);
        channels.iter().any(|it| it.errors || it.warnings)
    }

    fn check(&mut self, round: &Round<Self>, writes: &mut Transaction) {
        let records = &round.view.state.records;
        let problems = self.source.problems(&round.view, round.calendar);
        let reported: BTreeMap<&str, Incident> = records.list().collect();
        let tracker = self.tracker.get_or_insert_with(|| Tracker::new(round.now));
        let changes = tracker.step(round.now, round.calendar, &problems, &reported);
        let mut new = Vec::new();
        for change in changes.iter().take(PROBLEM_MESSAGES) {
            for (key, incident) in &change.incidents {
                match change.cause {
                    Some(_) => writes.put(key, incident),
                    None => writes.delete::<Incident>(key),
                }
            }
            new.push(message::of(change, round.calendar));
        }
        if !new.is_empty() {
            enqueue(records, writes, &new);
        }
    }
}

impl<S: Source> Controller for Problems<S> {
    const INTERVAL: Duration = PROBLEM_POLL;
    type Purpose = ();
    type Effect = std::convert::Infallible;
    type Report = ();

    /// Problems also depend on gossip and on the reports of agents, so rounds follow the clock.
    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let records = &view.state.records;
        let has_work = view.state.level().supports(Feature::StoredChannels)
            && (self.has_subscriber(records) || records.version::<Incident>().0 > 0);
        has_work.then(Inputs::default)
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let records = &round.view.state.records;
        let mut writes = Transaction::new(records);
        if self.has_subscriber(records) {
            self.check(round, &mut writes);
        } else {
            // Forget the reported incidents, so that a later subscriber is notified of the problems
            // that still exist.
            let all = records.list::<Incident>();
            for (key, _) in all.take(PROBLEM_MESSAGES * PROBLEM_OBJECTS) {
                writes.delete::<Incident>(key);
            }
            self.tracker = None;
        }
        round.wake.at(round.now + PROBLEM_POLL);
        if !writes.is_empty() {
            let request = Request::ChangeRecords(writes);
            round.requests.push_back((request, ()));
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reset(&mut self) -> Vec<Self::Effect> {
        self.tracker = None;
        Vec::new()
    }
}

#[cfg(test)]
mod tests;
