//! When a machine starts a round, and when it does not.

use std::sync::Arc;

use shoal_api::{Bugs, Index};
use shoal_master::{Refused, State};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// An empty ledger, as the leader of `term` reads it.
pub(crate) fn view(term: u64) -> View {
    View {
        state: Arc::new(State::new(Bugs::NONE)),
        index: Index(1),
        time: Instant::ZERO,
        age: Duration::ZERO,
        leader: None,
        term: Term(term),
        membership: Default::default(),
        progress: Vec::new(),
        missing: Vec::new(),
        replace_dead: Duration::ZERO,
    }
}

#[derive(Debug, Default)]
struct Probe {
    input: u64,
    wake: Deadlines,
    writes: u32,
}

impl Controller for Probe {
    const INTERVAL: Duration = SECOND;
    type Purpose = ();
    type Effect = ();
    type Report = ();

    fn inputs(&self, _: &View, _: Timestamp) -> Option<Inputs> {
        Some(Inputs::default().value(self.input))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        round.wake = std::mem::take(&mut self.wake);
        round.effects.push(());
        if self.writes > 0 {
            self.writes -= 1;
            round.requests.push_back((Request::FinalizeUpgrade, ()));
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reset(&mut self) -> Vec<()> {
        Vec::new()
    }
}

fn calendar(second: u32) -> Timestamp {
    Timestamp::from_nanos(0) + SECOND * second
}

/// The seconds at which rounds start. `change` runs at second 100, and returns the calendar from then on. The machine
/// is woken only then and at its deadlines, and all writes fail.
fn rounds(probe: Probe, change: impl Fn(&mut Machine<Probe>, Instant) -> u32) -> Vec<u32> {
    let (mut machine, mut rounds, mut clock) = (Machine::new(probe), Vec::new(), 0);
    machine.step(Instant::ZERO, Input::Leading(Some(Term(1))));
    for second in 0..600 {
        let now = Instant::ZERO + SECOND * second;
        if second == 100 {
            clock = change(&mut machine, now);
        }
        let view = view(machine.term().map_or(0, |it| it.0));
        if second == 100 || machine.next_deadline().is_some_and(|it| it <= now) {
            machine.step(now, Input::Wake(Box::new(view.clone()), calendar(clock)));
        }
        while let Some(output) = machine.poll_output() {
            let Output::Request(request) = output else {
                rounds.push(second);
                continue;
            };
            assert!(matches!(*request, Request::Fenced(term, _) if term == view.term));
            let answer = match matches!(request.unfenced(), Request::Read) {
                true => Answer::State(view.clone()),
                false => Answer::Refused(Refused::Busy),
            };
            machine.step(now, Input::Answer(answer));
        }
        clock += 1;
    }
    rounds
}

#[test]
fn only_a_new_input_report_or_term_starts_a_round() {
    let after = |input: fn() -> Input<Probe>| {
        rounds(Probe::default(), |machine, now| {
            machine.step(now, input());
            100
        })
    };
    assert_eq!(after(|| Input::Leading(Some(Term(1)))), [0]);
    assert_eq!(after(|| Input::Leading(None)), [0]);
    assert_eq!(after(|| Input::Leading(Some(Term(2)))), [0, 100]);
    assert_eq!(after(|| Input::Report(())), [0, 100]);
    let changed = rounds(Probe::default(), |machine, _| {
        machine.controller.input = 1;
        100
    });
    assert_eq!(changed, [0, 100]);
}

#[test]
fn a_round_follows_each_failed_write() {
    let probe = Probe {
        writes: 2,
        ..Probe::default()
    };
    assert_eq!(rounds(probe, |_, _| 100), [0, 1, 2]);
}

#[test]
fn the_earliest_deadline_starts_a_round() {
    let mut probe = Probe::default();
    probe.wake.at(Instant::ZERO + SECOND * 217);
    probe.wake.at(Instant::ZERO + SECOND * 300);
    assert_eq!(rounds(probe, |_, _| 0), [0, 217]);
}

#[test]
fn a_calendar_deadline_follows_the_clock() {
    for (clock, due) in [(100, 217), (200, 117), (10, 100)] {
        let mut probe = Probe::default();
        probe.wake.at_calendar(calendar(217));
        assert_eq!(rounds(probe, |_, _| clock), [0, due]);
    }
}
