//! Local jobs: their assignment to agents, each agent's progress, and the agents' reports.
//!
//! The ledger assigns a job to an agent with a pin ([`shoal_api::local`]), and the agent evaluates the schedule. A
//! precomputed list of times would run out during a long partition. Masters and agents need not have the same time zone
//! data: only the agent claims its times, and the job's `next` is only displayed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_api::job::{Delivery, JobName, JobRefusal, JobRunId, JobSpec, News, Switch, Trigger};
use shoal_api::local::{Coming, LocalJob, LocalReport, LocalResult, Progress, Times};
use shoal_api::{
    AgentId, AgentInfo, Command, FormatLevel, Instant, LaunchIndex, Origin, TaskId, TaskState,
    Timestamp,
};
use shoal_ledger::Row;

use super::row::Mark;
pub use super::row::{Beginning, Local, Pin};
use super::{
    Cause, Consequence, Counter, EndedRow, Fate, JobRow, Jobs, Moment, Place, RunRow, Seen, Stage,
};
use super::{calendar, level2};
use crate::fleet::Fleet;
use crate::limits::{CLOCK_AGAIN, CLOCK_AHEAD, PIN_AGAIN, PIN_GRACE, PINS_AT_ONCE};
use crate::placement::spread::Spread;

/// Evaluates a local job's schedule for an agent. It implements [`shoal_api::local::Calendar`].
pub fn coming(job: &LocalJob, progress: &Progress, now: Timestamp) -> Coming {
    let Trigger::Schedule(schedule) = &job.spec.trigger else {
        return Coming::default();
    };
    let next = match progress.taken {
        None => calendar::first_time(schedule),
        Some(taken) => {
            let (from, to) = (calendar::just_after(taken), calendar::END);
            let next = calendar::between(schedule, from, to, 1).first().copied();
            next.map(|next| next.max(schedule.first))
        }
    };
    let next = next.filter(|_| progress.left != Some(0));
    let Some(first) = next.filter(|next| *next <= now) else {
        return Coming {
            next,
            ..Coming::default()
        };
    };
    let due = calendar::due(&job.spec, schedule, first, progress.left, now);
    let missed = due.missed.map(|series| (series, LocalResult::Missed));
    let skipped = due.skipped.map(|series| (series, LocalResult::Skipped));
    let over = missed.into_iter().chain(skipped).map(|(series, result)| {
        let times = Times {
            first: series.first,
            last: series.last,
            count: series.times,
        };
        (times, result)
    });
    Coming {
        over: over.collect(),
        at: due.at,
        next: due.next,
    }
}

/// The state of a local job on one agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinRow {
    /// The current pin, which is stored as a run.
    pub run: Option<JobRunId>,
    /// The agent's last reported position in the schedule.
    pub progress: Progress,
    /// The [`Beginning::written`] of the schedule that `progress` refers to.
    pub since: Timestamp,
    /// The earliest time for a new pin.
    pub not_before: Instant,
    /// Why the last pin ended unexpectedly.
    pub problem: Option<Arc<str>>,
}

impl Row for PinRow {}

impl EndedRow {
    /// The agent that claimed the time, for a local job.
    pub fn taker(&self) -> Option<AgentId> {
        let place = self.local.and(self.place.as_ref());
        place.map(|place| place.agent)
    }

    /// The run id within its task id. For a local run, that is the pin's id.
    pub fn named(&self, id: JobRunId) -> JobRunId {
        match self.local.and_then(|local| local.task) {
            Some((number, _)) => JobRunId { number, ..id },
            None => id,
        }
    }

    /// The id of its task, if it had one.
    pub fn task_id(&self, id: JobRunId, job: &JobName) -> Option<TaskId> {
        let had_none = self.local.is_some_and(|local| local.task.is_none());
        self.place.as_ref().filter(|_| !had_none)?;
        let own = self.named(id);
        own.task_id(job, self.due, self.attempt).ok()
    }
}

/// A change to the agents of a local job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinOrder {
    /// The job's number.
    pub job: u64,
    /// The schedule's starting point when the leader planned this change. If it has changed since, `on` is ignored.
    pub beginning: Beginning,
    /// The agents to assign, with their schedule positions. The leader computes these, which needs time zone data.
    pub on: Vec<(AgentId, Progress)>,
    /// The agents to unassign, with their pins. They may get a newer definition afterwards.
    pub off: Vec<(AgentId, Option<JobRunId>)>,
}

/// Converts an agent's report to a history row.
fn ended(
    pin: JobRunId,
    (agent, host): (AgentId, &Arc<str>),
    report: &LocalReport,
    at: Timestamp,
) -> EndedRow {
    let Times { first, last, count } = report.times;
    EndedRow {
        due: first,
        more: (count > 1).then(|| (count - 1, last)),
        attempt: report.attempt,
        cause: Cause::Time,
        place: Some(Place {
            agent,
            host: Arc::clone(host),
            staged: report.started.unwrap_or(first),
            started: report.started,
        }),
        ended: at,
        exit: report.exit,
        fate: match report.result {
            LocalResult::Succeeded => Fate::Succeeded,
            LocalResult::Failed => Fate::Failed,
            LocalResult::Killed => Fate::Killed,
            LocalResult::Missed => Fate::Missed,
            LocalResult::Skipped => Fate::Skipped,
        },
        message: Arc::clone(&report.message),
        elements: 0,
        local: Some(Local {
            written: report.written,
            task: report.run.as_ref().map(|run| (pin.number, run.launch)),
        }),
    }
}

/// A schedulable agent.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    pub info: &'a AgentInfo,
    /// When it joined the cluster.
    pub registered: Timestamp,
}

fn pins(job: u64) -> std::ops::RangeInclusive<(u64, AgentId)> {
    let agent = |origin, number| AgentId {
        origin: Origin(origin),
        number,
    };
    (job, agent(0, 0))..=(job, agent(u128::MAX, u64::MAX))
}

impl Jobs {
    /// The numbers of local jobs, and of former ones that still have pin rows.
    pub fn locals(&self) -> impl Iterator<Item = u64> {
        self.locals.iter().map(|(job, _)| *job)
    }

    /// The agents that hold or have held a local job.
    pub fn pins_of(&self, job: u64) -> impl Iterator<Item = (AgentId, &PinRow)> {
        let rows = self.pins.range(pins(job));
        rows.map(|((_, agent), row)| (*agent, row))
    }

    /// Plans the changes to a local job's agents. `schedulable` lists the schedulable agents. Others keep their rows while
    /// `fleet` knows them.
    pub fn repin(
        &self,
        job: u64,
        schedulable: &BTreeMap<AgentId, Candidate<'_>>,
        fleet: &dyn Fleet,
        time: Instant,
    ) -> Option<PinOrder> {
        let (_, row) = self.numbered(job)?;
        let is_local = row.spec.delivery == Delivery::Local;
        let is_wanted = is_local && !self.is_suspended(row);
        let must_unassign = |(agent, pin): &(AgentId, &PinRow)| {
            let run = pin.run.and_then(|id| self.runs.get(&id));
            let Some((run, own)) = run.and_then(|run| Some((run, run.pin?))) else {
                return !is_local || fleet.agent(*agent).is_none();
            };
            let is_stuck = run.stage == Stage::Waiting && !schedulable.contains_key(agent);
            !own.ends && (!is_wanted || own.written != row.written || is_stuck)
        };
        let off = self.pins_of(job).filter(must_unassign).take(PINS_AT_ONCE);
        let off: Vec<(AgentId, Option<JobRunId>)> =
            off.map(|(agent, pin)| (agent, pin.run)).collect();
        let spread = Spread::new(&row.spec.task.constraints).in_fleet(fleet);
        // A merge join: both sequences are sorted by agent.
        let mut pins = self.pins_of(job).peekable();
        let mut may_have = |agent: AgentId| {
            while pins.next_if(|(own, _)| *own < agent).is_some() {}
            let pin = pins.next_if(|(own, _)| *own == agent);
            pin.is_none_or(|(_, pin)| {
                let has_times = pin.since != row.beginning.written || pin.progress.left != Some(0);
                pin.run.is_none() && pin.not_before <= time && has_times
            })
        };
        let on = schedulable.iter().filter(|(agent, candidate)| {
            is_wanted && may_have(**agent) && spread.allows(candidate.info)
        });
        let on = on.take(PINS_AT_ONCE).map(|(agent, candidate)| {
            let pin = self.pins.get(&(job, *agent));
            // An agent that an edit of the constraints adds runs no time from before the edit.
            let added = row.written.max(candidate.registered);
            let joined = pin.map_or(added, |_| candidate.registered);
            let joined = (joined > row.beginning.written).then_some(joined);
            (*agent, row.resume(pin, joined))
        });
        let on: Vec<(AgentId, Progress)> = on.collect();
        (!on.is_empty() || !off.is_empty()).then_some(PinOrder {
            job,
            beginning: row.beginning,
            on,
            off,
        })
    }

    /// The orders that take all local jobs off an agent. A pin ends at once, or with its active run.
    pub fn unpin_all(&self, agent: AgentId) -> impl Iterator<Item = PinOrder> {
        self.locals().filter_map(move |job| {
            let run = self.pins.get(&(job, agent))?.run?;
            self.runs.get(&run)?.pin.filter(|pin| !pin.ends)?;
            Some(PinOrder {
                job,
                beginning: self.numbered(job)?.1.beginning,
                on: Vec::new(),
                off: vec![(agent, Some(run))],
            })
        })
    }

    /// Whether the job is disabled, or all jobs are paused.
    pub(super) fn is_suspended(&self, row: &JobRow) -> bool {
        row.spec.switch == Switch::Off || self.is_paused()
    }

    /// Applies the leader's plan. Idempotent.
    pub(super) fn pin(&mut self, order: PinOrder, now: Moment, out: &mut Vec<Consequence>) {
        let job = order.job;
        let Some((_, row)) = self.numbered(job) else {
            return;
        };
        let is_local = row.spec.delivery == Delivery::Local;
        let may_begin = is_local && !self.is_suspended(row) && row.beginning == order.beginning;
        for (agent, run) in order.off {
            let key = (job, agent);
            if self.pins.get(&key).is_none_or(|pin| pin.run != run) {
                continue;
            }
            let Some(run) = run else {
                self.pins.remove(&key);
                continue;
            };
            let own = self.runs.get(&run).and_then(|run| run.pin);
            if own.is_some_and(|pin| !pin.ends) {
                self.kill_pin(run, PIN_GRACE, out);
            }
        }
        for (agent, progress) in order.on.into_iter().filter(|_| may_begin) {
            self.pin_to((job, agent), progress, now);
        }
        if !is_local && self.pins_of(job).next().is_none() {
            self.locals.remove(&job);
        }
    }

    /// Creates a pin, which waits in the run queue for an offer from its agent.
    fn pin_to(&mut self, key: (u64, AgentId), progress: Progress, now: Moment) {
        let (job, agent) = key;
        let Some((_, row)) = self.numbered(job) else {
            return;
        };
        let old = self.pins.get(&key);
        if old.is_some_and(|pin| pin.run.is_some()) {
            return;
        }
        // The leader planned this pin before the schedule was moved back, and will plan it again.
        let is_ahead = progress.taken > Some(self.latest_plausible(row, now.wall));
        if is_ahead && self.is_rewound(job, now.wall) {
            return;
        }
        let (written, since) = (row.written, row.beginning.written);
        // The agent may have reported further progress since the leader planned.
        let newer = old.filter(|pin| pin.since == since && pin.progress.taken > progress.taken);
        let progress = newer.map_or(progress, |pin| pin.progress);
        let pin = Pin {
            agent,
            written,
            ends: false,
        };
        // The due time 0 distinguishes the task id of a pin from those of its runs.
        let run = RunRow {
            pin: Some(pin),
            ..RunRow::new(Timestamp::default(), Cause::Hand)
        };
        let row = PinRow {
            run: self.insert_run(job, run),
            progress,
            since,
            not_before: now.time,
            problem: None,
        };
        self.pins.insert(key, row);
    }

    /// Makes agents skip the times that passed while a local job was suspended, unless it still is.
    pub(super) fn end_suspension(&mut self, job: u64, now: Moment) {
        let found = self.numbered(job);
        let found = found.filter(|(_, row)| row.spec.delivery == Delivery::Local);
        if found.is_some_and(|(_, row)| !self.is_suspended(row)) {
            self.catalog
                .update(job, |row| row.beginning.taken = Some(now.wall));
        }
    }

    /// After an edit, agents that once had a job and get it back run no time from before the edit.
    pub(super) fn skip_past_on_idle_agents(&mut self, job: u64, now: Moment) {
        let is_idle = |pin: &PinRow| pin.run.is_none() && pin.progress.left != Some(0);
        let idle = self.pins_of(job).filter(|(_, pin)| is_idle(pin));
        let idle: Vec<AgentId> = idle.map(|(agent, _)| agent).collect();
        for agent in idle {
            self.pins.update(&(job, agent), |pin| {
                pin.progress.taken = pin.progress.taken.max(Some(now.wall));
                // The remaining times are counted again.
                pin.since = Timestamp::default();
            });
        }
    }

    /// Kills a pin. Its active run has `grace` to finish.
    fn kill_pin(&mut self, id: JobRunId, grace: Duration, out: &mut Vec<Consequence>) {
        if self.runs.get(&id).is_some_and(RunRow::is_placed) {
            let task = self.task_of(id);
            out.extend(task.map(|task| Consequence::Kill(task, Some(grace))));
            self.runs.mark_pin_ending(id);
            return;
        }
        self.drop_queued_pin(id);
    }

    /// Removes a pin that has no task yet.
    pub(super) fn drop_queued_pin(&mut self, id: JobRunId) {
        let pin = self.runs.remove(id).and_then(|run| run.pin);
        if let Some(pin) = pin {
            self.pins.update(&(id.job, pin.agent), |row| row.run = None);
        }
    }

    /// Kills a job's pins and their runs. The agents then get new pins, and resume the schedule.
    pub(super) fn kill_pins(&mut self, job: u64, out: &mut Vec<Consequence>) {
        let runs: Vec<JobRunId> = self.pins_of(job).filter_map(|(_, pin)| pin.run).collect();
        for id in runs {
            self.kill_pin(id, Duration::ZERO, out);
        }
    }

    /// Kills and deletes the pins of a job that is being removed.
    pub(super) fn drop_pins(&mut self, job: u64, out: &mut Vec<Consequence>) {
        self.kill_pins(job, out);
        for (agent, run) in Vec::from_iter(self.pins_of(job).map(|(agent, pin)| (agent, pin.run))) {
            if let Some(id) = run {
                self.runs.remove(id);
            }
            self.pins.remove(&(job, agent));
        }
        self.locals.remove(&job);
    }

    /// Updates `locals` for a new definition.
    pub(super) fn index_local(&mut self, job: u64, spec: &JobSpec) {
        if spec.delivery == Delivery::Local {
            self.locals.insert(job, Mark);
        } else if self.pins_of(job).next().is_none() {
            self.locals.remove(&job);
        }
    }

    /// The starting point of agents for a new definition. An unchanged local schedule keeps its own.
    pub(super) fn beginning(&self, old: Option<&JobRow>, new: &JobSpec, now: Moment) -> Beginning {
        let is_local = |row: &&JobRow| row.spec.delivery == Delivery::Local;
        if let Some(row) = old.filter(|row| is_local(row) && row.spec.trigger == new.trigger) {
            return row.beginning;
        }
        // If the job was local already, the pin rows have each agent's position.
        let of_masters = old.filter(|row| !is_local(row));
        let last_taken = |row: &JobRow| match self.is_rewound(row.number, now.wall) {
            // The history has the runs of the wrong clock.
            true => row.taken,
            false => self.last_taken(row.number),
        };
        Beginning {
            written: now.wall,
            taken: of_masters.and_then(last_taken),
        }
    }

    /// Refuses a dependency on a local job, which has one result per agent.
    pub(super) fn check_local(&self, job: &JobName, spec: &JobSpec) -> Result<(), JobRefusal> {
        let refusal = |parent: &JobName, child: &JobName| {
            let (parent, child) = (parent.clone(), child.clone());
            Err(JobRefusal::LocalParent { parent, child })
        };
        let is_local = |name: &&JobName| {
            let row = self.catalog.get(name);
            row.is_some_and(|row| row.spec.delivery == Delivery::Local)
        };
        if let Trigger::Parents(parents) = &spec.trigger
            && let Some(parent) = parents.iter().find(is_local)
        {
            return refusal(parent, job);
        }
        let number = self.catalog.get(job).map(|row| row.number);
        let number = number.filter(|_| spec.delivery == Delivery::Local);
        let child = number.and_then(|number| self.numbered(self.graph.children(number).next()?));
        match child {
            Some((child, _)) => refusal(job, child),
            None => Ok(()),
        }
    }

    /// The job of a pin, as it is sent to an agent of format level `level`.
    pub(super) fn local_job(&self, id: JobRunId, level: FormatLevel) -> Option<Arc<LocalJob>> {
        let pin = self.runs.get(&id)?.pin?;
        let (name, row) = self.numbered(id.job)?;
        let mut spec = JobSpec::clone(&row.spec);
        spec.definition = Bytes::new();
        super::compat::level1::downgrade(&mut spec, level);
        // The pin's own task already carries these fields.
        let task = &mut spec.task;
        task.command = Command::Shell(Arc::from(""));
        (task.context, task.environment) = (Vec::new(), Vec::new());
        (task.uris, task.constraints) = (Vec::new(), Vec::new());
        spec.secrets = Vec::new();
        Some(Arc::new(LocalJob {
            name: name.clone(),
            pin: id,
            written: row.written,
            spec,
            progress: self.pins.get(&(id.job, pin.agent))?.progress,
        }))
    }

    /// Handles a status update of a pin.
    pub(super) fn observe_pin(&mut self, id: JobRunId, pin: Pin, seen: &Seen<'_>, now: Moment) {
        if !seen.state.is_terminal() {
            self.runs.set_state(id, seen.state, Some(seen.at));
            return;
        }
        self.runs.remove(id);
        let is_over = seen.state == TaskState::Finished;
        let is_wanted = pin.ends || is_over;
        self.pins.update(&(id.job, pin.agent), |row| {
            row.run = None;
            if is_over {
                row.progress.left = Some(0);
            }
            if seen.state == TaskState::Gone && !level2::repeats_unreported_runs(now.level) {
                row.progress.taken = row.progress.taken.max(Some(now.wall));
                row.progress.again = None;
                if row.progress.left.is_some() {
                    // The remaining times are counted again.
                    row.since = Timestamp::default();
                }
            }
            if !is_wanted {
                row.problem = Some(Arc::clone(seen.message));
                row.not_before = now.time + PIN_AGAIN;
            }
        });
    }

    /// Handles an agent's report about a local job.
    pub fn told(
        &mut self,
        id: JobRunId,
        (agent, host): (AgentId, &Arc<str>),
        report: &LocalReport,
        at: Timestamp,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let Some((_, row)) = self.numbered(id.job) else {
            return;
        };
        // The schedule may be older than the definition.
        let written = report.written.min(row.beginning.written);
        let Times { first, last, .. } = report.times;
        let is_ahead = match level2::judges_reports_in_isolation(now.level) {
            true => last > calendar::later(now.wall, CLOCK_AHEAD),
            false => report.progress.taken > Some(self.latest_plausible(row, now.wall)),
        };
        self.pins.update(&(id.job, agent), |pin| {
            // The report may come from a pin that the ledger has dropped.
            if pin.run == Some(id) {
                pin.progress = report.progress;
            }
        });
        if is_ahead {
            self.reset_skewed_pin((id.job, agent), now, out);
        }
        self.share_progress(id.job);
        // Times without a run are not recorded if they precede the schedule or are in the future.
        if report.run.is_none() && (last < written || is_ahead) {
            return;
        }
        let mut row = ended(id, (agent, host), report, at);
        if shoal_api::local::is_manual(first) && !level2::calls_all_local_runs_scheduled(now.level)
        {
            row.cause = Cause::Hand;
        }
        if report.run.is_none() && self.history.merge_with_last(id.job, &row) {
            return;
        }
        let run = JobRunId {
            job: id.job,
            number: self.next(Counter::LastRun),
        };
        self.record(run, row.clone(), now);
        if report.run.is_some() {
            self.history.request_output(run);
        }
        let is_retried = report
            .progress
            .again
            .is_some_and(|again| again.due == first);
        match row.fate {
            Fate::Succeeded => self.succeeded(id.job, Some((run, row)), now, out),
            Fate::Failed if !is_retried => self.count_error(id.job, Some((run, row)), now),
            Fate::Missed => {
                let what = format!("{host}: {}", report.message);
                self.notify(id.job, News::Lateness, Some((run, row)), &what, now);
            }
            Fate::Failed | Fate::Killed | Fate::Skipped | Fate::Moved | Fate::Lost => {}
        }
    }

    /// Resets the pin of an agent whose clock was far ahead. Otherwise the agent would wait until that time.
    fn reset_skewed_pin(&mut self, key: (u64, AgentId), now: Moment, out: &mut Vec<Consequence>) {
        let is_isolated = level2::judges_reports_in_isolation(now.level);
        if !is_isolated && self.active_pin(key).is_none() {
            // This is a late report of a pin that is already being replaced.
            return self.restart_pin(key, PIN_AGAIN, now, out);
        }
        self.restart_pin(key, CLOCK_AGAIN, now, out);
        self.pins.update(&key, |pin| {
            pin.problem = Some(Arc::from(match is_isolated {
                true => "its clock was ahead by more than a day",
                false => "its clock was ahead",
            }));
        });
        let (job, _) = key;
        if !is_isolated && self.site_of(job).is_some() {
            // The other holders may have skipped those times, which they do not report.
            let others = (self.pins_of(job)).filter_map(|(agent, _)| self.active_pin((job, agent)));
            for id in others.collect::<Vec<_>>() {
                self.kill_pin(id, PIN_GRACE, out);
            }
        }
    }

    /// Stops an agent's pin. After at least `delay`, the agent gets a new one that starts at the present.
    pub(super) fn restart_pin(
        &mut self,
        key: (u64, AgentId),
        delay: Duration,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        self.pins.update(&key, |pin| {
            pin.progress = Progress {
                taken: Some(now.wall),
                left: None,
                again: None,
            };
            // The remaining times are counted again.
            pin.since = Timestamp::default();
            pin.not_before = pin.not_before.max(now.time + delay);
        });
        if let Some(id) = self.active_pin(key) {
            self.kill_pin(id, PIN_GRACE, out);
        }
    }

    /// An agent's pin of a job, unless it is being stopped.
    fn active_pin(&self, key: (u64, AgentId)) -> Option<JobRunId> {
        let id = self.pins.get(&key)?.run?;
        (!self.runs.get(&id)?.pin?.ends).then_some(id)
    }

    /// The agent and the launch index of a local run's task, if the history has it.
    pub fn whereabouts(&self, task: &TaskId) -> Option<(AgentId, LaunchIndex)> {
        let id = JobRunId::parse(task.as_str())?;
        let (name, _) = self.numbered(id.job)?;
        let its = |(own, row): &(JobRunId, &EndedRow)| {
            row.local.is_some() && row.task_id(*own, name).as_ref() == Some(task)
        };
        let (_, row) = self.ended_of(id.job).find(its)?;
        let (_, launch) = row.local?.task?;
        Some((row.place.as_ref()?.agent, launch))
    }

    pub(super) fn check_pins(&self) -> Result<(), String> {
        for (key, row) in self.pins.iter() {
            let (job, agent) = key;
            let pin = row.run.map(|id| (id, self.runs.get(&id)));
            let is_its = |id: JobRunId, run: Option<&RunRow>| {
                let pin = run.and_then(|run| run.pin);
                id.job == *job && pin.is_some_and(|pin| pin.agent == *agent)
            };
            if !self.locals.contains(job) || pin.is_some_and(|(id, run)| !is_its(id, run)) {
                return Err(format!("{key:?}: {row:?}"));
            }
        }
        Ok(())
    }
}

impl JobRow {
    /// The position of a new pin: the latest of the schedule's start, the agent's arrival and its earlier progress. No
    /// time is claimed twice, even across schedules.
    pub(super) fn resume(&self, old: Option<&PinRow>, joined: Option<Timestamp>) -> Progress {
        let before = old.and_then(|pin| pin.progress.taken);
        let taken = joined.max(self.beginning.taken).max(before);
        let own = old.filter(|pin| pin.since == self.beginning.written && before == taken);
        let Some(own) = own.map(|pin| pin.progress) else {
            return Progress {
                taken,
                left: self.left_after(taken),
                again: None,
            };
        };
        let again = own.again;
        Progress {
            again: again.filter(|again| Some(again.due) > self.beginning.taken),
            ..own
        }
    }

    /// The repetitions that remain after `taken`. `None` is unlimited.
    fn left_after(&self, taken: Option<Timestamp>) -> Option<u32> {
        let Trigger::Schedule(schedule) = &self.spec.trigger else {
            return None;
        };
        let (all, left) = (schedule.times?, self.left?);
        let Some(taken) = taken else {
            return Some(all);
        };
        // The ledger's own position may have advanced past `taken`.
        let since = self.taken.map_or(0, |last| {
            calendar::count(schedule, calendar::just_after(taken), last)
        });
        Some(left.saturating_add(since).min(all))
    }
}
