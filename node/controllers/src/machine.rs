//! The state machine that runs a controller while its master leads.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::time::Duration;

use shoal_api::{Instant, Term, Timestamp};
use shoal_ledger::records::Records;
use shoal_master::{Answer, Request, View};

use crate::limits::IDLE_TICK;

/// A reconciliation loop. It never retries a request: the next round derives it again from the ledger.
pub trait Controller: Debug + Sized {
    /// The pause between rounds while the records do not change.
    const INTERVAL: Duration;
    /// What the controller needs to remember about a request until its answer.
    type Purpose: Debug + Send;
    /// What the shell does outside the ledger, including logs and metrics.
    type Effect: Debug + Send;
    /// The result of an effect that takes time.
    type Report: Debug + Send;

    /// Whether these records, which may be stale, call for a round.
    fn has_work(&self, records: &Records, calendar: Timestamp) -> bool;
    /// Starts a round.
    fn reconcile(&mut self, round: &mut Round<Self>);
    /// Handles the answer to a request of this round.
    fn answered(&mut self, round: &mut Round<Self>, purpose: Self::Purpose, answer: Answer);
    /// Handles the result of an effect.
    fn reported(&mut self, _report: Self::Report) {}
    /// Drops all state, because the term or the work has ended.
    fn reset(&mut self) -> Vec<Self::Effect>;
}

/// One linearizable read of the ledger, and what a controller derives from it.
#[derive(Debug)]
pub struct Round<C: Controller> {
    pub(crate) view: View,
    /// When the read returned.
    pub(crate) now: Instant,
    pub(crate) calendar: Timestamp,
    /// At most one for each object in the view.
    pub(crate) requests: VecDeque<(Request, C::Purpose)>,
    pub(crate) effects: Vec<C::Effect>,
}

/// What a [`Machine`] receives.
#[derive(Debug)]
pub enum Input<C: Controller> {
    /// The term in which this master leads, if it does.
    Leading(Option<Term>),
    /// The applied records and the calendar, at the deadline or after the records have changed.
    Wake(Records, Timestamp),
    /// The answer to the last request. Each request must get one.
    Answer(Answer),
    /// The result of an effect.
    Report(C::Report),
}

/// What a [`Machine`] asks of its shell.
#[derive(Debug)]
pub enum Output<C: Controller> {
    /// Send this to the master on this node.
    Request(Box<Request>),
    /// Perform this.
    Effect(C::Effect),
}

#[derive(Debug)]
enum Phase<C: Controller> {
    Waiting(Instant),
    Reading(Timestamp),
    Writing(Box<Round<C>>, C::Purpose),
}

/// Runs a controller in rounds.
///
/// - At most one request is outstanding, so the view of a round includes every write that has succeeded.
/// - A round continues only while this master leads in the term of its view.
/// - Every request is [fenced](Request::Fenced) with that term. The machine learns late that its master was deposed,
///   and the next leader must not apply a write that was derived from an old view.
#[derive(Debug)]
pub struct Machine<C: Controller> {
    controller: C,
    term: Option<Term>,
    phase: Phase<C>,
    outputs: VecDeque<Output<C>>,
}

impl<C: Controller> Machine<C> {
    /// A machine whose deadline has passed.
    pub fn new(controller: C) -> Machine<C> {
        Machine {
            controller,
            term: None,
            phase: Phase::Waiting(Instant::ZERO),
            outputs: VecDeque::new(),
        }
    }

    /// Handles one input.
    pub fn step(&mut self, now: Instant, input: Input<C>) {
        match input {
            Input::Leading(term) => {
                if std::mem::replace(&mut self.term, term) != term {
                    self.reset();
                }
            }
            Input::Wake(..) if self.next_deadline().is_none() => {}
            Input::Wake(records, calendar) if !self.controller.has_work(&records, calendar) => {
                self.reset();
                self.phase = Phase::Waiting(now + IDLE_TICK);
            }
            Input::Wake(_, calendar) => match self.term {
                Some(term) => self.ask(term, Request::Read, Phase::Reading(calendar)),
                None => self.phase = Phase::Waiting(now + C::INTERVAL),
            },
            Input::Answer(answer) => self.answered(now, answer),
            Input::Report(report) => self.controller.reported(report),
        }
    }

    /// The next output. A request is the last output of its step.
    pub fn poll_output(&mut self) -> Option<Output<C>> {
        self.outputs.pop_front()
    }

    /// When [`Input::Wake`] is due. `None` while a request is outstanding.
    pub fn next_deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::Waiting(deadline) => Some(deadline),
            Phase::Reading(_) | Phase::Writing(..) => None,
        }
    }

    fn answered(&mut self, now: Instant, answer: Answer) {
        let phase = std::mem::replace(&mut self.phase, Phase::Waiting(now + C::INTERVAL));
        let mut round = match (phase, answer) {
            (Phase::Reading(calendar), Answer::State(view)) if Some(view.term) == self.term => {
                let mut round = Box::new(Round {
                    view,
                    now,
                    calendar,
                    requests: VecDeque::new(),
                    effects: Vec::new(),
                });
                self.controller.reconcile(&mut round);
                round
            }
            (Phase::Writing(mut round, purpose), answer) if Some(round.view.term) == self.term => {
                self.controller.answered(&mut round, purpose, answer);
                round
            }
            (Phase::Waiting(_) | Phase::Reading(_) | Phase::Writing(..), _) => return,
        };
        self.outputs
            .extend(round.effects.drain(..).map(Output::Effect));
        if let Some((request, purpose)) = round.requests.pop_front() {
            self.ask(round.view.term, request, Phase::Writing(round, purpose));
        }
    }

    fn ask(&mut self, term: Term, request: Request, phase: Phase<C>) {
        let request = Request::Fenced(term, Box::new(request));
        self.outputs.push_back(Output::Request(Box::new(request)));
        self.phase = phase;
    }

    fn reset(&mut self) {
        let effects = self.controller.reset();
        self.outputs.extend(effects.into_iter().map(Output::Effect));
    }
}
