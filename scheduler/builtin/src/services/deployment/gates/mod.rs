//! Gates: what a deployment waits for before it changes the goal of a service. From format level 3.
//!
//! A step begins only if an agent could start each remaining update (`start`). A service then waits for its dependencies
//! in the same step (`dependencies`). Then agents confirm its `prerequisites` and download the new images and files
//! (`prefetch`), and the jobs in `depends_on` run (`jobs`).
//!
//! Until the gate opens, the service keeps its old goal, so an instance that crashes is replaced with the old definition.

pub(crate) mod adoption;
mod dependencies;
mod jobs;
pub(crate) mod prefetch;
pub(crate) mod prerequisites;
pub(crate) mod start;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use shoal_api::job::JobName;
use shoal_api::service::{DeploymentId, Verdict};
use shoal_api::{Instant, ServiceId, ServiceSpec};
use shoal_ledger::{Proto, Table};

use crate::services::row::Count;
use crate::services::snapshot::tables;
use crate::services::{
    Action, Consequence, Context, Due, Former, ServiceRow, Services, level2, section,
};

/// A closed gate.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Gate {
    #[prost(uint64, tag = "1")]
    deployment: u64,
    /// When `update.timeout` began to count, in nanoseconds of ledger time.
    #[prost(uint64, tag = "2")]
    since: u64,
    #[prost(bool, tag = "3")]
    is_prefetching: bool,
    #[prost(bool, tag = "4")]
    needs_jobs: bool,
    /// The first job that has not succeeded.
    #[prost(string, optional, tag = "5")]
    job: Option<String>,
    /// While there are any, the other conditions are not set yet. From format level 4.
    #[prost(message, repeated, tag = "50")]
    awaited: Vec<dependencies::Awaited>,
    /// The service that cannot start, and why. The other conditions are not set yet. From format level 5.
    #[prost(string, optional, tag = "85")]
    blocked: Option<String>,
}

/// What running deployments wait for.
///
/// # Invariants
/// - each closed gate belongs to the current step of a running deployment, or to a later step of a blocked one;
/// - each job run belongs to a running deployment.
#[derive(Clone, Debug)]
pub struct Gates {
    /// Keyed by service number.
    closed: Table<u64, Proto<Gate>>,
    /// The number of each job run that a deployment has started, by deployment and job.
    runs: Table<(u64, JobName), Count>,
}

impl Default for Gates {
    fn default() -> Gates {
        Gates {
            closed: Table::new(section(39)),
            runs: Table::new(section(40)),
        }
    }
}

tables!(Gates: closed = 39, runs = 40);

impl Gates {
    /// Forgets the gates and the job runs of a deployment that has ended.
    pub(super) fn remove_deployment(&mut self, deployment: DeploymentId) {
        self.open_all(deployment.0);
        let runs = self.runs.iter().filter(|(key, _)| key.0 == deployment.0);
        for key in Vec::from_iter(runs.map(|(key, _)| key.clone())) {
            self.runs.remove(&key);
        }
    }

    fn open_all(&mut self, deployment: u64) {
        let gates = self.of_deployment(deployment);
        for service in Vec::from_iter(gates.map(|(service, _)| *service)) {
            self.closed.remove(&service);
        }
    }

    pub(super) fn is_closed(&self, service: u64) -> bool {
        self.closed.contains(&service)
    }

    fn of_deployment(&self, number: u64) -> impl Iterator<Item = (&u64, &Proto<Gate>)> {
        let all = self.closed.iter();
        all.filter(move |(_, gate)| gate.0.deployment == number)
    }

    fn update(&mut self, service: u64, change: impl FnOnce(&mut Gate)) {
        self.closed.update(&service, |gate| change(&mut gate.0));
    }
}

impl Services {
    /// What the deployment of a service waits for before it starts or replaces instances.
    pub fn gate(&self, service: u64) -> Option<String> {
        let Proto(gate) = self.gates.closed.get(&service)?;
        if let Some(why) = &gate.blocked {
            return Some(format!("blocked by {why}"));
        }
        if let Some(first) = gate.awaited.first() {
            return self.describe_wait(first);
        }
        Some(match &gate.job {
            Some(job) => format!("waiting for the job {job}"),
            None if self.volumes.carry_source(service).is_some() => {
                "waiting for its agent to prepare the carry-over of its data".to_owned()
            }
            None => "waiting for agents to download images and files".to_owned(),
        })
    }

    /// Whether the deployment of a service is paused at its gate.
    pub fn is_paused_at_gate(&self, service: u64) -> bool {
        let gate = self.gates.closed.get(&service);
        let deployment = gate.and_then(|gate| self.deployments.get(&gate.0.deployment));
        deployment.is_some_and(|row| row.paused.is_some())
    }

    /// Closes the gate of an action, if it has something to wait for.
    pub(super) fn close_gate(
        &mut self,
        deployment: u64,
        action: &Action,
        now: Context<'_>,
    ) -> bool {
        let row = self.numbered(action.number);
        let Some(row) = row.filter(|it| it.spec.instances > 0 && !level2::has_no_gates(now.level))
        else {
            return false;
        };
        // A configuration that is the goal, or was the one before it, has passed its gate.
        let is_update = row.configured > row.goal.configured
            && (self.deployments.get(&deployment)).is_some_and(|it| it.undoes.is_none());
        let gate = Gate {
            deployment,
            since: now.time.as_nanos(),
            is_prefetching: is_update && self.needs_prefetch(row, now.level),
            needs_jobs: (is_update || row.goal.instances == 0)
                && !self.definitions.job_dependencies(&row.spec).is_empty(),
            ..Gate::default()
        };
        (gate.is_prefetching || gate.needs_jobs) && {
            self.gates.closed.insert(action.number, Proto(gate));
            self.restart_gate_timer(action.number, now)
        }
    }

    /// Returns whether the service has a closed gate.
    pub(super) fn restart_gate_timer(&mut self, service: u64, now: Context<'_>) -> bool {
        self.gates
            .update(service, |it| it.since = now.time.as_nanos());
        if let Some(deadline) = self.gate_deadline(service) {
            self.timers.set(deadline, Due::Service(service));
        }
        self.gates.is_closed(service)
    }

    /// When `update.timeout` expires at a closed gate. If a site reconnects, the timeout restarts from `goal.since`.
    fn gate_deadline(&self, service: u64) -> Option<Instant> {
        let (Proto(gate), row) = (self.gates.closed.get(&service)?, self.numbered(service)?);
        if gate.blocked.is_some() {
            return Some(Instant::from_nanos(gate.since));
        }
        let limit = row.spec.trial.limit.filter(|_| gate.awaited.is_empty())?;
        Some(Instant::from_nanos(gate.since).max(row.goal.since) + limit)
    }

    /// Fails a deployment that is blocked, or has waited at a gate for longer than `update.timeout`.
    pub(super) fn evaluate_gate(
        &mut self,
        service: u64,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let gate = self.gates.closed.get(&service);
        if let Some(Proto(gate)) = gate.filter(|it| it.0.blocked.is_some()) {
            return self.evaluate_blocked(gate.deployment, now, out);
        }
        match self.gate_deadline(service).zip(self.gate(service)) {
            Some((deadline, _)) if now.time < deadline => {
                self.timers.set(deadline, Due::Service(service))
            }
            Some((_, what)) => self.fail_gate(service, &format!("timed out {what}"), now, out),
            None => {}
        }
    }

    /// The deployment and the action that wait at a gate, unless the deployment is paused.
    fn gated_action(&self, service: u64) -> Option<(u64, &Action)> {
        let number = self.gates.closed.get(&service)?.0.deployment;
        let row = self.deployments.unpaused(number)?;
        Some((number, row.step().iter().find(|it| it.number == service)?))
    }

    fn open_gate(&mut self, service: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        if let Some((deployment, action)) = self.gated_action(service) {
            let action = action.clone();
            self.gates.closed.remove(&service);
            self.begin_action(deployment, &action, now, out);
            self.advance(deployment, now, out);
        }
    }

    fn fail_gate(
        &mut self,
        service: u64,
        cause: &str,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        if let Some((number, action)) = self.gated_action(service) {
            let action = action.clone();
            self.fail_action(number, &action, cause, now, out);
        }
    }

    /// Rolls the deployment back if a failed instance would, and pauses it otherwise.
    fn fail_action(
        &mut self,
        number: u64,
        action: &Action,
        cause: &str,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let Some(row) = self.numbered(action.number) else {
            return;
        };
        let why = format!("{} was not deployed: {cause}", action.service);
        let trial = &row.spec.trial;
        let is_judged = matches!(trial.verdict, Verdict::Guarded { .. })
            || trial.failures.is_some()
            || trial.limit.is_some();
        let can_undo = row.goal.instances > 0
            && (self.deployments.get(&number))
                .is_some_and(|it| it.before.iter().all(|(_, spec)| spec.is_some()));
        let pauses = trial.verdict.pauses() || !is_judged || !can_undo;
        self.mark_deployment(number, pauses.then_some(action.number), &why);
        match pauses {
            true => self.pause(number, Arc::from(why), now, out),
            false => self.roll_back(number, Arc::from(why), now, out),
        }
    }

    /// A deployment that has ended and still has a gate, a job run or a verification.
    pub(crate) fn stray_gate(&self) -> Option<u64> {
        let gates = self.gates.closed.iter().map(|(_, gate)| gate.0.deployment);
        let gates = gates.chain(self.verifications.iter().map(|(_, it)| it.0.deployment));
        let mut all = gates.chain(self.gates.runs.iter().map(|(key, _)| key.0));
        all.find(|number| self.deployments.get(number).is_none_or(|row| !row.runs()))
    }

    /// What a service last ran in full, if its newest definition has not passed its gate.
    fn before_gate(&self, row: &ServiceRow) -> Option<Former> {
        let goal = &row.goal;
        let is_ahead = self.gates.is_closed(row.number)
            || goal.configured != row.configured
                && !self.definitions.job_dependencies(&row.spec).is_empty();
        let former = goal
            .former
            .as_deref()
            .filter(|_| !goal.goes_back() && self.indexes.range_of(row).is_none());
        (is_ahead && goal.instances > 0)
            .then(|| former.cloned().unwrap_or_else(|| goal.to_former()))
    }

    /// The definition that a rollback restores. A rollback has no gate, so it must not deploy a `previous` definition
    /// that was superseded at its own.
    pub(super) fn rollback_target(&self, id: &ServiceId, previous: &ServiceSpec) -> ServiceSpec {
        let ran = self.service(id).and_then(|row| self.before_gate(row));
        let ran = ran
            .as_ref()
            .map(|it| &*it.spec)
            .filter(|it| it.config != previous.config);
        ServiceSpec {
            instances: previous.instances,
            ..ran.unwrap_or(previous).clone()
        }
    }

    /// Makes the rollback of a restart that has not passed its gate keep the instances.
    pub(super) fn withdraw_restart(&mut self, id: &ServiceId) {
        let Some(ran) = self.service(id).and_then(|row| self.before_gate(row)) else {
            return;
        };
        self.definitions.update(id, |row| {
            if row.spec.config == ran.spec.config && row.configured != ran.configured {
                // This gives the rollback an action for the service, so that its history records the rollback.
                let (spec, version, configured) =
                    (Arc::clone(&row.spec), row.version, row.configured);
                row.goal.former.get_or_insert(Arc::new(Former {
                    spec,
                    version,
                    configured,
                }));
                row.configured = ran.configured;
            }
        });
    }
}
