//! Alerts about jobs. Like those about services, they take the maximum over the masters.

use shoal_catalogue::{self as catalogue, Metric};

use crate::alert::{Alert, Labels};
use crate::query::{Matcher, select};

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![failed(), late(), overdue()]
}

const BACKUP: Labels = &[("job", "shoal"), ("job_name", "backup")];

fn each(metric: &Metric, matchers: &[Matcher<'_>]) -> String {
    format!("max by (job, job_name) ({})", select(metric, matchers))
}

fn failed() -> Alert {
    let failures = each(&catalogue::JOB_CONSECUTIVE_FAILURES, &[]);
    let disabled = each(&catalogue::JOB_STATE, &[("state", "disabled")]);
    Alert::warning("ShoalJobFailed", "0m", format!("{failures} > 0 unless {disabled}"))
        .says(
            "Job {{ $labels.job_name }} failed",
            "Its last run failed after all retries. The alert ends when a run succeeds or the job is disabled.",
        )
        .steps(
            &[
                "`shoal status JOB` lists the last runs and how they ended.",
                "`shoal logs JOB` shows the output of the last run.",
            ],
            &[
                "Fix the cause, and run `shoal job run JOB`.",
                "Set `retries` if the failure is transient, or raise `timeout` if the run was killed for it.",
            ],
        )
        .fires(&[
            (r#"shoal_job_consecutive_failures{job="shoal",instance="m1",job_name="backup"}"#, "0x150 1x9"),
            (r#"shoal_job_consecutive_failures{job="shoal",instance="m2",job_name="backup"}"#, "0x150 1x9"),
            (r#"shoal_job_state{job="shoal",instance="m1",job_name="backup",state="running"}"#, "1x160"),
        ], BACKUP)
        .quiet(&[
            (r#"shoal_job_consecutive_failures{job="shoal",instance="m1",job_name="backup"}"#, "2x150 0x9"),
            (r#"shoal_job_consecutive_failures{job="shoal",instance="m1",job_name="old"}"#, "1x160"),
            (r#"shoal_job_state{job="shoal",instance="m1",job_name="old",state="disabled"}"#, "1x160"),
        ])
}

fn late() -> Alert {
    let lateness = each(&catalogue::JOB_LATENESS, &[]);
    let started = each(&catalogue::JOB_LAST_START, &[]);
    let outage = crate::causes::outage_within("1h");
    let expression =
        format!("{lateness} > 60 and time() - {started} < 3600\nunless on (job) {outage}");
    Alert::warning("ShoalJobLate", "0m", expression)
        .says(
            "Job {{ $labels.job_name }} started more than a minute late",
            "The alert ends after an hour, or when a scheduled run starts on time. It is off for an hour after the \
             cluster had no leader.",
        )
        .steps(
            &[
                "`shoal status JOB`: did the run wait for the one before it?",
                "The panel *Lateness of the last start*: if many jobs are late, the cluster was full or had no leader.",
            ],
            &[
                "Add capacity, or set `high_priority` on the job.",
                "If runs take longer than their interval, lengthen the interval or change `overlap`.",
            ],
        )
        .fires(&[
            (r#"shoal_job_lateness_seconds{job="shoal",instance="m1",job_name="backup"}"#, "90x160"),
            (r#"shoal_job_last_start_timestamp_seconds{job="shoal",instance="m1",job_name="backup"}"#, "100x160"),
        ], BACKUP)
        .quiet(&[
            (r#"shoal_job_lateness_seconds{job="shoal",instance="m1",job_name="backup"}"#, "2x160"),
            (r#"shoal_job_last_start_timestamp_seconds{job="shoal",instance="m1",job_name="backup"}"#, "100x160"),
            (r#"shoal_job_lateness_seconds{job="shoal",instance="m1",job_name="old"}"#, "90x160"),
            (r#"shoal_job_last_start_timestamp_seconds{job="shoal",instance="m1",job_name="old"}"#, "-2000x160"),
        ])
}

fn overdue() -> Alert {
    let overdue = each(&catalogue::JOB_OVERDUE, &[]);
    Alert::warning("ShoalJobOverdue", "5m", format!("{overdue} > 10"))
        .says(
            "Job {{ $labels.job_name }} is due and has not started",
            "No agent has room for the run, its start deadline has passed, or an earlier run still blocks it.",
        )
        .steps(
            &[
                "`shoal status JOB`: is a run pending, missed, or still running?",
                "`shoal why JOB` names the missing resource or the constraint.",
            ],
            &[
                "Add capacity, or lower the job's resources. After a missed run, `shoal job run JOB` starts one.",
                "If a run hangs, run `shoal job kill JOB`, and set `timeout`.",
            ],
        )
        .fires(&[
            (r#"shoal_job_overdue_seconds{job="shoal",instance="m1",job_name="backup"}"#, "0x100 0+15x59"),
            (r#"shoal_job_overdue_seconds{job="shoal",instance="m2",job_name="backup"}"#, "0x100 0+15x59"),
        ], BACKUP)
        .quiet(&[
            (r#"shoal_job_overdue_seconds{job="shoal",instance="m1",job_name="backup"}"#, "0x150 0+15x9"),
            (r#"shoal_job_overdue_seconds{job="shoal",instance="m1",job_name="often"}"#, "0.2x160"),
        ])
}
