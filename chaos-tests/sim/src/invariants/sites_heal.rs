//! Source: docs/internals/sites.md. While the machines, links and sessions of a site do not change:
//!
//! - standbys cover the processes that keep failing on a member;
//! - masters stop launching instances on that member if they fit elsewhere;
//! - each standby takes over at most once, even if the service fails everywhere;
//! - fewer than half of the members run every service, if they reach masters and the others are dead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::{Instant, NodeId, TaskKey};

use super::picture::SitePicture;
use super::{Fact, Invariant, SiteEvent};

/// The invariant's name in reports.
pub const NAME: &str = "a site heals around failing and dead members, with few takeovers";

/// The time, beyond three times `takeover_after`, for failed checks or for masters to notice dead members.
const NOTICED: Duration = Duration::from_secs(60);

/// The starts and links of all members, their sessions, and the sick ones.
type Conditions = (Vec<(Option<Instant>, Vec<bool>)>, Vec<bool>, Vec<usize>);

/// A period with constant conditions.
#[derive(Debug, Default)]
struct Period {
    conditions: Conditions,
    since: Instant,
    earlier_takeovers: u64,
    standbys: BTreeSet<String>,
    /// The instances that sick members have held.
    doomed: BTreeSet<TaskKey>,
}

impl Period {
    fn check_sickness(&mut self, site: &SitePicture) -> Result<(), String> {
        let (healing, service) = (&site.healing, &site.services[0]);
        self.standbys.extend(healing.standbys.iter().cloned());
        let takeovers = healing.takeovers - self.earlier_takeovers;
        if takeovers > self.standbys.len() as u64 {
            return Err(format!("{:?} took over {takeovers} times", self.standbys));
        }
        let well = Vec::from_iter((0..site.members.len()).filter(|it| !healing.sick.contains(it)));
        self.doomed.extend(
            service
                .tasks_on(&healing.sick)
                .filter(|it| !it.is_standby)
                .map(|it| it.key.clone()),
        );
        let can_move =
            healing.fits_anywhere[0] && !well.is_empty() && !healing.sessions.contains(&false);
        if can_move && self.doomed.len() > service.wanted_max + 2 {
            return Err(format!(
                "masters keep launching on a sick member: {:?}",
                self.doomed
            ));
        }
        match site.now.since(self.since) >= 3 * service.after + NOTICED {
            true => service.check_covered(&well),
            false => Ok(()),
        }
    }

    fn check_survivors(&self, site: &SitePicture) -> Result<(), String> {
        for (service, fits) in site.services.iter().zip(&site.healing.fits_anywhere) {
            let is_due = site.now.since(self.since) >= 3 * service.after + NOTICED
                && site.now.since(site.damaged) >= NOTICED
                && !service.is_changing;
            let running = service.tasks.iter().filter(|task| task.runs).count();
            if is_due && running < service.wanted_min && (*fits || running == 0) {
                return Err(format!(
                    "the last members run {running} of {} processes of {}",
                    service.wanted_min, service.id
                ));
            }
        }
        Ok(())
    }
}

/// The current period of each site, by its first member.
#[derive(Debug, Default)]
pub(super) struct SitesHeal(BTreeMap<NodeId, Period>);

impl Invariant for SitesHeal {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Site(site, SiteEvent::Tick) = fact else {
            return Ok(());
        };
        let (healing, period) = (
            &site.healing,
            self.0.entry(site.members[0].node).or_default(),
        );
        let members = site
            .members
            .iter()
            .map(|it| (it.up_since, it.hears.clone()));
        let conditions = (
            members.collect(),
            healing.sessions.clone(),
            healing.sick.clone(),
        );
        if period.conditions != conditions {
            *period = Period {
                conditions,
                since: site.now,
                earlier_takeovers: healing.takeovers,
                ..Period::default()
            };
        }
        let up = Vec::from_iter(
            (0..site.members.len()).filter(|it| site.members[*it].up_since.is_some()),
        );
        if !healing.sick.is_empty() && site.parts().iter().any(|it| it.len() == site.members.len())
        {
            period.check_sickness(site)?;
        }
        if (1..site.needs()).contains(&up.len()) && up.iter().all(|it| healing.sessions[*it]) {
            period.check_survivors(site)?;
        }
        Ok(())
    }
}
