//! Jobs: when they are due, what became of each time, and what is ordered of them beyond what Chronos' API can say.
//!
//! What deliberately does not live here: writing and removing jobs, which Chronos' API does.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use shoal_api::job::{JobName, JobRunId, Switch, Trigger};
use shoal_api::task::Exit;
use shoal_api::{TaskState, Timestamp};
use shoal_auth::authorize::{List, Object};
use shoal_builtin::extension::parameters;
use shoal_builtin::jobs::{
    Cause, EndedRow, Fate, JobRow, OutputRow, RunRow, Stage, Tail, arguments, calendar,
};
use shoal_builtin::{Jobs, JobsCommand};
use shoal_chronos::show;
use shoal_http::reply::{self, Reply};
use shoal_master::{Request, View, jobs_framework};
use shoal_serve_core::authorization;
use shoal_serve_core::route::orders::JobVerb;
use shoal_serve_core::visibility::sees;
use shoal_v1::jobs::{Ordered, RunJob};

use super::{Call, Outcome, allowed, done, listing};
use crate::limits::TIMES;

/// Times that are told unless more are asked for.
const UPCOMING: usize = 10;

/// The body of a request to make up for times.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Backfill {
    from: f64,
    to: f64,
    /// Those, too, that had a run which succeeded.
    #[serde(default)]
    all: bool,
}

/// The body of a request to run again.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rerun {
    #[serde(default)]
    due: Option<f64>,
}

impl Call<'_> {
    pub(super) async fn jobs(&self) -> Outcome {
        let (view, sight) = (self.view().await?, self.sight());
        self.written(view, move |view| {
            let jobs = &view.state.jobs;
            let rows = jobs.jobs().filter(|(name, row)| sees(&sight, name, row));
            let rows: Vec<Value> = rows.map(|(name, row)| job(jobs, name, row)).collect();
            json!({ "jobs": rows, "paused": jobs.is_paused() })
        })
        .await
    }

    pub(super) async fn job_runs(&self, name: &str) -> Outcome {
        let count = self.parameter("count").map(|text| text.parse::<usize>());
        let count = match count {
            None => UPCOMING,
            Some(Ok(count)) if count <= TIMES => count,
            Some(_) => return Err(bad(format!("count must be a number up to {TIMES}"))),
        };
        let view = self.view().await?;
        let (name, row) = self.job_named(&view, name)?;
        let jobs = &view.state.jobs;
        let next = row.next.filter(|_| row.spec.switch == Switch::On);
        let upcoming = match &row.spec.trigger {
            Trigger::Schedule(schedule) => calendar::upcoming(schedule, next, row.left, count),
            Trigger::Parents(_) => Vec::new(),
        };
        let upcoming: Vec<f64> = upcoming.into_iter().map(Timestamp::as_seconds).collect();
        let ended = jobs.history_of(row.number).into_iter();
        // Whoever sees a job need not read what it writes.
        let user = Object::Named(row.spec.task.user.as_deref().unwrap_or_default());
        let may_read = self.may(List::AccessSandboxes, user).is_ok();
        let ended = ended.map(|entry| {
            let (id, run) = (entry.id, entry.run);
            let mut document = ended_run(&name, id, run);
            document["duplicate"] = json!(entry.is_duplicate);
            let kept = jobs.output(id).filter(|_| may_read);
            document["output"] = output(&name, id, run, kept);
            document
        });
        let open = jobs.runs_of(row.number);
        let runs: Vec<Value> = ended
            .chain(open.map(|(id, run)| open_run(&name, id, run)))
            .collect();
        let mut document = job(jobs, &name, row);
        document["paused"] = json!(jobs.is_paused());
        document["schedule"] = match &row.spec.trigger {
            Trigger::Schedule(schedule) => show::stored_schedule(schedule),
            Trigger::Parents(_) => Value::Null,
        };
        document["upcoming"] = json!(upcoming);
        document["runs"] = json!(runs);
        document["histogram"] = show::histogram(jobs, row);
        document["agents"] = agents(jobs, row);
        Ok(listing(&view, &document))
    }

    pub(super) async fn pause_jobs(&self, switch: Switch) -> Outcome {
        let command = JobsCommand::Pause(switch);
        done(&self.master.ask(Request::ChangeJobs(command)).await)
    }

    pub(super) async fn order_job(&self, verb: JobVerb, name: &str) -> Outcome {
        let view = self.view().await?;
        let (job, row) = self.job_named(&view, name)?;
        allowed(authorization::job(
            &self.api.policy,
            self.caller,
            (&job, &row.spec),
            view.state.jobs.demands_of(row.number),
        ))?;
        let command = match verb {
            JobVerb::Run => {
                let arguments = run_arguments(self.json()?, row)?;
                return self
                    .run_job(&view.state.jobs, job, row.number, arguments)
                    .await;
            }
            JobVerb::Enable => JobsCommand::Turn {
                job,
                switch: Switch::On,
            },
            JobVerb::Disable => JobsCommand::Turn {
                job,
                switch: Switch::Off,
            },
            JobVerb::Backfill => {
                let times = self.missing(&view.state.jobs, row)?;
                JobsCommand::Backfill { job, times }
            }
            JobVerb::Rerun => {
                let Rerun { due } = self.json()?;
                let due = due.map(time);
                let times = vec![due.map_or_else(|| last_bad(&view.state.jobs, &job, row), Ok)?];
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
        done(&self.master.ask(Request::ChangeJobs(command)).await)?;
        Ok(reply::json(
            StatusCode::OK,
            &json!(Ordered { times, run: None }),
        ))
    }

    /// Starts a run, and identifies it unless it was skipped.
    async fn run_job(
        &self,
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
        done(&self.master.ask(Request::ChangeJobs(start)).await)?;
        // The run is committed, so a failed read must not turn into an error that invites a second one.
        let view = self.view().await.ok();
        let runs = view.iter().flat_map(|view| view.state.jobs.runs_of(number));
        let mut new = runs.filter(|(id, run)| Some(*id) > newest && run.attempt == 0);
        let found = new.find(|(_, run)| run.cause == Cause::Hand && run.arguments == arguments);
        let ordered = Ordered {
            times: Vec::from_iter(found.map(|(_, run)| run.due.as_seconds())),
            run: found.map(|(id, _)| id.number),
        };
        Ok(reply::json(StatusCode::OK, &json!(ordered)))
    }

    /// The times that are to be made up for.
    fn missing(&self, jobs: &Jobs, row: &JobRow) -> Result<Vec<Timestamp>, Box<Reply>> {
        let Backfill { from, to, all } = self.json()?;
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

    fn job_named<'a>(
        &self,
        view: &'a View,
        name: &str,
    ) -> Result<(JobName, &'a JobRow), Box<Reply>> {
        let job = JobName::new(name).ok();
        let found = job.and_then(|job| Some((job.clone(), view.state.jobs.job(&job)?)));
        found
            .filter(|(job, row)| sees(&self.sight(), job, row))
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
}

fn bad(why: String) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::BAD_REQUEST, why, "", ""))
}

/// Beyond its range a time is the end of it.
fn time(seconds: f64) -> Timestamp {
    Timestamp::from_nanos((seconds * 1e9) as i64)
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

/// When the last run was due that did not succeed, and after which none did for the same time.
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

fn seconds(at: Option<Timestamp>) -> Option<f64> {
    at.map(Timestamp::as_seconds)
}

fn job(jobs: &Jobs, name: &JobName, row: &JobRow) -> Value {
    let open = jobs.runs_of(row.number);
    let running = open
        .filter(|(_, run)| matches!(run.stage, Stage::Placed { .. }))
        .count();
    let parents: Vec<&str> = row.parents().iter().map(JobName::as_str).collect();
    let last = jobs.history_of(row.number).pop();
    json!({
        "name": name.as_str(),
        "site": jobs.site_of(row.number).map(|policy| &*policy.site),
        "enabled": row.spec.switch == Switch::On,
        "parents": parents,
        "next": seconds(row.next),
        "left": row.left,
        "running": running,
        "successes": row.successes,
        "errors": row.errors,
        "last": last.map(|entry| entry.run.fate.as_str()),
    })
}

/// Where a job is that agents run by themselves, and how far each is as far as it has told.
fn agents(jobs: &Jobs, row: &JobRow) -> Value {
    let agents = jobs.pins_of(row.number).map(|(agent, pin)| {
        let stage = pin.run.and_then(|id| jobs.run(id)).map(|run| &run.stage);
        let (host, state) = match stage {
            Some(Stage::Placed { host, state, .. }) => (Some(&**host), state.as_str()),
            Some(Stage::Waiting | Stage::Behind | Stage::Paused) => (None, "waits for an offer"),
            None => (None, "does not have it"),
        };
        json!({
            "agent": agent.to_string(),
            "host": host,
            "state": state,
            "taken": seconds(pin.progress.taken),
            "left": pin.progress.left,
            "problem": pin.problem.as_deref(),
        })
    });
    agents.collect()
}

fn ended_run(name: &JobName, id: JobRunId, run: &EndedRow) -> Value {
    let task = run.task_id(id, name);
    let place = run.place.as_ref();
    let started = place.and_then(|place| place.started);
    let (times, until) = run
        .more
        .map_or((1, run.due), |(more, last)| (more + 1, last));
    json!({
        "number": id.number,
        "task": task.map(|task| task.to_string()),
        "due": run.due.as_seconds(),
        "until": until.as_seconds(),
        "times": times,
        "attempt": run.attempt,
        "cause": run.cause.as_str(),
        "state": run.fate.as_str(),
        "host": place.map(|place| &*place.host),
        "started": seconds(started),
        "late": started.map(|at| at.as_seconds() - run.since().as_seconds()),
        "ended": run.ended.as_seconds(),
        "exit_code": match run.exit {
            Some(Exit::Code(code)) => Some(code),
            Some(Exit::Signal(_)) | None => None,
        },
        "signal": match run.exit {
            Some(Exit::Signal(signal)) => Some(signal),
            Some(Exit::Code(_)) | None => None,
        },
        "message": &*run.message,
        "elements": run.elements,
        "definition": run.local.map(|local| local.written.as_seconds()),
    })
}

/// The end of what a run wrote, as far as that is kept, and where all of it is: a path that its agent and every master
/// know.
fn output(name: &JobName, id: JobRunId, run: &EndedRow, kept: Option<&OutputRow>) -> Value {
    let (Some(place), Some(task)) = (&run.place, run.task_id(id, name)) else {
        return Value::Null;
    };
    let end =
        |tail: Option<&Tail>| tail.map(|tail| json!({ "size": tail.size, "end": &*tail.text }));
    let framework = jobs_framework();
    json!({
        "stdout": end(kept.map(|kept| &kept.stdout)),
        "stderr": end(kept.map(|kept| &kept.stderr)),
        "agent": place.agent.to_string(),
        "sandbox": format!("/frameworks/{framework}/executors/{task}/runs/latest"),
    })
}

fn open_run(name: &JobName, id: JobRunId, run: &RunRow) -> Value {
    let task = id.task_id(name, run.due, run.attempt).ok();
    let (host, started, state) = match &run.stage {
        Stage::Placed {
            host,
            started,
            state: TaskState::Finished,
            ..
        } => (
            Some(&**host),
            *started,
            "waits for the word that it is over",
        ),
        Stage::Placed {
            host,
            started,
            state,
            ..
        } => (Some(&**host), *started, state.as_str()),
        Stage::Paused => (None, None, "waits for the next attempt"),
        Stage::Behind => (None, None, "waits for the run before it"),
        Stage::Waiting => (None, None, "waits for an offer"),
    };
    json!({
        "number": id.number,
        "task": task.filter(|_| host.is_some()).map(|task| task.to_string()),
        "due": run.due.as_seconds(),
        "until": run.due.as_seconds(),
        "times": 1,
        "attempt": run.attempt,
        "cause": run.cause.as_str(),
        "state": state,
        "host": host,
        "started": seconds(started),
        "late": started.map(|at| at.as_seconds() - run.since().as_seconds()),
        "ended": null,
        "duplicate": false,
        "exit_code": null,
        "signal": null,
        "message": "",
        "elements": run.elements,
    })
}
