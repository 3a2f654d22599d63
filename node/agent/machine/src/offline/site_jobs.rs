//! Connects the pins of site jobs to their [`Turn`]s, with what the site machine knows about the other holders.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::local::{LocalJob, Progress};
use shoal_api::{Instant, NodeId, TaskKey, Timestamp};
use shoal_site::note::Mark;
use shoal_site::{MemberState, Site};

use crate::checkpoint::Record;
use crate::io::Io;
use crate::limits::{JOB_LISTEN, JOB_MARK_AHEAD, JOB_STALL};
use crate::offline::clock::Clock;
use crate::offline::jobs::LocalJobs;
use crate::offline::turn::{Grant, Holders, Timetable, Turn};
use crate::store::Store;

/// This agent's share of each site job that it holds.
#[derive(Debug, Default)]
pub(crate) struct SiteJobs {
    holdings: BTreeMap<TaskKey, Holding>,
}

/// The state of one pin of a site job.
#[derive(Clone, Copy, Debug)]
struct Holding {
    turn: Turn,
    /// The planned time of the next evaluation. A much later one means that the agent was suspended and missed notes.
    wake: Instant,
    /// Until then it claims nothing, because it may lack the others' marks.
    listens_until: Instant,
    /// Until then the pin does not finish, because the others may lack its mark.
    announces_until: Instant,
}

impl SiteJobs {
    /// Drops the forgotten pins.
    pub fn prune(&mut self, store: &Store) {
        self.holdings.retain(|it, _| store.get(it).is_some());
    }

    /// Discards the claims that rest on a wrong clock.
    pub fn reset(&mut self, pin: &TaskKey) {
        if let Some(holding) = self.holdings.get_mut(pin) {
            holding.turn = Turn::default();
        }
    }

    /// Decides which times of a site job this agent may take at present.
    pub fn grant(
        &mut self,
        now: Instant,
        clock: &Clock,
        site: &Site,
        pin: &TaskKey,
        times: Timetable<'_>,
        stored: Progress,
    ) -> Grant {
        let holding = self.holdings.entry(pin.clone()).or_insert(Holding {
            turn: Turn::default(),
            wake: now,
            listens_until: clock.began() + JOB_LISTEN,
            announces_until: now,
        });
        if holding.wake + JOB_STALL < now {
            holding.listens_until = now + JOB_LISTEN;
        }
        let mut holders = holders(site, times.job.name.as_str()).unwrap_or_default();
        holders.is_informed &= holders.count == 1 || holding.listens_until <= now;
        holders.informed_for = now.since(holding.listens_until);
        let before = holding.turn.mark(stored);
        let grant = (holding.turn).evaluate(times, stored, holders, clock.best(now));
        if holding.turn.mark(stored) != before {
            holding.announces_until = now + JOB_LISTEN;
        }
        holding.wake = now + clock.until(now, grant.wake);
        grant
    }

    /// How far this agent is with a job, including the times that other holders took.
    pub fn progress(&self, store: &Store, jobs: &LocalJobs, pin: &TaskKey) -> Progress {
        let (stored, holding) = (jobs.stored_progress(store, pin), self.holdings.get(pin));
        holding.map_or(stored, |holding| holding.turn.progress(stored))
    }

    /// The newest time of a job that this agent reports to its site as taken.
    pub fn mark(&self, store: &Store, jobs: &LocalJobs, pin: &TaskKey) -> Option<Mark> {
        let job = store[pin].spec().local_job()?.name.to_string();
        let (stored, holding) = (jobs.stored_progress(store, pin), self.holdings.get(pin));
        let taken = holding.map_or(stored.taken, |it| it.turn.mark(stored))?;
        let taken = taken.as_nanos();
        Some(Mark { job, taken })
    }

    /// Whether a pin whose schedule is exhausted must stay, so that the other holders receive its last mark.
    pub fn is_announcing(&self, now: Instant, pin: &TaskKey) -> bool {
        let holding = self.holdings.get(pin);
        holding.is_some_and(|holding| now < holding.announces_until)
    }
}

/// `None` until the site's plan lists this agent as a holder.
fn holders(site: &Site, name: &str) -> Option<Holders> {
    let view = site.view()?;
    let all = &view.jobs.iter().find(|job| job.name == name)?.holders;
    let rank = all.iter().position(|node| *node == view.node)?;
    let is_up = |node: &NodeId| {
        let mut members = view.members.iter();
        members.any(|member| member.node == *node && member.state == MemberState::Up)
    };
    Some(Holders {
        count: all.len() as u32,
        delay: site.job_delay(name),
        taken: site.job_taken(name),
        is_informed: true,
        informed_for: Duration::ZERO,
        is_preceded: all[..rank].iter().any(is_up),
        is_followed: all[rank + 1..].iter().any(is_up),
    })
}

/// Compares a pin that has just arrived with the site's mark.
pub(crate) fn inherit_mark(store: &mut Store, site: &Site, io: &mut Io, pin: &TaskKey) {
    let Some(job) = store.site_job(pin) else {
        return;
    };
    let horizon = job.progress.taken.unwrap_or(job.written) + JOB_MARK_AHEAD;
    let mark = site.job_taken(job.name.as_str());
    store.doubt_mark(io, &job, mark.filter(|mark| *mark > horizon));
}

pub(crate) fn store_mark(
    store: &mut Store,
    site: &mut Site,
    io: &mut Io,
    job: &LocalJob,
    taken: Timestamp,
) {
    let job = job.name.to_string();
    site.set_job_taken(&job, taken);
    store.record(io, Record::SiteMark { job, taken });
}

/// Saves the progress of a pin that is stopping. Masters discard the reports of a machine that is down for
/// maintenance, so the next pin may start at an earlier time.
pub(crate) fn save_mark(
    store: &mut Store,
    site: &mut Site,
    io: &mut Io,
    pin: &TaskKey,
    taken: Option<Timestamp>,
) {
    if let Some(job) = store.site_job(pin)
        && let Some(taken) = taken
        && site.job_taken(job.name.as_str()) < Some(taken)
    {
        store_mark(store, site, io, &job, taken);
    }
}
