//! The alerts for the conditions of `shoal status` that have no metric of their own, and for those that are critical.

use shoal_catalogue as catalogue;

use crate::alert::Alert;
use crate::causes::{active, effects, firing, roots};
use crate::conditions::{CRITICAL_ALERT, NOT_ESCALATED, NOT_SERVING, OWN_ALERTS, PROBLEM_ALERT};
use crate::query::select;

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![critical(), lasting()]
}

fn critical() -> Alert {
    let conditions = format!("~{}", NOT_SERVING.join("|"));
    let errors = select(
        &catalogue::PROBLEM,
        &[("condition", &conditions), ("severity", "error")],
    );
    let causes = format!("!~{}", NOT_ESCALATED.join("|"));
    let all = select(&catalogue::PROBLEM, &[("cause", &causes)]);
    let at_risk = format!(
        "{} and on (job) ({})",
        effects("master_missing"),
        super::quorum::no_margin()
    );
    // The last term keeps the alert firing while the problem lasts, even after the affected
    // services were rescheduled. Otherwise a warning would replace the alert.
    let expression = format!(
        "max by (job, condition, object) (\n  {all}\n  and on (job, condition, object, cause) {}\n  \
         and on (job, cause) (max_over_time({errors}[1m]) or ({at_risk}))\n  unless on (job, cause) {}\n)\n\
         or ({} and on (job, condition, object) {all})",
        roots(&all),
        active("ShoalAgentRemovalPaused"),
        firing(CRITICAL_ALERT),
    );
    Alert::critical(CRITICAL_ALERT, "2m", expression)
        .says(
            "Critical problem: {{ $labels.condition }} {{ $labels.object }}",
            "Because of this problem, a service has failed its users, or the quorum cannot lose another master. The \
             alert lasts as long as the problem, even if the services recover elsewhere.",
        )
        .steps(
            &["`shoal status` names the cause and lists its effects."],
            &["Run the command that it prints after `next:`."],
        )
        .fires(
            &[
                (r#"shoal_problem{job="shoal",condition="agent_disconnected",severity="error",object="a1",cause="agent_disconnected"}"#, "1x160"),
                (r#"shoal_problem{job="shoal",condition="service_down",severity="error",object="/db",cause="agent_disconnected"}"#, "1x20 stale"),
            ],
            &[("job", "shoal"), ("condition", "agent_disconnected"), ("object", "a1")],
        )
        .quiet(&[
            (r#"shoal_problem{job="shoal",condition="agent_disconnected",severity="error",object="a1",cause="agent_disconnected"}"#, "1x160"),
            (r#"shoal_problem{job="shoal",condition="service_degraded",severity="warning",object="/web",cause="agent_disconnected"}"#, "1x160"),
            (r#"shoal_problem{job="shoal",condition="service_down",severity="error",object="/db",cause="service_down"}"#, "1x160"),
        ])
}

fn lasting() -> Alert {
    let names: Vec<&str> = OWN_ALERTS.iter().map(|(name, _)| *name).collect();
    let others = format!("!~{}", names.join("|"));
    let problems = select(&catalogue::PROBLEM, &[("condition", &others)]);
    let expression = format!("max by (job, condition, object) ({problems})");
    Alert::warning(PROBLEM_ALERT, "5m", expression)
        .says(
            "The cluster has the problem {{ $labels.condition }} {{ $labels.object }}",
            "`shoal status` has reported this condition for five minutes.",
        )
        .steps(
            &["`shoal status` names the object and the cause."],
            &["Run the command that it prints after `next:`."],
        )
        .fires(
            &[(r#"shoal_problem{job="shoal",condition="member_failed",object="db",cause="member_failed"}"#, "1x160")],
            &[("job", "shoal"), ("condition", "member_failed"), ("object", "db")],
        )
        .quiet(&[
            (r#"shoal_problem{job="shoal",condition="member_failed",object="db",cause="member_failed"}"#, "1x140 stale"),
            (r#"shoal_problem{job="shoal",condition="jobs_paused",cause="jobs_paused"}"#, "1x160"),
        ])
}
