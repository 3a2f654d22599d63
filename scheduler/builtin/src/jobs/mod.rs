//! The ledger module of jobs: their definitions, active runs and history.
//!
//! Each scheduled time is claimed once. The leader proposes the time that it found due, and applying that advances the
//! schedule, so a duplicate proposal has no effect. The entry that ends a run also creates its retry and the runs of
//! dependent jobs.

pub mod arguments;
mod change;
mod fire;
mod history;
mod interrupt;
mod letters;
mod level1;
mod level2;
pub mod local;
mod observe;
mod orders;
mod output;
mod plan;
mod restore;
mod rewind;
mod row;
pub mod site;
#[cfg(test)]
pub(crate) mod tests;
mod waves;
mod write;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::job::{JobName, JobRefusal, JobRunId, JobSpec, Switch, Trigger, Urgency};
use shoal_api::{AgentId, Instant, TaskState, Timestamp};
pub use shoal_calendar::{calendar, cron};
use shoal_ledger::{
    Module, ModuleNumber, Proto, SectionId, Snapshot, SnapshotError, StateHash, Table, TableNumber,
    Violation, Writer,
};

use crate::services::Moment;
use calendar::Due;
pub use letters::{LetterDelivery, LetterRow};
use local::{PinOrder, PinRow};
pub use observe::Seen;
pub use orders::RunOrder;
pub use plan::place;
pub use rewind::Rewind;
pub use row::{
    Cause, EndedRow, Fate, JobRow, OutputRow, Past, Place, RunRow, Stage, Tail, TookRow,
};
use row::{Count, Demands, Mark, Named, Waves};
pub use write::{JobWrite, WriteMode};

/// A command to this module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobsCommand {
    /// Writes a job at format level 1. Later levels use [`JobsCommand::Write`].
    Set {
        job: JobName,
        spec: Box<JobSpec>,
        /// Its first due time.
        next: Option<Timestamp>,
        /// Its initial counters.
        past: Past,
    },
    /// Removes a job. Its children inherit its parents.
    Remove(JobName),
    /// Claims the due times of a job.
    Fire {
        /// The job's number.
        job: u64,
        /// The job's next time as the leader saw it. If that has changed, the command is ignored.
        from: Timestamp,
        /// The leader's evaluation of the schedule.
        found: Due,
        /// The job's runs on unresponsive agents, which do not block the new run.
        unheard: Vec<JobRunId>,
    },
    /// Run a job now.
    Start {
        job: JobName,
        /// Appended to its command.
        arguments: Option<Arc<str>>,
    },
    /// Queues runs for past times, which execute in order.
    Backfill {
        job: JobName,
        /// The times, in order.
        times: Vec<Timestamp>,
    },
    /// Enables or disables a job.
    Turn { job: JobName, switch: Switch },
    /// Pauses all jobs with `Switch::On`, and resumes them with `Switch::Off`.
    Pause(Switch),
    /// Reports runs whose agents became unresponsive before they confirmed the start.
    Doubt(Vec<JobRunId>),
    /// Records the delivery of notifications.
    Delivered(Vec<LetterDelivery>),
    /// Kills all runs of a job.
    Stop(JobName),
    /// Marks a job as succeeded, which triggers its children.
    Succeed(JobName),
    /// Handles expired start deadlines, retry backoffs and timeouts.
    Tick,
    /// A command about individual runs.
    Runs(RunOrder),
    /// A change to the agents of a local job.
    Pin(PinOrder),
    /// Creates or edits a job.
    Write(Box<JobWrite>),
    /// Resumes a schedule after a clock that was ahead has been corrected.
    Rewind(Proto<Rewind>),
}

/// An effect that the master must apply to another module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Consequence {
    /// Kills the task with this id, optionally with a grace period.
    Kill(Arc<str>, Option<Duration>),
}

/// The version of all of this module's snapshot sections.
const VERSION: u16 = 3;

const fn section(table: u16) -> SectionId {
    SectionId {
        module: Jobs::NUMBER,
        table: TableNumber(table),
    }
}

/// The key of a stored counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Counter {
    /// The last job's number.
    LastJob,
    /// The last run's number.
    LastRun,
    /// Whether the framework of jobs asks for offers.
    Asks,
    /// Whether all jobs are paused.
    Paused,
    /// The last notification's number.
    LastLetter,
    /// The job whose history was last checked for expired rows.
    Swept,
    /// Jobs and runs up to this number were created before the last restore. From level 2.
    LastRestored,
    /// When the period ended that the last restore lost, in nanoseconds; absent until then. From level 2.
    RestoredUntil,
}

/// The module's state. A clone is a snapshot view that shares all rows.
///
/// # Invariants
/// - `names` has exactly the numbers of `jobs`, `times` exactly the jobs with a next time;
/// - a run is in `queue` exactly if its row says that it waits;
/// - a run is in `sent` exactly if it has a task of which its agent has said nothing;
/// - a run that waits, or stands behind another one, and may be too late is in `late`;
/// - a run that has not ended is of a job that is there, or is placed;
/// - a run in `killed` is in `runs`;
/// - a run in `outputs` or in `unread` is in `ended`;
/// - a job in `pins` is in `locals`, and the run that is named there is of that agent.
#[derive(Clone, Debug)]
pub struct Jobs {
    jobs: Table<JobName, JobRow>,
    names: Table<u64, Named>,
    times: Table<(Timestamp, u64), Mark>,
    runs: Table<JobRunId, RunRow>,
    queue: Table<(Urgency, JobRunId), Mark>,
    ended: Table<JobRunId, EndedRow>,
    /// Keyed by parent and child.
    edges: Table<(u64, u64), Waves>,
    due: Table<(Instant, JobRunId), Mark>,
    late: Table<(Timestamp, JobRunId), Mark>,
    sent: Table<JobRunId, Mark>,
    letters: Table<u64, LetterRow>,
    counters: Table<Counter, Count>,
    /// Log tails, keyed by run number and then job, so the oldest comes first.
    outputs: Table<(u64, u64), OutputRow>,
    /// The runs whose log tails are still to be collected, with the same key.
    unread: Table<(u64, u64), Mark>,
    /// Duration statistics, by job number.
    took: Table<u64, TookRow>,
    /// The numbers of local jobs, and of former ones that still have pin rows.
    locals: Table<u64, Mark>,
    /// Keyed by job number and agent.
    pins: Table<(u64, AgentId), PinRow>,
    /// Runs that a user or the overlap policy is killing. From level 2.
    killed: Table<JobRunId, Mark>,
    /// Networks and mounts, by job number. From level 2.
    demands: Table<u64, Demands>,
    /// Long periods without a run, by job number. From level 3.
    gaps: Table<u64, Proto<rewind::Gaps>>,
}

impl Default for Jobs {
    fn default() -> Jobs {
        Jobs {
            jobs: Table::new(section(1)),
            names: Table::new(section(2)),
            times: Table::new(section(3)),
            runs: Table::new(section(4)),
            queue: Table::new(section(5)),
            ended: Table::new(section(6)),
            edges: Table::new(section(7)),
            due: Table::new(section(8)),
            late: Table::new(section(10)),
            sent: Table::new(section(11)),
            letters: Table::new(section(12)),
            counters: Table::new(section(9)),
            outputs: Table::new(section(13)),
            unread: Table::new(section(14)),
            took: Table::new(section(15)),
            locals: Table::new(section(20)),
            pins: Table::new(section(21)),
            killed: Table::new(section(22)),
            demands: Table::new(section(23)),
            gaps: Table::new(section(24)),
        }
    }
}

impl Jobs {
    pub fn job(&self, name: &JobName) -> Option<&JobRow> {
        self.jobs.get(name)
    }

    /// All jobs, sorted by name.
    pub fn jobs(&self) -> impl Iterator<Item = (&JobName, &JobRow)> {
        self.jobs.iter()
    }

    /// Looks up a job by its number.
    pub fn numbered(&self, number: u64) -> Option<(&JobName, &JobRow)> {
        let Named(name) = self.names.get(&number)?;
        self.jobs.get(name).map(|row| (name, row))
    }

    /// The networks and volumes of the job with this number.
    pub fn demands_of(&self, number: u64) -> &[shoal_api::task::Demand] {
        self.demands.get(&number).map_or(&[], |demands| &demands.0)
    }

    /// One run that has not ended.
    pub fn run(&self, id: JobRunId) -> Option<&RunRow> {
        self.runs.get(&id)
    }

    /// A job's unfinished runs, oldest first. Excludes pins, and local runs, which only their agents track.
    pub fn runs_of(&self, job: u64) -> impl Iterator<Item = (JobRunId, &RunRow)> {
        let rows = self.runs.range(all_of(job));
        let rows = rows.filter(|(_, row)| row.pin.is_none());
        rows.map(|(id, row)| (*id, row))
    }

    /// A job's history, oldest first.
    pub fn ended_of(&self, job: u64) -> impl Iterator<Item = (JobRunId, &EndedRow)> {
        let rows = self.ended.range(all_of(job));
        rows.map(|(id, row)| (*id, row))
    }

    /// The job that is due first, and when.
    pub fn next_time(&self) -> Option<(Timestamp, u64)> {
        self.times.first().map(|((at, job), _)| (*at, *job))
    }

    /// Jobs that are due at a time.
    pub fn due_at(&self, now: Timestamp) -> impl Iterator<Item = (Timestamp, u64)> {
        let due = self.times.range(..=(now, u64::MAX));
        due.map(|((at, job), _)| (*at, *job))
    }

    /// When [`JobsCommand::Tick`] has something to do.
    pub fn next_due(&self) -> Option<Instant> {
        match self.is_restoring() {
            true => Some(Instant::ZERO),
            false => self.due.first().map(|((at, _), _)| *at),
        }
    }

    /// The latest scheduled time that was run or skipped.
    pub fn last_taken(&self, job: u64) -> Option<Timestamp> {
        let taken = self.numbered(job).and_then(|(_, row)| row.taken);
        let ended = self
            .ended_of(job)
            .filter(|(_, row)| row.cause == Cause::Time);
        let ended = ended.map(|(_, row)| row.more.map_or(row.due, |(_, last)| last));
        let open = self
            .runs_of(job)
            .filter(|(_, row)| row.cause == Cause::Time);
        let known = ended.chain(open.map(|(_, row)| row.due));
        known.chain(taken).max()
    }

    /// The earliest start deadline.
    pub fn next_late(&self) -> Option<Timestamp> {
        self.late.first().map(|((at, _), _)| *at)
    }

    /// The runs whose agents have not confirmed the launch, each with its launch time and agent.
    pub fn sent(&self) -> impl Iterator<Item = (JobRunId, Timestamp, AgentId)> {
        let rows = self.sent.iter();
        rows.filter_map(|(id, _)| {
            // A pin cannot move to another agent.
            let run = self.runs.get(id).filter(|run| run.pin.is_none())?;
            match &run.stage {
                Stage::Placed { agent, staged, .. } => Some((*id, *staged, *agent)),
                Stage::Paused | Stage::Behind | Stage::Waiting => None,
            }
        })
    }

    /// Whether a run was sent to an agent that has not reported its start.
    pub fn is_sent(&self, id: JobRunId) -> bool {
        self.sent.contains(&id)
    }

    /// Whether a run is queued and jobs are not paused.
    pub fn is_waiting(&self) -> bool {
        !self.queue.is_empty() && !self.is_paused()
    }

    /// How many runs wait for an offer.
    pub fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Whether all jobs are paused.
    pub fn is_paused(&self) -> bool {
        self.counter(Counter::Paused) != 0
    }

    /// Whether the framework of jobs asks for offers at the moment.
    pub fn asks(&self) -> bool {
        self.counter(Counter::Asks) != 0
    }

    /// Records whether the framework of jobs asks for offers.
    pub fn set_asking(&mut self, asks: bool) {
        self.set(Counter::Asks, u64::from(asks));
    }

    /// Applies a command.
    ///
    /// # Errors
    /// [`JobRefusal`]; nothing changed.
    pub fn apply(
        &mut self,
        now: Moment,
        command: JobsCommand,
        out: &mut Vec<Consequence>,
    ) -> Result<(), JobRefusal> {
        self.finish_restore(now);
        match command {
            JobsCommand::Write(write) => self.write_job(*write, now),
            JobsCommand::Rewind(Proto(rewind)) => {
                self.rewind(&rewind, now, out);
                Ok(())
            }
            JobsCommand::Set {
                job,
                spec,
                next,
                past,
            } => self.define(job, *spec, next, past, now),
            JobsCommand::Remove(job) => self.remove(&job, now, out),
            JobsCommand::Fire {
                job,
                from,
                found,
                unheard,
            } => {
                self.fire((job, from), &found, &unheard, now, out);
                Ok(())
            }
            JobsCommand::Start { job, arguments } => self.start(job, arguments, now, out),
            JobsCommand::Backfill { job, times } => self.backfill(job, &times),
            JobsCommand::Turn { job, switch } => self.turn(job, switch, now),
            JobsCommand::Pause(switch) => {
                self.pause(switch, now);
                Ok(())
            }
            JobsCommand::Doubt(runs) => {
                for id in runs {
                    self.doubt(id, now, out);
                }
                Ok(())
            }
            JobsCommand::Delivered(deliveries) => {
                self.deliver(deliveries);
                Ok(())
            }
            JobsCommand::Stop(job) => {
                let number = self.number_of(job)?;
                self.stop(number, now, out);
                Ok(())
            }
            JobsCommand::Succeed(job) => {
                let number = self.number_of(job)?;
                self.succeeded(number, None, now, out);
                Ok(())
            }
            JobsCommand::Tick => {
                self.tick(now);
                Ok(())
            }
            JobsCommand::Runs(order) => self.order(order, now, out),
            JobsCommand::Pin(order) => {
                self.pin(order, now, out);
                Ok(())
            }
        }
    }

    fn number_of(&self, job: JobName) -> Result<u64, JobRefusal> {
        let row = self.jobs.get(&job);
        Ok(row.ok_or(JobRefusal::NotFound(job))?.number)
    }

    fn counter(&self, counter: Counter) -> u64 {
        self.counters.get(&counter).map_or(0, |count| count.0)
    }

    fn set(&mut self, counter: Counter, value: u64) {
        self.counters.insert(counter, Count(value));
    }

    fn next(&mut self, counter: Counter) -> u64 {
        let number = self.counter(counter) + 1;
        self.set(counter, number);
        number
    }
}

fn all_of(job: u64) -> std::ops::RangeInclusive<JobRunId> {
    let id = |number| JobRunId { job, number };
    id(0)..=id(u64::MAX)
}

impl JobRow {
    /// The jobs that it depends on.
    pub fn parents(&self) -> &[JobName] {
        match &self.spec.trigger {
            Trigger::Parents(parents) => parents,
            Trigger::Schedule(_) => &[],
        }
    }
}

impl Module for Jobs {
    const NUMBER: ModuleNumber = ModuleNumber(5);

    fn hash(&self) -> StateHash {
        self.jobs
            .hash()
            .with(self.names.hash())
            .with(self.times.hash())
            .with(self.runs.hash())
            .with(self.queue.hash())
            .with(self.ended.hash())
            .with(self.edges.hash())
            .with(self.due.hash())
            .with(self.late.hash())
            .with(self.sent.hash())
            .with(self.letters.hash())
            .with(self.counters.hash())
            .with(self.outputs.hash())
            .with(self.unread.hash())
            .with(self.took.hash())
            .with(self.locals.hash())
            .with(self.pins.hash())
            .with(self.killed.hash())
            .with(self.demands.hash())
            .with(self.gaps.hash())
    }

    fn write(&self, writer: &mut Writer) {
        self.jobs.write(VERSION, writer);
        self.names.write(VERSION, writer);
        self.times.write(VERSION, writer);
        self.runs.write(VERSION, writer);
        self.queue.write(VERSION, writer);
        self.ended.write(VERSION, writer);
        self.edges.write(VERSION, writer);
        self.due.write(VERSION, writer);
        self.late.write(VERSION, writer);
        self.sent.write(VERSION, writer);
        self.letters.write(VERSION, writer);
        self.counters.write(VERSION, writer);
        self.outputs.write(VERSION, writer);
        self.unread.write(VERSION, writer);
        self.took.write(VERSION, writer);
        self.locals.write(VERSION, writer);
        self.pins.write(VERSION, writer);
        self.killed.write_unless_empty(VERSION, writer);
        self.demands.write_unless_empty(VERSION, writer);
        self.gaps.write_unless_empty(VERSION, writer);
    }

    fn read(snapshot: &mut Snapshot) -> Result<Jobs, SnapshotError> {
        let jobs = match Table::read(section(1), VERSION, snapshot) {
            // Snapshots of early builds have no jobs sections.
            Err(SnapshotError::Missing { .. }) => return Ok(Jobs::default()),
            read => read?,
        };
        Ok(Jobs {
            jobs,
            names: Table::read(section(2), VERSION, snapshot)?,
            times: Table::read(section(3), VERSION, snapshot)?,
            runs: Table::read(section(4), VERSION, snapshot)?,
            queue: Table::read(section(5), VERSION, snapshot)?,
            ended: Table::read(section(6), VERSION, snapshot)?,
            edges: Table::read(section(7), VERSION, snapshot)?,
            due: Table::read(section(8), VERSION, snapshot)?,
            late: Table::read(section(10), VERSION, snapshot)?,
            sent: Table::read(section(11), VERSION, snapshot)?,
            letters: Table::read(section(12), VERSION, snapshot)?,
            counters: Table::read(section(9), VERSION, snapshot)?,
            outputs: Table::read(section(13), VERSION, snapshot)?,
            unread: Table::read(section(14), VERSION, snapshot)?,
            took: Table::read(section(15), VERSION, snapshot)?,
            locals: Table::read(section(20), VERSION, snapshot)?,
            pins: Table::read(section(21), VERSION, snapshot)?,
            killed: Table::read_or_empty(section(22), VERSION, snapshot)?,
            demands: Table::read_or_empty(section(23), VERSION, snapshot)?,
            gaps: Table::read_or_empty(section(24), VERSION, snapshot)?,
        })
    }

    fn check(&self) -> Result<(), Violation> {
        let violation = |invariant, detail| {
            Err(Violation {
                module: Jobs::NUMBER,
                invariant,
                detail,
            })
        };
        let mut timed = 0;
        for (name, row) in self.jobs.iter() {
            if self.names.get(&row.number).map(|named| &named.0) != Some(name) {
                return violation("jobs have names", format!("{name}"));
            }
            let listed = row
                .next
                .is_none_or(|at| self.times.contains(&(at, row.number)));
            timed += usize::from(row.next.is_some());
            if !listed {
                return violation("jobs are listed by their next time", format!("{name}"));
            }
        }
        if self.names.len() != self.jobs.len() || self.times.len() != timed {
            return violation("jobs are listed by their next time", format!("{timed}"));
        }
        if let Some((job, _)) = self
            .demands
            .iter()
            .find(|(job, _)| !self.names.contains(job))
        {
            return violation("demands belong to jobs that exist", format!("{job}"));
        }
        self.check_outputs()
            .or_else(|detail| violation("outputs are of runs that are remembered", detail))?;
        self.check_pins()
            .or_else(|detail| violation("agents have jobs by one task each", detail))?;
        self.check_runs()
            .or_else(|detail| violation("runs are listed by their stage", detail))
    }
}

impl Jobs {
    fn check_runs(&self) -> Result<(), String> {
        let (mut waiting, mut sent, mut late) = (0, 0, 0);
        for (id, row) in self.runs.iter() {
            let is_ahead = matches!(row.stage, Stage::Waiting | Stage::Behind);
            let is_sent = matches!(
                row.stage,
                Stage::Placed {
                    state: TaskState::Staging,
                    ..
                }
            );
            waiting += usize::from(row.stage == Stage::Waiting);
            sent += usize::from(is_sent);
            if let Some(until) = row.until.filter(|_| is_ahead) {
                late += 1;
                if !self.late.contains(&(until, *id)) {
                    return Err(format!("{id:?} may be too late"));
                }
            }
            if is_sent != self.sent.contains(id) || (is_ahead && !self.names.contains(&id.job)) {
                return Err(format!("{id:?}: {row:?}"));
            }
        }
        if let Some((id, _)) = self.killed.iter().find(|(id, _)| !self.runs.contains(id)) {
            return Err(format!("{id:?} is being killed, but has ended"));
        }
        let listed = (self.queue.len(), self.sent.len(), self.late.len());
        if listed != (waiting, sent, late) {
            return Err(format!(
                "{listed:?} are listed of {:?}",
                (waiting, sent, late)
            ));
        }
        for ((_, id), _) in self.queue.iter() {
            if self
                .runs
                .get(id)
                .is_none_or(|row| row.stage != Stage::Waiting)
            {
                return Err(format!("{id:?} is queued"));
            }
        }
        Ok(())
    }
}
