//! Runs the steps of a deployment: sets the goals of each step, and advances once they are reached.

use std::sync::Arc;

use shoal_api::Instant;

use crate::services::compat::level1;
use crate::services::{
    Action, ActionKind, Consequence, Context, Delay, Goal, Pace, ServiceRow, Services, Turn,
};

impl Services {
    /// Begins the actions of the current step, except those that wait at a gate.
    pub(super) fn begin_step(&mut self, number: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        if self.hold_if_blocked(number, now) {
            return;
        }
        for action in self.deployments.step(number).to_vec() {
            if action.kind == ActionKind::Stop {
                // The instances of the first step stopped when their service was removed.
                if self
                    .deployments
                    .get(&number)
                    .is_some_and(|it| it.current > 0)
                {
                    self.instances
                        .stop_removed(&action.service, action.number, out);
                }
            } else if action.kind != ActionKind::Start
                && !self.await_dependencies(number, &action)
                && !self.close_gate(number, &action, now)
            {
                self.begin_action(number, &action, now, out);
            }
        }
    }

    /// Makes the newest definition of a service its goal.
    pub(super) fn begin_action(
        &mut self,
        number: u64,
        action: &Action,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let row = self.deployments.get(&number);
        let is_judged = row.is_some_and(|row| row.undoes.is_none());
        self.reset_outcomes(action, now.time);
        let instances = self
            .numbered(action.number)
            .map_or(0, |row| self.indexes.unfinished(row));
        self.definitions.update(&action.service, |row| {
            if row.number == action.number {
                set_goal(row, action.kind, instances, now.time);
            }
        });
        if !level1::counts_instances(now.level) {
            self.sync_agents(action.number, now, out);
        }
        self.definitions.update(&action.service, |row| {
            let first = first_canary_step(row, action.kind).filter(|_| is_judged);
            if let Some(first) = first.filter(|_| row.number == action.number) {
                row.goal.pace = Pace::Upto(first);
            }
        });
        self.begin_verification(number, action, now);
        self.set_update_timers(action.number);
        self.converge(action.number, now, out);
    }

    /// Advances a deployment past all steps that are done.
    pub(super) fn advance(&mut self, number: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        loop {
            self.release_dependents(number, now, out);
            self.retry_dependents(None, *now);
            let Some(row) = self.deployments.unpaused(number).filter(|row| row.runs()) else {
                return;
            };
            if row.steps.len() <= row.current as usize {
                self.succeed(number, now, out);
                return;
            }
            // The last service is placed last, so a reverse scan of a large step finds an unfinished action soonest.
            let mut step = row.step().iter().rev();
            if !step.all(|action| self.is_done(action, now)) {
                return;
            }
            let event = self.deployments.update(&number, |row| {
                let (event, step) = (row.event(number, Turn::StepDone), row.step().to_vec());
                row.current += 1;
                (event, step)
            });
            let Some((event, step)) = event else { return };
            out.push(event);
            for action in step {
                self.finish_action(&action, now, out);
            }
            self.begin_step(number, now, out);
        }
    }

    /// Drops the definition that a finished action replaced.
    fn finish_action(&mut self, action: &Action, now: Context<'_>, out: &mut Vec<Consequence>) {
        self.end_verification(action.number, *now);
        let row = self.service(&action.service);
        if row.is_none_or(|row| row.number != action.number) {
            return;
        }
        if level1::counts_instances(now.level) {
            self.definitions
                .update(&action.service, |row| row.goal.former = None);
        } else if action.kind != ActionKind::Start {
            self.definitions.complete_release(&action.service);
            self.finish_update(&action.service);
            self.sync_agents(action.number, now, out);
            self.converge(action.number, now, out);
        }
    }

    /// Advances the deployments that wait for this service.
    pub(crate) fn advance_with(
        &mut self,
        service: u64,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let waiting = self.deployments.running().filter(|(_, row)| {
            let mut step = row.step().iter();
            step.any(|action| {
                action.number == service
                    && (self.is_done(action, now) || self.gates.is_awaited(service))
            })
        });
        let waiting: Vec<u64> = waiting.map(|(number, _)| *number).collect();
        for number in waiting {
            self.advance(number, now, out);
        }
    }

    pub(super) fn is_done(&self, action: &Action, now: Context<'_>) -> bool {
        match action.kind {
            ActionKind::Start => true,
            ActionKind::Stop => self.instances.is_stopped(action.number, *now),
            ActionKind::Scale | ActionKind::Restart => {
                let row = self.service(&action.service);
                row.filter(|row| row.number == action.number)
                    .is_none_or(|row| {
                        !self.gates.is_closed(row.number) && self.is_reached(row, now)
                    })
            }
        }
    }
}

/// Makes the newest definition the goal, and selects the former definition.
fn set_goal(row: &mut ServiceRow, kind: ActionKind, instances: u32, now: Instant) {
    let old = &row.goal;
    let former = match kind {
        ActionKind::Restart => {
            let last = (old.instances > 0).then(|| Arc::new(old.to_former()));
            // A goal that was never reached is no rollback target.
            let both = match old.goes_back() {
                true => [last, old.former.clone()],
                false => [old.former.clone(), last],
            };
            let mut both = both.into_iter().flatten();
            both.find(|former| former.configured != row.configured)
        }
        ActionKind::Start | ActionKind::Stop | ActionKind::Scale => old.former.clone(),
    };
    if kind == ActionKind::Restart {
        row.delay = Delay::default();
    }
    row.goal = Goal {
        spec: Arc::clone(&row.spec),
        version: row.version,
        configured: row.configured,
        instances,
        pace: Pace::Goes,
        former: former.filter(|former| former.configured != row.configured),
        failures: 0,
        since: now,
    };
}

/// The size of the first canary step or batch. A new or scaled service has none, as there is nothing to compare with.
/// Neither has a rollback, whose target is known to work.
fn first_canary_step(row: &ServiceRow, kind: ActionKind) -> Option<u32> {
    let is_update = row.goal.former.is_some() && !row.goal.goes_back();
    let replaces = kind == ActionKind::Restart && is_update && !row.goal.spec.is_indexed_batch();
    let trial = &row.goal.spec.trial;
    trial.next_after(0, row.goal.instances).filter(|_| replaces)
}
