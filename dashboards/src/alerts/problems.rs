//! The alert for the conditions of `shoal status` that have no metric of their own.

use shoal_catalogue::{self as catalogue, conditions};

use crate::alert::Alert;
use crate::query::select;

/// All of them.
pub fn alerts() -> Vec<Alert> {
    let covered = conditions::ALL.iter();
    let covered = covered.filter(|it| it.alert == Some(conditions::PROBLEM_ALERT));
    let names: Vec<&str> = covered.map(|it| it.name).collect();
    let pattern = format!("~{}", names.join("|"));
    let problems = select(&catalogue::PROBLEMS, &[("condition", &pattern)]);
    let expression = format!("max by (job, condition) ({problems}) > 0");
    let alert = Alert::warning(conditions::PROBLEM_ALERT, "5m", expression)
        .says(
            "The cluster has the problem {{ $labels.condition }}",
            "`shoal status` has reported this condition for five minutes.",
        )
        .steps(
            &["`shoal status` names the object and the cause."],
            &["Run the command that it prints after `next:`."],
        )
        .fires(
            &[(
                r#"shoal_problems{job="shoal",instance="m1",condition="store_full"}"#,
                "1x160",
            )],
            &[("job", "shoal"), ("condition", "store_full")],
        )
        .quiet(&[
            (
                r#"shoal_problems{job="shoal",instance="m1",condition="store_full"}"#,
                "0x160",
            ),
            (
                r#"shoal_problems{job="shoal",instance="m1",condition="jobs_paused"}"#,
                "1x160",
            ),
        ]);
    vec![alert]
}
