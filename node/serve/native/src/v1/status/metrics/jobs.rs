//! The series of each job.

use shoal_api::Timestamp;
use shoal_api::job::Switch;
use shoal_builtin::jobs::{Cause, EndedRow, Fate, JobRow, RunRow, Stage};
use shoal_builtin::limits::LATE;
use shoal_host::telemetry::metrics::{Samples, catalogue};
use shoal_serve_core::visibility::sees;

use super::super::Inspector;
use super::{Priority, bounded};

pub(super) fn export(inspector: &Inspector<'_>, samples: &mut Samples) {
    let (jobs, now) = (&inspector.view.state.jobs, shoal_host::clock::calendar());
    let visible = jobs.jobs();
    let visible = visible.filter(|(name, row)| sees(inspector.sight, name, row));
    let all = visible.map(|(name, row)| {
        let history = jobs.history_of(row.number);
        let ended: Vec<&EndedRow> = history.iter().map(|entry| entry.run).collect();
        let open: Vec<&RunRow> = jobs.runs_of(row.number).map(|(_, run)| run).collect();
        let mut timing = Timing::of(&ended, &open, row.written, now);
        if row.spec.switch == Switch::Off || jobs.is_paused() {
            timing.overdue = 0.0;
        }
        (priority(row, &timing), (name, row, timing))
    });
    for (name, row, timing) in bounded("job", all.collect(), samples) {
        let summary = inspector.examine_job(name, row).summary;
        let name = name.as_str();
        samples.add(&catalogue::JOB_STATE, &[name, &summary.state], 1.0);
        let (success, streak) = (row.last_success, row.errors_since);
        for (metric, value) in [
            (&catalogue::JOB_SUCCESSES, Some(row.successes.into())),
            (&catalogue::JOB_FAILURES, Some(row.errors.into())),
            (&catalogue::JOB_CONSECUTIVE_FAILURES, Some(streak.into())),
            (
                &catalogue::JOB_LAST_SUCCESS,
                success.map(Timestamp::as_seconds),
            ),
            (&catalogue::JOB_LAST_DURATION, timing.duration),
            (&catalogue::JOB_LAST_START, timing.started),
            (&catalogue::JOB_LATENESS, timing.lateness),
            (&catalogue::JOB_OVERDUE, Some(timing.overdue)),
            (&catalogue::JOB_NEXT_DUE, summary.next),
        ] {
            if let Some(value) = value {
                samples.add(metric, &[name], value);
            }
        }
    }
}

fn priority(row: &JobRow, timing: &Timing) -> Priority {
    let is_late = timing.overdue.max(timing.lateness.unwrap_or(0.0)) > LATE.as_secs_f64();
    match () {
        () if row.spec.switch == Switch::Off => Priority::Fine,
        () if row.errors_since > 0 => Priority::Broken,
        () if is_late => Priority::Impaired,
        () => Priority::Fine,
    }
}

/// How well a job keeps its schedule, in seconds.
#[derive(Debug, Default, PartialEq)]
struct Timing {
    /// The duration of the last finished run.
    duration: Option<f64>,
    /// The start of the last scheduled run.
    started: Option<f64>,
    /// How late the last scheduled run started.
    lateness: Option<f64>,
    overdue: f64,
}

impl Timing {
    /// `written` is the time of the job's definition. No run is late for the time before it.
    fn of(ended: &[&EndedRow], open: &[&RunRow], written: Timestamp, now: Timestamp) -> Timing {
        let between =
            |from: Timestamp, to: Timestamp| (to.as_seconds() - from.as_seconds()).max(0.0);
        let finished = ended
            .iter()
            .filter_map(|run| Some((*run, run.place.as_ref()?.started?)));
        let active = open.iter().filter_map(|run| match run.stage {
            Stage::Placed { started, .. } => Some((*run, started?)),
            Stage::Paused | Stage::Behind | Stage::Waiting => None,
        });
        let starts = finished
            .clone()
            .map(|(run, at)| (at, run.due, run.cause, run.attempt));
        let starts = starts.chain(
            active
                .clone()
                .map(|(run, at)| (at, run.due, run.cause, run.attempt)),
        );
        let scheduled = starts
            .clone()
            .filter(|(.., cause, attempt)| *cause == Cause::Time && *attempt == 0)
            .max_by_key(|(at, ..)| *at);

        // A skipped time counts only while the run that caused the skip is still active.
        let is_active = active.count() > 0;
        let last_start = starts.map(|(at, ..)| at).max();
        let left_out = ended.iter().filter(|run| {
            let last = run.more.map_or(run.due, |(_, last)| last);
            (run.fate == Fate::Missed || (run.fate == Fate::Skipped && is_active))
                && last >= last_start.unwrap_or(written).max(written)
        });
        let left_out = left_out.map(|run| run.due.max(last_start.unwrap_or(run.due)));
        // The due time of a backfill or of a dependent run is not when it should have started.
        let waiting = open.iter().filter(|run| {
            matches!(run.stage, Stage::Waiting | Stage::Behind)
                && run.attempt == 0
                && matches!(run.cause, Cause::Time | Cause::Hand)
        });
        let due = left_out.chain(waiting.map(|run| run.due)).min();
        let last = finished.max_by_key(|(run, _)| run.ended);
        Timing {
            duration: last.map(|(run, at)| between(at, run.ended)),
            started: scheduled.map(|(at, ..)| at.as_seconds()),
            lateness: scheduled.map(|(at, due, ..)| between(due.max(written.min(at)), at)),
            overdue: due.map_or(0.0, |due| between(due.max(written), now)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::{AgentId, TaskState};
    use shoal_builtin::jobs::Place;

    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_nanos(seconds * 1_000_000_000)
    }

    fn agent() -> AgentId {
        "d57482ac-1e1d-44cb-912a-2e916fc1add9-S0".parse().unwrap()
    }

    fn left_out(due: i64, fate: Fate) -> EndedRow {
        EndedRow {
            due: at(due),
            more: None,
            attempt: 0,
            cause: Cause::Time,
            place: None,
            ended: at(due),
            exit: None,
            fate,
            message: Arc::from(""),
            elements: 0,
            local: None,
        }
    }

    fn ran(due: i64, started: i64, ended: i64) -> EndedRow {
        let place = Place {
            agent: agent(),
            host: Arc::from("a"),
            staged: at(started),
            started: Some(at(started)),
        };
        EndedRow {
            place: Some(place),
            ended: at(ended),
            ..left_out(due, Fate::Succeeded)
        }
    }

    fn open(due: i64, stage: Stage) -> RunRow {
        RunRow {
            due: at(due),
            attempt: 0,
            moves: 0,
            cause: Cause::Time,
            until: None,
            arguments: None,
            stage,
            elements: 0,
            pin: None,
        }
    }

    fn timing(ended: &[&EndedRow], open: &[&RunRow]) -> Timing {
        Timing::of(ended, open, at(0), at(1_000))
    }

    #[test]
    fn a_start_ends_the_overdue_time_and_sets_the_lateness() {
        assert_eq!(timing(&[], &[]), Timing::default());
        let expected = Timing {
            duration: Some(5.0),
            started: Some(290.0),
            lateness: Some(90.0),
            overdue: 0.0,
        };
        let history = [&left_out(100, Fate::Missed), &ran(200, 290, 295)];
        assert_eq!(timing(&history, &[]), expected);
    }

    #[test]
    fn a_job_is_overdue_since_its_first_missed_run() {
        let waiting = open(900, Stage::Waiting);
        assert_eq!(timing(&[], &[&waiting]).overdue, 100.0);
        let history = [
            &ran(600, 600, 601),
            &left_out(700, Fate::Missed),
            &left_out(800, Fate::Missed),
        ];
        assert_eq!(timing(&history, &[&waiting]).overdue, 300.0);
        let rewritten = Timing::of(&history, &[], at(850), at(1_000));
        assert_eq!(rewritten.overdue, 0.0);
    }

    #[test]
    fn skipped_times_count_while_a_run_blocks_them() {
        let stage = Stage::Placed {
            agent: agent(),
            host: Arc::from("a"),
            staged: at(100),
            started: Some(at(100)),
            state: TaskState::Running,
        };
        let skipped = left_out(200, Fate::Skipped);
        assert_eq!(timing(&[&skipped], &[&open(100, stage)]).overdue, 800.0);
        assert_eq!(timing(&[&skipped, &ran(100, 100, 990)], &[]).overdue, 0.0);
    }
}
