//! Renders jobs for Chronos clients. Source: Chronos.

use std::fmt::Write as _;

use serde_json::{Map, Value, json};
use shoal_api::extension::Extension;
use shoal_api::job::{
    Failure, JobName, JobRunId, RepeatedHour, Schedule, SkippedHour, Switch, Trigger,
};
use shoal_api::{TaskState, Timestamp};
use shoal_builtin::Jobs;
use shoal_builtin::jobs::{EndedRow, Fate, JobRow, Stage, calendar};

use crate::interval;

/// A job's definition and its status.
pub fn job(name: &JobName, row: &JobRow) -> Value {
    let kept = crate::stored(&row.spec);
    let kept_zone = kept.get("scheduleTimeZone").cloned().unwrap_or_default();
    let mut job = kept;
    job.remove(Extension::KEY);
    let mut put = |key: &str, value: Value| drop(job.insert(key.to_owned(), value));
    let time = |at: Option<Timestamp>| at.map(|at| at.to_string()).unwrap_or_default();
    put("name", json!(name.as_str()));
    put("retries", json!(row.spec.retries));
    put("successCount", json!(row.successes));
    put("errorCount", json!(row.errors));
    put("errorsSinceLastSuccess", json!(row.errors_since));
    put("lastSuccess", json!(time(row.last_success)));
    put("lastError", json!(time(row.last_error)));
    put("disabled", json!(row.spec.switch == Switch::Off));
    put("softError", json!(row.spec.failure == Failure::Soft));
    match &row.spec.trigger {
        Trigger::Schedule(schedule) => {
            if !schedule.zone.is_empty() && text(&kept_zone).is_empty() {
                // The zone of a schedule that was inherited from a deleted parent.
                put("scheduleTimeZone", json!(&*schedule.zone));
            }
            if schedule.clocks.skipped == SkippedHour::Skip {
                put("skippedHour", json!("skip"));
            }
            if schedule.clocks.repeated == RepeatedHour::Twice {
                put("repeatedHour", json!("twice"));
            }
            put(
                "schedule",
                json!(interval::show(schedule, row.next, row.left)),
            );
        }
        Trigger::Parents(parents) => {
            let names: Vec<&str> = parents.iter().map(JobName::as_str).collect();
            put("parents", json!(names));
        }
    }
    Value::Object(job)
}

/// A schedule as it is stored. [`job`] shows it from its next time instead.
pub fn stored_schedule(schedule: &Schedule) -> Value {
    json!({
        "expression": interval::show_stored(schedule),
        "time_zone": &*schedule.zone,
        "runs_skipped_hour": schedule.clocks.skipped == SkippedHour::Run,
        "repeats_hour": schedule.clocks.repeated == RepeatedHour::Twice,
    })
}

/// A job in the list of all jobs, which has its downloads under both `uris` and `fetch`. Source:
/// Chronos.
pub fn listed(name: &JobName, row: &JobRow) -> Value {
    let mut job = job(name, row);
    let all = |key: &str| job[key].as_array().cloned().unwrap_or_default();
    let (uris, fetch) = (all("uris"), all("fetch"));
    if uris.is_empty() {
        job["uris"] = fetch.iter().map(|one| one["uri"].clone()).collect();
    } else if fetch.is_empty() {
        let fetched = uris.iter().map(|uri| {
            json!({
                "uri": uri,
                "executable": false,
                "cache": false,
                "extract": true,
                "output_file": "",
            })
        });
        job["fetch"] = fetched.collect();
    }
    job
}

/// The result of the last counted run: `success`, `failure`, or `fresh` if there is none.
pub fn status(row: &JobRow) -> &'static str {
    match (row.last_success, row.last_error) {
        (None, None) => "fresh",
        (success, error) if success >= error => "success",
        (_, _) => "failure",
    }
}

/// The current activity: `idle`, `queued` or `N running`.
pub fn state(jobs: &Jobs, row: &JobRow) -> String {
    let runs = jobs.runs_of(row.number);
    let (mut running, mut queued) = (0, 0);
    for (_, run) in runs {
        match run.stage {
            Stage::Placed { .. } => running += 1,
            Stage::Waiting | Stage::Behind => queued += 1,
            Stage::Paused => {}
        }
    }
    match (running, queued) {
        (0, 0) => "idle".to_owned(),
        (0, _) => "queued".to_owned(),
        (running, _) => format!("{running} running"),
    }
}

/// One line of the summary.
pub fn summary(jobs: &Jobs, name: &JobName, row: &JobRow) -> Value {
    let whole = job(name, row);
    json!({
        "name": name.as_str(),
        "status": status(row),
        "state": state(jobs, row),
        "schedule": whole["schedule"].as_str().unwrap_or_default(),
        "parents": row.parents().iter().map(JobName::as_str).collect::<Vec<_>>(),
        "disabled": row.spec.switch == Switch::Off,
    })
}

/// The percentiles that Chronos reports.
pub const PERCENTILES: [(&str, f64); 5] = [
    ("median", 0.5),
    ("75thPercentile", 0.75),
    ("95thPercentile", 0.95),
    ("98thPercentile", 0.98),
    ("99thPercentile", 0.99),
];

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The recorded runs that ended after the job's definition was last written. Source: Chronos.
fn ended<'a>(jobs: &'a Jobs, row: &'a JobRow) -> impl Iterator<Item = (JobRunId, &'a EndedRow)> {
    let all = jobs.ended_of(row.number);
    all.filter(|(_, run)| run.ended >= row.written)
}

/// The durations of the recent successful runs, from their scheduled time, in seconds and sorted.
fn times(jobs: &Jobs, row: &JobRow) -> Vec<f64> {
    let millis = jobs.took(row.number).map(|took| &took.millis[..]);
    let millis = millis.unwrap_or_default().iter();
    let mut times: Vec<f64> = millis.map(|millis| f64::from(*millis) / 1e3).collect();
    times.sort_by(f64::total_cmp);
    times
}

/// The mean or a percentile of a job's run durations. `None` for an unknown name.
pub fn figure(jobs: &Jobs, row: &JobRow, name: &str) -> Option<f64> {
    let times = times(jobs, row);
    if name == "mean" {
        let count = times.len().max(1) as f64;
        // An empty sum is -0.0, and adding 0.0 removes the sign.
        return Some((times.iter().sum::<f64>() + 0.0) / count);
    }
    let (_, part) = PERCENTILES.iter().find(|(own, _)| *own == name)?;
    let at = (times.len() as f64 * part).ceil() as usize;
    Some(times.get(at.saturating_sub(1)).copied().unwrap_or(0.0))
}

/// The statistics of a job's run durations, under all of Chronos' names.
pub fn histogram(jobs: &Jobs, row: &JobRow) -> Value {
    let mut histogram = Map::new();
    for (key, _) in PERCENTILES {
        histogram.insert(key.to_owned(), json!(figure(jobs, row, key)));
    }
    histogram.insert("mean".to_owned(), json!(figure(jobs, row, "mean")));
    let count = jobs.took(row.number).map_or(0, |took| took.count);
    histogram.insert("count".to_owned(), json!(count));
    Value::Object(histogram)
}

/// Whether a job's runs report how many elements they have processed.
pub fn counts_elements(row: &JobRow) -> bool {
    let kept = crate::stored(&row.spec);
    kept.get("dataProcessingJobType") == Some(&json!(true))
}

/// The history and the statistics of a job's recent runs.
pub fn statistics(jobs: &Jobs, name: &JobName, row: &JobRow) -> Value {
    let counts = counts_elements(row);
    let mut history: Vec<Value> = ended(jobs, row)
        .map(|(id, run)| {
            let task = run.named(id).task_id(name, run.due, run.attempt);
            let task = task.map(|task| task.to_string()).unwrap_or_default();
            let mut entry = entry(name, &task, run);
            if counts {
                entry["numElementsProcessed"] = json!(run.elements);
            }
            entry
        })
        .collect();
    for (id, run) in jobs.runs_of(row.number) {
        if let Stage::Placed {
            agent,
            staged,
            state,
            ..
        } = &run.stage
        {
            let task = id.task_id(name, run.due, run.attempt);
            let runs = matches!(state, TaskState::Running | TaskState::Finished);
            let mut entry = json!({
                "taskId": task.map(|task| task.to_string()).unwrap_or_default(),
                "jobName": name.as_str(),
                "slaveId": agent.to_string(),
                "startTime": calendar::show_short(*staged),
                "endTime": "N/A",
                "status": if runs { "Running" } else { "Idle" },
            });
            if counts {
                entry["numElementsProcessed"] = json!(run.elements);
            }
            history.push(entry);
        }
    }
    json!({ "histogram": histogram(jobs, row), "taskStatHistory": history })
}

fn entry(name: &JobName, task: &str, run: &EndedRow) -> Value {
    let place = run.place.as_ref();
    let started = place.map(|place| place.started.unwrap_or(place.staged));
    let mut entry = json!({
        "taskId": task,
        "jobName": name.as_str(),
        "slaveId": place.map(|place| place.agent.to_string()).unwrap_or_default(),
        "startTime": started.map_or_else(|| "N/A".to_owned(), calendar::show_short),
        "endTime": calendar::show_short(run.ended),
        "status": match run.fate {
            Fate::Succeeded => "Success",
            Fate::Failed => "Fail",
            Fate::Killed => "Killed",
            Fate::Missed => "Missed",
            Fate::Skipped => "Skipped",
            Fate::Moved => "Moved",
            Fate::Lost => "Lost",
        },
    });
    if !run.message.is_empty() {
        entry["message"] = json!(&*run.message);
    }
    if let Some(started) = started {
        let took = run.ended.as_seconds() - started.as_seconds();
        entry["duration"] = json!(duration(took.max(0.0) as u64));
    }
    entry
}

/// Formats a duration as `1d2h3m4s`.
fn duration(seconds: u64) -> String {
    let parts = [
        (seconds / 86_400, "d"),
        (seconds / 3600 % 24, "h"),
        (seconds / 60 % 60, "m"),
        (seconds % 60, "s"),
    ];
    let shown = parts
        .iter()
        .filter(|(number, unit)| *number > 0 || *unit == "s");
    shown
        .map(|(number, unit)| format!("{number}{unit}"))
        .collect()
}

/// The dependency graph as CSV: one line per job, and then one per dependency.
pub fn csv(jobs: &Jobs) -> String {
    let (mut nodes, mut links) = (String::new(), String::new());
    for (name, row) in jobs.jobs() {
        // Writing to a `String` cannot fail.
        let _ = writeln!(nodes, "node,{name},{},{}", status(row), state(jobs, row));
        for parent in row.parents() {
            let _ = writeln!(links, "link,{parent},{name}");
        }
    }
    nodes + &links
}

/// The dependency graph in Graphviz format.
pub fn dot(jobs: &Jobs) -> String {
    let mut text = "digraph G {\n".to_owned();
    for (name, row) in jobs.jobs() {
        let _ = writeln!(text, "  \"{name}\";");
        for parent in row.parents() {
            let _ = writeln!(text, "  \"{parent}\" -> \"{name}\";");
        }
    }
    text + "}\n"
}
