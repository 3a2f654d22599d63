//! Site services, which pause while their site is *dark*: disconnected from the masters.
//!
//! The instances of a dark site most likely still run. Its services therefore neither replace them nor update them.

pub(super) mod overrides;

use std::sync::Arc;

use shoal_api::{Bug, Instant, ServiceRefusal, ServiceSpec};
use shoal_ledger::{Proto, Table};

use super::instances::is_inactive;
use super::snapshot::tables;
use super::{Consequence, Context, Mark, Moment, ServiceChange, Services, level2, section};
use overrides::OverrideRow;

/// The state of site services, by service number.
#[derive(Clone, Debug)]
pub struct Sites {
    /// The services that are paused because their site is dark.
    dark: Table<u64, Mark>,
    overrides: Table<u64, Proto<OverrideRow>>,
}

impl Default for Sites {
    fn default() -> Sites {
        Sites {
            dark: Table::new(section(29)).stored_in(level2::DARK),
            overrides: Table::new(section(53)),
        }
    }
}

tables!(Sites: dark = 31, overrides = 53);

impl Sites {
    /// Whether a service is paused because its site is dark.
    pub fn is_dark(&self, service: u64) -> bool {
        self.dark.contains(&service)
    }

    /// The numbers of those services, including removed ones.
    pub fn dark_services(&self) -> impl Iterator<Item = u64> {
        self.dark.iter().map(|(service, _)| *service)
    }

    /// Whether the unreachable instances of a service are kept, even those that were already inactive.
    pub(super) fn are_timers_paused(&self, service: u64, now: Moment) -> bool {
        self.is_dark(service) && !now.bugs.has(Bug::TimersRunInTheDark)
    }

    /// When the timers start for an instance that becomes unreachable at `now`.
    pub(super) fn lost_since(&self, service: u64, now: Moment) -> Instant {
        match self.are_timers_paused(service, now) {
            true => Instant::NEVER,
            false => now.time,
        }
    }

    /// Returns whether the service was dark before.
    pub(super) fn mark_dark(&mut self, service: u64, is_dark: bool) -> bool {
        match is_dark {
            true => self.dark.insert(service, Mark).is_some(),
            false => self.dark.remove(&service).is_some(),
        }
    }

    pub(super) fn remove_override(&mut self, service: u64) {
        self.overrides.remove(&service);
    }
}

impl Services {
    /// Pauses or resumes a service. Its timers for unreachable instances and for its update restart when it resumes.
    pub(super) fn set_dark(
        &mut self,
        service: u64,
        is_dark: bool,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let was_dark = self.sites.mark_dark(service, is_dark);
        let found = self.lookup(service);
        let Some((id, row)) = found.filter(|_| was_dark != is_dark) else {
            return;
        };
        let (id, spec) = (id.clone(), Arc::clone(&row.goal.spec));
        let since = self.sites.lost_since(service, *now);
        let awaited = self.instances.select(service, |one| {
            let lost = one.placed().filter(|placed| placed.lost.is_some());
            lost.is_some_and(|placed| !is_inactive(placed, &spec, now.time))
        });
        for instance in awaited {
            self.instances
                .update_placed(instance, |placed| placed.lost = Some(since));
            self.timers.watch_unreachable(service, since, &spec);
        }
        if !is_dark {
            self.definitions
                .update(&id, |row| row.goal.since = now.time);
            self.set_update_timers(service);
            self.reconcile(service, now, out);
        }
    }
}

/// Refuses to scale an exclusive service beyond one instance.
pub(super) fn check_exclusive(changes: &[ServiceChange]) -> Result<(), ServiceRefusal> {
    let is_many = |spec: &ServiceSpec| spec.instances > 1 && spec.is_exclusive();
    let found = changes
        .iter()
        .find(|it| it.wanted.spec().is_some_and(is_many));
    found.map_or(Ok(()), |it| {
        Err(ServiceRefusal::Exclusive(it.service.clone()))
    })
}
