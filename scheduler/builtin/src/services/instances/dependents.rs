//! Starts a service again that has failed before a dependency in `wait_for_start` has passed its check.
//!
//! While the dependency is still starting, the failure is *early*, and counts towards no limit of a deployment. The restart
//! policy applies as usual meanwhile, because two programs may become healthy only together. Once the check passes,
//! the backoff and the restart limit reset.

use shoal_api::{Feature, InstanceId, ServiceId, Timestamp};
use shoal_ledger::{Proto, Table};

use crate::limits::{CRASH_LOOP_FAILURES, DEPENDENCY_START, FAILURE_STABLE};
use crate::services::{Delay, Due, Fate, Moment, Pace, Placed, ServiceRow, Services};

/// By the number of the service that has failed.
pub(crate) type Retries = Table<u64, Proto<Retry>>;

/// What a service waits for after such a failure.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Retry {
    /// The number of the dependency.
    #[prost(uint64, tag = "1")]
    dependency: u64,
}

impl Services {
    /// The dependency whose check a service waits for, if the service has failed before that.
    pub fn awaited_check(&self, service: u64) -> Option<&ServiceId> {
        let Proto(retry) = self.retries.get(&service)?;
        Some(self.lookup(retry.dependency)?.0)
    }

    /// Whether a failure of a service at this time is not its own fault: dependencies have not passed their checks, and
    /// all of those are still starting. A broken dependency must not keep a bad release from its rollback.
    pub fn is_early(&self, id: &ServiceId, at: Timestamp) -> bool {
        let mut open = self.unchecked_dependencies(id).peekable();
        open.peek().is_some() && open.all(|it| self.is_starting(it, id, at))
    }

    /// When the last dependency of which a service awaits only the start passed its check.
    pub fn last_first_pass(&self, id: &ServiceId) -> Option<Timestamp> {
        let all = self.started_dependencies(id);
        all.filter_map(|it| self.first_pass(it)).max()
    }

    /// Whether a dependency is in the deployment step of its dependent, or has a young instance and no crash loop.
    fn is_starting(&self, row: &ServiceRow, dependent: &ServiceId, at: Timestamp) -> bool {
        let is_together = self.deployments.running().any(|(_, deployment)| {
            let step = deployment.step();
            step.iter().any(|it| it.number == row.number)
                && step.iter().any(|it| it.service == *dependent)
        });
        let is_looping = row.goal.failures >= CRASH_LOOP_FAILURES
            && (row.failure.as_ref())
                .is_some_and(|it| it.at < it.began + FAILURE_STABLE && at < it.at + FAILURE_STABLE);
        let has_given_up = row.delay.is_for_ever() && !self.retries.contains(&row.number);
        let is_young = self.instances_of(row.number).any(|(_, it)| {
            let since = it.placed().map(|it| it.staged).or(it.waits_since());
            since.is_some_and(|it| at < it + DEPENDENCY_START)
        });
        is_together || is_young && !is_looping && !has_given_up
    }

    fn unchecked_dependencies(
        &self,
        id: &ServiceId,
    ) -> impl Iterator<Item = &ServiceRow> + use<'_> {
        self.started_dependencies(id)
            .filter(|it| self.first_pass(it).is_none())
    }

    /// The direct and indirect dependencies that need only have started, unless they should have no instance.
    fn started_dependencies(&self, id: &ServiceId) -> impl Iterator<Item = &ServiceRow> + use<'_> {
        let edges = self.definitions.dependency_edges(id).into_iter();
        edges
            .filter(|it| it.is_start_enough)
            .filter_map(|it| self.service(&ServiceId::new(&it.dependency).ok()?))
            .filter(|row| row.goal.instances > 0)
    }

    /// When an instance of the goal first passed its checks. Without checks, that is its start.
    fn first_pass(&self, row: &ServiceRow) -> Option<Timestamp> {
        let passed = |id: InstanceId, placed: &Placed| {
            let main = placed.containers.first().and_then(|it| it.health.as_ref());
            let good = main
                .or(self.instances.health(id))
                .and_then(|it| it.first_good);
            let good = good.filter(|_| placed.ready && placed.fate == Fate::Stays);
            good.or(placed.started.filter(|_| placed.serves()))
        };
        let current = self
            .instances_of(row.number)
            .filter(|(_, it)| it.configured == row.goal.configured || row.goal.pace == Pace::Held);
        current
            .filter_map(|(id, it)| passed(id, it.placed()?))
            .min()
    }

    /// Makes a service that has failed wait for a dependency that has not passed its check. Returns whether it has one.
    pub(super) fn await_check(&mut self, service: u64, now: Moment) -> bool {
        let found = self.lookup(service);
        let found = found.filter(|_| now.level.supports(Feature::DependentRetries));
        let dependency =
            found.and_then(|(id, _)| Some(self.unchecked_dependencies(id).next()?.number));
        if let Some(dependency) = dependency {
            self.retries.insert(service, Proto(Retry { dependency }));
            // By then, its restart limit may pause its deployment.
            self.timers
                .set(now.time + DEPENDENCY_START, Due::Service(service));
        }
        dependency.is_some()
    }

    /// Whether a service has failed, and its wait for a check still excuses that.
    pub(crate) fn has_failed_early(&self, service: u64, now: Moment) -> bool {
        self.retries.contains(&service)
            && self
                .lookup(service)
                .is_some_and(|(id, _)| self.is_early(id, now.wall))
    }

    /// Starts the services again whose wait has ended. With `changed`, only that dependency is examined.
    pub(crate) fn retry_dependents(&mut self, changed: Option<u64>, now: Moment) {
        let due = self.retries.iter().filter(|(_, Proto(retry))| {
            changed.is_none_or(|it| it == retry.dependency)
                && (self.numbered(retry.dependency))
                    .is_none_or(|it| it.goal.instances == 0 || self.first_pass(it).is_some())
        });
        for service in Vec::from_iter(due.map(|(service, _)| *service)) {
            self.retries.remove(&service);
            let id = self.lookup(service).map(|(id, _)| id.clone());
            if let Some(id) = id.filter(|_| !self.await_check(service, now)) {
                self.definitions.update(&id, |row| {
                    (row.delay, row.goal.since) = (Delay::default(), now.time);
                });
                self.clear_index_delays(service, now.time);
                self.set_update_timers(service);
                self.timers.set(now.time, Due::Service(service));
            }
        }
    }
}

#[cfg(test)]
mod tests;
