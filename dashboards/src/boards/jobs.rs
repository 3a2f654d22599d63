//! Jobs: their results, durations and schedules.

use shoal_catalogue::{self as catalogue, Metric};

use crate::panel::{Board, Row, Unit, Variable, areas, lines, number, row};
use crate::query::{Matcher, ledger, shown};

/// The dashboard.
pub fn board() -> Board {
    Board {
        name: "jobs",
        title: "Shoal: jobs",
        about: "The results, durations and schedules of all jobs, or of the chosen ones.",
        variable: Some(Variable {
            label: "job_name",
            title: "Job",
            metric: catalogue::JOB_STATE.name,
        }),
        rows: vec![summary(), runs(), schedule()],
    }
}

const CHOSEN: Matcher<'static> = ("job_name", "~$job_name");
const NAME: &str = "{{job_name}}";

/// One series for each chosen job, although every master exports it.
fn each(metric: &Metric) -> String {
    format!("max by (job, job_name) ({})", shown(metric, &[CHOSEN]))
}

fn in_state(states: &str) -> String {
    let series = shown(&catalogue::JOB_STATE, &[CHOSEN, ("state", states)]);
    format!("max by (job, job_name, state) ({series})")
}

fn summary() -> Row {
    let count = |series: String| format!("count({series}) or vector(0)");
    let above = |metric, limit: u32| count(format!("{} > {limit}", each(metric)));
    let omitted = ledger(&catalogue::METRICS_OMITTED, &[("kind", "job")]);
    let states = format!("count by (state) ({})", in_state("~.+"));
    let age = format!("time() - {}", each(&catalogue::JOB_LAST_SUCCESS));
    row(
        "Jobs",
        vec![
            number("Jobs", Unit::Count, count(in_state("~.+"))),
            number(
                "Failing",
                Unit::Count,
                above(&catalogue::JOB_CONSECUTIVE_FAILURES, 0),
            ),
            number("Overdue", Unit::Count, above(&catalogue::JOB_OVERDUE, 10)),
            number("Running", Unit::Count, count(in_state("running"))),
            number(
                "Disabled or paused",
                Unit::Count,
                count(in_state("~disabled|paused")),
            ),
            number("Jobs without metrics", Unit::Count, omitted),
            areas("Jobs by state", Unit::Count, "{{state}}", states),
            lines("Time since the last success", Unit::Seconds, NAME, age),
        ],
    )
}

fn runs() -> Row {
    let hourly = |metric| {
        format!(
            "max by (job, job_name) (increase({}[1h]))",
            shown(metric, &[CHOSEN])
        )
    };
    row(
        "Runs",
        vec![
            lines(
                "Successes in an hour",
                Unit::Count,
                NAME,
                hourly(&catalogue::JOB_SUCCESSES),
            ),
            lines(
                "Failures in an hour",
                Unit::Count,
                NAME,
                hourly(&catalogue::JOB_FAILURES),
            ),
            lines(
                "Duration of the last run",
                Unit::Seconds,
                NAME,
                each(&catalogue::JOB_LAST_DURATION),
            ),
            lines(
                "Failures in a row",
                Unit::Count,
                NAME,
                each(&catalogue::JOB_CONSECUTIVE_FAILURES),
            ),
        ],
    )
}

fn schedule() -> Row {
    let next = format!("{} - time()", each(&catalogue::JOB_NEXT_DUE));
    row(
        "Schedule",
        vec![
            lines(
                "Lateness of the last start",
                Unit::Seconds,
                NAME,
                each(&catalogue::JOB_LATENESS),
            ),
            lines(
                "Time overdue",
                Unit::Seconds,
                NAME,
                each(&catalogue::JOB_OVERDUE),
            ),
            lines("Time until the next run", Unit::Seconds, NAME, next),
        ],
    )
}
