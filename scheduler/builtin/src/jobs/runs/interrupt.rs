//! Runs that the cluster interrupts: by a drain, maintenance, preemption or the loss of an agent.
//!
//! Such a run starts again if the job's delivery policy allows that, and fails otherwise. It uses no retry: a retry
//! would start a second process where the policy forbids one. A run that was given up may still have started behind a
//! partition, so reports that arrive later complete its row in the history.

use std::sync::Arc;

use shoal_api::job::{Completion, Delivery, Failure, JobRunId};
use shoal_api::local::{LocalReport, LocalResult};
use shoal_api::{Bug, Reason, TaskState};

use crate::jobs::{Consequence, EndedRow, Fate, Jobs, Moment, RunRow, Seen, level1};
use crate::limits::RUN_MOVES;

const DRAINED: &str = "the agent was drained";

/// How the cluster interrupted a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Interruption {
    /// The agent does not have the task, and never started it.
    Dropped,
    /// The agent stopped the task.
    Stopped,
    /// The agent's machine restarted.
    Rebooted,
    /// Nothing is known about the process.
    Lost,
}

impl Interruption {
    fn of(seen: &Seen<'_>) -> Option<Interruption> {
        let is_stop = matches!(
            seen.reason,
            Some(Reason::AgentDraining | Reason::ContainerPreempted)
        );
        match seen.state {
            TaskState::Dropped => Some(Interruption::Dropped),
            TaskState::Killed => Some(Interruption::Stopped),
            TaskState::Gone | TaskState::GoneByOperator if is_stop => Some(Interruption::Stopped),
            TaskState::Lost
            | TaskState::Gone
            | TaskState::GoneByOperator
            | TaskState::Unreachable => Some(Interruption::Lost),
            TaskState::Failed if seen.reason == Some(Reason::AgentRestarted) => {
                Some(Interruption::Rebooted)
            }
            TaskState::Staging
            | TaskState::Starting
            | TaskState::Running
            | TaskState::Killing
            | TaskState::Finished
            | TaskState::Failed
            | TaskState::Error
            | TaskState::Unknown => None,
        }
    }

    fn allows_restart(self, delivery: Delivery, has_started: bool) -> bool {
        match (self, delivery) {
            (Interruption::Dropped, _) | (_, Delivery::AtLeastOnce) => true,
            (Interruption::Rebooted, _) | (Interruption::Lost, Delivery::AtMostOnce) => false,
            (Interruption::Stopped, _) | (Interruption::Lost, Delivery::Once | Delivery::Local) => {
                !has_started
            }
        }
    }
}

impl EndedRow {
    /// Whether the run was sent to an agent and then given up. It may be a second process for its time.
    pub(crate) fn is_abandoned(&self) -> bool {
        let is_given_up = matches!(self.fate, Fate::Moved | Fate::Missed | Fate::Lost);
        is_given_up && self.place.is_some() && self.local.is_none()
    }
}

impl Jobs {
    /// Records that a user or the job's overlap policy kills a run, which therefore never starts again.
    pub fn note_kill(&mut self, id: JobRunId, now: Moment) {
        if !level1::ignores_who_kills(now.level) {
            self.runs.mark_killed(id);
        }
    }

    /// Handles an update that interrupts a placed run. Returns false if the ordinary rules apply to the update.
    pub(crate) fn interrupt(
        &mut self,
        id: JobRunId,
        run: &RunRow,
        seen: &Seen<'_>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> bool {
        let how = Interruption::of(seen).filter(|_| !level1::ignores_who_kills(now.level));
        let (Some(how), Some((_, row))) = (how, self.numbered(id.job)) else {
            return false;
        };
        let spec = Arc::clone(&row.spec);
        let has_started = run.place().is_some_and(|place| place.started.is_some());
        let is_killed = self.runs.is_killed(id);
        // An agent forgets a task whose end the lost part of the ledger acknowledged.
        let may_be_done = self.is_restored(id.number)
            && matches!(how, Interruption::Dropped | Interruption::Lost);
        let is_allowed =
            how.allows_restart(spec.delivery, has_started) || now.bugs.has(Bug::RestartStartedRuns);
        let why = match seen.reason == Some(Reason::AgentDraining) {
            true => Arc::from(DRAINED),
            false => Arc::clone(seen.message),
        };
        let exit = seen.exit.map(|exit| (exit, seen.at));
        if is_allowed && !is_killed && !may_be_done && run.moves < RUN_MOVES {
            if has_started {
                // The run met its deadline for starting.
                self.runs.clear_deadline(id);
            }
            self.reschedule(id, &why, now, out);
            self.observe_abandoned(id, seen, now);
        } else if !seen.state.is_terminal() {
            self.update_active(id, seen, now);
        } else if is_killed {
            self.close_with(id, Fate::Killed, exit, seen.message, now);
            self.finish_schedule(id.job, now);
        } else if how == Interruption::Rebooted {
            return false;
        } else if may_be_done {
            let why = "the cluster was restored, and the result of the run is unknown";
            let lost = self.close(id, Fate::Lost, why, now);
            self.count_error(id.job, lost, now);
        } else {
            let why = match is_allowed {
                true => format!("{why}; the run was already restarted {RUN_MOVES} times"),
                false => format!("{why}; the job's delivery policy does not allow a restart"),
            };
            let failed = self.close_with(id, Fate::Failed, exit, &Arc::from(why), now);
            self.count_error(id.job, failed, now);
            if spec.failure == Failure::Soft {
                self.trigger_children(id.job, run.due, run.cause, now, out);
            }
        }
        true
    }

    /// Adds the start and the exit status that an agent reports for a run that is in the history without them.
    pub(crate) fn observe_abandoned(&mut self, id: JobRunId, seen: &Seen<'_>, now: Moment) {
        if level1::forgets_abandoned_runs(now.level) || now.bugs.has(Bug::IgnoreLateReports) {
            return;
        }
        let is_open = |row: &&EndedRow| {
            row.exit.is_none() && (row.is_abandoned() || row.fate == Fate::Killed)
        };
        let Some(mut row) = self.ended(id).filter(is_open).cloned() else {
            return;
        };
        let Some(place) = row.place.as_mut().filter(|_| row.local.is_none()) else {
            return;
        };
        let at = seen.at.max(place.staged).min(now.wall);
        let starts = matches!(seen.state, TaskState::Starting | TaskState::Running);
        if place.started.is_none() && (starts || seen.exit.is_some()) {
            place.started = Some(at);
            row.message = Arc::from(format!("{}; it did start on that agent", row.message));
            if row.fate == Fate::Missed {
                row.fate = Fate::Lost;
            }
        }
        if let Some(exit) = seen.exit {
            (row.exit, row.ended) = (Some(exit), at);
            let job = self.numbered(id.job);
            let ends_with_task =
                job.is_some_and(|(_, job)| job.spec.completion == Completion::Task);
            if row.fate == Fate::Lost && ends_with_task {
                row.fate = seen.fate();
                row.message = Arc::from(format!("reported late: {}", seen.message));
            }
            self.history.request_output(id);
        }
        self.history.update(id, |old| *old = row);
    }

    /// The report of a draining agent as a failure, if the drain killed the local run that it describes.
    pub fn drained(&self, pin: JobRunId, report: &LocalReport, now: Moment) -> Option<LocalReport> {
        let is_wanted = !self.runs.get(&pin)?.pin?.ends && !self.runs.is_killed(pin);
        let is_drained = is_wanted && report.result == LocalResult::Killed;
        (is_drained && !level1::ignores_who_kills(now.level)).then(|| LocalReport {
            result: LocalResult::Failed,
            message: Arc::from(DRAINED),
            ..report.clone()
        })
    }
}
