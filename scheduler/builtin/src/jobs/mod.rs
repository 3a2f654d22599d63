//! The ledger module of jobs: their definitions, active runs and history.
//!
//! Each scheduled time is claimed once. The leader proposes the time that it found due, and applying that advances the
//! schedule, so a duplicate proposal has no effect. The entry that ends a run also creates its retry and the runs of
//! dependent jobs.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `definitions` | The catalog of jobs, their dependency graph, and writes |
//! | `schedule` | Due times, the catch-up and overlap policies, restores and clock jumps |
//! | `runs` | Active runs, their placement, status updates, retries and rescheduling |
//! | `history` | Finished runs, log tails and retention |
//! | `notifications` | The outbox |
//! | [`local`], [`site`] | Jobs that agents schedule themselves |
//! | `compat` | The apply rules of earlier format levels |

pub mod arguments;
mod compat;
mod definitions;
mod history;
pub mod local;
mod notifications;
mod row;
mod runs;
mod schedule;
pub mod site;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shoal_api::job::{JobName, JobRefusal, JobRunId, JobSpec, Switch};
use shoal_api::{AgentId, Timestamp};
pub use shoal_calendar::{calendar, cron};
use shoal_ledger::{
    Module, ModuleNumber, Proto, Row, SectionId, Snapshot, SnapshotError, StateHash, Table,
    TableNumber, Violation, Writer,
};

use crate::services::Moment;
use calendar::Due;
use compat::{level1, level2};
use definitions::catalog::Catalog;
use definitions::graph::DependencyGraph;
pub use definitions::write::{JobWrite, WriteMode};
use history::store::History;
use local::{PinOrder, PinRow};
pub use notifications::{LetterDelivery, LetterRow};
pub use row::{
    Cause, EndedRow, Fate, JobRow, OutputRow, Past, Place, RunRow, Stage, Tail, TookRow,
};
use row::{Count, Demands, Mark};
use runs::active::ActiveRuns;
pub use runs::commands::RunOrder;
pub use runs::plan::place;
pub use runs::status::Seen;
use schedule::rewind::Gaps;
pub use schedule::rewind::Rewind;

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

/// How many of [`Jobs::sections`] exist at format level 1. The later ones are omitted while they are empty.
const LEVEL_1_SECTIONS: usize = 17;

/// A table as hashing and snapshots see it, without access to its rows.
pub(crate) trait Section {
    fn hash(&self) -> StateHash;
    fn write(&self, is_optional: bool, writer: &mut Writer);
}

impl<K: Ord + Clone + Serialize + DeserializeOwned, V: Row> Section for Table<K, V> {
    fn hash(&self) -> StateHash {
        Table::hash(self)
    }

    fn write(&self, is_optional: bool, writer: &mut Writer) {
        match is_optional {
            true => self.write_unless_empty(VERSION, writer),
            false => Table::write(self, VERSION, writer),
        }
    }
}

/// Removes the first row of a table that has more than `limit` rows.
fn evict_first<K, V: Row>(table: &mut Table<K, V>, limit: usize)
where
    K: Ord + Copy + Serialize + DeserializeOwned,
{
    if let Some((&first, _)) = table.first().filter(|_| table.len() > limit) {
        table.remove(&first);
    }
}

fn violation(invariant: &'static str, detail: String) -> Result<(), Violation> {
    Err(Violation {
        module: Jobs::NUMBER,
        invariant,
        detail,
    })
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
/// - a job in `demands` is in the catalog;
/// - a job in `pins` is in `locals`, and the run that a pin row names is a pin of that agent.
#[derive(Clone, Debug)]
pub struct Jobs {
    catalog: Catalog,
    graph: DependencyGraph,
    runs: ActiveRuns,
    history: History,
    /// The outbox of notifications, by number.
    letters: Table<u64, LetterRow>,
    counters: Table<Counter, Count>,
    /// The numbers of local jobs, and of former ones that still have pin rows.
    locals: Table<u64, Mark>,
    /// Keyed by job number and agent.
    pins: Table<(u64, AgentId), PinRow>,
    /// Networks and mounts, by job number. From level 2.
    demands: Table<u64, Demands>,
    /// Long periods without a run, by job number. From level 3.
    gaps: Table<u64, Proto<Gaps>>,
}

impl Default for Jobs {
    fn default() -> Jobs {
        Jobs {
            catalog: Catalog::new(),
            graph: DependencyGraph::new(),
            runs: ActiveRuns::new(),
            history: History::new(),
            letters: Table::new(section(12)),
            counters: Table::new(section(9)),
            locals: Table::new(section(20)),
            pins: Table::new(section(21)),
            demands: Table::new(section(23)),
            gaps: Table::new(section(24)),
        }
    }
}

impl Jobs {
    /// The networks and volumes of the job with this number.
    pub fn demands_of(&self, number: u64) -> &[shoal_api::task::Demand] {
        self.demands.get(&number).map_or(&[], |demands| &demands.0)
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
            JobsCommand::Write(write) => self.write_job(*write, now)?,
            JobsCommand::Rewind(Proto(rewind)) => self.rewind(&rewind, now, out),
            JobsCommand::Set {
                job,
                spec,
                next,
                past,
            } => self.define(job, *spec, next, past, now)?,
            JobsCommand::Remove(job) => self.remove(&job, now, out)?,
            JobsCommand::Fire {
                job,
                from,
                found,
                unheard,
            } => self.fire((job, from), &found, &unheard, now, out),
            JobsCommand::Start { job, arguments } => self.start(job, arguments, now, out)?,
            JobsCommand::Backfill { job, times } => self.backfill(job, &times)?,
            JobsCommand::Turn { job, switch } => self.set_switch(job, switch, now)?,
            JobsCommand::Pause(switch) => self.pause(switch, now),
            JobsCommand::Doubt(runs) => {
                for id in runs {
                    self.reschedule_unconfirmed(id, now, out);
                }
            }
            JobsCommand::Delivered(deliveries) => self.deliver(deliveries),
            JobsCommand::Stop(job) => {
                let number = self.catalog.require(&job)?.number;
                self.stop(number, now, out);
            }
            JobsCommand::Succeed(job) => {
                let number = self.catalog.require(&job)?.number;
                self.succeeded(number, None, now, out);
            }
            JobsCommand::Tick => self.tick(now),
            JobsCommand::Runs(order) => self.order(order, now, out)?,
            JobsCommand::Pin(order) => self.pin(order, now, out),
        }
        Ok(())
    }

    /// All tables, in the order in which every release writes them to a snapshot.
    fn sections(&self) -> [&dyn Section; 20] {
        let [jobs, names, times] = self.catalog.sections();
        let [edges] = self.graph.sections();
        let [runs, queue, due, late, sent, killed] = self.runs.sections();
        let [ended, outputs, unread, took] = self.history.sections();
        let (letters, counters, gaps) = (&self.letters, &self.counters, &self.gaps);
        let (locals, pins, demands) = (&self.locals, &self.pins, &self.demands);
        [
            jobs, names, times, runs, queue, ended, edges, due, late, sent, letters, counters,
            outputs, unread, took, locals, pins, killed, demands, gaps,
        ]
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

impl Module for Jobs {
    const NUMBER: ModuleNumber = ModuleNumber(5);

    fn hash(&self) -> StateHash {
        let hashes = self.sections().into_iter().map(Section::hash);
        hashes.fold(StateHash::EMPTY, StateHash::with)
    }

    fn write(&self, writer: &mut Writer) {
        for (index, section) in self.sections().into_iter().enumerate() {
            section.write(index >= LEVEL_1_SECTIONS, writer);
        }
    }

    fn read(snapshot: &mut Snapshot) -> Result<Jobs, SnapshotError> {
        // Snapshots of early builds have no jobs sections.
        if snapshot.version(section(1)).is_none() {
            return Ok(Jobs::default());
        }
        Ok(Jobs {
            catalog: Catalog::read(snapshot)?,
            graph: DependencyGraph::read(snapshot)?,
            runs: ActiveRuns::read(snapshot)?,
            history: History::read(snapshot)?,
            letters: Table::read(section(12), VERSION, snapshot)?,
            counters: Table::read(section(9), VERSION, snapshot)?,
            locals: Table::read(section(20), VERSION, snapshot)?,
            pins: Table::read(section(21), VERSION, snapshot)?,
            demands: Table::read_or_empty(section(23), VERSION, snapshot)?,
            gaps: Table::read_or_empty(section(24), VERSION, snapshot)?,
        })
    }

    fn check(&self) -> Result<(), Violation> {
        self.catalog.check()?;
        let mut demands = self.demands.iter();
        if let Some((job, _)) = demands.find(|(job, _)| !self.catalog.contains(**job)) {
            return violation("demands belong to jobs that exist", format!("{job}"));
        }
        self.history
            .check()
            .or_else(|detail| violation("outputs are of runs that are remembered", detail))?;
        self.check_pins()
            .or_else(|detail| violation("agents have jobs by one task each", detail))?;
        self.runs
            .check(&self.catalog)
            .or_else(|detail| violation("runs are listed by their stage", detail))
    }
}
