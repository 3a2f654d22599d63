//! Queues a notification when a service goes down, crashes repeatedly, recovers or finishes a deployment.

mod reported;
mod watched;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use shoal_api::{AgentId, Instant, ServiceId, Timestamp};
use shoal_builtin::services::ServiceRow;
use shoal_ledger::StateHash;
use shoal_ledger::records::Transaction;
use shoal_master::{Answer, Request, State, View, pins_framework};
use shoal_offers::Presence;
use shoal_workload::notify::Subscription;

use crate::health::{Assessor, Deployment, latest_deployments};
use crate::limits::{WATCH_CHANGES, WATCH_INTERVAL};
use crate::notifications::enqueue;
use crate::{Controller, Inputs, Round};
use reported::{Reported, Timers};
use watched::Watched;

/// The analysis of `shoal status`.
pub trait Diagnostics: Debug {
    /// A function that analyses a service of this view, given its latest deployment.
    fn of<'a>(
        &'a self,
        view: &'a View,
    ) -> impl Fn(&ServiceId, &ServiceRow, Option<Deployment<'_>>) -> Diagnosis + 'a;
}

/// What is wrong with a service.
#[derive(Debug, Default)]
pub struct Diagnosis {
    /// Whether a pending instance fits on no agent.
    pub is_blocked: bool,
    /// The message of its main problem.
    pub problem: Option<String>,
}

/// The parts of the ledger that the health of services depends on. Offers, jobs and other frameworks do not change it.
#[derive(Debug, PartialEq)]
struct Basis(Inputs, Vec<(AgentId, Presence)>);

impl Basis {
    fn of(state: &State) -> Basis {
        let mut inputs = Inputs::default()
            .module(&state.services)
            .records::<Reported>(&state.records);
        for pin in state.offers.tasks_of_framework(&pins_framework()) {
            let row = pin.row;
            inputs = inputs.value((
                pin.key.task.as_str(),
                row.reported.as_str(),
                row.holds(),
                row.kill.is_some(),
            ));
        }
        Basis(
            inputs,
            state
                .offers
                .agents()
                .map(|(id, row)| (id, row.presence))
                .collect(),
        )
    }
}

/// The controller.
#[derive(Debug)]
pub struct Alerts<D> {
    diagnostics: D,
    memory: Memory,
}

#[derive(Debug, Default)]
struct Memory {
    /// The hash of the definitions that `subscriptions` were read from.
    definitions: Option<StateHash>,
    subscriptions: BTreeMap<String, (ServiceId, Subscription)>,
    /// By the number of the service.
    timers: BTreeMap<u64, Timers>,
    /// The basis of the last check if that found nothing new, and the ledger time until which it holds.
    checked: Option<(Basis, Instant)>,
}

impl<D: Diagnostics> Alerts<D> {
    /// A controller that has checked no service yet.
    pub fn new(diagnostics: D) -> Alerts<D> {
        Alerts {
            diagnostics,
            memory: Memory::default(),
        }
    }

    /// The writes that queue the new events and remember them.
    fn check(&mut self, assessor: &Assessor<'_>, calendar: Timestamp) -> Transaction {
        let (view, memory) = (assessor.view, &mut self.memory);
        let (services, records) = (&view.state.services, &view.state.records);
        if memory.definitions != Some(services.definitions_hash()) {
            memory.definitions = Some(services.definitions_hash());
            let subscriptions = services.services().filter_map(|(id, row)| {
                Some((id.to_string(), (id.clone(), Subscription::of(&row.spec)?)))
            });
            memory.subscriptions = subscriptions.collect();
            memory
                .timers
                .retain(|number, _| services.numbered(*number).is_some());
        }
        let mut transaction = Transaction::new(records);
        let obsolete = records.list::<Reported>();
        let obsolete = obsolete.filter(|(name, _)| !memory.subscriptions.contains_key(*name));
        for (name, _) in obsolete.take(WATCH_CHANGES) {
            transaction.delete::<Reported>(name);
        }
        if memory.subscriptions.is_empty() {
            return transaction;
        }
        let (diagnose, latest) = (
            self.diagnostics.of(view),
            latest_deployments(services, |_| true),
        );
        let changed = memory
            .subscriptions
            .values()
            .filter_map(|(id, subscription)| {
                let row = services.service(id)?;
                let service = Watched {
                    id,
                    row,
                    subscription,
                    deployment: latest.get(&row.number).copied(),
                    calendar,
                };
                let known = records.get::<Reported>(id.as_str());
                let known = known.filter(|known| known.service == row.number);
                let mut reported = known.clone().unwrap_or_else(|| service.first_record());
                let timers = memory.timers.entry(row.number).or_default();
                let diagnose = || diagnose(id, row, service.deployment);
                let notifications = service.check(assessor, diagnose, &mut reported, timers);
                (known.as_ref() != Some(&reported)).then_some((id, reported, notifications))
            });
        let mut new = Vec::new();
        for (id, reported, notifications) in changed.take(WATCH_CHANGES) {
            transaction.put(id.as_str(), &reported);
            new.extend(notifications);
        }
        enqueue(records, &mut transaction, &new);
        transaction
    }
}

impl<D: Diagnostics> Controller for Alerts<D> {
    const INTERVAL: Duration = WATCH_INTERVAL;
    type Purpose = ();
    type Effect = std::convert::Infallible;
    type Report = ();

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let (state, inputs) = (&view.state, Inputs::default());
        Some(match self.memory.subscriptions.is_empty() {
            true => inputs.tables(state.services.definitions_hash()),
            false => inputs.module(&state.services).module(&state.offers),
        })
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (view, basis) = (&round.view, Basis::of(&round.view.state));
        let until = match self.memory.checked.take() {
            Some((checked, until)) if checked == basis && view.time < until => until,
            Some(_) | None => {
                let assessor = Assessor::new(view);
                let writes = self.check(&assessor, round.calendar);
                if !writes.is_empty() {
                    return round
                        .requests
                        .push_back((Request::ChangeRecords(writes), ()));
                }
                assessor.valid_until.get()
            }
        };
        if until != Instant::NEVER {
            round.wake.at(round.now + until.since(view.time));
        }
        self.memory.checked = Some((basis, until));
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reset(&mut self) -> Vec<Self::Effect> {
        self.memory = Memory::default();
        Vec::new()
    }
}

#[cfg(test)]
mod tests;
