//! The status of services.

use std::collections::BTreeMap;

use crate::conditions;
use shoal_api::service::ServiceKind;
use shoal_api::{HostPort, InstanceId, ServiceId, TaskState, Timestamp};
use shoal_builtin::limits::{CREATION_WATCH, STABLE_UPTIME};
use shoal_builtin::placement::Needs;
use shoal_builtin::services::{
    DeploymentRow, Done, Fate, InstanceRow, Moment, Placed, ServiceRow, secrets_of,
};
use shoal_consequences::unmeasured;
use shoal_controllers::health::{Deployment, Health, latest_deployments};
use shoal_controllers::limits::STATUS_SLOW_ROLLOUT;
use shoal_master::services_framework;
use shoal_secrets::limits::VERSIONS;
use shoal_secrets::store;
use shoal_v1::placement::Placement;
use shoal_v1::status::{
    InstanceStatus, Object, Problem, RolloutStatus, ServiceStatus, ServiceSummary, Severity,
    TaskFailure,
};
use shoal_v1::why::ServiceDiagnosis;

use super::{Inspector, problem, sites, volumes};
use crate::inspector::{Examined, blocker};
use crate::limits::{STATUS_FAILED_ROLLOUT, STATUS_HISTORY, STATUS_INSTANCES};

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let all = inspector.examined_services().iter();
    all.flat_map(|it| it.problems.clone()).collect()
}

impl<'a> Inspector<'a> {
    /// The summary, the placement and the problems of each service in scope.
    pub(crate) fn examined_services(&self) -> &[Examined<ServiceSummary>] {
        self.examined_services.get_or_init(|| {
            let latest = self.latest_deployments();
            let all = self
                .services()
                .map(|(id, row)| self.examine(id, row, latest.get(&row.number).copied()));
            all.collect()
        })
    }

    /// A function that summarizes one service.
    pub fn summarizer(&self) -> impl Fn(&ServiceId, &ServiceRow) -> ServiceSummary {
        let latest = self.latest_deployments();
        move |id, row| {
            let deployment = latest.get(&row.number).copied();
            self.summarize(id, row, deployment)
        }
    }

    /// Describes the service with this name, if it is visible.
    pub(crate) fn service(&self, name: &str) -> Option<ServiceStatus> {
        let (id, row) = self.find_service(name)?;
        let Examined {
            summary, placement, ..
        } = self
            .examined_services()
            .iter()
            .find(|it| it.summary.service == id.as_str())?
            .clone();
        let all = self.view.state.services.instances_of(row.number);
        let all = all.filter_map(|(instance, one)| self.instance((&id, row), instance, one));
        let mut instances: Vec<InstanceStatus> = all.collect();
        let unlisted = instances.len().saturating_sub(STATUS_INSTANCES) as u32;
        instances.sort_by_key(|one| (one.state == "healthy", one.index));
        instances.truncate(STATUS_INSTANCES);
        instances.sort_by_key(|one| one.index);
        let backoff = self
            .view
            .state
            .services
            .indexes
            .backoff_end(row, self.view.time)
            .since(self.view.time);
        let waits = summary.pending > 0
            || row.goal.spec.restarts_per_index()
            || self.view.state.services.sites.launches_early(row);
        let is_delayed = waits && !backoff.is_zero() && !row.delay.is_for_ever();
        Some(ServiceStatus {
            summary,
            changed: row.version.as_seconds(),
            instances,
            unlisted,
            placement,
            backoff_seconds: is_delayed.then_some(backoff.as_secs_f64()),
            failures: self.failures(row),
            volumes: volumes::volume_protection(self, id.as_str()),
            urls: crate::urls::of(&self.observed.agents, &self.view.state, &id, row),
        })
    }

    /// Counts the instances of a service as its status does. The other fields are empty.
    pub fn instance_counts(&self, id: &ServiceId, row: &ServiceRow) -> ServiceDiagnosis {
        let summary = self.summarizer()(id, row);
        let mut counts = ServiceDiagnosis {
            state: summary.state,
            wanted: Some(summary.wanted),
            serving: summary.healthy,
            waiting: summary.pending,
            ..ServiceDiagnosis::default()
        };
        let services = &self.view.state.services;
        let is_suspended = services.is_suspended_locally(row);
        let all = services.instances_of(row.number);
        for placed in all.filter_map(|(_, one)| one.placed()) {
            match () {
                () if self.assessor.is_lost(row, placed) => counts.unreachable += 1,
                () if placed.serves() && !is_suspended => {}
                () if placed.state == TaskState::Running => counts.not_serving += 1,
                () => counts.starting += 1,
            }
        }
        counts
    }

    /// Where the next pending instance of the service with this name can start.
    pub fn placement_of_service(&self, name: &str) -> Option<Placement> {
        self.placement(self.find_service(name)?.1)
    }

    pub(crate) fn find_service(&self, name: &str) -> Option<(ServiceId, &'a ServiceRow)> {
        let id = ServiceId::new(&format!("/{}", name.trim_matches('/'))).ok()?;
        let row = self.view.state.services.service(&id)?;
        self.seen.service(&id).then_some((id, row))
    }

    fn placement(&self, row: &ServiceRow) -> Option<Placement> {
        let (state, spec) = (&self.view.state, &*row.goal.spec);
        let mut instances = state.services.instances_of(row.number).peekable();
        // A system service gets no pending instance while no agent matches it.
        let lacks_agents = spec.kind == ServiceKind::Everywhere
            && row.goal.instances > 0
            && instances.peek().is_none();
        if !lacks_agents {
            instances.find(|(_, one)| one.placed().is_none())?;
        }
        let (cluster, fleet) = (self.cluster()?, state.fleet());
        let now = Moment::new(self.view.time, self.observed.now);
        let diagnose = state.services.diagnose(row, now.with(&fleet));
        Some(cluster.summarize(&Needs::service(spec), diagnose))
    }

    /// The newest visible deployment of each service, by the service's number.
    pub fn latest_deployments(&self) -> BTreeMap<u64, Deployment<'a>> {
        latest_deployments(&self.view.state.services, |row| {
            self.seen.deployment_row(row)
        })
    }

    /// The summary, the placement and the problems of one service.
    pub fn examine(
        &self,
        id: &ServiceId,
        row: &ServiceRow,
        deployment: Option<Deployment<'_>>,
    ) -> Examined<ServiceSummary> {
        let mut problems = Vec::new();
        let definition = shoal_workload::Decoded::of(&row.spec);
        problems.extend(super::definitions::unreadable(
            Object::service(id),
            &definition,
        ));
        problems.extend(self.restored_secrets(id, row));
        problems.extend(sites::local_override(self, id));
        if row.goal.former.is_some()
            && let Some(message) =
                unmeasured(&self.view.state, id, &row.goal.spec).map(|it| it.line())
        {
            let (condition, fix) = (conditions::ROLLOUT_UNMEASURED, "shoal agents".to_owned());
            problems.push(
                problem(Severity::Warning, condition, message, fix).about(Object::service(id)),
            );
        }
        let (summary, placement) =
            self.assess((id, row), deployment, self.placement(row), &mut problems);
        Examined {
            summary,
            placement,
            problems,
        }
    }

    fn restored_secrets(&self, id: &ServiceId, row: &ServiceRow) -> Vec<Problem> {
        let state = &self.view.state;
        let restored = secrets_of(&row.spec).into_iter().filter_map(|secret| {
            let version = state.services.definitions.restored_secret(&state.records, id, secret)?;
            let stored = store::list(&state.records).find(|it| it.name.as_str()[1..] == *secret);
            let (severity, risk) = fallback_risk(version, stored.map_or(0, |it| it.version));
            let message = format!("service {id} uses version {version} of secret /{secret}, because its rotation was rolled back{risk}");
            let fix = format!("shoal secret set /{secret}");
            Some(problem(severity, conditions::ROLLOUT_FAILED, message, fix).about(Object::service(id)))
        });
        restored.collect()
    }

    /// The summary of [`Inspector::examine`]. It analyses placement only while that can change the state.
    pub fn summarize(
        &self,
        id: &ServiceId,
        row: &ServiceRow,
        deployment: Option<Deployment<'_>>,
    ) -> ServiceSummary {
        let is_young =
            |it: &DeploymentRow| it.runs() && self.view.time.since(it.began) < STATUS_SLOW_ROLLOUT;
        let placement = deployment
            .filter(|(_, it)| is_young(it))
            .and_then(|_| self.placement(row));
        self.assess((id, row), deployment, placement, &mut Vec::new())
            .0
    }

    fn assess(
        &self,
        (id, row): (&ServiceId, &ServiceRow),
        deployment: Option<Deployment<'_>>,
        placement: Option<Placement>,
        problems: &mut Vec<Problem>,
    ) -> (ServiceSummary, Option<Placement>) {
        let (services, now) = (&self.view.state.services, self.view.time);
        let rows = || services.instances_of(row.number);
        let instances = || rows().map(|(_, one)| one.placed());
        let blocked = placement.as_ref().and_then(blocker);
        let age = deployment.map(|(_, deployment)| now.since(deployment.began));
        let rollout = deployment.map(|deployment| self.rollout(id, row, deployment));
        // A failure is history once the service has a newer definition, or has reached its current one after all.
        let is_replaced = deployment.is_some_and(|(_, it)| it.version < row.version);
        let rollout = rollout.filter(|it| {
            let is_reached = it.old == 0 && it.updated > 0 && it.updated >= row.spec.instances;
            it.state != "failed" || !(is_replaced || is_reached)
        });
        let is_deploying = rollout.as_ref().is_some_and(|it| it.state == "running");
        let (site, standbys) = (self.site_of(row), sites::standbys(self, id, row));
        let Health {
            state,
            wanted,
            healthy,
        } = self
            .assessor
            .health((id, row), deployment, || blocked.is_some());
        let summary = ServiceSummary {
            service: id.to_string(),
            state: state.to_owned(),
            wanted,
            healthy,
            pending: instances().filter(Option::is_none).count() as u32,
            version: services
                .history(id, now)
                .iter()
                .find(|one| one.version == row.version)
                .map(|one| one.number),
            rollout,
        };
        problems.extend(
            self.health_problem(id, row, &summary, blocked)
                .map(|it| it.about(Object::service(id))),
        );
        if let Some((name, _)) =
            site.filter(|_| state != "dark" && (!is_deploying || standbys.serving > 0))
        {
            problems.extend(sites::standby_problem(id, name, standbys).map(|mut it| {
                let (spec, fleet) = (&row.goal.spec, self.view.state.fleet());
                if !spec.has_volumes() && services.directory_agent(id, spec, &fleet).is_some() {
                    it.message += "; a standby would lack its host directories, so it needs `stay_on_agent = false`";
                }
                it
            }));
        }
        problems.extend(sites::lease_problem(self, id, row));
        problems.extend(super::directories::left(&self.view.state, id, row));
        let (latest, is_recent) = (summary.rollout.as_ref(), age < Some(STATUS_FAILED_ROLLOUT));
        problems.extend(latest.and_then(|rollout| rollout_problem(id, rollout, is_recent)));
        (summary, placement)
    }

    fn health_problem(
        &self,
        id: &ServiceId,
        row: &ServiceRow,
        summary: &ServiceSummary,
        blocked: Option<&str>,
    ) -> Option<Problem> {
        let ServiceSummary {
            state,
            healthy,
            wanted,
            ..
        } = summary;
        let (severity, condition) = match state.as_str() {
            "dark" => return None,
            "down" => (Severity::Error, conditions::SERVICE_DOWN),
            "degraded" => (Severity::Warning, conditions::SERVICE_DEGRADED),
            _ => {
                let message = format!("service {id} cannot place a new instance: {}", blocked?);
                return Some(problem(
                    Severity::Warning,
                    conditions::SERVICE_UNPLACEABLE,
                    message,
                    format!("shoal why {id}"),
                ));
            }
        };
        let services = &self.view.state.services;
        let crash = services
            .definitions
            .last_crash(id, row)
            .filter(|_| row.goal.failures > 0);
        let is_lost = |(_, one): (_, &InstanceRow)| {
            one.placed()
                .is_some_and(|placed| self.assessor.is_lost(row, placed))
        };
        let check = self.any_check_failure(id, row);
        let gate = services
            .gate(row.number)
            .filter(|_| row.goal.instances == 0);
        let exhaustion = services.indexes.exhaustion(row);
        let early = services.awaited_check(row.number).map(|it| {
            format!("it failed before {it} passed its check, and starts again after that")
        });
        let (cause, verb) = match (blocked.or(gate.as_deref()), crash) {
            _ if early.is_some() => (early.as_deref().unwrap_or_default(), "why"),
            _ if exhaustion.is_some() => (exhaustion.as_deref().unwrap_or_default(), "logs"),
            _ if row.delay.is_for_ever() => ("its restart limit is reached", "logs"),
            (Some(reason), _) => (reason, "why"),
            _ if services.instances_of(row.number).any(is_lost) => {
                ("an agent is unreachable", "why")
            }
            (None, Some(crash)) => (crash, "logs"),
            (None, None) if summary.pending > 0 => ("instances are pending", "why"),
            (None, None) => (
                check
                    .as_deref()
                    .unwrap_or("instances are starting or fail their health checks"),
                "logs",
            ),
        };
        let message = format!("service {id} is {state} ({healthy}/{wanted} healthy): {cause}");
        Some(problem(
            severity,
            condition,
            message,
            format!("shoal {verb} {id}"),
        ))
    }

    fn rollout(
        &self,
        id: &ServiceId,
        row: &ServiceRow,
        (number, deployment): Deployment<'_>,
    ) -> RolloutStatus {
        let services = &self.view.state.services;
        let (level, fleet) = (self.view.state.level(), self.view.state.fleet());
        let undone = deployment.undoes.as_deref();
        let gate = services.deployment_wait(row.number, level, &fleet);
        let (state, reason) = match &deployment.done {
            Done::Not if deployment.paused.is_some() => ("paused", deployment.paused.as_deref()),
            Done::Not if services.awaits_promotion(number) => ("canary", None),
            Done::Not if undone.is_some() => ("rolling_back", undone),
            Done::Not => ("running", gate.as_deref()),
            Done::Now | Done::All if services.definitions.is_rolled_back(id, row) => {
                ("rolled_back", undone)
            }
            Done::Now | Done::All if self.is_failing_release(id, row) => {
                ("failing", services.definitions.last_crash(id, row))
            }
            Done::Now | Done::All => ("succeeded", None),
            Done::Failed(why) => ("failed", Some(&**why)),
        };
        let (mut updated, mut old) = (0, 0);
        let is_healthy = |it: &Placed| self.assessor.is_healthy(row, it);
        for (_, one) in services.instances_of(row.number) {
            match one.configured == row.configured {
                true => updated += u32::from(one.placed().is_some_and(is_healthy)),
                false => old += 1,
            }
        }
        RolloutStatus {
            deployment: number.to_string(),
            state: state.to_owned(),
            reason: reason.map(str::to_owned),
            updated,
            old,
        }
    }

    /// Whether instances keep crashing. Without a health check, a new service's deployment ends when they start.
    fn is_failing_release(&self, id: &ServiceId, row: &ServiceRow) -> bool {
        let services = &self.view.state.services;
        let has_failed_early = row.goal.failures > 0
            && self.view.time.since(row.goal.since) < STABLE_UPTIME
            && services.uptime(row, self.view.time) < CREATION_WATCH;
        services.definitions.last_crash(id, row).is_some()
            && (has_failed_early || self.assessor.is_crashing(row))
    }

    fn instance(
        &self,
        (service, row): (&ServiceId, &ServiceRow),
        id: InstanceId,
        one: &InstanceRow,
    ) -> Option<InstanceStatus> {
        let (state, placed) = (&self.view.state, one.placed()?);
        let spec = row.goal.definition(one.configured);
        let addresses = (0..placed.ports.len()).filter_map(|at| {
            let (own, port) = placed.place(spec, at);
            let host = own.map_or_else(|| placed.host.to_string(), |ip| ip.to_string());
            Some(HostPort::new(&host, port?).to_string())
        });
        let check_failure = self.check_failure(service, id, placed);
        let is_unready = !placed.ready && spec.supervision().readiness.is_some();
        let word = match () {
            () if self.assessor.is_lost(row, placed) => "unreachable",
            () if placed.fate == Fate::Ends => "stopping",
            () if placed.serves() => "healthy",
            () if placed.healthy == Some(false) => "unhealthy",
            () if is_unready && check_failure.is_some() => "unready",
            () => "starting",
        };
        let agent = state.offers.agent(placed.agent);
        let tasks = placed.tasks(id, service);
        Some(InstanceStatus {
            id: id.name(service),
            tasks: tasks.iter().map(ToString::to_string).collect(),
            index: state.services.index_of(id),
            state: word.to_owned(),
            agent: agent.map_or_else(
                || placed.host.to_string(),
                |agent| agent.info.name.to_string(),
            ),
            addresses: addresses.collect(),
            outdated: one.configured != row.configured,
            started: placed.started.map(Timestamp::as_seconds),
            check_failure,
        })
    }

    /// The failed tasks that the ledger still has, and the service's last failure, which outlives them.
    fn failures(&self, row: &ServiceRow) -> Vec<TaskFailure> {
        let framework = services_framework();
        let ended = self.view.state.offers.completed_tasks().filter(|task| {
            let key = &task.assignment.key;
            key.framework == framework
                && task.state != TaskState::Killed
                && !(task.state == TaskState::Finished && row.spec.supervision().stays_finished)
                && InstanceId::parse(key.task.as_str()).is_some_and(|id| id.service == row.number)
        });
        let ended = ended.filter_map(|task| {
            let report = task.statuses.last()?;
            Some((
                task.assignment.key.task.as_str(),
                report.timestamp,
                task.state,
                &report.message,
            ))
        });
        let last = row
            .failure
            .as_ref()
            .map(|last| (&*last.task, last.at, last.state, &last.message));
        let mut all: Vec<_> = ended
            .filter(|one| last.is_none_or(|last| last.0 != one.0))
            .chain(last)
            .collect();
        all.sort_by_key(|(_, time, ..)| std::cmp::Reverse(*time));
        let recent = all.into_iter().take(STATUS_HISTORY);
        let recent = recent.map(|(task, time, state, message)| TaskFailure {
            task: task.to_owned(),
            time: time.as_seconds(),
            state: state.as_str().to_owned(),
            message: message.to_string(),
        });
        recent.collect()
    }
}

fn rollout_problem(id: &ServiceId, rollout: &RolloutStatus, is_recent: bool) -> Option<Problem> {
    let (what, verb) = match rollout.state.as_str() {
        "paused" => ("is paused", "resume"),
        "canary" => ("is waiting for its canaries to be promoted", "promote"),
        "rolling_back" => ("failed and is being rolled back", "history"),
        "rolled_back" if is_recent => ("failed and was rolled back", "history"),
        "failed" if is_recent => ("failed", "history"),
        _ => return None,
    };
    let condition = match verb {
        "history" => conditions::ROLLOUT_FAILED,
        _ => conditions::ROLLOUT_WAITING,
    };
    let reason = rollout.reason.as_ref().map(|reason| format!(": {reason}"));
    let message = format!(
        "the deployment of {id} {what}{}",
        reason.unwrap_or_default()
    );
    Some(
        problem(
            Severity::Warning,
            condition,
            message,
            format!("shoal {verb} {id}"),
        )
        .about(Object::service(id)),
    )
}

/// Says if newer versions of a secret have displaced the one that a rollback restored, or are about to.
fn fallback_risk(restored: u64, latest: u64) -> (Severity, &'static str) {
    let newer = latest.saturating_sub(restored);
    if newer >= VERSIONS as u64 {
        (
            Severity::Error,
            "; that version is no longer stored, so new instances get the latest one",
        )
    } else if newer + 1 == VERSIONS as u64 {
        (
            Severity::Warning,
            "; the next `shoal secret set` deletes that version, so save it first",
        )
    } else {
        (Severity::Warning, "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_secret_is_reported_before_and_after_it_is_displaced() {
        assert_eq!(fallback_risk(1, 9), (Severity::Warning, ""));
        assert!(fallback_risk(1, 10).1.contains("save it first"));
        assert_eq!(fallback_risk(1, 11).0, Severity::Error);
    }
}
