//! Completes the status of a site with its problems, and says whether it is covered.

use shoal_edge_shell::site::problems::Reports;
use shoal_site::Plan;
use shoal_v1::sites::{SiteProblem, SiteStatus};

/// Adds the problems of the services and jobs that `status` shows.
pub(super) fn complete(mut status: SiteStatus, plan: &Plan, reports: &Reports) -> SiteStatus {
    for task in status.services.iter_mut().flat_map(|it| &mut it.tasks) {
        if reports.is_failing(&task.id) {
            "failing".clone_into(&mut task.state);
        }
    }
    let shown = reports.problems(plan).into_iter().filter(|problem| {
        status
            .services
            .iter()
            .any(|it| it.service == problem.workload && it.instances > 0)
            || status.jobs.iter().any(|it| it.job == problem.workload)
    });
    let problems = shown.map(|it| SiteProblem {
        workload: it.workload,
        cause: it.cause.to_owned(),
        agents: it.agents,
        message: it.message,
    });
    status.problems = problems.collect();
    let mut services = status.services.iter();
    status.covered = services
        .all(|it| it.count("healthy") + it.count("serving") >= it.instances as usize)
        && status.uncovered.is_empty()
        && status.problems.is_empty()
        && !matches!(&*status.state, "dark" | "empty");
    status
}
