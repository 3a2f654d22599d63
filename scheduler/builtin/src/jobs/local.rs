//! Jobs that agents run by themselves: which agents have which, how far each is, and what it tells.
//!
//! The ledger says where such a job is, by a task on each of its agents ([`shoal_api::local`]); an agent says when it
//! runs, and asks the calendar itself. A master could tell it times ahead, but only so many, after which an agent
//! that is still cut off would fall silent. Nor do replicas and agents need the same time zone data: an agent is the
//! only one that takes its times, and what `next` of a job says is for people.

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
use super::{
    Cause, Consequence, Counter, EndedRow, Fate, JobRow, Jobs, Moment, Place, RunRow, Seen, Stage,
};
use super::{calendar, level2};
use crate::fleet::Fleet;
use crate::limits::{CLOCK_AGAIN, CLOCK_AHEAD, PIN_AGAIN, PIN_GRACE, PINS_AT_ONCE};
use crate::spread::Spread;

/// What is due of a job at an agent that runs it by itself.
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

/// An agent to which a job is pinned: a run with this is none, but the task by which the agent has the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    /// Which agent.
    pub agent: AgentId,
    /// When the definition was written that it has.
    pub written: Timestamp,
    /// The agent was told to give the job up.
    pub ends: bool,
}

/// A job on one of its agents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinRow {
    /// The task by which the agent has it, among the runs; absent while there is none.
    pub run: Option<JobRunId>,
    /// How far the agent is, as far as it has told.
    pub progress: Progress,
    /// Whose times that are: those of a job since then.
    pub since: Timestamp,
    /// Before that there is no new task.
    pub not_before: Instant,
    /// Why the last task ended, if it should not have.
    pub problem: Option<Arc<str>>,
}

impl Row for PinRow {}

/// From where agents begin that run a job by themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Beginning {
    /// When its times were written, by which they are told from earlier ones.
    pub written: Timestamp,
    /// Up to then they are over: masters took them, or the job was off.
    pub taken: Option<Timestamp>,
}

/// Of what an agent began by itself, or left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Local {
    /// When the definition was written that the agent had.
    pub written: Timestamp,
    /// The number in the id of its task, and which use of that id it was; absent if there was no task.
    pub task: Option<(u64, LaunchIndex)>,
}

impl EndedRow {
    /// The agent that took the time by itself, if one did.
    pub fn taker(&self) -> Option<AgentId> {
        let place = self.local.and(self.place.as_ref());
        place.map(|place| place.agent)
    }

    /// The run that the id of its task names: the pin, if an agent began it by itself.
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

/// What is to change about where a job is that agents run by themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinOrder {
    /// The job's number.
    pub job: u64,
    /// From where agents begin with it, as the leader saw that: if it is another one, nobody gets the job so far.
    pub beginning: Beginning,
    /// Agents that are to have it, with how far each is. That is the leader's to say, as it takes a calendar.
    pub on: Vec<(AgentId, Progress)>,
    /// Agents that are to give it up, perhaps for a newer definition, with the tasks by which they have it.
    pub off: Vec<(AgentId, Option<JobRunId>)>,
}

/// What became of a time, as its agent tells it.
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

/// An agent that takes new work.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// What it is.
    pub info: &'a AgentInfo,
    /// When it came.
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
    /// Numbers of jobs that agents run by themselves, or did and may not have given up.
    pub fn locals(&self) -> impl Iterator<Item = u64> {
        self.locals.iter().map(|(job, _)| *job)
    }

    /// The agents that have or had a job which agents run by themselves.
    pub fn pins_of(&self, job: u64) -> impl Iterator<Item = (AgentId, &PinRow)> {
        let rows = self.pins.range(pins(job));
        rows.map(|((_, agent), row)| (*agent, row))
    }

    /// What is to change about where a job is. `there` are agents that take new work; of the others only those count
    /// that are still known.
    pub fn repin(
        &self,
        job: u64,
        there: &BTreeMap<AgentId, Candidate<'_>>,
        fleet: &dyn Fleet,
        time: Instant,
    ) -> Option<PinOrder> {
        let (_, row) = self.numbered(job)?;
        let is_local = row.spec.delivery == Delivery::Local;
        let is_wanted = is_local && !self.rests(row);
        let gives_up = |(agent, pin): &(AgentId, &PinRow)| {
            let run = pin.run.and_then(|id| self.runs.get(&id));
            let Some((run, own)) = run.and_then(|run| Some((run, run.pin?))) else {
                return !is_local || fleet.agent(*agent).is_none();
            };
            let waits_in_vain = run.stage == Stage::Waiting && !there.contains_key(agent);
            !own.ends && (!is_wanted || own.written != row.written || waits_in_vain)
        };
        let off = self.pins_of(job).filter(gives_up).take(PINS_AT_ONCE);
        let off: Vec<(AgentId, Option<JobRunId>)> =
            off.map(|(agent, pin)| (agent, pin.run)).collect();
        let spread = Spread::new(&row.spec.task.constraints).in_fleet(fleet);
        // Both are in the order of their agents.
        let mut pins = self.pins_of(job).peekable();
        let mut may_have = |agent: AgentId| {
            while pins.next_if(|(own, _)| *own < agent).is_some() {}
            let pin = pins.next_if(|(own, _)| *own == agent);
            pin.is_none_or(|(_, pin)| {
                let has_times = pin.since != row.beginning.written || pin.progress.left != Some(0);
                pin.run.is_none() && pin.not_before <= time && has_times
            })
        };
        let on = there.iter().filter(|(agent, candidate)| {
            is_wanted && may_have(**agent) && spread.allows(candidate.info)
        });
        let on = on.take(PINS_AT_ONCE).map(|(agent, candidate)| {
            let pin = self.pins.get(&(job, *agent));
            // An agent that an edit of the constraints adds runs no time from before the edit.
            let added = row.written.max(candidate.registered);
            let came = pin.map_or(added, |_| candidate.registered);
            let came = (came > row.beginning.written).then_some(came);
            (*agent, row.resume(pin, came))
        });
        let on: Vec<(AgentId, Progress)> = on.collect();
        (!on.is_empty() || !off.is_empty()).then_some(PinOrder {
            job,
            beginning: row.beginning,
            on,
            off,
        })
    }

    /// Whether no run of a job begins by itself.
    pub(super) fn rests(&self, row: &JobRow) -> bool {
        row.spec.switch == Switch::Off || self.is_paused()
    }

    /// Does what a leader found that is to change. Said twice it changes nothing.
    pub(super) fn pin(&mut self, order: PinOrder, now: Moment, out: &mut Vec<Consequence>) {
        let PinOrder {
            job,
            beginning,
            on,
            off,
        } = order;
        let Some((_, row)) = self.numbered(job) else {
            return;
        };
        let is_local = row.spec.delivery == Delivery::Local;
        let may_begin = is_local && !self.rests(row) && row.beginning == beginning;
        for (agent, run) in off {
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
                self.end_pin(run, PIN_GRACE, out);
            }
        }
        if may_begin {
            on.into_iter()
                .for_each(|(agent, progress)| self.pin_to((job, agent), progress, now));
        }
        if !is_local && self.pins_of(job).next().is_none() {
            self.locals.remove(&job);
        }
    }

    /// An agent is to have a job: there is a task for it, which waits for an offer of that agent as any run does.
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
        let (written, urgency, since) = (row.written, row.spec.urgency, row.beginning.written);
        // What the agent told since the leader looked counts.
        let newer = old.filter(|pin| pin.since == since && pin.progress.taken > progress.taken);
        let progress = newer.map_or(progress, |pin| pin.progress);
        let id = JobRunId {
            job,
            number: self.next(Counter::LastRun),
        };
        let pin = Pin {
            agent,
            written,
            ends: false,
        };
        // No run is due at the beginning of time: ids of tasks tell pins from runs.
        let run = RunRow {
            pin: Some(pin),
            ..RunRow::new(Timestamp::default(), Cause::Hand)
        };
        self.runs.insert(id, run);
        self.queue.insert((urgency, id), Mark);
        let row = PinRow {
            run: Some(id),
            progress,
            since,
            not_before: now.time,
            problem: None,
        };
        self.pins.insert(key, row);
    }

    /// A job may run again that rested, if nothing else keeps it from that: what was due meanwhile is over.
    pub(super) fn end_rest(&mut self, job: u64, now: Moment) {
        let found = self.numbered(job);
        let found = found.filter(|(_, row)| row.spec.delivery == Delivery::Local);
        if let Some((name, row)) = found
            && !self.rests(row)
        {
            let name = name.clone();
            self.jobs
                .update(&name, |row| row.beginning.taken = Some(now.wall));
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

    /// An agent gives a job up; the run that is there has so long to end by itself.
    fn end_pin(&mut self, id: JobRunId, grace: Duration, out: &mut Vec<Consequence>) {
        let is_placed = |run: &RunRow| matches!(run.stage, Stage::Placed { .. });
        if self.runs.get(&id).is_some_and(is_placed) {
            let task = self.task_of(id);
            out.extend(task.map(|task| Consequence::Kill(task, Some(grace))));
            self.runs.update(&id, |run| {
                run.pin = run.pin.map(|pin| Pin { ends: true, ..pin });
            });
            return;
        }
        self.drop_queued_pin(id);
    }

    /// Removes a pin that has no task yet.
    pub(super) fn drop_queued_pin(&mut self, id: JobRunId) {
        let pin = self.take_run(id).and_then(|run| run.pin);
        if let Some(pin) = pin {
            self.pins.update(&(id.job, pin.agent), |row| row.run = None);
        }
    }

    /// Ends what runs of a job by its agents themselves. They get the job anew, and go on with it.
    pub(super) fn end_pins(&mut self, job: u64, out: &mut Vec<Consequence>) {
        let runs: Vec<JobRunId> = self.pins_of(job).filter_map(|(_, pin)| pin.run).collect();
        for id in runs {
            self.end_pin(id, Duration::ZERO, out);
        }
    }

    /// A job is about to be removed.
    pub(super) fn drop_pins(&mut self, job: u64, out: &mut Vec<Consequence>) {
        self.end_pins(job, out);
        let all: Vec<(AgentId, Option<JobRunId>)> = self
            .pins_of(job)
            .map(|(agent, pin)| (agent, pin.run))
            .collect();
        for (agent, run) in all {
            if let Some(id) = run {
                self.take_run(id);
            }
            self.pins.remove(&(job, agent));
        }
        self.locals.remove(&job);
    }

    /// A job is written: whether agents are to run it by themselves.
    pub(super) fn list_local(&mut self, job: u64, spec: &JobSpec) {
        if spec.delivery == Delivery::Local {
            self.locals.insert(job, Mark);
        } else if self.pins_of(job).next().is_none() {
            self.locals.remove(&job);
        }
    }

    /// From where agents begin with a definition that is about to be written, should they run it by themselves. One
    /// with the same times goes on where they were.
    pub(super) fn beginning(&self, old: Option<&JobRow>, new: &JobSpec, now: Moment) -> Beginning {
        let is_local = |row: &&JobRow| row.spec.delivery == Delivery::Local;
        if let Some(row) = old.filter(|row| is_local(row) && row.spec.trigger == new.trigger) {
            return row.beginning;
        }
        // How far each agent is by itself its pin says.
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

    /// Nobody can wait for a job that each of its agents runs by itself: it succeeds as often as there are agents.
    pub(super) fn check_local(&self, job: &JobName, spec: &JobSpec) -> Result<(), JobRefusal> {
        let refusal = |parent: &JobName, child: &JobName| {
            let (parent, child) = (parent.clone(), child.clone());
            Err(JobRefusal::LocalParent { parent, child })
        };
        let is_local = |name: &&JobName| {
            let row = self.jobs.get(name);
            row.is_some_and(|row| row.spec.delivery == Delivery::Local)
        };
        if let Trigger::Parents(parents) = &spec.trigger
            && let Some(parent) = parents.iter().find(is_local)
        {
            return refusal(parent, job);
        }
        let number = self.jobs.get(job).map(|row| row.number);
        let number = number.filter(|_| spec.delivery == Delivery::Local);
        let child = number.and_then(|number| {
            let mut children = self.edges.range((number, 0)..=(number, u64::MAX));
            let ((_, child), _) = children.next()?;
            self.numbered(*child)
        });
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
        super::level1::downgrade(&mut spec, level);
        // What each run is stands in the pin's own task, which is long enough.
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

    /// Something is heard of a pin.
    pub(super) fn observe_pin(&mut self, id: JobRunId, pin: Pin, seen: &Seen<'_>, now: Moment) {
        if !seen.state.is_terminal() {
            self.runs.update(&id, |run| {
                if let Stage::Placed { state, started, .. } = &mut run.stage {
                    *state = seen.state;
                    started.get_or_insert(seen.at);
                }
            });
            if seen.state != TaskState::Staging {
                self.sent.remove(&id);
            }
            return;
        }
        self.take_run(id);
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

    /// An agent tells what became of a time of a job that it runs by itself.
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
        // The times may be older than the definition.
        let written = report.written.min(row.beginning.written);
        let Times { first, last, .. } = report.times;
        let is_ahead = match level2::judges_reports_in_isolation(now.level) {
            true => last > calendar::later(now.wall, CLOCK_AHEAD),
            false => report.progress.taken > Some(self.latest_plausible(row, now.wall)),
        };
        self.pins.update(&(id.job, agent), |pin| {
            // An agent may still have one that the ledger forgot.
            if pin.run == Some(id) {
                pin.progress = report.progress;
            }
        });
        if is_ahead {
            self.distrust((id.job, agent), now, out);
        }
        self.share_progress(id.job);
        // Of a time before that nobody expected a run, nor of one that is to come.
        if report.run.is_none() && (last < written || is_ahead) {
            return;
        }
        let mut row = ended(id, (agent, host), report, at);
        if shoal_api::local::is_manual(first) && !level2::calls_all_local_runs_scheduled(now.level)
        {
            row.cause = Cause::Hand;
        }
        if report.run.is_none() && self.joins_last(id.job, &row) {
            return;
        }
        let run = JobRunId {
            job: id.job,
            number: self.next(Counter::LastRun),
        };
        self.record(run, row.clone(), now);
        if report.run.is_some() && self.ended.contains(&run) {
            self.want_output(run);
        }
        let is_tried_again = report
            .progress
            .again
            .is_some_and(|again| again.due == first);
        match row.fate {
            Fate::Succeeded => self.succeeded(id.job, Some((run, row)), now, out),
            Fate::Failed if !is_tried_again => self.count_error(id.job, Some((run, row)), now),
            Fate::Missed => {
                let what = format!("{host}: {}", report.message);
                self.write_letter(id.job, News::Lateness, Some((run, row)), &what, now);
            }
            Fate::Failed | Fate::Killed | Fate::Skipped | Fate::Moved | Fate::Lost => {}
        }
    }

    /// Resets the pin of an agent whose clock was far ahead. Otherwise the agent would wait until that time.
    fn distrust(&mut self, key: (u64, AgentId), now: Moment, out: &mut Vec<Consequence>) {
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
                self.end_pin(id, PIN_GRACE, out);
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
            self.end_pin(id, PIN_GRACE, out);
        }
    }

    /// An agent's pin of a job, unless it is being stopped.
    fn active_pin(&self, key: (u64, AgentId)) -> Option<JobRunId> {
        let id = self.pins.get(&key)?.run?;
        (!self.runs.get(&id)?.pin?.ends).then_some(id)
    }

    /// Where a task was that an agent began by itself, as far as that is remembered.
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

    /// The same again on the same agent is one row.
    fn joins_last(&mut self, job: u64, row: &EndedRow) -> bool {
        let last = self
            .ended_of(job)
            .filter(|(_, old)| old.taker() == row.taker());
        let same = last.last().filter(|(_, old)| {
            (old.fate, old.local, &old.message) == (row.fate, row.local, &row.message)
        });
        let Some(id) = same.map(|(id, _)| id) else {
            return false;
        };
        let (more, last) = row.more.unwrap_or((0, row.due));
        self.ended.update(&id, |old| {
            let (times, _) = old.more.unwrap_or((0, old.due));
            old.more = Some((times.saturating_add(more).saturating_add(1), last));
            old.ended = row.ended;
        });
        true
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
    /// From where an agent goes on that gets the job, perhaps once more. It begins when the job did, or when it came
    /// itself, and a time that was taken is not taken again, by whatever schedule it comes.
    pub(super) fn resume(&self, old: Option<&PinRow>, came: Option<Timestamp>) -> Progress {
        let before = old.and_then(|pin| pin.progress.taken);
        let taken = came.max(self.beginning.taken).max(before);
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

    /// How many times are left after one, also if that was long ago; for ever where absent.
    fn left_after(&self, taken: Option<Timestamp>) -> Option<u32> {
        let Trigger::Schedule(schedule) = &self.spec.trigger else {
            return None;
        };
        let (all, left) = (schedule.times?, self.left?);
        let Some(taken) = taken else {
            return Some(all);
        };
        // The ledger went on with the times meanwhile.
        let since = self.taken.map_or(0, |last| {
            calendar::count(schedule, calendar::just_after(taken), last)
        });
        Some(left.saturating_add(since).min(all))
    }
}
