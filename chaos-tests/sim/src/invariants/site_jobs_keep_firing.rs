//! Source: docs/internals/sites.md. Each scheduled time of a site job starts on some member if at least one holder runs
//! throughout that time's window, with or without masters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::{Instant, Timestamp};

use super::{Fact, Invariant, SiteEvent};

/// The invariant's name in reports.
pub const NAME: &str = "a site job starts at each time at which one of its holders runs";

/// How long before a time its holder must have been running.
const BEFORE: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct SiteJobsKeepFiring {
    started: BTreeSet<(u64, Timestamp)>,
    /// When each member last lacked the pin of a job.
    lacked: BTreeMap<(u64, usize), Instant>,
}

impl Invariant for SiteJobsKeepFiring {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Fired(firing) = fact {
            self.started.insert((firing.job, firing.due));
        }
        let Fact::Site(site, SiteEvent::Tick) = fact else {
            return Ok(());
        };
        for job in site.jobs.iter().filter(|_| !site.has_wrong_clocks) {
            let mut first = Instant::NEVER;
            for (at, member) in site.members.iter().enumerate() {
                let lacked = self.lacked.entry((job.number, at)).or_insert(site.now);
                match member.up_since.filter(|_| job.holders.contains(&at)) {
                    Some(up_since) => first = first.min(up_since.max(*lacked) + BEFORE),
                    None => *lacked = site.now,
                }
            }
            if let Some((at, due)) = job.overdue
                && first <= at
                && !self.started.contains(&(job.number, due))
            {
                return Err(format!("job {} was not started for {at}", job.number));
            }
        }
        Ok(())
    }
}
