//! Source: docs/internals/sites.md. If a site service was not changed, masters kill no healthy process of it when that
//! leaves fewer than the wanted number.

use std::time::Duration;

use super::{Fact, Invariant, SiteEvent};

/// The invariant's name in reports.
pub const NAME: &str = "masters kill no process that an unchanged site service needs";

/// How long masters may count the instances of a dead machine as healthy: until its session and its lease have ended.
const UNNOTICED: Duration = Duration::from_secs(110);

#[derive(Debug)]
pub(super) struct HealsCauseNoOutage;

impl Invariant for HealsCauseNoOutage {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Site(site, SiteEvent::Kills(task)) = fact else {
            return Ok(());
        };
        let Some(service) = site.service_of(task) else {
            return Ok(());
        };
        let mut tasks = service.tasks.iter();
        let is_healthy = tasks.any(|one| one.key == task.key && one.is_healthy);
        let left = service.healthy_without(&task.key);
        let is_excused = service.is_changing || site.now.since(site.damaged) < UNNOTICED;
        if !is_healthy || is_excused || left >= service.wanted_min {
            return Ok(());
        }
        Err(format!(
            "{} is killed, which leaves {left} of {} processes",
            task.key, service.wanted_min
        ))
    }
}
