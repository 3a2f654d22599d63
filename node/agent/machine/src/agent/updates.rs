//! Reports the status of tasks, and handles the confirmations.

use shoal_api::{Bug, Fence, Reason, Source, TaskKey, TaskState};

use crate::agent::Agent;
use crate::checkpoint::{Record, Ticket};
use crate::status::Draft;

impl Agent {
    /// Records a status update, which is sent once it is on disk.
    pub(crate) fn report(&mut self, task: &TaskKey, mut draft: Draft) -> Ticket {
        draft.source = self.tasks.with_findings(&self.store, task, draft.source);
        if draft.state().is_terminal() {
            draft.source = self.tasks.with_usage(task, draft.source);
        }
        let (store, io) = (&mut self.store, &mut self.io);
        let ticket = self.status.append(store, io, task, draft);
        self.sync_lane_task(task);
        if self.config.bugs.has(Bug::ReportBeforeCheckpoint) {
            self.status.flush(&self.store, &mut self.io, task);
        }
        ticket
    }

    /// The ledger has a task's updates up to this one.
    pub(crate) fn update_durable(&mut self, task: &TaskKey, sequence: u64) {
        let (store, io) = (&mut self.store, &mut self.io);
        if !self.status.confirm(store, io, task, sequence) {
            return;
        }
        // Masters do not restart a standby's process, so its agent does, whether or not they have the update.
        if !self.is_standby(task) {
            self.confirm_hold(task, sequence);
        }
        self.status.flush(&self.store, &mut self.io, task);
    }

    /// Answers the kill of an unknown task, once the kill's fence is on disk.
    pub(crate) fn kill_unknown(&mut self, fence: Fence, task: &TaskKey) {
        if self.status.has_tombstone(task) {
            return;
        }
        let fenced = self.record(Record::Fenced(fence));
        let draft = self
            .draft(TaskState::Killed, Source::Agent)
            .with_reason(Reason::TaskKilledDuringLaunch)
            .with_message("the task was killed before it reached its agent");
        self.status.add_tombstone(task, draft, fenced);
        self.store.wait_for(fenced, task);
    }

    /// Rejects a launch without storing the task. The answer waits for no write: an agent that loses this fence in a
    /// crash first opens a new session, whose fence is higher.
    pub(crate) fn reject(&mut self, fence: Fence, task: &TaskKey, draft: Draft) {
        self.io.counters.refused += 1;
        self.record(Record::Fenced(fence));
        self.status.add_tombstone(task, draft, Ticket(0));
        self.status.send_tombstone(&self.store, &mut self.io, task);
    }

    /// An update with the time of this step.
    pub(crate) fn draft(&self, state: TaskState, source: Source) -> Draft {
        Draft::new(state, source, self.timestamp())
    }
}
