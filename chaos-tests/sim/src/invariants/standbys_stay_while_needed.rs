//! Source: docs/internals/sites.md. An agent returns a serving standby to idle only if the service has the wanted number
//! of healthy processes without it. It never stops an ordinary instance.

use std::collections::BTreeMap;

use shoal_api::{Instant, TaskKey};

use super::picture::NOTE_LAG;
use super::{Fact, Invariant, SiteEvent};

/// The invariant's name in reports.
pub const NAME: &str = "a standby stops only if enough other processes are healthy";

#[derive(Debug, Default)]
pub(super) struct StandbysStayWhileNeeded {
    /// When each standby was last surplus.
    surplus: BTreeMap<TaskKey, Instant>,
}

impl Invariant for StandbysStayWhileNeeded {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Site(site, event) = fact else {
            return Ok(());
        };
        for service in &site.services {
            for task in service.tasks.iter().filter(|task| task.is_standby) {
                if service.healthy_without(&task.key) >= service.wanted_min {
                    self.surplus.insert(task.key.clone(), site.now);
                }
            }
        }
        let SiteEvent::Stops(task) = event else {
            return Ok(());
        };
        let Some(service) = site.service_of(task) else {
            return Ok(());
        };
        if !task.spec.is_standby() {
            return Err(format!("its agent stops the instance {}", task.key));
        }
        let last = self.surplus.get(&task.key);
        if last.is_some_and(|last| site.now.since(*last) <= NOTE_LAG) {
            return Ok(());
        }
        Err(format!(
            "{} stops, which leaves {} of {} processes",
            task.key,
            service.healthy_without(&task.key),
            service.wanted_min
        ))
    }
}
