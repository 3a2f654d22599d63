//! Services: their states, instances, restarts and deployments.

use shoal_catalogue::{self as catalogue, Metric};

use crate::panel::{Board, Row, Unit, Variable, areas, lines, number, row};
use crate::query::{Matcher, ledger, quantile_of, rate, shown};

/// The dashboard.
pub fn board() -> Board {
    Board {
        name: "services",
        title: "Shoal: services",
        about: "The health, instances, restarts and deployments of all services, or of the chosen ones.",
        variable: Some(Variable {
            label: "service",
            title: "Service",
            metric: catalogue::SERVICE_STATE.name,
        }),
        rows: vec![health(), traffic(), instances(), deployments()],
    }
}

const CHOSEN: Matcher<'static> = ("service", "~$service");

/// One series for each chosen service, although every master exports it.
fn each(metric: &Metric) -> String {
    format!("max by (job, service) ({})", shown(metric, &[CHOSEN]))
}

/// One series for each chosen service in one of these states.
fn in_state(metric: &Metric, states: &str) -> String {
    let series = shown(metric, &[CHOSEN, ("state", states)]);
    format!("max by (job, service, state) ({series})")
}

fn traffic() -> Row {
    let sum = |metric: &Metric| format!("sum by (service) ({})", rate(metric, &[CHOSEN]));
    let requests = sum(&catalogue::SERVICE_REQUESTS);
    let errors = format!(
        "{} / ({requests} > 0)",
        sum(&catalogue::SERVICE_REQUEST_ERRORS)
    );
    let latency = |of| {
        quantile_of(
            of,
            &catalogue::SERVICE_REQUEST_SECONDS,
            &["service"],
            &[CHOSEN],
        )
    };
    // A cluster without an ingress has none of these series.
    let panel = |title, unit, query: String| {
        lines(
            title,
            unit,
            "{{service}}",
            format!("{query} or on () vector(0)"),
        )
    };
    row(
        "Requests through the ingress",
        vec![
            panel("Request rate", Unit::PerSecond, requests),
            panel("Error rate", Unit::Share, errors),
            panel("Median latency", Unit::Seconds, latency(0.5)),
            panel("Latency, p99", Unit::Seconds, latency(0.99)),
        ],
    )
}

fn health() -> Row {
    let count = |states| {
        format!(
            "count({}) or vector(0)",
            in_state(&catalogue::SERVICE_STATE, states)
        )
    };
    let all = in_state(&catalogue::SERVICE_STATE, "~.+");
    let (healthy, desired) = (
        each(&catalogue::SERVICE_HEALTHY),
        each(&catalogue::SERVICE_DESIRED),
    );
    let looping = format!("sum({})", each(&catalogue::SERVICE_CRASH_LOOPING));
    let omitted = ledger(&catalogue::METRICS_OMITTED, &[("kind", "service")]);
    row(
        "Health",
        vec![
            number("Services", Unit::Count, count("~.+")),
            number("Down", Unit::Count, count("down")),
            number("Degraded", Unit::Count, count("degraded")),
            number("In a crash loop", Unit::Count, looping),
            number("In a dark site", Unit::Count, count("dark")),
            number("Services without metrics", Unit::Count, omitted),
            areas(
                "Services by state",
                Unit::Count,
                "{{state}}",
                format!("count by (state) ({all})"),
            ),
            lines(
                "Healthy share of desired instances",
                Unit::Share,
                "{{service}}",
                format!("{healthy} / ({desired} > 0)"),
            ),
        ],
    )
}

fn instances() -> Row {
    let sum = |metric| format!("sum({})", each(metric));
    let restarts = shown(&catalogue::SERVICE_RESTARTS, &[CHOSEN]);
    let restarts = format!("max by (job, service) (increase({restarts}[10m]))");
    row(
        "Instances",
        vec![
            lines(
                "Instances of the chosen services",
                Unit::Count,
                "desired",
                sum(&catalogue::SERVICE_DESIRED),
            )
            .with("running", sum(&catalogue::SERVICE_RUNNING))
            .with("healthy", sum(&catalogue::SERVICE_HEALTHY))
            .with("pending", sum(&catalogue::SERVICE_PENDING)),
            lines(
                "Restarts in 10 minutes",
                Unit::Count,
                "{{service}}",
                restarts,
            ),
        ],
    )
}

fn deployments() -> Row {
    let latest = in_state(&catalogue::SERVICE_ROLLOUT_STATE, "~.+");
    row(
        "Deployments",
        vec![
            areas(
                "Latest deployments by state",
                Unit::Count,
                "{{state}}",
                format!("count by (state) ({latest})"),
            ),
            lines(
                "Project operations",
                Unit::PerSecond,
                "{{result}}",
                format!(
                    "sum by (result) ({})",
                    rate(&catalogue::PROJECT_OPERATIONS, &[])
                ),
            ),
            lines(
                "Warnings about changes",
                Unit::PerSecond,
                "{{class}}",
                format!("sum by (class) ({})", rate(&catalogue::CONSEQUENCES, &[])),
            ),
            lines(
                "Refused changes",
                Unit::PerSecond,
                "{{class}}",
                format!(
                    "sum by (class) ({})",
                    rate(&catalogue::REFUSED_CHANGES, &[])
                ),
            ),
            lines(
                "Age of unfinished deployments",
                Unit::Seconds,
                "{{service}}",
                each(&catalogue::SERVICE_ROLLOUT_AGE),
            ),
        ],
    )
}
