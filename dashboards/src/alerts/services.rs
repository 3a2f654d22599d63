//! Alerts about services. Every master exports the same series, so each rule takes the maximum over the masters: it
//! fires once, and a change of leader does not reset it.

use shoal_catalogue::{self as catalogue, Metric};

use crate::alert::{Alert, Labels};
use crate::query::select;

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![down(), degraded(), crash_loop(), stuck()]
}

const WEB: Labels = &[("job", "shoal"), ("service", "/web")];

fn each(metric: &Metric) -> String {
    format!("max by (job, service) ({})", select(metric, &[]))
}

/// The services that had this state in the last minute. One that crashes changes its state with each start.
fn recently(state: &str) -> String {
    let series = select(&catalogue::SERVICE_STATE, &[("state", state)]);
    format!("max by (job, service) (max_over_time({series}[1m]))")
}

fn down() -> Alert {
    Alert::critical("ShoalServiceDown", "2m", recently("down"))
        .says(
            "Service {{ $labels.service }} is down",
            "It has no healthy instance. A suspended service and one in a dark site do not count as down.",
        )
        .steps(
            &[
                "`shoal status SERVICE` names the cause and the last failures.",
                "If instances are pending, `shoal why SERVICE`. If they exit or are unhealthy, `shoal logs SERVICE`.",
            ],
            &[
                "If a deployment caused it, run `shoal rollback SERVICE`.",
                "If no agent fits, add an agent, or lower the service's resources or constraints.",
                "If it has reached its restart limit, fix the cause and run `shoal restart SERVICE`.",
            ],
        )
        .fires(&[
            (r#"shoal_service_state{job="shoal",instance="m1",service="/web",state="down"}"#, "1x155 stale"),
            (r#"shoal_service_state{job="shoal",instance="m2",service="/web",state="down"}"#, "1x157 stale 1 1"),
        ], WEB)
        .quiet(&[
            (r#"shoal_service_state{job="shoal",instance="m1",service="/web",state="down"}"#, "_x156 1 stale"),
            (r#"shoal_service_state{job="shoal",instance="m1",service="/idle",state="suspended"}"#, "1x160"),
            (r#"shoal_service_state{job="shoal",instance="m1",service="/till",state="dark"}"#, "1x160"),
        ])
}

fn degraded() -> Alert {
    let expression = format!("{} unless {}", recently("degraded"), recently("down"));
    Alert::warning("ShoalServiceDegraded", "5m", expression)
        .says(
            "Service {{ $labels.service }} is degraded",
            "It still serves, but has fewer healthy instances than desired, or its instances keep crashing.",
        )
        .steps(
            &[
                "`shoal status SERVICE` lists the instances that are not healthy, and the cause.",
                "The panel *Healthy share of desired instances*: if many services are affected, check the agents.",
            ],
            &[
                "If instances are pending, `shoal why SERVICE` names the missing resource or the constraint.",
                "If an agent is unreachable, restore it, or run `shoal gone AGENT`.",
            ],
        )
        .fires(&[
            (r#"shoal_service_state{job="shoal",instance="m1",service="/web",state="degraded"}"#, "1x160"),
            (r#"shoal_service_state{job="shoal",instance="m2",service="/web",state="degraded"}"#, "1x160"),
        ], WEB)
        .quiet(&[
            (r#"shoal_service_state{job="shoal",instance="m1",service="/web",state="degraded"}"#, "1x160"),
            (r#"shoal_service_state{job="shoal",instance="m2",service="/web",state="down"}"#, "1x160"),
            (r#"shoal_service_state{job="shoal",instance="m1",service="/new",state="deploying"}"#, "1x160"),
        ])
}

fn crash_loop() -> Alert {
    let counter = select(&catalogue::SERVICE_RESTARTS, &[]);
    // The second condition finds instances that run for a minute or two between failures. A
    // deployment clears that condition.
    let expression = format!(
        "{} == 1 or (max by (job, service) (increase({counter}[10m])) >= 3 * ({} > 0) and {} >= 3)",
        each(&catalogue::SERVICE_CRASH_LOOPING),
        each(&catalogue::SERVICE_DESIRED),
        each(&catalogue::SERVICE_RESTARTS),
    );
    Alert::warning("ShoalServiceCrashLooping", "2m", expression)
        .says(
            "Service {{ $labels.service }} is in a crash loop",
            "Its instances fail soon after each start, or have failed three times each on average in 10 minutes.",
        )
        .steps(
            &[
                "`shoal status SERVICE` shows the last failures, with exit codes, out-of-memory kills and failed checks.",
                "`shoal logs SERVICE`, and the panel *Restarts in 10 minutes* for when it began.",
            ],
            &[
                "If a deployment caused it, run `shoal rollback SERVICE`.",
                "Raise `memory` after an out-of-memory kill. Relax the health check if a slow start fails it.",
            ],
        )
        .fires(&[
            (r#"shoal_service_crash_looping{job="shoal",instance="m1",service="/web"}"#, "0x160"),
            (r#"shoal_service_restarts_total{job="shoal",instance="m1",service="/web"}"#, "0+0.125x160"),
            (r#"shoal_service_desired_instances{job="shoal",instance="m1",service="/web"}"#, "1x160"),
        ], WEB)
        .quiet(&[
            (r#"shoal_service_crash_looping{job="shoal",instance="m1",service="/web"}"#, "0x160"),
            (r#"shoal_service_restarts_total{job="shoal",instance="m1",service="/web"}"#, "0+0.125x160"),
            (r#"shoal_service_desired_instances{job="shoal",instance="m1",service="/web"}"#, "50x160"),
            (r#"shoal_service_restarts_total{job="shoal",instance="m1",service="/idle"}"#, "9x160"),
            (r#"shoal_service_desired_instances{job="shoal",instance="m1",service="/idle"}"#, "0x160"),
            (r#"shoal_service_restarts_total{job="shoal",instance="m1",service="/fixed"}"#, "0+1x155 0x4"),
            (r#"shoal_service_desired_instances{job="shoal",instance="m1",service="/fixed"}"#, "1x160"),
        ])
}

fn stuck() -> Alert {
    let age = each(&catalogue::SERVICE_ROLLOUT_AGE);
    Alert::warning("ShoalDeploymentStuck", "0m", format!("{age} > 900"))
        .says(
            "The deployment of {{ $labels.service }} has not finished in 15 minutes",
            "It is paused, waits for its canaries to be promoted, or its new instances do not become healthy.",
        )
        .steps(
            &[
                "`shoal status SERVICE` shows the state of the deployment and the reason.",
                "`shoal why SERVICE`: a rolling update needs room for its extra instances.",
            ],
            &[
                "Run `shoal promote SERVICE` or `shoal resume SERVICE` to continue, or `shoal rollback SERVICE`.",
                "Set `update.timeout`, so that such a deployment rolls back automatically.",
            ],
        )
        .fires(&[
            (r#"shoal_service_rollout_age_seconds{job="shoal",instance="m1",service="/web"}"#, "0+15x150 stale"),
            (r#"shoal_service_rollout_age_seconds{job="shoal",instance="m2",service="/web"}"#, "0+15x160"),
        ], WEB)
        .quiet(&[
            (r#"shoal_service_rollout_age_seconds{job="shoal",instance="m1",service="/web"}"#, "0+15x100 0x59"),
            (r#"shoal_service_rollout_age_seconds{job="shoal",instance="m1",service="/new"}"#, "0x120 0+15x39"),
        ])
}
