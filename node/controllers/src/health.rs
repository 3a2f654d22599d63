//! The state of a service, as `shoal status`, the metrics and the notifications report it.

use std::cell::{Cell, OnceCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::service::{DeploymentId, ServiceKind};
use shoal_api::{AgentId, Instant, ServiceId, TaskState, Timestamp};
use shoal_builtin::Services;
use shoal_builtin::limits::{CRASH_LOOP_FAILURES, CRASH_LOOP_WINDOW, STABLE_UPTIME};
use shoal_builtin::services::{DeploymentRow, Done, Placed, ServiceRow};
use shoal_master::{Site, View};
use shoal_offers::{AgentRow, Presence};

use crate::limits::{STATUS_OUTAGE, STATUS_RECONNECT, STATUS_SLOW_ROLLOUT};

/// A deployment with its id.
pub type Deployment<'a> = (DeploymentId, &'a DeploymentRow);

/// The newest visible deployment of each service, by the service's number.
pub fn latest_deployments(
    services: &Services,
    is_visible: impl Fn(&DeploymentRow) -> bool,
) -> BTreeMap<u64, Deployment<'_>> {
    let mut latest = BTreeMap::new();
    for (id, row) in services
        .deployments
        .all()
        .filter(|(_, row)| is_visible(row))
    {
        for action in row.steps.iter().flatten() {
            let known = latest.entry(action.number).or_insert((id, row));
            if id > known.0 {
                *known = (id, row);
            }
        }
    }
    latest
}

/// The health of one service.
#[derive(Clone, Copy, Debug)]
pub struct Health {
    /// The word in `shoal status`.
    pub state: &'static str,
    /// The desired instances.
    pub wanted: u32,
    /// The healthy instances.
    pub healthy: u32,
}

/// Derives the health of services from one view, and remembers when time alone can change a result.
#[derive(Debug)]
pub struct Assessor<'a> {
    pub(crate) view: &'a View,
    sites: OnceCell<BTreeMap<Arc<str>, Site<'a>>>,
    /// The agents that have been disconnected for too long.
    away: OnceCell<BTreeSet<AgentId>>,
    /// The ledger time until which all results hold.
    pub(crate) valid_until: Cell<Instant>,
}

impl<'a> Assessor<'a> {
    /// An assessor that has computed nothing yet.
    pub fn new(view: &'a View) -> Assessor<'a> {
        Assessor {
            view,
            sites: OnceCell::new(),
            away: OnceCell::new(),
            valid_until: Cell::new(Instant::NEVER),
        }
    }

    /// Notes that a result changes at this ledger time.
    pub(crate) fn expire_at(&self, at: Instant) {
        self.valid_until.set(self.valid_until.get().min(at));
    }

    /// Every comparison with the current time uses this, so that no deadline is missed.
    fn is_before(&self, at: Instant) -> bool {
        if self.view.time < at {
            self.expire_at(at);
        }
        self.view.time < at
    }

    /// All sites.
    pub fn sites(&self) -> &BTreeMap<Arc<str>, Site<'a>> {
        self.sites.get_or_init(|| self.view.state.sites())
    }

    fn site_of(&self, row: &ServiceRow) -> Option<&Site<'a>> {
        let name = &row.goal.spec.site()?.site;
        self.sites().get(name)
    }

    /// The health of a service. `is_blocked` says whether a pending instance fits on no agent.
    pub fn health(
        &self,
        (id, row): (&ServiceId, &ServiceRow),
        deployment: Option<Deployment<'_>>,
        is_blocked: impl Fn() -> bool,
    ) -> Health {
        let services = &self.view.state.services;
        let is_suspended = services.is_suspended_locally(row);
        let healthy = if is_suspended { 0 } else { self.healthy(row) };
        let running = deployment.filter(|(number, it)| {
            matches!(it.done, Done::Not)
                && it.paused.is_none()
                && it.undoes.is_none()
                && !services.awaits_promotion(*number)
        });
        // `row.goal` has the desired count after a cancelled deployment. It also has it for a
        // system service, because only the goal counts the matching agents.
        let is_changing = running.is_some() || services.gate(row.number).is_some();
        let wanted = match is_changing && row.spec.kind != ServiceKind::Everywhere {
            true => services.indexes.unfinished(row),
            false => row.goal.instances,
        };
        // An update stops no instance before its gates (downloads, dependencies) have passed, so
        // its outage counts from the new goal.
        let outage_began = |it: &DeploymentRow| {
            row.goal
                .former
                .as_ref()
                .map_or(it.began, |_| row.goal.since)
        };
        let is_on_track = |(_, it): Deployment<'_>| {
            row.goal.failures == 0
                && self.is_before(it.began + STATUS_SLOW_ROLLOUT)
                && (healthy > 0
                    || row.spec.supervision().is_oneshot
                    || self.is_before(outage_began(it) + STATUS_OUTAGE))
                && !is_blocked()
        };
        let state = match () {
            () if self.site_of(row).is_some_and(Site::is_dark) => "dark",
            () if wanted == 0 && services.finished(id) > 0 => "completed",
            () if wanted == 0 || is_suspended => "suspended",
            () if healthy >= wanted && self.is_crashing(row) => "degraded",
            () if healthy >= wanted => "healthy",
            () if running.is_some_and(is_on_track) => "deploying",
            () if healthy == 0 && !self.runs_on_standby(id, row) => "down",
            () => "degraded",
        };
        Health {
            state,
            wanted,
            healthy,
        }
    }

    /// Whether an instance is healthy and ready, and its agent is not lost. Every report of health uses this.
    pub fn is_healthy(&self, row: &ServiceRow, placed: &Placed) -> bool {
        placed.serves() && !self.is_lost(row, placed)
    }

    /// Counts the healthy instances. A shard counts once, so that its second instance cannot hide a shard that is down.
    fn healthy(&self, row: &ServiceRow) -> u32 {
        let services = &self.view.state.services;
        let (has_shards, mut seen) = (row.goal.spec.has_dense_indexes(), BTreeSet::new());
        let healthy = services.instances_of(row.number).filter(|(id, one)| {
            one.placed().is_some_and(|it| self.is_healthy(row, it))
                && (!has_shards || services.index_of(*id).is_none_or(|it| seen.insert(it)))
        });
        healthy.count() as u32
    }

    fn runs_on_standby(&self, id: &ServiceId, row: &ServiceRow) -> bool {
        let mut standbys = self
            .site_of(row)
            .into_iter()
            .flat_map(|it| it.standbys_of(id));
        standbys.any(|task| {
            let agent = self.view.state.offers.agent(task.row.assignment.agent);
            task.row.reported == TaskState::Running && agent.is_some_and(AgentRow::is_connected)
        })
    }

    /// Whether instances have failed repeatedly, most recently a moment ago. One without a health check counts as
    /// healthy between its crashes.
    pub fn is_crashing(&self, row: &ServiceRow) -> bool {
        let services = &self.view.state.services;
        let mut delays = services.indexes.delays(row.number, row.goal.configured);
        row.goal.failures > 1
            && (row.delay.is_for_ever()
                || delays
                    .any(|(_, it)| it.is_for_ever() || self.is_before(it.until + STABLE_UPTIME))
                || self.is_before(row.delay.until + STABLE_UPTIME)
                || self.replaces_unhealthy(row))
    }

    /// Whether a health check has killed a young instance, whose successor is not stable yet. Such a kill has no backoff.
    fn replaces_unhealthy(&self, row: &ServiceRow) -> bool {
        let follows = |first: Timestamp, next: Timestamp| {
            u128::try_from(next.as_nanos().saturating_sub(first.as_nanos()))
                .is_ok_and(|it| it < CRASH_LOOP_WINDOW.as_nanos())
        };
        let killed = row
            .failure
            .as_ref()
            .filter(|it| it.state == TaskState::Killed && follows(it.began, it.at));
        killed.is_some_and(|killed| {
            let mut placed = self
                .view
                .state
                .services
                .instances_of(row.number)
                .filter_map(|(_, it)| it.placed());
            placed.any(|it| {
                follows(killed.at, it.staged)
                    && it
                        .steady
                        .is_none_or(|since| self.is_before(since + STABLE_UPTIME))
            })
        })
    }

    /// Whether a service in this state is crashing, and its backoff has grown over several failures in a row.
    pub fn is_crash_looping(&self, row: &ServiceRow, state: &str) -> bool {
        let backoff = row.goal.spec.backoff;
        let grown = (0..CRASH_LOOP_FAILURES).fold(Duration::ZERO, |wait, _| backoff.after(wait));
        matches!(state, "down" | "degraded")
            && self.is_crashing(row)
            && row.goal.failures >= CRASH_LOOP_FAILURES
            && row.delay.wait >= grown
    }

    /// Whether an instance's agent is gone. The ledger keeps the instance as running until the agent's lease ends.
    pub fn is_lost(&self, row: &ServiceRow, placed: &Placed) -> bool {
        let is_away = |agent: &AgentRow| match agent.presence {
            Presence::Disconnected { since, restarting } => {
                !self.is_before(since + restarting.unwrap_or(STATUS_RECONNECT))
            }
            Presence::Unreachable { .. } => true,
            Presence::Connected { .. }
            | Presence::Full { .. }
            | Presence::ReadOnly { .. }
            | Presence::ShuttingDown { .. } => false,
        };
        let away = self.away.get_or_init(|| {
            let agents = self.view.state.offers.agents();
            agents
                .filter(|(_, it)| is_away(it))
                .map(|(id, _)| id)
                .collect()
        });
        // The instances of a dark site most likely still run.
        let is_dark = || self.site_of(row).is_some_and(Site::is_dark);
        placed.lost.is_some()
            || placed.state == TaskState::Unreachable
            || (away.contains(&placed.agent) && !is_dark())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use shoal_api::Origin;
    use shoal_api::check::Findings;
    use shoal_builtin::ServicesCommand;
    use shoal_builtin::services::{Claim, Moment, Others, Seen, ServiceChange, Wanted};

    use super::*;

    /// The healthy count of two instances, of which one is pending, and the other runs beside its replacement.
    fn healthy_during_a_migration(kill_first: &str) -> u32 {
        let mut view = crate::machine::tests::view(1);
        let keys = json!({ "command": "serve", "instances": 2, "kill_first": kill_first });
        let keys = serde_json::from_value(keys).unwrap();
        let (service, spec) = shoal_workload::compile::service("web", &keys).unwrap();
        let command = ServicesCommand::Change {
            changes: vec![ServiceChange {
                service: service.clone(),
                known: None,
                wanted: Wanted::Spec(Box::new(spec)),
            }],
            groups: Vec::new(),
            others: Others::Respect,
        };
        let now = Moment::new(Instant::ZERO, Timestamp::from_nanos(1));
        let (services, out) = (&mut Arc::make_mut(&mut view.state).services, &mut vec![]);
        services.apply(now.without_agents(), command, out).unwrap();
        let row = services.service(&service).unwrap().clone();
        let origin = Origin(1);
        for number in 0..2 {
            let (instance, _) = services.instances_of(row.number).last().unwrap();
            let claim = Claim {
                instance,
                ports: Vec::new(),
                home: None,
            };
            services.placed(&claim, AgentId { origin, number }, &"h".into(), now, out);
            let seen = Seen {
                reason: None,
                task: &instance.task_id(&service).unwrap().as_str().into(),
                state: TaskState::Running,
                findings: Findings::default(),
                message: &"".into(),
                networks: &[],
            };
            assert!(services.observe(instance, &seen, now, out));
            assert!(number > 0 || services.migrate(instance, None));
            services.reconcile(row.number, now.without_agents(), out);
        }
        let health = Assessor::new(&view).health((&service, &row), None, || false);
        health.healthy
    }

    #[test]
    fn a_shard_with_two_instances_counts_once() {
        assert_eq!(healthy_during_a_migration("youngest"), 2);
        assert_eq!(healthy_during_a_migration("highest_index"), 1);
    }
}
