//! Converts the ledger's jobs and runs to the types of the API.

use shoal_api::job::{Delivery, JobName, JobRunId, Switch, Trigger};
use shoal_api::task::Exit;
use shoal_api::{TaskState, Timestamp};
use shoal_builtin::Jobs;
use shoal_builtin::jobs::site::HistoryEntry;
use shoal_builtin::jobs::{JobRow, OutputRow, RunRow, Stage, Tail, calendar};
use shoal_calendar::interval;
use shoal_chronos::show;
use shoal_master::jobs_framework;
use shoal_status::jobs::is_placed;
pub(super) use shoal_status::jobs::{state, status};
use shoal_v1::jobs::{
    JobAgent, JobDetails, JobDurations, JobInfo, JobLogTail, JobRun, JobRunOutput,
};

pub(super) fn job(jobs: &Jobs, name: &JobName, row: &JobRow) -> JobInfo {
    let stages = jobs.runs_of(row.number).map(|(_, run)| &run.stage);
    let last = jobs.history_of(row.number).pop();
    JobInfo {
        name: name.to_string(),
        state: state(jobs, row).to_owned(),
        site: jobs.site_of(row.number).map(|it| it.site.to_string()),
        enabled: row.spec.switch == Switch::On,
        schedule: match &row.spec.trigger {
            Trigger::Schedule(schedule) => {
                serde_json::from_value(show::stored_schedule(schedule)).ok()
            }
            Trigger::Parents(_) => None,
        },
        parents: row.parents().iter().map(ToString::to_string).collect(),
        next: row.next.map(Timestamp::as_seconds),
        left: row.left,
        running: stages.filter(|stage| is_placed(stage)).count(),
        successes: row.successes,
        errors: row.errors,
        last: last.map(|entry| entry.run.fate.as_str().to_owned()),
        details: Some(details(jobs, row)),
    }
}

fn details(jobs: &Jobs, row: &JobRow) -> JobDetails {
    let stages = jobs.runs_of(row.number).map(|(_, run)| &run.stage);
    JobDetails {
        remaining: match &row.spec.trigger {
            Trigger::Schedule(schedule) => Some(interval::show(schedule, row.next, row.left)),
            Trigger::Parents(_) => None,
        },
        local: row.spec.delivery == Delivery::Local && jobs.site_of(row.number).is_none(),
        queued: stages
            .filter(|it| matches!(it, Stage::Waiting | Stage::Behind))
            .count(),
        result: show::status(row).to_owned(),
    }
}

/// The next `count` scheduled times of an enabled job.
pub(super) fn upcoming(row: &JobRow, count: usize) -> Vec<f64> {
    let next = row.next.filter(|_| row.spec.switch == Switch::On);
    let times = match &row.spec.trigger {
        Trigger::Schedule(schedule) => calendar::upcoming(schedule, next, row.left, count),
        Trigger::Parents(_) => Vec::new(),
    };
    times.into_iter().map(Timestamp::as_seconds).collect()
}

pub(super) fn durations(jobs: &Jobs, row: &JobRow) -> JobDurations {
    let figure = |name| show::figure(jobs, row, name).unwrap_or_default();
    JobDurations {
        count: jobs.took(row.number).map_or(0, |took| took.count),
        mean: figure("mean"),
        median: figure("median"),
        p75: figure("75thPercentile"),
        p95: figure("95thPercentile"),
        p98: figure("98thPercentile"),
        p99: figure("99thPercentile"),
    }
}

/// The agents that schedule a job locally, with the progress that each has reported.
pub(super) fn agents(jobs: &Jobs, row: &JobRow) -> Vec<JobAgent> {
    let agents = jobs.pins_of(row.number).map(|(agent, pin)| {
        let stage = pin.run.and_then(|id| jobs.run(id)).map(|run| &run.stage);
        let (host, state) = match stage {
            Some(Stage::Placed { host, state, .. }) => (Some(host.to_string()), state.as_str()),
            Some(Stage::Waiting | Stage::Behind | Stage::Paused) => (None, "waits for an offer"),
            None => (None, "does not have it"),
        };
        JobAgent {
            agent: agent.to_string(),
            host,
            state: state.to_owned(),
            taken: pin.progress.taken.map(Timestamp::as_seconds),
            left: pin.progress.left,
            problem: pin.problem.as_deref().map(str::to_owned),
        }
    });
    agents.collect()
}

pub(super) fn ended_run(
    name: &JobName,
    entry: &HistoryEntry<'_>,
    stored: Option<&OutputRow>,
) -> JobRun {
    let (run, place) = (entry.run, entry.run.place.as_ref());
    let task = run.task_id(entry.id, name).map(|task| task.to_string());
    let started = place.and_then(|place| place.started);
    let (more, until) = run.more.unwrap_or((0, run.due));
    let (exit_code, signal) = match run.exit {
        Some(Exit::Code(code)) => (Some(code), None),
        Some(Exit::Signal(signal)) => (None, Some(signal)),
        None => (None, None),
    };
    let tail = |tail: &Tail| JobLogTail {
        size: tail.size,
        end: tail.text.to_string(),
    };
    let framework = jobs_framework();
    let output = place.zip(task.as_ref()).map(|(place, task)| JobRunOutput {
        stdout: stored.map(|stored| tail(&stored.stdout)),
        stderr: stored.map(|stored| tail(&stored.stderr)),
        agent: place.agent.to_string(),
        sandbox: format!("/frameworks/{framework}/executors/{task}/runs/latest"),
    });
    JobRun {
        number: entry.id.number,
        task,
        due: run.due.as_seconds(),
        until: until.as_seconds(),
        times: more.saturating_add(1),
        attempt: run.attempt,
        cause: run.cause.as_str().to_owned(),
        state: run.fate.as_str().to_owned(),
        status: run.fate.as_str().to_owned(),
        host: place.map(|place| place.host.to_string()),
        started: started.map(Timestamp::as_seconds),
        late: started.map(|at| at.as_seconds() - run.since().as_seconds()),
        ended: Some(run.ended.as_seconds()),
        exit_code,
        signal,
        message: run.message.to_string(),
        elements: run.elements,
        duplicate: entry.is_duplicate,
        definition: Some(run.local.map(|local| local.written.as_seconds())),
        output: Some(output),
    }
}

pub(super) fn open_run(name: &JobName, id: JobRunId, run: &RunRow) -> JobRun {
    let (host, started, state) = match &run.stage {
        Stage::Placed {
            host,
            started,
            state,
            ..
        } => match *state == TaskState::Finished {
            true => (Some(host), *started, "waits for the word that it is over"),
            false => (Some(host), *started, state.as_str()),
        },
        Stage::Paused => (None, None, "waits for the next attempt"),
        Stage::Behind => (None, None, "waits for the run before it"),
        Stage::Waiting => (None, None, "waits for an offer"),
    };
    let task = host.and_then(|_| id.task_id(name, run.due, run.attempt).ok());
    JobRun {
        number: id.number,
        task: task.map(|task| task.to_string()),
        due: run.due.as_seconds(),
        until: run.due.as_seconds(),
        times: 1,
        attempt: run.attempt,
        cause: run.cause.as_str().to_owned(),
        state: state.to_owned(),
        status: status(&run.stage).to_owned(),
        host: host.map(ToString::to_string),
        started: started.map(Timestamp::as_seconds),
        late: started.map(|at| at.as_seconds() - run.since().as_seconds()),
        elements: run.elements,
        ..JobRun::default()
    }
}
