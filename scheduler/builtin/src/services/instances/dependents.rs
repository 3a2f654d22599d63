//! Starts a service again that has failed before a dependency in `wait_for_start` has passed its check.
//!
//! Such an *early* failure counts towards no limit of a deployment. The restart policy applies as usual meanwhile,
//! because two programs may become healthy only together. Once the check passes, the backoff and the restart limit reset.

use shoal_api::{Feature, InstanceId, ServiceId, Timestamp};
use shoal_ledger::{Proto, Table};

use crate::services::{Delay, Due, Fate, Moment, Pace, Placed, ServiceRow, Services};

/// By the number of the service that has failed early.
pub(crate) type Retries = Table<u64, Proto<Retry>>;

/// What a service waits for after an early failure.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Retry {
    /// The number of the dependency.
    #[prost(uint64, tag = "1")]
    dependency: u64,
}

impl Services {
    /// The dependency whose check a service waits for, if the service has failed early.
    pub fn awaited_check(&self, service: u64) -> Option<&ServiceId> {
        let Proto(retry) = self.retries.get(&service)?;
        Some(self.lookup(retry.dependency)?.0)
    }

    /// Since when all dependencies of which a service awaits only the start have passed their checks. `None` if one has not.
    pub fn dependencies_passed(&self, id: &ServiceId) -> Option<Timestamp> {
        let mut all = self.started_dependencies(id);
        all.try_fold(Timestamp::from_nanos(0), |latest, row| {
            Some(latest.max(self.first_pass(row)?))
        })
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
        let dependency = found.and_then(|(id, _)| {
            let mut all = self.started_dependencies(id);
            Some(all.find(|it| self.first_pass(it).is_none())?.number)
        });
        if let Some(dependency) = dependency {
            self.retries.insert(service, Proto(Retry { dependency }));
        }
        dependency.is_some()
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
