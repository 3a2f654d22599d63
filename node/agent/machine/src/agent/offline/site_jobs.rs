//! Connects the pins of site jobs to their [`Turn`]s, with what the site machine knows about the other holders.

use std::sync::Arc;

use shoal_api::local::{LocalJob, Progress};
use shoal_api::{Instant, NodeId, TaskKey, Timestamp};
use shoal_site::MemberState;

use crate::agent::Agent;
use crate::checkpoint::Record;
use crate::limits::{JOB_LISTEN, JOB_MARK_AHEAD, JOB_STALL};
use crate::offline::turn::{Grant, Holders, Timetable, Turn};

/// The state of one pin of a site job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holding {
    turn: Turn,
    /// The planned time of the next evaluation. A much later one means that the agent was suspended and missed notes.
    wake: Instant,
    /// Until then it claims nothing, because it may lack the others' marks.
    listens_until: Instant,
    /// Until then the pin does not finish, because the others may lack its mark.
    announces_until: Instant,
}

impl Agent {
    /// Decides which times of a site job this agent may take now. `None` for other local jobs.
    pub(crate) fn take_turn(&mut self, pin: &TaskKey, job: &LocalJob) -> Option<Grant> {
        self.store[pin].spec().site()?;
        let (stored, now) = (self.stored_progress(pin), self.io.now);
        let mut holding = self.pins.holdings.remove(pin).unwrap_or(Holding {
            turn: Turn::default(),
            wake: now,
            listens_until: self.clock.began() + JOB_LISTEN,
            announces_until: now,
        });
        if self.doubted_mark(job) > Some(self.clock.best(now) + JOB_MARK_AHEAD) {
            holding.turn = Turn::default();
            self.store_mark(job, stored.taken.unwrap_or_default());
            self.doubt_mark(job, None);
        }
        if holding.wake + JOB_STALL < now {
            holding.listens_until = now + JOB_LISTEN;
        }
        let mut holders = self.holders(job.name.as_str()).unwrap_or_default();
        holders.is_informed &= holders.count == 1 || holding.listens_until <= now;
        let calendar = self.config.calendar;
        let (times, before) = (Timetable { calendar, job }, holding.turn.mark(stored));
        let grant = (holding.turn).look(times, stored, holders, self.clock.best(now));
        if holding.turn.mark(stored) != before {
            holding.announces_until = now + JOB_LISTEN;
        }
        holding.wake = now + self.clock.until(now, grant.wake);
        let tasks = &self.store.tasks;
        (self.pins.holdings).retain(|other, _| tasks.contains_key(other));
        self.pins.holdings.insert(pin.clone(), holding);
        Some(grant)
    }

    /// The job of a pin, if it is a site job.
    fn site_job(&self, pin: &TaskKey) -> Option<Arc<LocalJob>> {
        let spec = &self.store[pin].assignment.spec;
        spec.site().and(spec.local_job().cloned())
    }

    /// Compares a pin that has just arrived with the site's mark.
    pub(crate) fn inherit_mark(&mut self, pin: &TaskKey) {
        let Some(job) = self.site_job(pin) else {
            return;
        };
        let horizon = job.progress.taken.unwrap_or(job.written) + JOB_MARK_AHEAD;
        let mark = self.site.job_taken(job.name.as_str());
        self.doubt_mark(&job, mark.filter(|mark| *mark > horizon));
    }

    fn doubted_mark(&self, job: &LocalJob) -> Option<Timestamp> {
        *self.store.doubted_marks.get(job.name.as_str())?
    }

    fn doubt_mark(&mut self, job: &LocalJob, mark: Option<Timestamp>) {
        if self.doubted_mark(job) != mark {
            let job = job.name.to_string();
            self.record(Record::DoubtedMark { job, mark });
        }
    }

    /// Saves the progress of a pin that is stopping. Masters discard the reports of a machine that is down for
    /// maintenance, so the next pin may start at an earlier time.
    pub(crate) fn save_mark(&mut self, pin: &TaskKey) {
        if let Some(job) = self.site_job(pin)
            && let Some(taken) = self.stored_progress(pin).taken
            && self.site.job_taken(job.name.as_str()) < Some(taken)
        {
            self.store_mark(&job, taken);
        }
    }

    fn store_mark(&mut self, job: &LocalJob, taken: Timestamp) {
        let job = job.name.to_string();
        self.site.set_job_taken(&job, taken);
        self.record(Record::SiteMark { job, taken });
    }

    /// `None` until the site's plan lists this agent as a holder.
    fn holders(&self, name: &str) -> Option<Holders> {
        let view = self.site.view()?;
        let all = &view.jobs.iter().find(|job| job.name == name)?.holders;
        let rank = all.iter().position(|node| *node == view.node)?;
        let is_up = |node: &NodeId| {
            let mut members = view.members.iter();
            members.any(|member| member.node == *node && member.state == MemberState::Up)
        };
        Some(Holders {
            count: all.len() as u32,
            delay: self.site.job_delay(name),
            taken: self.site.job_taken(name),
            is_informed: true,
            is_preceded: all[..rank].iter().any(is_up),
            is_followed: all[rank + 1..].iter().any(is_up),
        })
    }

    /// How far this agent is with a job, including the times that other holders took.
    pub(crate) fn progress(&self, pin: &TaskKey) -> Progress {
        let (stored, holding) = (self.stored_progress(pin), self.pins.holdings.get(pin));
        holding.map_or(stored, |holding| holding.turn.progress(stored))
    }

    /// The newest time of a job that this agent reports to its site as taken.
    pub(crate) fn job_mark(&self, pin: &TaskKey) -> Option<Timestamp> {
        let (stored, holding) = (self.stored_progress(pin), self.pins.holdings.get(pin));
        holding.map_or(stored.taken, |holding| holding.turn.mark(stored))
    }

    /// Whether a pin whose times are over must stay, so that the other holders hear its last mark.
    pub(crate) fn is_announcing(&self, pin: &TaskKey) -> bool {
        let holding = self.pins.holdings.get(pin);
        holding.is_some_and(|holding| self.io.now < holding.announces_until)
    }
}
