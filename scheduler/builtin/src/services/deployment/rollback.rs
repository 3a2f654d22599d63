//! Whether the newest definition of a service works, and what an automatic rollback restores if it does not.
//!
//! `progress` decides when a deployment pauses or rolls back.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::service::{DeploymentId, Verdict};
use shoal_api::{Instant, ServiceId, ServiceSpec};

use crate::services::compat::level3;
use crate::services::definitions::has_native_format;
use crate::services::{
    ActionKind, Fate, Goal, Moment, ServiceChange, ServiceRow, Services, level2,
};

/// Whether the rules for native releases apply. A definition in Marathon's format keeps Marathon's rules.
pub(super) fn is_release(spec: &ServiceSpec, now: Moment) -> bool {
    !level3::lacks_release_checks(now.level) && has_native_format(spec)
}

impl Goal {
    /// The watch time of [`Verdict::Guarded`], while an update replaces instances.
    pub(crate) fn guard(&self) -> Option<Duration> {
        match self.spec.trial.verdict {
            Verdict::Guarded { watch, .. } => {
                (self.former.is_some() && !self.goes_back()).then_some(watch)
            }
            Verdict::Undo | Verdict::Pause => None,
        }
    }

    /// How long a new instance must stay healthy and ready before it counts as available.
    pub fn watch(&self) -> Duration {
        self.guard().unwrap_or(self.spec.trial.watch)
    }

    /// How many new instances may fail during an action; `None` is any number.
    pub fn tolerated_failures(&self, action: ActionKind) -> Option<u32> {
        let is_guarded = action == ActionKind::Restart && self.guard().is_some();
        let tolerated = self.spec.trial.failures.or(is_guarded.then_some(0));
        tolerated.filter(|_| !self.spec.is_indexed_batch())
    }
}

impl Services {
    /// How long all reachable instances of the newest configuration have served without interruption.
    /// [`Duration::MAX`] if there are none.
    pub fn uptime(&self, row: &ServiceRow, now: Instant) -> Duration {
        if self.indexes.has_delayed(row, now) {
            return Duration::ZERO;
        }
        let instances = self.instances_of(row.number).map(|(_, instance)| instance);
        let newest = instances.filter(|instance| instance.configured == row.goal.configured);
        let uptimes = newest.filter_map(|instance| match instance.placed() {
            None => Some(Duration::ZERO),
            Some(placed) if placed.fate == Fate::Ends || placed.lost.is_some() => None,
            Some(placed) => Some(now.since(placed.steady.unwrap_or(now))),
        });
        uptimes.min().unwrap_or(Duration::MAX)
    }

    /// Whether the services already have these definitions, with nothing left to roll out.
    pub fn are_current(&self, changes: &[ServiceChange]) -> bool {
        let mut changes = changes.to_vec();
        self.count(&mut changes);
        let is_current = |change: &ServiceChange| {
            let row = self.service(&change.service);
            row.zip(change.wanted.spec()).is_some_and(|(row, wanted)| {
                let (spec, goal) = (&row.spec, &row.goal);
                (spec.config, &spec.definition) == (wanted.config, &wanted.definition)
                    && (spec.instances, self.indexes.covered(row))
                        == (wanted.instances, wanted.instances)
                    && goal.configured == row.configured
                    && goal.former.is_none()
                    && !self.indexes.awaits_retry(row)
            })
        };
        changes.iter().all(is_current) && self.deployments.locked_by(&changes).is_empty()
    }

    /// Whether deployments lock these services, and each of them is failing and concerns no other service.
    pub fn only_failing_deployments_lock(&self, changes: &[ServiceChange]) -> bool {
        let mut changed: Vec<&ServiceId> = changes.iter().map(|change| &change.service).collect();
        changed.sort_unstable();
        let is_failing = |row: &ServiceRow| {
            let goal = &row.goal;
            // An update with more working instances than failures is still making progress.
            let serving = goal
                .former
                .as_ref()
                .map_or(0, |_| self.serving_newest(row.number));
            goal.failures > serving || self.is_paused_at_gate(row.number)
        };
        let is_replaceable = |id: &DeploymentId| {
            self.deployment(*id).is_some_and(|row| {
                let (mut actions, step) = (row.steps.iter().flatten(), row.step().iter());
                let mut rows = step.filter_map(|action| self.service(&action.service));
                actions.all(|action| changed.binary_search(&&action.service).is_ok())
                    && rows.any(is_failing)
            })
        };
        let locks = self.deployments.locked_by(changes);
        !locks.is_empty() && locks.iter().all(is_replaceable)
    }

    /// Whether a deployment only restarts one service, so that reverting it returns to the old instances and secrets.
    pub fn is_revertible_restart(
        &self,
        deployment: DeploymentId,
        level: shoal_api::FormatLevel,
    ) -> bool {
        let row = self
            .deployment(deployment)
            .filter(|_| !level2::completes_reverted_restarts(level));
        let Some((version, [(id, Some(before))])) = row.map(|it| (it.version, &it.before[..]))
        else {
            return false;
        };
        self.service(id)
            .is_some_and(|it| it.configured == version && it.spec.config == before.config)
    }

    /// Marks as failed the versions that a deployment brings to `culprit`, or to all of its services.
    pub(super) fn mark_deployment(&mut self, number: u64, culprit: Option<u64>, why: &str) {
        let Some(row) = self.deployments.get(&number) else {
            return;
        };
        let (version, steps) = (row.version, Arc::clone(&row.steps));
        let actions = steps.iter().flatten();
        for action in actions.filter(|action| culprit.is_none_or(|one| one == action.number)) {
            self.definitions.mark_failed(&action.service, version, why);
            // The update may continue one that an earlier version began.
            if let Some(row) = self.service(&action.service)
                && action.kind == ActionKind::Restart
                && !row.goal.goes_back()
            {
                self.definitions
                    .mark_failed(&action.service, row.configured, why);
            }
        }
    }

    /// Whether a rollback can repair a failed service. It never removes a new service, which would delete its data.
    pub(super) fn can_undo(&self, number: u64, service: u64, now: Moment) -> bool {
        let before = self
            .deployments
            .get(&number)
            .into_iter()
            .flat_map(|it| &it.before);
        before.filter(|(_, spec)| spec.is_none()).all(|(id, _)| {
            self.service(id)
                .is_some_and(|it| it.number != service && is_release(&it.spec, now))
        })
    }

    /// Keeps a rollback from running one-shots, and adds to its reason that volumes keep their contents.
    pub(super) fn protect_data(&mut self, number: u64, why: Arc<str>, now: Moment) -> Arc<str> {
        let mut has_written = false;
        self.deployments.update(&number, |deployment| {
            for (id, before) in &mut deployment.before {
                let row = self.definitions.service(id);
                let Some(row) = row.filter(|it| is_release(&it.spec, now)) else {
                    continue;
                };
                has_written |= row.goal.version == deployment.version
                    && (row.spec.has_volumes() || row.spec.supervision().is_oneshot);
                if let Some(spec) = before.as_mut().filter(|it| it.supervision().is_oneshot) {
                    Arc::make_mut(spec).instances = 0;
                }
            }
        });
        match has_written {
            true => format!("{why}; volumes were not reverted").into(),
            false => why,
        }
    }

    /// Makes a rollback of this deployment restore what each service last ran in full. The definition before the
    /// deployment differs from that if the deployment superseded an unfinished update, or is a restart.
    pub(super) fn retarget_rollback(&mut self, number: u64) {
        let Some(deployment) = self.deployments.get(&number) else {
            return;
        };
        let (version, mut before) = (deployment.version, deployment.before.clone());
        let actions = deployment.step().to_vec();
        for (id, _) in &before {
            self.withdraw_restart(id);
        }
        for action in actions.iter().filter(|a| a.kind == ActionKind::Restart) {
            let row = self.service(&action.service);
            let row = row.filter(|row| row.goal.version == version && !row.goal.goes_back());
            let Some(former) = row.and_then(|row| row.goal.former.clone()) else {
                continue;
            };
            let Some((_, Some(spec))) = before.iter_mut().find(|(id, _)| *id == action.service)
            else {
                continue;
            };
            // A later stage of a partial update rolls back to the stage before it.
            if row.is_some_and(|row| {
                row.spec.config == spec.config && self.indexes.range_of(row).is_some()
            }) {
                continue;
            }
            if spec.config != former.spec.config {
                *spec = Arc::new(ServiceSpec {
                    instances: spec.instances,
                    ..ServiceSpec::clone(&former.spec)
                });
            }
            // After a restart, only this timestamp distinguishes the old instances from the new.
            self.definitions.update(&action.service, |row| {
                if row.spec.config == former.spec.config {
                    row.configured = former.configured;
                }
            });
        }
        self.deployments.update(&number, |row| row.before = before);
    }
}

#[cfg(test)]
mod tests;
