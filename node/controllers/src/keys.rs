//! Times the stages of a rotation of the gossip key or the CA.
//!
//! A new leader restarts the timers, so a stage can last longer than its period but never shorter. No step waits for a
//! node.

use std::convert::Infallible;
use std::fmt::Debug;
use std::time::Duration;

use shoal_api::{Instant, Timestamp};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Request, View};

use crate::limits::{CA_GRACE, CA_ROTATION_AGE, CA_ROTATION_DELAY, GOSSIP_KEY_STAGE, LEADER_TICK};
use crate::{Controller, Inputs, Round};

/// Reads and writes the records of keys. The implementation supplies the cryptography and the entropy.
pub trait KeyStore: Debug {
    /// `None` if the ledger has no CA.
    fn status(&self, records: &Records) -> Option<Status>;

    /// The transaction that takes a step.
    ///
    /// # Errors
    /// A key cannot be used.
    fn write(&self, step: Step, records: &Records, now: Timestamp) -> Result<Transaction, String>;
}

/// The state of the cluster's keys.
#[derive(Debug)]
pub struct Status {
    /// While the gossip key rotates, a value that differs for each stage.
    pub gossip_stage: Option<Vec<u8>>,
    /// The generation of the current CA.
    pub generation: u32,
    /// When that CA was created.
    pub created: Timestamp,
    /// Whether an earlier CA is still trusted.
    pub trusts_earlier: bool,
}

/// A step of a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Move every gossip key one stage on.
    AdvanceGossipKeys,
    /// Stop trusting the CAs before this generation.
    RetireBefore(u32),
    /// Replace the CA because of its age.
    RotateCa,
}

/// The controller.
#[derive(Debug)]
pub struct KeyRotation<S> {
    store: S,
    stage: Timer<Vec<u8>>,
    grace: Timer<u32>,
    age: Timer<u32>,
}

impl<S> KeyRotation<S> {
    /// A controller without running timers.
    pub fn new(store: S) -> KeyRotation<S> {
        KeyRotation {
            store,
            stage: Timer(None),
            grace: Timer(None),
            age: Timer(None),
        }
    }
}

impl<S: KeyStore> Controller for KeyRotation<S> {
    const INTERVAL: Duration = LEADER_TICK;
    type Purpose = Step;
    /// A step that was committed, or the error of the store.
    type Effect = Result<Step, String>;
    type Report = Infallible;

    fn inputs(&self, view: &View, calendar: Timestamp) -> Option<Inputs> {
        let it = self.store.status(&view.state.records)?;
        let is_old = it.created + CA_ROTATION_AGE <= calendar;
        let has_work = it.gossip_stage.is_some() || it.trusts_earlier || is_old;
        has_work.then(|| {
            Inputs::default().value((it.gossip_stage, it.generation, it.trusts_earlier, is_old))
        })
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (records, now) = (&round.view.state.records, round.now);
        let Some(status) = self.store.status(records) else {
            return;
        };
        let stage = self.stage.run(status.gossip_stage, now, GOSSIP_KEY_STAGE);
        // A later rotation must not extend the grace period that is running.
        let successor = self.grace.0.map_or(status.generation, |(timed, _)| timed);
        let grace = self
            .grace
            .run(status.trusts_earlier.then_some(successor), now, CA_GRACE);
        let is_old = status.created + CA_ROTATION_AGE <= round.calendar;
        let age = self
            .age
            .run(is_old.then_some(status.generation), now, CA_ROTATION_DELAY);
        let ends = [
            self.stage.end(GOSSIP_KEY_STAGE),
            self.grace.end(CA_GRACE),
            self.age.end(CA_ROTATION_DELAY),
        ];
        ends.into_iter()
            .flatten()
            .for_each(|end| round.wake.at(end));
        let step = match (stage, grace, age) {
            (true, _, _) => Step::AdvanceGossipKeys,
            (_, true, _) => Step::RetireBefore(successor),
            (_, _, true) => Step::RotateCa,
            (false, false, false) => return,
        };
        match self.store.write(step, records, round.calendar) {
            Ok(writes) => round
                .requests
                .push_back((Request::ChangeRecords(writes), step)),
            Err(error) => round.effects.push(Err(error)),
        }
    }

    fn answered(&mut self, round: &mut Round<Self>, step: Step, answer: Answer) {
        if matches!(answer, Answer::Done) {
            self.grace
                .0
                .take_if(|_| matches!(step, Step::RetireBefore(_)));
            round.effects.push(Ok(step));
        }
    }

    fn reset(&mut self) -> Vec<Self::Effect> {
        (self.stage.0, self.grace.0, self.age.0) = (None, None, None);
        Vec::new()
    }
}

/// A value, and when it was first observed.
#[derive(Debug)]
struct Timer<T>(Option<(T, Instant)>);

impl<T: PartialEq> Timer<T> {
    fn end(&self, period: Duration) -> Option<Instant> {
        self.0.as_ref().map(|(_, since)| *since + period)
    }

    /// Records an observation. Returns whether the value has stayed the same for `period`.
    fn run(&mut self, value: Option<T>, now: Instant, period: Duration) -> bool {
        self.0.take_if(|(timed, _)| Some(&*timed) != value.as_ref());
        value.is_some_and(|value| now.since(self.0.get_or_insert((value, now)).1) >= period)
    }
}

#[cfg(test)]
mod tests;
