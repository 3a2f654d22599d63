//! Source: docs/internals/sites.md. Take half of a site or more whose members hear each other and no master. After four
//! times `takeover_after` without a fault it runs the wanted number of processes, or all that it holds, and no
//! standby serves beyond that number.

use super::{Fact, Invariant, SiteEvent};

/// The invariant's name in reports.
pub const NAME: &str = "a quiet site without masters runs the wanted number of processes";

#[derive(Debug)]
pub(super) struct QuietSitesAreCovered;

impl Invariant for QuietSitesAreCovered {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Site(site, SiteEvent::Tick) = fact else {
            return Ok(());
        };
        let last = site.disturbed.max(site.damaged).max(site.connected);
        let services = site.services.iter();
        for service in services.filter(|service| site.now.since(last) >= 4 * service.after) {
            for part in site.parts() {
                service.check_covered(&part)?;
                let running: Vec<_> = service.tasks_on(&part).filter(|task| task.runs).collect();
                if running.len() > service.wanted_max
                    && let Some(standby) = running.iter().find(|task| task.is_standby)
                {
                    return Err(format!("{} serves, but is surplus", standby.key));
                }
            }
        }
        Ok(())
    }
}
