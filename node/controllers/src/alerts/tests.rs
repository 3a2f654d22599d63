//! Outages that only time reveals, and the cost of an idle leader.

use std::sync::Arc;

use serde_json::json;
use shoal_api::Term;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Moment, Others, ServiceChange, Wanted};

use super::*;
use crate::autoscaler::Autoscaler;
use crate::notifications::ServiceNotification;
use crate::{Input, Machine, Output};

#[derive(Debug)]
struct Blocked(bool);

impl Diagnostics for Blocked {
    fn of<'a>(
        &'a self,
        _: &'a View,
    ) -> impl Fn(&ServiceId, &ServiceRow, Option<Deployment<'_>>) -> Diagnosis + 'a {
        move |_, _, _| Diagnosis {
            is_blocked: self.0,
            problem: None,
        }
    }
}

/// Runs for an hour with new services that never start, and wakes the machine only at its deadlines. Returns the second
/// of each notification, and that of the last round.
fn run(controller: impl Controller, services: usize) -> (Vec<i64>, u64) {
    let mut view = crate::machine::tests::view(1);
    let keys = serde_json::from_value(json!({ "command": "serve", "notify": ["down"] })).unwrap();
    let changes = (0..services).map(|number| {
        let (service, spec) =
            shoal_workload::compile::service(&format!("s{number}"), &keys).unwrap();
        ServiceChange {
            service,
            known: None,
            wanted: Wanted::Spec(Box::new(spec)),
        }
    });
    let command = ServicesCommand::Change {
        changes: changes.collect(),
        groups: Vec::new(),
        others: Others::Respect,
    };
    let start = Moment::new(Instant::ZERO, Timestamp::from_nanos(1));
    Arc::make_mut(&mut view.state)
        .services
        .apply(start.without_agents(), command, &mut Vec::new())
        .unwrap();
    let (mut machine, mut last) = (Machine::new(controller), 0);
    machine.step(Instant::ZERO, Input::Leading(Some(Term(1))));
    while let Some(now) = machine
        .next_deadline()
        .filter(|it| *it < Instant::ZERO + Duration::from_hours(1))
    {
        view.time = now;
        let calendar = Timestamp::from_nanos(now.as_nanos().cast_signed());
        machine.step(now, Input::Wake(Box::new(view.clone()), calendar));
        while let Some(Output::Request(request)) = machine.poll_output() {
            let mut answer = Answer::State(view.clone());
            if let Request::ChangeRecords(writes) = request.unfenced() {
                assert!(Arc::make_mut(&mut view.state).records.apply(writes.clone()));
                answer = Answer::Done;
            }
            last = now.since(Instant::ZERO).as_secs();
            machine.step(now, Input::Answer(answer));
        }
    }
    let queued = view.state.records.list::<ServiceNotification>();
    (
        queued.map(|(_, it)| it.time / 1_000_000_000).collect(),
        last,
    )
}

#[test]
fn time_alone_reveals_an_outage_and_then_no_round_runs() {
    for services in [1, 50] {
        assert_eq!(
            run(Alerts::new(Blocked(false)), services),
            (vec![40; services], 300)
        );
        assert_eq!(
            run(Alerts::new(Blocked(true)), services),
            (vec![10; services], 300)
        );
    }
}

#[test]
fn services_with_a_fixed_count_cause_no_round_of_the_autoscaler() {
    for services in [1, 50] {
        assert_eq!(run(Autoscaler::default(), services).1, 0);
    }
}
