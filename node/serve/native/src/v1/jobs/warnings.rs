//! The side effects of removing, rerunning and backfilling a job.

use shoal_api::Timestamp;
use shoal_api::job::{JobName, Overlap, Switch};
use shoal_builtin::Jobs;
use shoal_builtin::jobs::{Cause, EndedRow, Fate, JobRow};
use shoal_builtin::limits::WAVES;
use shoal_v1::warning::{Code, Kind, Warning};

/// A job, and those of its ancestors and descendants that the caller can see.
pub(super) type Lineage<'a> = [(&'a JobName, &'a JobRow)];

fn about(job: &JobName, code: Code, message: String) -> Warning {
    Warning::new(code, message).about(Kind::Job, job)
}

fn enabled<'a>(lineage: &Lineage<'a>) -> impl Iterator<Item = (&'a JobName, &'a JobRow)> {
    lineage
        .iter()
        .copied()
        .filter(|it| it.1.spec.switch == Switch::On)
}

/// The children of a removed job inherit its parents or its schedule, even if it was disabled.
pub(super) fn of_removal(removed: &JobName, lineage: &Lineage<'_>) -> Vec<Warning> {
    let children = enabled(lineage).filter(|it| it.1.parents().contains(removed));
    let all = children.map(|(name, _)| {
        let message = format!(
            "job {name} depended on {removed}, and now runs without it; `shoal job disable {name}` prevents that"
        );
        about(name, Code::JobLosesParent, message)
    });
    all.collect()
}

/// `skips_successes` says whether the request wants only the times that have not succeeded.
pub(super) fn of_backfill(
    jobs: &Jobs,
    (name, row): (&JobName, &JobRow),
    lineage: &Lineage<'_>,
    times: &[Timestamp],
    skips_successes: bool,
) -> Vec<Warning> {
    let ended = Vec::from_iter(jobs.ended_of(row.number).map(|it| it.1));
    let all = [
        repeats((name, row), &ended, times).filter(|_| skips_successes),
        dropped_times(lineage, times.len()),
        replaced(name, row),
    ];
    all.into_iter().flatten().collect()
}

/// The history does not store the parameters of a manual run.
pub(super) fn of_rerun<'a>(
    (name, row): (&JobName, &JobRow),
    mut ended: impl Iterator<Item = &'a EndedRow>,
    time: Timestamp,
) -> Option<Warning> {
    let was_manual = ended.any(|it| it.cause == Cause::Hand && covers(it, time));
    (was_manual && !shoal_chronos::extension(&row.spec).parameters.is_empty()).then(|| {
        let message = format!("the rerun uses the default parameters, not those of the manual run; for others, use `shoal job kill {name}` and `shoal job run --param`");
        about(name, Code::ParametersLost, message)
    })
}

fn covers(run: &EndedRow, time: Timestamp) -> bool {
    (run.due..=run.more.map_or(run.due, |it| it.1)).contains(&time)
}

/// Warns that a backfill may repeat successful runs. A backfill skips a time only if its success is
/// still in the job's history.
fn repeats(
    (name, row): (&JobName, &JobRow),
    ended: &[&EndedRow],
    times: &[Timestamp],
) -> Option<Warning> {
    let kept = ended.iter().filter(|it| it.fate == Fate::Succeeded).count();
    let is_known = |time| ended.iter().any(|run| covers(run, time));
    let unknown = times.iter().filter(|it| !is_known(**it)).count();
    (unknown > 0 && row.successes as usize > kept).then(|| {
        let message = format!("the history does not cover {unknown} of these times, so they run even if they have succeeded; `shoal job kill {name}` cancels the runs");
        about(name, Code::RunsRepeated, message)
    })
}

/// A job with several parents remembers only [`WAVES`] successes of each.
fn dropped_times(lineage: &Lineage<'_>, times: usize) -> Option<Warning> {
    let (name, _) = enabled(lineage).find(|it| times > WAVES && it.1.parents().len() > 1)?;
    let message = format!(
        "job {name} skips times if one of its parents gets more than {WAVES} runs ahead of another; backfill at most {WAVES} times at once"
    );
    Some(about(name, Code::RunsDropped, message))
}

/// A run that replaces the active one also cancels the queued ones.
fn replaced(name: &JobName, row: &JobRow) -> Option<Warning> {
    let is_triggered = row.spec.switch == Switch::On && row.next.is_some();
    (is_triggered && row.spec.overlap == Overlap::Replace).then(|| {
        let message = format!(
            "the next run of job {name} cancels the rest of this backfill; to prevent that, change \
             `overlap` from \"replace\" to \"queue\""
        );
        about(name, Code::RunsDropped, message)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};

    use super::*;

    fn at(seconds: u32) -> Timestamp {
        Timestamp::from_seconds(seconds.into())
    }

    fn job(name: &str, mut keys: Value) -> (JobName, JobRow) {
        keys["command"] = "true".into();
        let (native, level) = (
            serde_json::from_value(keys).unwrap(),
            shoal_api::FormatLevel::NEWEST,
        );
        let job = shoal_spec::store::job(name, &native, level, at(1_800_000_000)).unwrap();
        let row = JobRow {
            number: 1,
            spec: Arc::new(job.spec),
            written: at(0),
            next: None,
            left: None,
            successes: 0,
            errors: 0,
            errors_since: 0,
            last_success: None,
            last_error: None,
            taken: None,
            beginning: Default::default(),
        };
        (JobName::new(name).unwrap(), row)
    }

    fn failed_run(cause: Cause) -> EndedRow {
        EndedRow {
            due: at(5),
            more: None,
            attempt: 0,
            cause,
            place: None,
            ended: at(6),
            exit: None,
            fate: Fate::Failed,
            message: "".into(),
            elements: 0,
            local: None,
        }
    }

    fn jobs_of(all: impl IntoIterator<Item = Warning>) -> String {
        all.into_iter()
            .map(|it| it.objects[0].name.clone())
            .collect()
    }

    #[test]
    fn a_removal_and_a_long_backfill_name_the_enabled_dependents() {
        let all = [
            job("a", json!({})),
            job("b", json!({ "depends_on": ["a"] })),
            job("c", json!({ "depends_on": ["a"], "disabled": true })),
            job("d", json!({ "depends_on": ["b", "c"] })),
        ];
        let lineage = all.each_ref().map(|(name, row)| (name, row));
        assert_eq!(jobs_of(of_removal(&all[0].0, &lineage)), "b");
        assert_eq!(of_removal(&all[3].0, &lineage), []);
        assert_eq!(jobs_of(dropped_times(&lineage, WAVES + 1)), "d");
        assert_eq!(dropped_times(&lineage, WAVES), None);
        assert_eq!(dropped_times(&lineage[..3], WAVES + 1), None);
    }

    #[test]
    fn a_backfill_can_repeat_only_forgotten_successes() {
        let ((name, mut row), run, times) = (
            job("a", json!({})),
            failed_run(Cause::Time),
            [3, 4, 5].map(at),
        );
        assert_eq!(repeats((&name, &row), &[&run], &times), None);
        row.successes = 1;
        let warning = repeats((&name, &row), &[&run], &times).unwrap();
        assert!(warning.message.contains("cover 2 of"));
        assert_eq!(repeats((&name, &row), &[&run], &times[2..]), None);
    }

    #[test]
    fn only_a_manual_run_can_have_had_other_parameters() {
        let (with, without) = (
            job("a", json!({ "parameters": { "day": "x" } })),
            job("a", json!({})),
        );
        for ((name, row), cause, time, warns) in [
            (&with, Cause::Hand, 5, true),
            (&with, Cause::Hand, 6, false),
            (&with, Cause::Time, 5, false),
            (&without, Cause::Hand, 5, false),
        ] {
            let warning = of_rerun((name, row), [failed_run(cause)].iter(), at(time));
            assert_eq!(warning.is_some(), warns);
        }
    }

    #[test]
    fn only_an_upcoming_run_that_replaces_cancels_a_backfill() {
        for (overlap, disabled, next, warns) in [
            ("replace", false, Some(at(9)), true),
            ("queue", false, Some(at(9)), false),
            ("replace", true, Some(at(9)), false),
            ("replace", false, None, false),
        ] {
            let (name, row) = job(
                "a",
                json!({ "schedule": "0 3 * * *", "overlap": overlap, "disabled": disabled }),
            );
            assert_eq!(replaced(&name, &JobRow { next, ..row }).is_some(), warns);
        }
    }
}
