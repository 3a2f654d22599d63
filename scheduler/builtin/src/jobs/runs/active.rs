//! The unfinished runs and pins, with the run queue, start deadlines and timers.

use shoal_api::job::{JobRunId, Urgency};
use shoal_api::{AgentId, Instant, TaskState, Timestamp};
use shoal_ledger::{Snapshot, SnapshotError, Sorted, StateHash, Table};

use crate::jobs::definitions::catalog::Catalog;
use crate::jobs::row::{Mark, Pin, RunRow, Stage};
use crate::jobs::{Jobs, Section, VERSION, all_of, section};

/// The runs that have not ended. Only this type changes a run's stage.
///
/// # Invariants
/// - `queue` has exactly the runs in [`Stage::Waiting`];
/// - `sent` has exactly the placed runs whose task is still staging;
/// - `late` has exactly the queued and blocked runs that have a start deadline;
/// - a queued or blocked run belongs to a job that exists;
/// - a run in `killed` is in `rows`.
#[derive(Clone, Debug)]
pub(crate) struct ActiveRuns {
    rows: Table<JobRunId, RunRow>,
    queue: Table<(Urgency, JobRunId), Mark>,
    /// Timers for retries, unreachable agents and completion callbacks. They are never cancelled.
    due: Table<(Instant, JobRunId), Mark>,
    /// The entries of `due`, by run. Derived, so it is neither stored nor hashed.
    timers_by_run: Sorted<(JobRunId, Instant), ()>,
    late: Table<(Timestamp, JobRunId), Mark>,
    sent: Table<JobRunId, Mark>,
    /// Runs that a user or the overlap policy is killing. From level 2.
    killed: Table<JobRunId, Mark>,
}

impl ActiveRuns {
    pub(crate) fn new() -> ActiveRuns {
        ActiveRuns {
            rows: Table::new(section(4)),
            queue: Table::new(section(5)),
            due: Table::new(section(8)),
            timers_by_run: Sorted::new(),
            late: Table::new(section(10)),
            sent: Table::new(section(11)),
            killed: Table::new(section(22)),
        }
    }

    pub(crate) fn read(snapshot: &mut Snapshot) -> Result<ActiveRuns, SnapshotError> {
        let due = Table::read(section(8), VERSION, snapshot)?;
        Ok(ActiveRuns {
            rows: Table::read(section(4), VERSION, snapshot)?,
            queue: Table::read(section(5), VERSION, snapshot)?,
            timers_by_run: due.iter().map(|(&(at, id), _)| ((id, at), ())).collect(),
            due,
            late: Table::read(section(10), VERSION, snapshot)?,
            sent: Table::read(section(11), VERSION, snapshot)?,
            killed: Table::read_or_empty(section(22), VERSION, snapshot)?,
        })
    }

    pub(crate) fn sections(&self) -> [&dyn Section; 6] {
        [
            &self.rows,
            &self.queue,
            &self.due,
            &self.late,
            &self.sent,
            &self.killed,
        ]
    }

    pub(crate) fn get(&self, id: &JobRunId) -> Option<&RunRow> {
        self.rows.get(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&JobRunId, &RunRow)> {
        self.rows.iter()
    }

    /// The runs that wait for an offer, high priority first.
    pub(crate) fn queue(&self) -> impl Iterator<Item = &JobRunId> {
        self.queue.iter().map(|((_, id), _)| id)
    }

    pub(crate) fn insert(&mut self, id: JobRunId, run: RunRow, urgency: Urgency) {
        debug_assert!(!run.is_placed(), "a new run has no task");
        if run.stage == Stage::Waiting {
            self.queue.insert((urgency, id), Mark);
        }
        if let Some(until) = run.until {
            debug_assert_ne!(run.stage, Stage::Paused, "a retry has no deadline");
            self.late.insert((until, id), Mark);
        }
        self.rows.insert(id, run);
    }

    /// Queues a run, or changes the priority of a queued one.
    pub(crate) fn enqueue(&mut self, id: JobRunId, urgency: Urgency) {
        debug_assert!(self.get(&id).is_some_and(|run| !run.is_placed()));
        self.dequeue(id);
        self.rows.update(&id, |run| run.stage = Stage::Waiting);
        self.queue.insert((urgency, id), Mark);
    }

    fn dequeue(&mut self, id: JobRunId) {
        self.queue.remove(&(Urgency::High, id));
        self.queue.remove(&(Urgency::Normal, id));
    }

    /// Moves a run to the stage of a task that was just launched.
    pub(crate) fn place(&mut self, id: JobRunId, stage: Stage) {
        self.dequeue(id);
        if let Some(until) = self.get(&id).and_then(|run| run.until) {
            self.late.remove(&(until, id));
        }
        if self.rows.update(&id, |run| run.stage = stage).is_some() {
            self.sent.insert(id, Mark);
        }
    }

    /// Records the state of a placed run's task, and its first `start`. Returns whether it recorded a start.
    pub(crate) fn set_state(
        &mut self,
        id: JobRunId,
        new: TaskState,
        start: Option<Timestamp>,
    ) -> bool {
        if new != TaskState::Staging {
            self.sent.remove(&id);
        }
        let mut is_first_start = false;
        self.rows.update(&id, |run| {
            if let Stage::Placed { state, started, .. } = &mut run.stage {
                is_first_start = started.is_none() && start.is_some();
                (*state, *started) = (new, started.or(start));
            }
        });
        is_first_start
    }

    /// Removes the start deadline of a placed run, so that it does not apply to a restart.
    pub(crate) fn clear_deadline(&mut self, id: JobRunId) {
        debug_assert!(self.get(&id).is_some_and(RunRow::is_placed));
        self.rows.update(&id, |run| run.until = None);
    }

    /// Returns `None` if the run is not active.
    pub(crate) fn add_progress(&mut self, id: JobRunId, elements: u64) -> Option<()> {
        let add = |run: &mut RunRow| run.elements = run.elements.saturating_add(elements);
        self.rows.update(&id, add)
    }

    pub(crate) fn mark_pin_ending(&mut self, id: JobRunId) {
        let ending = |pin| Pin { ends: true, ..pin };
        self.rows.update(&id, |run| run.pin = run.pin.map(ending));
    }

    pub(crate) fn mark_killed(&mut self, id: JobRunId) {
        if self.rows.contains(&id) {
            self.killed.insert(id, Mark);
        }
    }

    pub(crate) fn is_killed(&self, id: JobRunId) -> bool {
        self.killed.contains(&id)
    }

    /// Removes a run and its index entries. Its timers expire without effect.
    pub(crate) fn remove(&mut self, id: JobRunId) -> Option<RunRow> {
        let run = self.rows.remove(&id)?;
        self.dequeue(id);
        self.sent.remove(&id);
        self.killed.remove(&id);
        if let Some(until) = run.until {
            self.late.remove(&(until, id));
        }
        Some(run)
    }

    /// Takes the next run whose start deadline has passed. The caller must remove it.
    pub(crate) fn pop_late(&mut self, now: Timestamp) -> Option<JobRunId> {
        let (&(at, id), _) = self.late.first().filter(|((at, _), _)| *at <= now)?;
        self.late.remove(&(at, id));
        Some(id)
    }

    pub(crate) fn set_timer(&mut self, id: JobRunId, at: Instant) {
        self.due.insert((at, id), Mark);
        self.timers_by_run.insert((id, at), ());
    }

    pub(crate) fn has_timer(&self, id: JobRunId) -> bool {
        let own = (id, Instant::ZERO)..=(id, Instant::NEVER);
        self.timers_by_run.range(own).next().is_some()
    }

    /// Takes the next expired timer. Its run may have ended.
    pub(crate) fn pop_timer(&mut self, now: Instant) -> Option<JobRunId> {
        let (&(at, id), _) = self.due.first().filter(|((at, _), _)| *at <= now)?;
        self.due.remove(&(at, id));
        self.timers_by_run.remove(&(id, at));
        debug_assert_eq!(self.due.len(), self.timers_by_run.len());
        Some(id)
    }

    pub(crate) fn check(&self, catalog: &Catalog) -> Result<(), String> {
        let (mut waiting, mut sent, mut late) = (0, 0, 0);
        for (id, row) in self.rows.iter() {
            let is_ahead = matches!(row.stage, Stage::Waiting | Stage::Behind);
            let is_sent = row.task_state() == Some(TaskState::Staging);
            waiting += usize::from(row.stage == Stage::Waiting);
            sent += usize::from(is_sent);
            if let Some(until) = row.until.filter(|_| is_ahead) {
                late += 1;
                if !self.late.contains(&(until, *id)) {
                    return Err(format!("{id:?} may be too late"));
                }
            }
            if is_sent != self.sent.contains(id) || (is_ahead && !catalog.contains(id.job)) {
                return Err(format!("{id:?}: {row:?}"));
            }
        }
        if let Some((id, _)) = self.killed.iter().find(|(id, _)| !self.rows.contains(id)) {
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
                .rows
                .get(id)
                .is_none_or(|row| row.stage != Stage::Waiting)
            {
                return Err(format!("{id:?} is queued"));
            }
        }
        Ok(())
    }
}

impl Jobs {
    /// One run that has not ended.
    pub fn run(&self, id: JobRunId) -> Option<&RunRow> {
        self.runs.get(&id)
    }

    /// A job's unfinished runs, oldest first. Excludes pins, and local runs, which only their agents track.
    pub fn runs_of(&self, job: u64) -> impl Iterator<Item = (JobRunId, &RunRow)> {
        let rows = self.runs.rows.range(all_of(job));
        let rows = rows.filter(|(_, row)| row.pin.is_none());
        rows.map(|(id, row)| (*id, row))
    }

    /// When `JobsCommand::Tick` has something to do.
    pub fn next_due(&self) -> Option<Instant> {
        match self.is_restoring() {
            true => Some(Instant::ZERO),
            false => self.runs.due.first().map(|((at, _), _)| *at),
        }
    }

    /// The earliest start deadline.
    pub fn next_late(&self) -> Option<Timestamp> {
        self.runs.late.first().map(|((at, _), _)| *at)
    }

    /// The runs whose agents have not confirmed the launch, each with its launch time and agent.
    pub fn sent(&self) -> impl Iterator<Item = (JobRunId, Timestamp, AgentId)> {
        let rows = self.runs.sent.iter();
        rows.filter_map(|(id, _)| {
            // A pin cannot move to another agent.
            let run = self.runs.get(id).filter(|run| run.pin.is_none())?;
            run.place().map(|place| (*id, place.staged, place.agent))
        })
    }

    /// Whether a run was sent to an agent that has not reported its start.
    pub fn is_sent(&self, id: JobRunId) -> bool {
        self.runs.sent.contains(&id)
    }

    /// Whether a run is queued and jobs are not paused.
    pub fn is_waiting(&self) -> bool {
        !self.runs.queue.is_empty() && !self.is_paused()
    }

    /// How many runs wait for an offer.
    pub fn queued(&self) -> usize {
        self.runs.queue.len()
    }

    /// A value that changes whenever [`Jobs::roles_waiting`] may have changed.
    pub fn queue_hash(&self) -> StateHash {
        self.runs.queue.hash().with(self.demands.hash())
    }
}
