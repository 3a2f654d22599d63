//! Runs and schedules.

use std::time::Duration;

use shoal_api::job::Switch;
use shoal_api::{TaskState, Timestamp};
use shoal_builtin::JobsCommand;
use shoal_master::Request;
use shoal_v1::status::Severity::{Error, Warning};

use super::Case;
use crate::tests::harness::NOW;
use crate::tests::job;

const DUMP: &[&str] = &["job dump"];
/// It is next due 30 minutes after [`NOW`].
const HALF_HOURLY: &str = "schedule = '*/30 * * * *'";

pub(super) fn job_failed(case: &mut Case) {
    let finish = |case: &mut Case, state| {
        case.first_reports.insert("dump", (state, ""));
        case.start_job();
    };
    case.apply(&job(""));
    finish(case, TaskState::Failed);
    case.fires(Error, DUMP);
    finish(case, TaskState::Finished);
    case.is_quiet();
}

pub(super) fn job_unplaceable(case: &mut Case) {
    case.apply(&job("constraints = ['hostname == b']"));
    case.is_quiet();
    case.start_job();
    case.fires(Error, DUMP);
    case.add("b");
    case.is_quiet();
}

pub(super) fn job_blocked(case: &mut Case) {
    case.apply(&job(HALF_HOURLY));
    (0..3).for_each(|_| case.skip(30));
    case.is_quiet();
    case.skip(30);
    case.fires(Warning, DUMP);
    case.crash("dump");
    case.is_quiet();
}

pub(super) fn jobs_paused(case: &mut Case) {
    case.ask(Request::ChangeJobs(JobsCommand::Pause(Switch::On)));
    case.is_quiet();
    case.apply(&job(HALF_HOURLY));
    case.fires(Warning, &[]);
    case.ask(Request::ChangeJobs(JobsCommand::Pause(Switch::Off)));
    case.is_quiet();
}

pub(super) fn schedules_stalled(case: &mut Case) {
    case.apply(&job(HALF_HOURLY));
    case.skip(1);
    case.observe(|it| it.now = NOW + Duration::from_secs(1_800 + 59));
    case.is_quiet();
    case.observe(|it| it.now = NOW + Duration::from_secs(1_800 + 61));
    case.fires(Error, &[]);
    case.skip(30);
    case.is_quiet();
}

pub(super) fn clock_behind(case: &mut Case) {
    case.apply(&job(HALF_HOURLY));
    case.observe(|it| it.now = Timestamp::from_seconds(NOW.as_seconds() - 10.0));
    case.is_quiet();
    case.observe(|it| it.now = Timestamp::from_seconds(NOW.as_seconds() - 86_400.0));
    case.fires(Error, &[]);
    // The wrong clock delays no time of this schedule.
    case.apply(&job("schedule = '0 0 29 2 *'"));
    case.observe(|it| it.now = Timestamp::from_seconds(NOW.as_seconds() - 86_400.0));
    case.is_quiet();
}
