//! The state machine that runs a controller while its master leads.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::time::Duration;

use shoal_api::{Instant, Term, Timestamp};
use shoal_master::{Answer, Request, View};

use crate::Inputs;
use crate::limits::{CALENDAR_TICK, IDLE_TICK};

/// A reconciliation loop. It never retries a request: the next round derives it again from the ledger.
///
/// A round starts only if the inputs have changed, a report has arrived, a deadline is due, or the previous round made
/// a request.
pub trait Controller: Debug + Sized {
    /// The shortest pause between rounds, unless the records change or a report arrives.
    const INTERVAL: Duration;
    /// What the controller needs to remember about a request until its answer.
    type Purpose: Debug + Send;
    /// What the shell does outside the ledger, including logs and metrics.
    type Effect: Debug + Send;
    /// The result of an effect that takes time.
    type Report: Debug + Send;

    /// The fingerprint of what a round would read, or `None` if there is no work, which resets the controller.
    ///
    /// It is called at every wake, so it must visit no service, task or agent.
    fn inputs(&self, view: &View, calendar: Timestamp) -> Option<Inputs>;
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
    pub(crate) wake: Deadlines,
}

/// When the next round is due although nothing changes. Each round sets its deadlines again, and the earliest counts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deadlines {
    instant: Option<Instant>,
    calendar: Option<Timestamp>,
}

impl Deadlines {
    /// Asks for a round at this time of the monotonic clock.
    pub fn at(&mut self, at: Instant) {
        self.instant = Some(self.instant.map_or(at, |it| it.min(at)));
    }

    /// Asks for a round at this calendar time, and when the clock is set back.
    pub fn at_calendar(&mut self, at: Timestamp) {
        self.calendar = Some(self.calendar.map_or(at, |it| it.min(at)));
    }

    /// Asks for a round after [`Controller::INTERVAL`], for work in progress.
    pub fn soon(&mut self) {
        self.at(Instant::ZERO);
    }

    /// The time until a wake is needed. Zero if a round is due.
    fn pause(&self, now: Instant, calendar: Timestamp) -> Duration {
        let by_calendar = self.calendar.map(|at| {
            let nanos = at.as_nanos().saturating_sub(calendar.as_nanos()).max(0);
            Duration::from_nanos(nanos.cast_unsigned()).min(CALENDAR_TICK)
        });
        let pauses = self
            .instant
            .map(|at| at.since(now))
            .into_iter()
            .chain(by_calendar);
        pauses.fold(IDLE_TICK, Duration::min)
    }
}

/// What a [`Machine`] receives.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "inputs are never queued")]
pub enum Input<C: Controller> {
    /// The term in which this master leads, if it does.
    Leading(Option<Term>),
    /// A view that may be stale, and the calendar. The shell sends it at the deadline, and after the ledger or another
    /// input has changed.
    Wake(Box<View>, Timestamp),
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

/// A round that left nothing to do.
#[derive(Debug)]
struct Settled {
    inputs: Inputs,
    wake: Deadlines,
    /// The calendar at the latest wake.
    calendar: Timestamp,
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
    settled: Option<Settled>,
    outputs: VecDeque<Output<C>>,
}

impl<C: Controller> Machine<C> {
    /// A machine whose master does not lead. Its first outputs are the effects of a reset.
    pub fn new(controller: C) -> Machine<C> {
        let mut machine = Machine {
            controller,
            term: None,
            phase: Phase::Waiting(Instant::ZERO),
            settled: None,
            outputs: VecDeque::new(),
        };
        machine.reset();
        machine
    }

    /// Handles one input.
    pub fn step(&mut self, now: Instant, input: Input<C>) {
        match input {
            Input::Leading(term) => {
                if std::mem::replace(&mut self.term, term) != term {
                    self.reset();
                    self.unsettle(now);
                }
            }
            Input::Wake(view, calendar) => self.wake(now, &view, calendar),
            Input::Answer(answer) => self.answered(now, answer),
            Input::Report(report) => {
                self.controller.reported(report);
                self.unsettle(now);
            }
        }
    }

    /// The term in which the machine believes that its master leads.
    pub fn term(&self) -> Option<Term> {
        self.term
    }

    /// The next output. A request is the last output of its step.
    pub fn poll_output(&mut self) -> Option<Output<C>> {
        self.outputs.pop_front()
    }

    /// When [`Input::Wake`] is due. `None` on a follower, and while a request is outstanding.
    pub fn next_deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::Waiting(deadline) => self.term.map(|_| deadline),
            Phase::Reading(_) | Phase::Writing(..) => None,
        }
    }

    fn unsettle(&mut self, now: Instant) {
        self.settled = None;
        if let Phase::Waiting(deadline) = &mut self.phase {
            *deadline = now;
        }
    }

    fn wake(&mut self, now: Instant, view: &View, calendar: Timestamp) {
        let (Some(term), Phase::Waiting(_)) = (self.term, &self.phase) else {
            return;
        };
        let Some(inputs) = self.controller.inputs(view, calendar) else {
            self.reset();
            self.phase = Phase::Waiting(now + IDLE_TICK);
            return;
        };
        if let Some(last) = self.settled.take().filter(|it| it.inputs == inputs) {
            let is_set_back = last.wake.calendar.is_some() && calendar < last.calendar;
            let pause = last.wake.pause(now, calendar);
            if !is_set_back && !pause.is_zero() {
                self.settled = Some(Settled { calendar, ..last });
                self.phase = Phase::Waiting(now + pause);
                return;
            }
        }
        self.ask(term, Request::Read, Phase::Reading(calendar));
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
                    wake: Deadlines::default(),
                });
                // Inputs outside the ledger can change during the round, so they are read first.
                let inputs = self.controller.inputs(&round.view, calendar);
                self.controller.reconcile(&mut round);
                if let Some(inputs) = inputs.filter(|_| round.requests.is_empty()) {
                    let wake = round.wake;
                    self.settled = Some(Settled {
                        inputs,
                        wake,
                        calendar,
                    });
                    self.phase = Phase::Waiting(now + wake.pause(now, calendar).max(C::INTERVAL));
                }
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
        self.settled = None;
        let effects = self.controller.reset();
        self.outputs.extend(effects.into_iter().map(Output::Effect));
    }
}

#[cfg(test)]
pub(crate) mod tests;
