//! The operations on jobs and runs.

use super::Operation;
use crate::jobs::{BackfillJob, JobGraph, JobHistory, JobList, Ordered, RerunJob, RunJob};
use crate::responses::Empty;
use crate::runs::{CreatedRun, NewRun, RunProgress};

pub(super) fn operations() -> Vec<Operation> {
    let order = |route, summary| Operation::post(route, summary).returns::<Ordered>();
    vec![
        Operation::get("jobs", "List jobs")
            .paged()
            .query::<String>("state", "Only jobs in this state.")
            .query::<u32>(
                "window",
                "Adds the runs within this many seconds before and after now. A page then has at most 100 jobs.",
            )
            .returns::<JobList>(),
        Operation::get("jobs/graph", "Get the dependency graph of jobs")
            .query::<String>(
                "job",
                "Only this job, its ancestors and its descendants, the nearest first.",
            )
            .query::<String>(
                "q",
                "Only the workflows with a job whose name contains each of these words.",
            )
            .returns::<JobGraph>(),
        Operation::post("jobs/pause", "Pause all jobs").returns::<Empty>(),
        Operation::post("jobs/resume", "Resume all jobs").returns::<Empty>(),
        Operation::get("jobs/{job}/runs", "Get a job and its runs")
            .query::<u16>(
                "count",
                "The number of upcoming times: 10 by default, at most 1000.",
            )
            .returns::<JobHistory>(),
        order("jobs/{job}/run", "Run a job now").takes::<RunJob>(),
        order("jobs/{job}/rerun", "Repeat a run of a job").takes::<RerunJob>(),
        order("jobs/{job}/backfill", "Run a job for past times").takes::<BackfillJob>(),
        order("jobs/{job}/enable", "Enable a job"),
        order("jobs/{job}/disable", "Disable a job"),
        order("jobs/{job}/kill", "Kill a job's unfinished runs"),
        order("jobs/{job}/remove", "Remove a job and kill its runs"),
        Operation::post("runs", "Run tasks once")
            .takes::<NewRun>()
            .responds::<CreatedRun>(201, "application/json"),
        Operation::get("runs/{run}", "Get a run and its tasks").returns::<RunProgress>(),
        Operation::post("runs/{run}/kill", "Kill the tasks of a run").returns::<Empty>(),
    ]
}
