//! Rules for jobs at format level 1 that later levels replace.
//!
//! Release 0.1 defines the apply rules. They must not change: old logs replay through them, and in a mixed quorum both
//! releases must reach the same state.

use shoal_api::job::{Delivery, JobSpec, Step, Trigger};
use shoal_api::{FormatLevel, TaskState, Timestamp};

use crate::jobs::{JobWrite, Jobs, JobsCommand, calendar, cron};

/// Whether a run that the cluster kills ends like one that its owner kills.
pub(crate) fn ignores_who_kills(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether a placed run starts again when its task goes from `before` to `state`. Later levels decide in `interrupt`.
pub(crate) fn restarts(
    level: FormatLevel,
    delivery: Delivery,
    before: TaskState,
    state: TaskState,
) -> bool {
    let is_lost = matches!(
        state,
        TaskState::Lost | TaskState::Gone | TaskState::GoneByOperator | TaskState::Unreachable
    );
    let is_allowed = match delivery {
        Delivery::Once => before == TaskState::Staging,
        Delivery::AtLeastOnce => true,
        Delivery::AtMostOnce | Delivery::Local => false,
    };
    ignores_who_kills(level) && (state == TaskState::Dropped || (is_lost && is_allowed))
}

/// Whether an abandoned run is ordinary history, which later reports from its agent do not change.
pub(crate) fn forgets_abandoned_runs(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether a restored ledger catches up as after any outage.
pub(crate) fn catches_up_after_restore(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether each time of a job with `catchUp = "all"` needs its own entry, even if it cannot run.
pub(crate) fn fires_one_by_one(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether a time that was taken before an edit can run again after it.
pub(crate) fn retakes_times(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether a job whose schedule has no times is disabled after its first run.
pub(crate) fn disables_manual_jobs(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Replaces what a ledger or an agent of `level` cannot decode.
pub(crate) fn downgrade(spec: &mut JobSpec, level: FormatLevel) {
    let (FormatLevel::FIRST, Trigger::Schedule(schedule)) = (level, &mut spec.trigger) else {
        return;
    };
    match &schedule.step {
        &Step::PeriodFromGap {
            months,
            days,
            nanos,
            ..
        } => {
            schedule.step = Step::Period {
                months,
                days,
                nanos,
            };
        }
        Step::Cron(text) => {
            if let Some(expanded) = cron::expand(text) {
                schedule.step = Step::Cron(expanded.into());
            }
        }
        Step::Period { .. } => {}
    }
}

impl Jobs {
    /// The command that writes a job at `level`, or none if the job is to stay as it is.
    ///
    /// Level 1 has only [`JobsCommand::Set`], so the proposer decides from its view of the ledger.
    pub fn write_command(
        &self,
        mut write: JobWrite,
        level: FormatLevel,
        now: Timestamp,
    ) -> Option<JobsCommand> {
        // Level 1 cannot store demands, so it refuses this command.
        if level > FormatLevel::FIRST || !write.demands.is_empty() {
            return Some(JobsCommand::Write(Box::new(write)));
        }
        downgrade(&mut write.spec, level);
        let old = self.catalog.get(&write.job);
        if let Some(old) = old {
            write.inherit(old);
            if write.is_apply() && write.spec == *old.spec && write.past == old.past() {
                return None;
            }
        }
        // An agent with a wrong clock may have taken a time in the future.
        let taken = old.and_then(|old| self.last_taken(old.number));
        let next = match (&write.spec.trigger, taken) {
            (Trigger::Parents(_), _) => None,
            (Trigger::Schedule(schedule), None) => Some(schedule.first),
            (Trigger::Schedule(schedule), Some(taken)) => {
                let from = schedule.first.max(calendar::just_after(taken.min(now)));
                calendar::between(schedule, from, calendar::END, 1).pop()
            }
        };
        Some(JobsCommand::Set {
            job: write.job,
            spec: Box::new(write.spec),
            next,
            past: write.past,
        })
    }
}
