//! The routes of jobs: their history, and the commands that start, stop and remove them.
//!
//! `POST /shoal/v1/apply` and Chronos' routes write the definitions.

pub(super) mod describe;
pub(super) mod graph;
pub(super) mod list;
mod warnings;

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use shoal_api::Timestamp;
use shoal_api::job::{JobName, Switch, Trigger};
use shoal_auth::authorize::{List, Object};
use shoal_builtin::extension::parameters;
use shoal_builtin::jobs::{Cause, EndedRow, Fate, JobRow, arguments, calendar};
use shoal_builtin::{Jobs, JobsCommand};
use shoal_http::reply::{self, Reply};
use shoal_master::{Request, View};
use shoal_serve_core::authorization;
use shoal_serve_core::route::orders::JobVerb;
use shoal_serve_core::visibility::sees;
use shoal_v1::jobs::{BackfillJob, JobHistory, Ordered, RerunJob, RunJob};

use super::{Call, Outcome, allowed, done, listing};
use crate::limits::TIMES;

/// The default number of upcoming times.
const UPCOMING: usize = 10;

pub(super) async fn job_runs(call: &Call<'_>, name: &str) -> Outcome {
    let count = call.parameter("count").map(|text| text.parse::<usize>());
    let count = match count {
        None => UPCOMING,
        Some(Ok(count)) if count <= TIMES => count,
        Some(_) => return Err(bad(format!("count must be a number up to {TIMES}"))),
    };
    let view = call.view().await?;
    let (name, row) = job_named(call, &view, name)?;
    let jobs = &view.state.jobs;
    // A caller that sees a job may still be denied its logs.
    let user = Object::Named(row.spec.task.user.as_deref().unwrap_or_default());
    let may_read = call.may(List::AccessSandboxes, user).is_ok();
    let ended = jobs.history_of(row.number).into_iter().map(|entry| {
        let stored = jobs.output(entry.id).filter(|_| may_read);
        describe::ended_run(&name, &entry, stored)
    });
    let open = jobs.runs_of(row.number);
    let open = open.map(|(id, run)| describe::open_run(&name, id, run));
    let history = JobHistory {
        job: describe::job(jobs, &name, row),
        paused: jobs.is_paused(),
        upcoming: describe::upcoming(row, count),
        runs: ended.chain(open).collect(),
        histogram: describe::durations(jobs, row),
        agents: describe::agents(jobs, row),
    };
    Ok(listing(&view, &history))
}

pub(super) async fn pause_jobs(call: &Call<'_>, switch: Switch) -> Outcome {
    let command = JobsCommand::Pause(switch);
    done(&call.master.ask(Request::ChangeJobs(command)).await)
}

pub(super) async fn order_job(call: &Call<'_>, verb: JobVerb, name: &str) -> Outcome {
    let view = call.view().await?;
    let (job, row) = job_named(call, &view, name)?;
    allowed(authorization::job(
        &call.api.policy,
        call.caller,
        (&job, &row.spec),
        view.state.jobs.demands_of(row.number),
    ))?;
    let (jobs, mut findings) = (&view.state.jobs, Vec::new());
    let command = match verb {
        JobVerb::Run => {
            let arguments = run_arguments(call.json()?, row)?;
            return run_job(call, jobs, job, row.number, arguments).await;
        }
        JobVerb::Enable => JobsCommand::Turn {
            job,
            switch: Switch::On,
        },
        JobVerb::Disable => JobsCommand::Turn {
            job,
            switch: Switch::Off,
        },
        JobVerb::Kill => JobsCommand::Stop(job),
        JobVerb::Remove => {
            allowed(authorization::remove_job(call.caller, jobs, &job))?;
            findings = warnings::of_removal(&job, &graph::lineage(jobs, &call.sight(), &job));
            JobsCommand::Remove(job)
        }
        JobVerb::Backfill => {
            let request: BackfillJob = call.json()?;
            let (times, lineage) = (
                missing(jobs, row, &request)?,
                graph::lineage(jobs, &call.sight(), &job),
            );
            findings = warnings::of_backfill(jobs, (&job, row), &lineage, &times, !request.all);
            JobsCommand::Backfill { job, times }
        }
        JobVerb::Rerun => {
            let RerunJob { due } = call.json()?;
            let known = jobs.ended_of(row.number).map(|(_, run)| run.due);
            let due = due.map(|seconds| known_time(known, seconds));
            let times = vec![due.map_or_else(|| last_bad(jobs, &job, row), Ok)?];
            let ended = jobs.ended_of(row.number).map(|it| it.1);
            findings.extend(warnings::of_rerun((&job, row), ended, times[0]));
            JobsCommand::Backfill { job, times }
        }
    };
    let times: Vec<f64> = match &command {
        JobsCommand::Backfill { times, .. } => {
            let extension = shoal_chronos::extension(&row.spec);
            parameters::check_run(&extension, &BTreeMap::new()).map_err(bad)?;
            times.iter().map(|at| at.as_seconds()).collect()
        }
        _ => Vec::new(),
    };
    done(&call.master.ask(Request::ChangeJobs(command)).await)?;
    Ok(reply::json(
        StatusCode::OK,
        &Ordered {
            times,
            run: None,
            findings,
        },
    ))
}

/// Starts a run, and identifies it unless it was skipped.
async fn run_job(
    call: &Call<'_>,
    before: &Jobs,
    job: JobName,
    number: u64,
    arguments: Option<Arc<str>>,
) -> Outcome {
    let known = before.runs_of(number).map(|(id, _)| id);
    let newest = known.chain(before.ended_of(number).map(|(id, _)| id)).max();
    let start = JobsCommand::Start {
        job,
        arguments: arguments.clone(),
    };
    done(&call.master.ask(Request::ChangeJobs(start)).await)?;
    // The run is committed, so a failed read must not turn into an error that invites a second one.
    let view = call.view().await.ok();
    let runs = view.iter().flat_map(|view| view.state.jobs.runs_of(number));
    let mut new = runs.filter(|(id, run)| Some(*id) > newest && run.attempt == 0);
    let found = new.find(|(_, run)| run.cause == Cause::Hand && run.arguments == arguments);
    let ordered = Ordered {
        times: Vec::from_iter(found.map(|(_, run)| run.due.as_seconds())),
        run: found.map(|(id, _)| id.number),
        findings: Vec::new(),
    };
    Ok(reply::json(StatusCode::OK, &ordered))
}

fn job_named<'a>(
    call: &Call<'_>,
    view: &'a View,
    name: &str,
) -> Result<(JobName, &'a JobRow), Box<Reply>> {
    let job = JobName::new(name).ok();
    let found = job.and_then(|job| Some((job.clone(), view.state.jobs.job(&job)?)));
    found
        .filter(|(job, row)| sees(&call.sight(), job, row))
        .ok_or_else(|| {
            let name: String = name.chars().take(200).collect();
            let error = format!("job '{name}' does not exist");
            Box::new(reply::problem(
                StatusCode::NOT_FOUND,
                error,
                "",
                "`shoal jobs` lists jobs",
            ))
        })
}

/// The scheduled times that a backfill must run.
fn missing(jobs: &Jobs, row: &JobRow, request: &BackfillJob) -> Result<Vec<Timestamp>, Box<Reply>> {
    let &BackfillJob { from, to, all } = request;
    let Trigger::Schedule(schedule) = &row.spec.trigger else {
        return Err(bad(
            "the job runs after other jobs and has no schedule".to_owned()
        ));
    };
    let mut times = calendar::between(schedule, time(from), time(to), TIMES + 1);
    if times.len() > TIMES {
        return Err(bad(format!(
            "the range contains more than {TIMES} scheduled times: choose a shorter range"
        )));
    }
    let done = jobs.ended_of(row.number);
    let done = done.filter(|(_, run)| run.fate == Fate::Succeeded);
    let done = done.map(|(_, run)| run.due);
    let open = jobs.runs_of(row.number).map(|(_, run)| run.due);
    let there: Vec<Timestamp> = done.chain(open).collect();
    times.retain(|at| all || !there.contains(at));
    match times.is_empty() {
        true => Err(bad(
            "the range contains no scheduled time that is left to run".to_owned(),
        )),
        false => Ok(times),
    }
}

fn bad(why: String) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::BAD_REQUEST, why, "", ""))
}

/// Converts seconds since 1970, and saturates at the bounds of a timestamp.
fn time(seconds: f64) -> Timestamp {
    Timestamp::from_nanos((seconds * 1e9) as i64)
}

/// The time of a known run, if `seconds` is that time but for rounding. A dependent job runs only once all its parents
/// have succeeded for exactly the same time.
fn known_time(mut known: impl Iterator<Item = Timestamp>, seconds: f64) -> Timestamp {
    let found = known.find(|due| (due.as_seconds() - seconds).abs() < 1e-3);
    found.unwrap_or_else(|| time(seconds))
}

/// The extra arguments and the parameters of a run, as the ledger stores them.
fn run_arguments(request: RunJob, row: &JobRow) -> Result<Option<Arc<str>>, Box<Reply>> {
    let mut all = request.arguments.iter().chain(&request.argv);
    if all.any(|text| text.contains('\0')) {
        return Err(bad("an argument must not contain a NUL".to_owned()));
    }
    let extension = shoal_chronos::extension(&row.spec);
    parameters::check_run(&extension, &request.parameters).map_err(bad)?;
    let stored = match request.arguments {
        None => arguments::encode(&row.spec.task.command, &request.argv),
        Some(text) if request.argv.is_empty() => text,
        Some(_) => return Err(bad("set either `arguments` or `argv`, not both".to_owned())),
    };
    let stored = arguments::with_parameters(&request.parameters, stored);
    Ok((!stored.is_empty()).then(|| stored.into()))
}

/// The latest scheduled time whose run was unsuccessful, and that has no successful rerun.
fn last_bad(jobs: &Jobs, name: &JobName, row: &JobRow) -> Result<Timestamp, Box<Reply>> {
    let ended: Vec<&EndedRow> = jobs.ended_of(row.number).map(|(_, run)| run).collect();
    let is_good = |at| {
        ended
            .iter()
            .any(|run| run.due == at && run.fate == Fate::Succeeded)
    };
    let bad_ones = ended.iter().rev().filter(|run| match run.fate {
        Fate::Failed | Fate::Killed | Fate::Missed | Fate::Lost => !is_good(run.due),
        Fate::Succeeded | Fate::Skipped | Fate::Moved => false,
    });
    bad_ones.map(|run| run.due).next().ok_or_else(|| {
        let error = format!("job '{name}' has no failed run in its history");
        let hint =
            "give the scheduled time of the run to repeat, or start a new run with `shoal job run`";
        Box::new(reply::problem(StatusCode::CONFLICT, error, "", hint))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rerun_keeps_the_exact_time_of_its_run() {
        let due = Timestamp::from_nanos(1_800_000_000_123_456_789);
        let read = |seconds| known_time([due].into_iter(), seconds);
        assert_eq!(read(due.as_seconds()), due);
        assert_eq!(read(1_800_000_000.123), due);
        assert_eq!(read(1_800_000_000.0).as_nanos(), 1_800_000_000_000_000_000);
    }
}
