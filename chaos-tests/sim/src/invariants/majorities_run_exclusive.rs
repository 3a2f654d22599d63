//! Source: docs/internals/leases.md. Take a majority of a site whose members hear each other, and hold a task of an
//! exclusive service that has run before. Without a new fault, it lacks a process for at most four times `takeover_after`.

use std::collections::BTreeMap;

use shoal_api::{Instant, ServiceId};

use super::{Fact, Invariant, SiteEvent};

/// The invariant's name in reports.
pub const NAME: &str = "a majority of a site runs its exclusive services";

#[derive(Debug, Default)]
pub(super) struct MajoritiesRunExclusive {
    /// When each service last ran, or could not.
    excused: BTreeMap<ServiceId, Instant>,
}

impl Invariant for MajoritiesRunExclusive {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Site(site, SiteEvent::Tick) = fact else {
            return Ok(());
        };
        let majority = site
            .parts()
            .into_iter()
            .find(|part| 2 * part.len() > site.members.len());
        for service in &site.services {
            if service.tasks.iter().any(|task| task.runs) {
                self.excused.insert(service.id.clone(), site.now);
            }
            let Some(excused) = self.excused.get_mut(&service.id) else {
                continue;
            };
            let since = site.disturbed.max(site.damaged).max(*excused);
            match majority.as_ref().map(|part| service.check_covered(part)) {
                None | Some(Ok(())) => *excused = site.now,
                Some(Err(why)) if site.now.since(since) > 4 * service.after => return Err(why),
                Some(Err(_)) => {}
            }
        }
        Ok(())
    }
}
