//! The masters' clocks are a month ahead for a few seconds. A schedule must resume after they are corrected.

use std::time::Duration;

use shoal_api::job::{Delivery, JobName, JobSpec};
use shoal_api::{FormatLevel, Instant};
use shoal_builtin::JobsCommand;
use shoal_builtin::jobs::{JobWrite, Past, WriteMode};
use shoal_master::Request;

use super::Phase;
use crate::cluster::{Cluster, MASTERS, alone};
use crate::invariants::Fact;
use crate::network::Host;

/// The job that runs across the jump.
pub(super) const JOB: &str = "tick";
const PERIOD: Duration = Duration::from_secs(10);
const MONTH: i64 = 30 * 86_400 * 1_000_000_000;
/// How long the clocks are wrong.
const JUMP: Duration = Duration::from_secs(15);

fn job() -> JobName {
    JobName::new(JOB).expect("it is a name")
}

impl Cluster {
    /// Sets the masters' clocks. Returns the request that creates the job, if it is missing.
    pub(super) fn set_clocks(&mut self) -> Option<Request> {
        let lead = self.clock_lead();
        if !lead.is_zero() {
            let horizon = self.hosts.calendar(Host(MASTERS), self.queue.now()) + lead / 2;
            self.tell(&Fact::ClockWasAhead(horizon));
        }
        let (now, state) = (self.queue.now(), &self.newest.1);
        let whole = self.whole.as_mut()?;
        let at: Instant = whole.jump?;
        // Only level 3 records the gaps in a schedule.
        let has_job = state.jobs.job(&job()).is_some();
        let is_ahead = has_job && state.level() >= FormatLevel(3) && (at..at + JUMP).contains(&now);
        for host in (0..MASTERS).map(Host) {
            self.hosts.get_mut(host).ahead = if is_ahead { MONTH } else { 0 };
        }
        if has_job || whole.phase != Phase::Operating {
            return None;
        }
        let wall = self.hosts.calendar(Host(0), now);
        let spec = JobSpec {
            delivery: Delivery::AtMostOnce,
            ..alone::spec(&mut whole.dice, alone::trigger(wall, PERIOD))
        };
        let write = JobWrite::new(job(), spec, Past::default(), WriteMode::Apply, wall);
        Some(Request::ChangeJobs(JobsCommand::Write(Box::new(write))))
    }

    /// How far the masters' clocks have been ahead. Agents trust them over their own.
    pub(in crate::cluster) fn clock_lead(&self) -> Duration {
        let jump = self.whole.as_ref().and_then(|whole| whole.jump);
        match jump.is_some_and(|at| at <= self.queue.now()) {
            true => Duration::from_nanos(MONTH.unsigned_abs()),
            false => Duration::ZERO,
        }
    }

    /// Reports a schedule that has not resumed.
    pub(super) fn stopped_schedule(&self) -> Option<String> {
        let wall = self.hosts.calendar(Host(0), self.queue.now());
        let row = self.newest.1.jobs.job(&job())?;
        (row.is_ahead_of(wall)).then(|| format!("the job {JOB} is next due at {:?}", row.next))
    }
}
