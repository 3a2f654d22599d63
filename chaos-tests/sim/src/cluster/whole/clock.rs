//! Some clocks are ahead for a few seconds. Every schedule must resume after they are corrected.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use shoal_api::job::{CatchUp, Delivery, Failure, JobName, JobSpec, Switch, Trigger};
use shoal_api::{AgentId, Amount, Instant, Prng, Resources, Timestamp};
use shoal_builtin::JobsCommand;
use shoal_builtin::jobs::{JobRow, JobWrite, Past, WriteMode};
use shoal_builtin::limits::CLOCK_AHEAD;
use shoal_master::Request;

use super::Phase;
use crate::cluster::builtin::any;
use crate::cluster::controllers::records::is_member;
use crate::cluster::operator::DESK;
use crate::cluster::{Cluster, MASTERS, NODES, alone};
use crate::faults::Fault;
use crate::hosts::Hosts;
use crate::invariants::{Fact, Firing};
use crate::network::{Host, between};

/// The jobs that run across the jump.
pub(super) const JOBS: [(&str, Delivery); 2] =
    [("tick", Delivery::AtMostOnce), ("tock", Delivery::Local)];
const PERIOD: Duration = Duration::from_secs(10);
const HOUR: Duration = Duration::from_hours(1);
const MONTH: Duration = Duration::from_hours(30 * 24);
/// The error of an agent that extrapolates another member's time with its own monotonic clock.
const DRIFT: Duration = Duration::from_secs(1);
/// How long the clocks are wrong, at least.
const JUMP: Duration = Duration::from_secs(15);

/// A period in which some clocks are ahead.
#[derive(Clone, Debug)]
pub(super) struct Jump {
    at: Instant,
    hosts: Range<usize>,
    ahead: Duration,
    is_active: bool,
}

impl Jump {
    pub(super) fn draw(rng: &mut Prng, faulty: Duration) -> Jump {
        // The agents never jump alone by less than a day. They would then wait for their clocks to
        // catch up, which takes longer than a run.
        let (first, end, ahead) = any(
            rng,
            [
                (0, MASTERS, MONTH),
                (0, NODES, MONTH),
                (0, NODES, 2 * HOUR),
                (MASTERS, NODES, MONTH),
            ],
        );
        Jump {
            at: Instant::ZERO + between(rng, faulty / 4, faulty * 3 / 4),
            hosts: first..end,
            ahead,
            is_active: false,
        }
    }
}

/// The local jobs and site jobs that have started a run when it was due, by number, with the agents that started one.
pub(super) type Fired = BTreeSet<(u64, AgentId)>;

fn name(job: &str) -> JobName {
    JobName::new(job).expect("it is a name")
}

/// Whether a job's schedule was written under a clock that was ahead.
fn starts_ahead(row: &JobRow, now: Timestamp) -> bool {
    let Trigger::Schedule(schedule) = &row.spec.trigger else {
        return false;
    };
    row.beginning.written.max(schedule.first) > now + HOUR
}

impl Cluster {
    /// The operator's clock is always right.
    fn true_time(&self) -> Timestamp {
        self.hosts.calendar(DESK, self.queue.now())
    }

    /// Begins or ends the jump.
    pub(super) fn set_clocks(&mut self) {
        let (now, jobs) = (self.true_time(), &self.newest.1.jobs);
        let Some(jump) = self.whole.as_mut().and_then(|whole| whole.jump.as_mut()) else {
            return;
        };
        // Keep a short jump active until a leader has recorded it. Otherwise only the agents would
        // have been ahead, which `draw` excludes.
        let awaits_leader = jump.is_active
            && jump.ahead < CLOCK_AHEAD
            && !jobs.jobs().any(|(_, row)| row.is_ahead_of(now));
        // Schedules resume only from level 3.
        let is_active = self
            .newest
            .1
            .level()
            .supports(shoal_api::Feature::ClockRewind)
            && (awaits_leader || (jump.at..jump.at + JUMP).contains(&self.queue.now()));
        if std::mem::replace(&mut jump.is_active, is_active) != is_active {
            let ahead = jump.ahead.as_nanos() as i64 * i64::from(is_active);
            for host in jump.hosts.clone() {
                self.hosts.get_mut(Host(host)).ahead = ahead;
            }
        }
    }

    /// Creates the jobs that are missing. Removes those that were created under the wrong clock, as `shoal status` advises.
    pub(super) fn maintain_jobs(&mut self) -> Vec<Request> {
        let (now, state) = (self.true_time(), &self.newest.1);
        let whole = self.whole.as_mut();
        let Some(whole) = whole.filter(|it| it.jump.is_some() && it.phase != Phase::Removing)
        else {
            return Vec::new();
        };
        // Skip the jobs of rollouts, whose first scheduled time is always far in the future.
        let ahead = state
            .jobs
            .jobs()
            .filter(|(job, row)| starts_ahead(row, now) && !is_member(job.as_str()));
        let mut commands: Vec<_> =
            (ahead.map(|(job, _)| JobsCommand::Remove(job.clone()))).collect();
        for (job, delivery) in JOBS {
            if state.jobs.job(&name(job)).is_some() {
                continue;
            }
            let mut spec = JobSpec {
                delivery,
                failure: Failure::Soft,
                ..alone::spec(&mut whole.rng, alone::trigger(now, PERIOD))
            };
            if delivery == Delivery::Local {
                spec.catch_up = any(&mut whole.rng, [CatchUp::None, CatchUp::Last]);
                spec.task.resources = Resources::scalar_of("cpus", Amount(10));
            }
            let write = JobWrite::new(name(job), spec, Past::default(), WriteMode::Apply, now);
            commands.push(JobsCommand::Write(Box::new(write)));
        }
        commands.into_iter().map(Request::ChangeJobs).collect()
    }

    /// The jump, once it has begun.
    fn past_jump(&self) -> Option<&Jump> {
        let jump = self.whole.as_ref()?.jump.as_ref();
        jump.filter(|jump| jump.at <= self.queue.now())
    }

    /// The latest time that an agent may go by. While it distrusts its clock, it follows those of other members, which
    /// are right or have jumped.
    pub(in crate::cluster) fn latest_job_time(&self, host: Host) -> Timestamp {
        let own = self.hosts.calendar(host, self.queue.now());
        let agent = self.agents[host.0 - MASTERS].machine.as_ref();
        if agent.is_none_or(|agent| agent.trusts_clock()) {
            return own;
        }
        // After the jump, correct clocks are behind the agent's last known time, and cannot outvote one that is ahead.
        let ahead = self
            .past_jump()
            .map(|jump| jump.ahead.max(self.largest_clock_fault()));
        // A world of sites has no host for the operator.
        own.max(Hosts::exact_calendar(self.queue.now())) + ahead.unwrap_or_default() + DRIFT
    }

    /// How far a fault has set a single clock ahead so far.
    fn largest_clock_fault(&self) -> Duration {
        let begun = self.plan.iter().filter(|it| it.at <= self.queue.now());
        let errors = begun.filter_map(|planned| {
            let Fault::Clock { ahead, .. } = planned.fault else {
                return None;
            };
            u64::try_from(ahead).ok()
        });
        Duration::from_nanos(errors.max().unwrap_or(0))
    }

    /// An agent has started a run by itself.
    pub(in crate::cluster) fn record_firing(&mut self, firing: Firing) {
        if self.past_jump().is_some() && firing.due > self.true_time() {
            self.tell(&Fact::FiredEarly(firing));
        } else if let Some(whole) = &mut self.whole {
            whole.fired.insert((firing.job, firing.agent));
        }
    }

    /// Reports a schedule that has not resumed. A local job must run on each of its agents, and a site job on one.
    pub(super) fn stopped_schedule(&self) -> Option<String> {
        let (jobs, fired) = (&self.newest.1.jobs, &self.whole.as_ref()?.fired);
        let has_stopped = |row: &JobRow| {
            let pins = jobs.pins_of(row.number);
            let has_run = pins.map(|(agent, _)| fired.contains(&(row.number, agent)));
            let has_run: Vec<bool> = has_run.collect();
            let is_silent = !has_run.contains(&true)
                || (jobs.site_of(row.number).is_none() && has_run.contains(&false));
            row.is_ahead_of(self.true_time()) || (row.spec.delivery == Delivery::Local && is_silent)
        };
        let mut enabled = jobs.jobs().filter(|(_, row)| row.spec.switch == Switch::On);
        let (job, row) = enabled.find(|(job, row)| self.must_resume(job) && has_stopped(row))?;
        let pins: Vec<_> = jobs.pins_of(row.number).collect();
        Some(format!(
            "the job {job} does not run at {:?} after {:?}: it is next due at {:?}, and has the pins {pins:?}",
            self.true_time(),
            self.past_jump(),
            row.next
        ))
    }
}
