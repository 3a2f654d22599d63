//! Source: docs/internals/sites.md. A standby starts only if its agent has run for `takeover_after`, hears half of the
//! site or has the permission of masters, and has been unable to see the wanted number of processes for that long.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::{Instant, NodeId, ServiceId, TaskKey};

use super::picture::{NOTE_LAG, ServicePicture, SitePicture};
use super::{Fact, Invariant, SiteEvent};

/// The invariant's name in reports.
pub const NAME: &str = "a standby starts only if it is ready and a process is missing";

/// A member's silence counts from its last note, which may be this much older than its failure.
const NOTE_AGE: Duration = Duration::from_secs(7);

impl StandbysStartWhenNeeded {
    /// `starting` is a standby that takes over now. It does not fill the vacancy that justifies it.
    fn record_shortages(&mut self, site: &SitePicture, starting: Option<&TaskKey>) {
        for service in &site.services {
            for (at, member) in site.members.iter().enumerate() {
                let healthy = service
                    .tasks
                    .iter()
                    .filter(|task| task.is_healthy && Some(&task.key) != starting);
                // A link must work in both directions: after a restart, gossip accepts a
                // neighbour's notes only once the neighbour has answered a challenge.
                let is_linked = |other: usize| site.reaches(other, at) && site.reaches(at, other);
                let seen = healthy.filter(|task| is_linked(task.member));
                let stable = seen.clone().filter(|task| {
                    !site
                        .healing
                        .unstable
                        .iter()
                        .any(|it| it == task.key.task.as_str())
                });
                if stable.count() < service.wanted_max {
                    let times = self.lacked_stable.entry((member.node, service.id.clone()));
                    times.or_default().insert(site.now);
                }
                if seen.count() < service.wanted_max {
                    let times = self.lacked.entry((member.node, service.id.clone()));
                    times.or_default().insert(site.now);
                }
            }
        }
    }

    /// Why a member may not start a standby now.
    fn objection(&self, site: &SitePicture, at: usize, service: &ServicePicture) -> Option<String> {
        let (member, now, after) = (&site.members[at], site.now, service.after);
        let uptime = now.since(member.up_since?);
        if uptime < after {
            return Some(format!("its agent started only {uptime:?} ago"));
        }
        let notes = member.last_note.iter().enumerate();
        let heard = notes.filter(|(other, last)| *other == at || now.since(**last) <= 3 * after);
        if heard.count() < site.needs() && !site.healing.may_start_alone[at] {
            return Some("its agent hears less than half of the site".to_owned());
        }
        let key = (member.node, service.id.clone());
        let lacked = |times: Option<&BTreeSet<Instant>>, from: Instant, to: Instant| {
            times.is_some_and(|times| times.range(from..=to).next().is_some())
        };
        if !lacked(self.lacked.get(&key), now - NOTE_LAG, now) {
            return Some("no process is missing".to_owned());
        }
        let is_early = !lacked(
            self.lacked_stable.get(&key),
            now - after - NOTE_LAG,
            now - after + NOTE_AGE,
        );
        is_early.then(|| format!("no process was missing {after:?} ago"))
    }
}

#[derive(Debug, Default)]
pub(super) struct StandbysStartWhenNeeded {
    /// When each member could see fewer healthy processes of a service than wanted.
    lacked: BTreeMap<(NodeId, ServiceId), BTreeSet<Instant>>,
    /// Standbys whose process was started and not stopped. Their agent may restart it like that of any instance.
    serving: BTreeSet<TaskKey>,
    /// Like `lacked`, but counts only the processes that are healthy and stable.
    lacked_stable: BTreeMap<(NodeId, ServiceId), BTreeSet<Instant>>,
}

impl Invariant for StandbysStartWhenNeeded {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Site(site, event) = fact else {
            return Ok(());
        };
        self.record_shortages(site, None);
        match event {
            SiteEvent::Starts(member, task) if task.spec.is_standby() => {
                let is_takeover = self.serving.insert(task.key.clone());
                let service = site.service_of(task).filter(|_| is_takeover);
                self.record_shortages(site, is_takeover.then_some(&task.key));
                let why = service.and_then(|service| self.objection(site, *member, service));
                why.map_or(Ok(()), |why| Err(format!("{} starts, but {why}", task.key)))
            }
            SiteEvent::Stops(task) => {
                self.serving.remove(&task.key);
                Ok(())
            }
            SiteEvent::Tick | SiteEvent::Starts(..) | SiteEvent::Kills(_) => Ok(()),
        }
    }
}
