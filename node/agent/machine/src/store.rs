//! Holds the checkpointed state, and tracks which of its changes have reached the disk.

use std::collections::BTreeMap;
use std::ops::{Deref, Index};
use std::sync::Arc;

use shoal_api::local::LocalJob;
use shoal_api::policy::{Finished, Offline, RestartPolicy};
use shoal_api::{
    Bug, Fence, FrameworkId, LaunchIndex, Resources, TaskId, TaskKey, TaskState, Timestamp,
};

use crate::checkpoint::{BootId, Record, StoredState, StoredTask, Ticket};
use crate::config::Config;
use crate::io::{Io, Output};
use crate::limits;

/// The only writer of the checkpointed state, which it exposes read-only. Indexing gives a task.
///
/// # Invariants
/// - Every change is also emitted as a record, except for [`Store::raise_fence`].
/// - `written <= last`, and neither decreases.
#[derive(Debug)]
pub(crate) struct Store {
    state: StoredState,
    current_boot: BootId,
    last: Ticket,
    written: Ticket,
    /// The task to advance after each pending write.
    waiting: BTreeMap<Ticket, TaskKey>,
}

impl Deref for Store {
    type Target = StoredState;

    fn deref(&self) -> &StoredState {
        &self.state
    }
}

impl Index<&TaskKey> for Store {
    type Output = StoredTask;

    fn index(&self, task: &TaskKey) -> &StoredTask {
        &self.state.tasks[task]
    }
}

impl Store {
    pub fn recovered(config: &Config, records: &[Record]) -> Store {
        let mut state = StoredState::replay(records);
        if config.bugs.has(Bug::ForgetTimes) {
            state.forget_times();
        }
        Store {
            state,
            current_boot: config.boot,
            last: Ticket(0),
            written: Ticket(0),
            waiting: BTreeMap::new(),
        }
    }

    /// Applies a record, and requests its write.
    pub fn record(&mut self, io: &mut Io, record: Record) -> Ticket {
        self.state.apply(&record);
        let ticket = Ticket(self.last.0 + 1);
        self.last = ticket;
        io.emit(Output::Checkpoint { ticket, record });
        ticket
    }

    /// Raises the fence in memory only.
    pub fn raise_fence(&mut self, fence: Fence) {
        self.state.raise(fence);
    }

    /// Notes that all records up to `ticket` are on disk.
    pub fn confirm(&mut self, ticket: Ticket) {
        assert!(ticket <= self.last, "agent: {ticket:?} was never issued");
        self.written = self.written.max(ticket);
    }

    /// Makes [`Store::pop_ready`] return a task once a record is on disk.
    pub fn wait_for(&mut self, ticket: Ticket, task: &TaskKey) {
        debug_assert!(self.written < ticket && ticket <= self.last);
        self.waiting.insert(ticket, task.clone());
    }

    pub fn pop_ready(&mut self) -> Option<TaskKey> {
        let first = self.waiting.first_entry()?;
        (*first.key() <= self.written).then(|| first.remove())
    }

    pub fn last_ticket(&self) -> Ticket {
        self.last
    }

    pub fn is_written(&self, ticket: Ticket) -> bool {
        ticket <= self.written
    }

    /// Whether every record is on disk.
    pub fn is_synced(&self) -> bool {
        self.written == self.last
    }

    pub fn get(&self, task: &TaskKey) -> Option<&StoredTask> {
        self.tasks.get(task)
    }

    /// A task that has not ended.
    pub fn live(&self, task: &TaskKey) -> Option<&StoredTask> {
        self.get(task).filter(|it| !it.is_ended())
    }

    /// The latest launch of a task id.
    pub fn latest_launch(&self, framework: &FrameworkId, id: &TaskId) -> Option<&StoredTask> {
        let key = |launch| TaskKey {
            framework: framework.clone(),
            task: id.clone(),
            launch: LaunchIndex(launch),
        };
        Some(self.tasks.range(key(0)..=key(u64::MAX)).next_back()?.1)
    }

    /// Whether a task is a standby that has not ended.
    pub fn is_standby(&self, task: &TaskKey) -> bool {
        self.live(task).is_some_and(|it| it.spec().is_standby())
    }

    /// Whether the machine has rebooted, and the agent has not recovered its tasks since.
    pub fn is_rebooted(&self) -> bool {
        self.boot.is_some_and(|boot| boot != self.current_boot)
    }

    /// Whether a task is the pin of a job or of a lane.
    pub fn is_pin(&self, task: &TaskKey) -> bool {
        let stored = self.get(task);
        stored.is_some_and(|stored| stored.spec().local_job().is_some()) || self.is_lane_pin(task)
    }

    pub fn is_lane_pin(&self, task: &TaskKey) -> bool {
        let stored = self.get(task);
        stored.is_some_and(|stored| stored.spec().lane_pin().is_some())
    }

    /// Whether a task is an executor without a command.
    pub fn is_default_executor(&self, task: &TaskKey) -> bool {
        let without = |stored: &StoredTask| stored.spec().command.is_none();
        task.task.is_executor() && self.get(task).is_some_and(without)
    }

    /// The volumes of a task's default executor.
    pub fn host_volumes(&self, task: &TaskKey) -> Resources {
        let host = self[task].assignment.host();
        let host = host.filter(|host| self.is_default_executor(host));
        let Some(host) = host.and_then(|host| self.get(&host)) else {
            return Resources::new();
        };
        let resources = &host.spec().resources;
        resources.filter(|one| {
            let terms = one.terms.as_ref();
            terms.is_some_and(|terms| terms.volume().is_some())
        })
    }

    /// The resources of one slot, for a lane task.
    pub fn slot_of(&self, task: &TaskKey) -> Option<Resources> {
        let pin = &self[task].spec().lane_task()?.pin;
        let lane = self.get(pin)?.spec().lane_pin()?;
        Some(lane.slot.clone())
    }

    /// The task with which `task` stays or goes: its executor, its local job or lane, or itself.
    pub fn owner(&self, task: &TaskKey) -> TaskKey {
        let assignment = &self[task].assignment;
        let job = assignment.spec.local_run().map(|run| run.pin.clone());
        job.or_else(|| Some(assignment.spec.lane_task()?.pin.clone()))
            .or_else(|| assignment.host())
            .unwrap_or_else(|| task.clone())
    }

    /// The policy for an offline restart. `None` if the task has not run, is being killed, or does not survive the
    /// reboot that has just happened.
    pub fn restart_policy(&self, task: &TaskKey) -> Option<RestartPolicy> {
        let stored = &self[task];
        let policy = stored.spec().restart_policy()?;
        let holds = match policy.restarts.offline {
            Offline::Wait => false,
            Offline::Keep => !self.is_rebooted(),
            Offline::Restart => true,
        };
        let is_wanted = stored.kill.is_none() && stored.state() == TaskState::Running;
        (holds && is_wanted).then_some(*policy)
    }

    /// Whether a task is to run after a reboot, however its last process ended.
    pub fn restarts_after_reboot(&self, task: &TaskKey) -> bool {
        let policy = self.restart_policy(task);
        policy.is_some_and(|policy| policy.restarts.finished == Finished::Again)
    }

    /// The job of a pin, if it is a site job.
    pub fn site_job(&self, pin: &TaskKey) -> Option<Arc<LocalJob>> {
        let spec = &self[pin].assignment.spec;
        spec.site().and(spec.local_job().cloned())
    }

    /// See [`Record::DoubtedMark`].
    pub fn doubted_mark(&self, job: &LocalJob) -> Option<Timestamp> {
        *self.doubted_marks.get(job.name.as_str())?
    }

    pub fn doubt_mark(&mut self, io: &mut Io, job: &LocalJob, mark: Option<Timestamp>) {
        if self.doubted_mark(job) != mark {
            let job = job.name.to_string();
            self.record(io, Record::DoubtedMark { job, mark });
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &TaskKey> {
        self.tasks.keys()
    }

    /// Records the wall-clock time once per [`limits::TIME_CHECKPOINT`].
    pub fn record_time(&mut self, io: &mut Io, time: Timestamp) {
        let is_recent = |noted: Timestamp| {
            u128::from(noted.as_nanos().abs_diff(time.as_nanos()))
                < limits::TIME_CHECKPOINT.as_nanos()
        };
        if !self.time.is_some_and(is_recent) {
            self.record(io, Record::Time(time));
        }
    }
}
