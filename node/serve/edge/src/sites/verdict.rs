//! Completes the status of a site with its problems, and says whether it is covered.

use std::collections::BTreeSet;

use shoal_edge_shell::site::problems::Reports;
use shoal_master::limits::SITE_MEMBERS;
use shoal_site::Plan;
use shoal_v1::sites::{SiteProblem, SiteService, SiteStatus};

/// Adds the problems of the services and jobs that `status` shows, and of the local jobs that pass `sees_job`.
pub(super) fn complete(
    mut status: SiteStatus,
    plan: &Plan,
    reports: &Reports,
    sees_job: impl Fn(&str) -> bool,
) -> SiteStatus {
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
            || (!problem.workload.starts_with('/') && sees_job(&problem.workload))
    });
    let problems = shown.map(|it| SiteProblem {
        workload: it.workload,
        cause: it.cause.to_owned(),
        agents: it.agents,
        message: it.message,
    });
    let excess = status
        .services
        .iter()
        .filter_map(|it| too_many_agents(it, plan));
    status.problems = problems.chain(excess).collect();
    let mut services = status.services.iter();
    status.covered = services
        .all(|it| it.count("healthy") + it.count("serving") >= it.instances as usize)
        && status.uncovered.is_empty()
        && status.problems.is_empty()
        && !matches!(&*status.state, "dark" | "empty");
    status
}

/// The problem of a service with tasks on agents for which the plan has no room.
fn too_many_agents(service: &SiteService, plan: &Plan) -> Option<SiteProblem> {
    if plan.members.len() < SITE_MEMBERS {
        return None;
    }
    let outside = service
        .tasks
        .iter()
        .filter(|task| plan.members.iter().all(|it| it.name != task.agent));
    let agents = Vec::from_iter(BTreeSet::from_iter(outside.map(|it| it.agent.clone())));
    (!agents.is_empty()).then(|| SiteProblem {
        workload: service.service.clone(),
        cause: "too_many_agents".to_owned(),
        message: format!(
            "{} has tasks on {}, outside the {SITE_MEMBERS} agents that take part in takeovers; split the site",
            service.service,
            agents.join(", ")
        ),
        agents,
    })
}

#[cfg(test)]
mod tests {
    use shoal_v1::sites::SiteTask;

    use super::*;

    #[test]
    fn a_task_outside_a_full_plan_is_not_covered() {
        let mut plan = Plan::default();
        plan.members.resize_with(SITE_MEMBERS, Default::default);
        "inside".clone_into(&mut plan.members[0].name);
        let tasks = ["inside", "extra", "extra"].map(|agent| SiteTask {
            agent: agent.to_owned(),
            ..SiteTask::default()
        });
        let mut service = SiteService {
            tasks: tasks.into(),
            ..SiteService::default()
        };
        assert_eq!(too_many_agents(&service, &plan).unwrap().agents, ["extra"]);
        assert_eq!(too_many_agents(&service, &Plan::default()), None);
        service.tasks.truncate(1);
        assert_eq!(too_many_agents(&service, &plan), None);
    }
}
