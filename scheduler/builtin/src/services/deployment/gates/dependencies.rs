//! Holds a service with `Rule::Ordered` until its dependencies in the same step have started or are deployed.

use std::collections::BTreeSet;

use shoal_ledger::Proto;

use super::Gate;
use crate::services::definitions::dependencies::is_ordered;
use crate::services::{Action, Consequence, Context, Gates, ServiceRow, Services};

/// A condition that has not been met yet. Once met it is removed, so a dependency may crash until its dependent runs.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Awaited {
    #[prost(uint64, tag = "1")]
    service: u64,
    #[prost(bool, tag = "2")]
    is_start_enough: bool,
}

impl Gates {
    /// Whether a gate waits for this service.
    pub(crate) fn is_awaited(&self, service: u64) -> bool {
        let mut all = self.closed.iter().flat_map(|(_, gate)| &gate.0.awaited);
        all.any(|it| it.service == service)
    }
}

impl Services {
    /// Whether all instances of the newest definition have started, whatever their health.
    pub fn has_started(&self, row: &ServiceRow) -> bool {
        let started = self.instances_of(row.number).filter(|(_, it)| {
            it.configured == row.configured && it.placed().is_some_and(|it| it.started.is_some())
        });
        !self.gates.is_closed(row.number) && started.count() >= row.goal.instances.max(1) as usize
    }

    /// Closes the gate of an action if its step changes a dependency, also one behind an unchanged service.
    pub(crate) fn await_dependencies(&mut self, deployment: u64, action: &Action) -> bool {
        if !self
            .numbered(action.number)
            .is_some_and(|it| is_ordered(&it.spec))
        {
            return false;
        }
        let step = self.deployments.step(deployment);
        let (mut awaited, mut seen, mut next) =
            (Vec::new(), BTreeSet::new(), vec![&action.service]);
        while let Some(id) = next.pop() {
            let starts = self
                .service(id)
                .and_then(|it| it.spec.supervision().ordered)
                .unwrap_or_default();
            for (path, other) in self.definitions.direct_upstream(id) {
                let is_start_enough = starts.iter().any(|it| **it == *path);
                if !seen.insert((other, is_start_enough)) {
                    continue;
                }
                match step.iter().find(|it| it.service == *other) {
                    Some(found) => awaited.push(Awaited {
                        service: found.number,
                        is_start_enough,
                    }),
                    None => next.push(other),
                }
            }
        }
        let waits = !awaited.is_empty();
        if waits {
            let gate = Gate {
                deployment,
                awaited,
                ..Gate::default()
            };
            self.gates.closed.insert(action.number, Proto(gate));
        }
        waits
    }

    /// Removes the conditions that are met, and begins the actions that have none left.
    pub(crate) fn release_dependents(
        &mut self,
        deployment: u64,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        while let Some((action, left)) = self.next_release(deployment, now) {
            if !left.is_empty() {
                self.gates.update(action.number, |it| it.awaited = left);
                continue;
            }
            self.gates.closed.remove(&action.number);
            if !self.close_gate(deployment, &action, now) {
                self.begin_action(deployment, &action, now, out);
            }
        }
    }

    /// An action with a condition that is met, and its remaining conditions.
    fn next_release(&self, deployment: u64, now: Context<'_>) -> Option<(Action, Vec<Awaited>)> {
        let step = self.deployments.get(&deployment)?.step();
        let is_met = |one: &Awaited| {
            let action = step.iter().find(|it| it.number == one.service);
            one.is_start_enough
                && self
                    .numbered(one.service)
                    .is_some_and(|it| self.has_started(it))
                || action.is_none_or(|it| self.is_done(it, now))
        };
        let mut gates = self.gates.of_deployment(deployment);
        let (service, Proto(gate)) = gates.find(|(_, it)| it.0.awaited.iter().any(is_met))?;
        let left = gate.awaited.iter().filter(|it| !is_met(it));
        Some((
            self.gated_action(*service)?.1.clone(),
            left.cloned().collect(),
        ))
    }

    pub(super) fn describe_wait(&self, one: &Awaited) -> Option<String> {
        let (id, row) = self.lookup(one.service)?;
        let event = match row.spec.supervision().is_oneshot {
            _ if one.is_start_enough => "start",
            true => "complete",
            false => "become healthy",
        };
        Some(format!("waiting for {id} to {event}"))
    }
}
