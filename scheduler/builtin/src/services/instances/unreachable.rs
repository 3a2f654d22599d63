//! Decides when an unreachable instance is expunged, and which instance of an index stays when its agent returns.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::service::Unreachable;
use shoal_api::{Bug, Feature, InstanceId, Instant, ServiceSpec};

use super::is_inactive;
use crate::services::{Consequence, Context, Fate, Moment, Placed, Services};

/// Whether a service keeps an unreachable instance until its replacement serves, which is the default. The instance may be
/// alive behind a network fault, and an expunged one is killed when its agent returns.
pub(crate) fn awaits_replacements(spec: &ServiceSpec, now: Context<'_>) -> bool {
    let default = Unreachable::Replace {
        inactive: Duration::ZERO,
        expunge: Duration::ZERO,
    };
    now.level.supports(Feature::MassOutages)
        && !now.bugs.has(Bug::ExpungeUnreplaced)
        && spec.unreachable == default
        && !spec.has_volumes()
        && !now.fleet.sets_unreachable_timers(spec)
}

impl Services {
    /// Expunges the instances that are unreachable beyond `expungeAfterSeconds`. One that returns is killed.
    pub(crate) fn expunge_overdue(
        &mut self,
        service: u64,
        spec: &ServiceSpec,
        now: Instant,
        out: &mut Vec<Consequence>,
    ) {
        let Unreachable::Replace { expunge, .. } = spec.unreachable else {
            return;
        };
        let lost = self.instances.select(service, |row| {
            let since = row.placed().and_then(|placed| placed.lost);
            since.is_some_and(|since| since + expunge <= now)
        });
        for id in lost {
            self.expunge(id, out);
        }
    }

    /// Expunges the unreachable instances that are stopping, or whose index has a serving instance.
    pub(crate) fn expunge_replaced(&mut self, service: u64, out: &mut Vec<Consequence>) {
        let placed = || {
            let all = self.instances.identified(service);
            all.filter_map(|(id, row, it)| Some((id, row.placed()?, it.map(|it| it.index))))
        };
        let mut lost = Vec::from_iter(placed().filter(|(_, it, _)| it.lost.is_some()));
        if lost.is_empty() {
            return;
        }
        let serving = placed().filter(|(_, it, _)| it.serves());
        let served: BTreeSet<Option<u32>> = serving.map(|(.., index)| index).collect();
        lost.retain(|(_, it, index)| it.fate == Fate::Ends || served.contains(index));
        for id in Vec::from_iter(lost.into_iter().map(|(id, ..)| id)) {
            self.expunge(id, out);
        }
    }

    /// Kills an inactive instance that has returned, if its replacement is ahead of it. After a reboot its agent reports
    /// it as running before it has a process, so keeping the older one would cause an outage.
    pub(super) fn yield_to_replacement(
        &mut self,
        id: InstanceId,
        was: &Placed,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let spec = self.service_of(id).map(|(_, row)| &row.goal.spec);
        let Some(spec) = spec.filter(|spec| is_inactive(was, spec, now.time)) else {
            return;
        };
        if spec.site().is_some() {
            self.stop_if_replaced(id, Placed::serves, out);
        } else if now.level.supports(Feature::MassOutages) {
            let is_unhealthy = self.instances.placed(id).and_then(|it| it.healthy) == Some(false);
            self.stop_if_replaced(id, |it| it.serves() || is_unhealthy && it.is_live(), out);
        }
    }

    /// Whether another live instance has the same index and definition, and is not part of a migration.
    pub(super) fn has_duplicate(&self, id: InstanceId) -> bool {
        let index = self.index_of(id);
        let configured = self.instances.get(&id).map(|row| row.configured);
        !self.instances.is_migrating(id)
            && (self.instances.identified(id.service)).any(|(other, row, identity)| {
                other != id
                    && identity.is_some_and(|it| Some(it.index) == index && !it.is_migrating)
                    && Some(row.configured) == configured
                    && row.placed().is_some_and(Placed::is_live)
            })
    }

    /// Kills an instance if its index has another one that is better.
    pub(super) fn stop_if_replaced(
        &mut self,
        id: InstanceId,
        is_better: impl Fn(&Placed) -> bool,
        out: &mut Vec<Consequence>,
    ) {
        let index = self.index_of(id);
        let is_replaced = (self.instances.identified(id.service)).any(|(other, row, identity)| {
            other != id
                && identity.is_some_and(|identity| Some(identity.index) == index)
                && row.placed().is_some_and(&is_better)
        });
        if is_replaced {
            self.stop(id, out);
        }
    }
}
