//! Source: docs/internals/sites.md. A holder does not start a time of a job once it has had the chance to hear that a
//! neighbour started it, even after a power cut. In an undisturbed site, two holders do not start it together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::{Instant, NodeId, Timestamp};

use super::{Fact, Firing, Invariant, SiteEvent};

/// The invariant's name in reports.
pub const NAME: &str = "holders that hear each other start a time of a site job once";

/// The time in which a neighbour receives a mark and stores it.
const STORED: Duration = Duration::from_millis(2_500);
/// After this long without a fault in the site, no holder is catching up on an earlier time.
const UNDISTURBED: Duration = Duration::from_secs(60);

/// The first run for a time.
#[derive(Debug)]
struct First {
    /// Identifies the site by its first member.
    site: NodeId,
    member: usize,
    at: Instant,
    /// The members that had a two-way link to it throughout [`STORED`].
    informed: BTreeSet<usize>,
}

#[derive(Debug, Default)]
pub(super) struct SiteTimesRunOnce {
    started: BTreeMap<(u64, Timestamp), First>,
}

impl Invariant for SiteTimesRunOnce {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Site(site, event) = fact else {
            return Ok(());
        };
        // A restarted agent can send notes only to the neighbours that it has heard since.
        let are_linked = |a: usize, b: usize| site.reaches(a, b) && site.reaches(b, a);
        for first in self.started.values_mut() {
            let is_recent = site.now.since(first.at) < STORED;
            if is_recent && site.members[0].node == first.site {
                (first.informed).retain(|other| are_linked(first.member, *other));
            }
        }
        let SiteEvent::Starts(member, task) = event else {
            return Ok(());
        };
        let firing = Firing::of(task).filter(|run| run.attempt == 0 && !site.has_wrong_clocks);
        let Some(firing) = firing else { return Ok(()) };
        let Some(first) = self.started.get(&(firing.job, firing.due)) else {
            let all = 0..site.members.len();
            let first = First {
                site: site.members[0].node,
                member: *member,
                at: site.now,
                informed: all.filter(|other| are_linked(*member, *other)).collect(),
            };
            self.started.insert((firing.job, firing.due), first);
            return Ok(());
        };
        let had_time = site.now.since(first.at) >= STORED
            || site.now.since(site.disturbed.max(site.damaged)) >= UNDISTURBED;
        match had_time && first.informed.contains(member) {
            true => Err(format!("{firing} was already started at {}", first.at)),
            false => Ok(()),
        }
    }
}
