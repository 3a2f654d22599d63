//! Connects the pins of site jobs to their [`Turn`]s, with what the site machine knows about the other holders.

use shoal_api::local::{LocalJob, Progress};
use shoal_api::{Instant, NodeId, TaskKey, Timestamp};
use shoal_site::MemberState;

use crate::limits::{JOB_LISTEN, JOB_STALL};
use crate::machine::Agent;
use crate::turn::{Grant, Holders, Timetable, Turn};

/// The state of one pin of a site job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holding {
    turn: Turn,
    /// When the agent planned to look next. A much later look means that it was suspended and missed notes.
    wake: Instant,
    /// Until then it claims nothing, because it may lack the others' marks.
    listens_until: Instant,
    /// Until then the pin does not finish, because the others may lack its mark.
    announces_until: Instant,
}

impl Agent {
    /// Decides which times of a site job this agent may take now. `None` for other local jobs.
    pub(crate) fn take_turn(&mut self, pin: &TaskKey, job: &LocalJob) -> Option<Grant> {
        self.book.tasks[pin].assignment.spec.site()?;
        let (stored, now) = (self.stored_progress(pin), self.now);
        let mut holding = self.pins.holdings.remove(pin).unwrap_or(Holding {
            turn: Turn::default(),
            wake: now,
            listens_until: self.clock.began() + JOB_LISTEN,
            announces_until: now,
        });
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
        let tasks = &self.book.tasks;
        (self.pins.holdings).retain(|other, _| tasks.contains_key(other));
        self.pins.holdings.insert(pin.clone(), holding);
        Some(grant)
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
        holding.is_some_and(|holding| self.now < holding.announces_until)
    }
}
