//! The states of jobs and runs, as lists and the status name them.

use shoal_api::job::Switch;
use shoal_builtin::Jobs;
use shoal_builtin::jobs::{JobRow, Stage};

/// Whether a run has an agent.
pub fn is_placed(stage: &Stage) -> bool {
    matches!(stage, Stage::Placed { .. })
}

/// The state of a job in lists and in its status.
pub fn state(jobs: &Jobs, row: &JobRow) -> &'static str {
    let stages = || jobs.runs_of(row.number).map(|(_, run)| &run.stage);
    match () {
        () if stages().any(is_placed) => "running",
        () if stages().next().is_some() || lacks_holder(jobs, row) => "pending",
        () if row.spec.switch == Switch::Off => "disabled",
        () if row.errors_since > 0 => "failing",
        () if jobs.is_paused() => "paused",
        () if row.next.is_some() => "scheduled",
        () => "idle",
    }
}

/// Whether a site job should run, but no agent has it.
pub fn lacks_holder(jobs: &Jobs, row: &JobRow) -> bool {
    let is_wanted = row.spec.switch == Switch::On && !jobs.is_paused() && row.next.is_some();
    let mut pins = jobs
        .pins_of(row.number)
        .filter_map(|(_, pin)| jobs.run(pin.run?));
    is_wanted && jobs.site_of(row.number).is_some() && !pins.any(|pin| is_placed(&pin.stage))
}

/// The status of an unfinished run.
pub fn status(stage: &Stage) -> &'static str {
    match stage {
        Stage::Placed { .. } => "running",
        Stage::Paused => "retrying",
        Stage::Behind => "queued",
        Stage::Waiting => "pending",
    }
}
