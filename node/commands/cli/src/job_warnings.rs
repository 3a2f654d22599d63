//! Warnings of `shoal job`. A failed lookup omits its warning, and never fails the command.

use shoal_builtin::limits::WAVES;
use shoal_client::client::Client;
use shoal_http::query::encode;
use shoal_spec::export::{self, Specs};
use shoal_spec::model::{Job, Overlap};
use shoal_v1::jobs::{JobGraph, JobHistory, JobInfo, JobRun};

use crate::output::{printable, say};
use crate::response::parse;

pub(crate) fn print(warnings: impl IntoIterator<Item = String>) {
    for warning in warnings {
        say(format!("warning: {}", printable(&warning)));
    }
}

/// A job with its ancestors and descendants.
pub(crate) fn lineage(client: &Client, job: &str) -> Vec<JobInfo> {
    let graph = client.get(&format!("/shoal/v1/jobs/graph?job={}", encode(job)));
    graph.and_then(parse::<JobGraph>).unwrap_or_default().jobs
}

/// The children of a removed job inherit its parents or its schedule, even if it was disabled.
pub(crate) fn orphans(removed: &str, lineage: &[JobInfo]) -> Vec<String> {
    let children = lineage
        .iter()
        .filter(|it| it.enabled && it.parents.iter().any(|it| it == removed));
    let warning = |JobInfo { name, .. }: &JobInfo| {
        format!(
            "job {name} depended on {removed}, and now runs without it; `shoal job disable {name}` prevents that"
        )
    };
    children.map(warning).collect()
}

pub(crate) fn history(client: &Client, job: &str) -> JobHistory {
    let history = client.get(&format!("/shoal/v1/jobs/{}/runs?count=1", encode(job)));
    history.and_then(parse).unwrap_or_default()
}

fn covers(run: &JobRun, time: f64) -> bool {
    (run.due..=run.until).contains(&time)
}

/// A backfill omits only the successes that the history still has.
pub(crate) fn repeats(before: &JobHistory, times: &[f64]) -> Option<String> {
    let (name, runs) = (&before.job.name, &before.runs);
    let kept = runs.iter().filter(|it| it.state == "succeeded").count();
    let is_known = |time| runs.iter().any(|run| covers(run, time));
    let unknown = times.iter().filter(|it| !is_known(**it)).count();
    (unknown > 0 && before.job.successes as usize > kept).then(|| {
        format!("the history does not cover {unknown} of these times, so they run even if they have succeeded; `shoal job kill {name}` cancels the runs")
    })
}

/// A job with several parents remembers only [`WAVES`] successes of each.
pub(crate) fn dropped_times(lineage: &[JobInfo], times: usize) -> Option<String> {
    let join = lineage.iter().find(|it| it.enabled && it.parents.len() > 1);
    let name = &join.filter(|_| times > WAVES)?.name;
    Some(format!(
        "job {name} skips times if one of its parents gets more than {WAVES} runs ahead of another; backfill at most {WAVES} times at once"
    ))
}

/// The history does not store the parameters of a manual run.
pub(crate) fn lost_parameters(client: &Client, job: &str, times: &[f64]) -> Option<String> {
    if !was_manual(&history(client, job), *times.first()?) {
        return None;
    }
    (!definition(client, job)?.parameters.is_empty()).then(|| {
        format!("the rerun uses the default parameters, not those of the manual run; for others, use `shoal job kill {job}` and `shoal job run --param`")
    })
}

fn was_manual(history: &JobHistory, time: f64) -> bool {
    history
        .runs
        .iter()
        .any(|it| it.cause == "hand" && covers(it, time))
}

pub(crate) fn definition(client: &Client, job: &str) -> Option<Job> {
    let specs = client.get(&format!("{}/{}", export::PATH, encode(job)));
    specs
        .and_then(parse::<Specs>)
        .ok()?
        .document
        .job
        .remove(job)
}

/// A run that replaces the active one also cancels the queued ones.
pub(crate) fn replaced(job: &JobInfo, overlap: Option<Overlap>) -> Option<String> {
    let is_triggered = job.enabled && (job.next.is_some() || !job.parents.is_empty());
    if !is_triggered || overlap != Some(Overlap::Replace) {
        return None;
    }
    Some(format!(
        "the next run of job {} cancels the rest of this backfill; to prevent that, change \
         `overlap` from \"replace\" to \"queue\"",
        job.name
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn diamond() -> [JobInfo; 4] {
        [("a", ""), ("b", "a"), ("c", "a"), ("d", "bc")].map(|(name, parents)| JobInfo {
            name: name.to_owned(),
            parents: parents.chars().map(String::from).collect(),
            enabled: name != "c",
            ..JobInfo::default()
        })
    }

    #[test]
    fn a_removal_names_the_enabled_children() {
        let warnings = orphans("a", &diamond());
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("job b depended on a,"));
        assert!(orphans("d", &diamond()).is_empty());
    }

    fn after_one_run(cause: &str, state: &str) -> JobHistory {
        let run = JobRun {
            due: 5.0,
            until: 5.0,
            cause: cause.to_owned(),
            state: state.to_owned(),
            ..JobRun::default()
        };
        JobHistory {
            runs: vec![run],
            ..JobHistory::default()
        }
    }

    #[test]
    fn a_backfill_can_repeat_only_forgotten_successes() {
        let mut history = after_one_run("schedule", "failed");
        assert_eq!(repeats(&history, &[3.0, 4.0, 5.0]), None);
        history.job.successes = 1;
        assert!(
            repeats(&history, &[3.0, 4.0, 5.0])
                .unwrap()
                .contains("cover 2 of")
        );
        assert_eq!(repeats(&history, &[5.0]), None);
    }

    #[test]
    fn a_long_backfill_names_a_job_with_several_parents() {
        assert!(
            dropped_times(&diamond(), WAVES + 1)
                .unwrap()
                .starts_with("job d ")
        );
        assert_eq!(dropped_times(&diamond(), WAVES), None);
        assert_eq!(dropped_times(&diamond()[..3], WAVES + 1), None);
    }

    #[test]
    fn only_a_manual_run_can_have_had_other_parameters() {
        assert!(was_manual(&after_one_run("hand", "failed"), 5.0));
        assert!(!was_manual(&after_one_run("hand", "failed"), 6.0));
        assert!(!was_manual(&after_one_run("schedule", "failed"), 5.0));
    }

    #[test]
    fn only_an_upcoming_run_that_replaces_cancels_a_backfill() {
        let [manual, child, disabled, _] = diamond();
        let replace = Some(Overlap::Replace);
        assert!(replaced(&child, replace).unwrap().contains("job b cancels"));
        assert_eq!(replaced(&child, None), None);
        assert_eq!(replaced(&manual, replace), None);
        assert_eq!(replaced(&disabled, replace), None);
    }
}
