//! The problems of sites: dark sites, and standbys that serve or are missing.

use crate::conditions;
use shoal_api::ServiceId;
use shoal_builtin::services::ServiceRow;
use shoal_consequences::visibility::sees;
use shoal_edge_shell::site::ledger::Standbys;
use shoal_edge_shell::site::problems::Reports;
use shoal_master::Site;
use shoal_v1::status::{Object, Problem, Severity};

use super::{Inspector, problem};

/// One problem for each dark site that has work which the caller sees.
pub(super) fn dark_sites(inspector: &Inspector<'_>) -> impl Iterator<Item = Problem> {
    let dark = inspector.sites().iter().filter(|(_, site)| {
        let (mut services, mut jobs) = (site.services.iter(), site.jobs.iter());
        site.is_dark()
            && (services.any(|(id, _)| inspector.seen.service(id))
                || jobs.any(|(name, row)| sees(inspector.sight, name, row)))
    });
    dark.map(|(name, site)| dark_problem(name, site))
}

/// The problem of an exclusive service whose instance waits for the lease.
pub(super) fn lease_problem(
    inspector: &Inspector<'_>,
    id: &ServiceId,
    row: &ServiceRow,
) -> Option<Problem> {
    let wait = shoal_edge_shell::site::lease::of_service(&inspector.view.state, id, row)?;
    let (name, _) = inspector.site_of(row).filter(|(_, site)| !site.is_dark())?;
    let (message, next) = (
        format!("service {id} is {wait}"),
        format!("shoal site status {name}"),
    );
    Some(
        problem(Severity::Warning, conditions::LEASE_WAITING, message, next)
            .about(Object::service(id)),
    )
}

/// The problem of a service that its site has suspended or rolled back.
pub(super) fn local_override(inspector: &Inspector<'_>, id: &ServiceId) -> Option<Problem> {
    let known = inspector.view.state.services.override_of(id)?;
    let (state, by) = (known.state(), &known.by);
    let message = format!(
        "service {id} is {state} in its site (last changed by {by}), until the override is cleared or a later version is applied"
    );
    let next = format!("shoal site clear {id}");
    Some(
        problem(Severity::Warning, conditions::LOCAL_OVERRIDE, message, next)
            .about(Object::service(id)),
    )
}

/// The faults that agents of sites report, except those that another condition covers.
pub(super) fn site_faults(inspector: &Inspector<'_>) -> Vec<Problem> {
    let (state, mut problems) = (&inspector.view.state, Vec::new());
    let faults = &inspector.observed.agents.site_faults;
    for (name, site) in inspector.sites() {
        if site
            .members
            .iter()
            .all(|(_, row)| !faults.contains_key(&row.info.node))
        {
            continue;
        }
        let plan = state.site_plan(name, site);
        for found in Reports::of_ledger(
            state,
            |node| faults.get(&node).cloned().unwrap_or_default(),
            site,
            &plan,
        )
        .problems(&plan)
        {
            let is_seen = site
                .services
                .iter()
                .any(|(id, _)| id.as_str() == found.workload && inspector.seen.service(id))
                || site.jobs.iter().any(|(job, row)| {
                    job.as_str() == found.workload && sees(inspector.sight, job, row)
                });
            let (condition, workload) = match found.cause {
                "instance_unreachable" if is_seen => (
                    conditions::SITE_INSTANCE_UNREACHABLE,
                    Object::service(&found.workload),
                ),
                "job_unprepared" if is_seen => (
                    conditions::SITE_JOB_UNPREPARED,
                    Object::job(&found.workload),
                ),
                _ => continue,
            };
            let next = format!("shoal site status {name}");
            problems.push(
                problem(Severity::Warning, condition, found.message, next)
                    .naming(workload)
                    .about(Object::site(name)),
            );
        }
    }
    problems
}

/// The standbys of a service; none for a service without a site.
pub(super) fn standbys(inspector: &Inspector<'_>, id: &ServiceId, row: &ServiceRow) -> Standbys {
    let site = inspector.site_of(row);
    let count = |(_, site)| Standbys::of(&inspector.view.state, site, id, row);
    site.map(count).unwrap_or_default()
}

fn dark_problem(name: &str, site: &Site<'_>) -> Problem {
    let message = format!(
        "site {name} is dark ({}/{} agents connected): its services and jobs run on their own, and changes wait",
        site.connected(),
        site.members.len()
    );
    let next = format!("shoal site status {name}");
    problem(Severity::Warning, conditions::SITE_DARK, message, next).about(Object::site(name))
}

/// The problem of a service whose standbys serve or are missing.
pub(super) fn standby_problem(id: &ServiceId, site: &str, standbys: Standbys) -> Option<Problem> {
    let Standbys {
        wanted,
        idle,
        serving,
    } = standbys;
    let message = match (serving, standbys.missing()) {
        (0, 0) => return None,
        (0, _) => format!("service {id} lacks standbys in site {site} ({idle}/{wanted} idle)"),
        _ => format!(
            "service {id} runs on standbys in site {site} ({serving} serving, {idle}/{wanted} idle)"
        ),
    };
    let next = format!("shoal site status {site}");
    Some(
        problem(
            Severity::Warning,
            conditions::STANDBYS_MISSING,
            message,
            next,
        )
        .naming(Object::service(id))
        .about(Object::site(site)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_is_a_problem_unless_it_is_idle() {
        let id = ServiceId::new("/till").unwrap();
        let message = |idle, serving| {
            let standbys = Standbys {
                wanted: 1,
                idle,
                serving,
            };
            standby_problem(&id, "a", standbys).map(|problem| problem.message)
        };
        assert_eq!(message(1, 0), None);
        assert_eq!(
            message(0, 0).unwrap(),
            "service /till lacks standbys in site a (0/1 idle)"
        );
        let serving = "service /till runs on standbys in site a (1 serving, 0/1 idle)";
        assert_eq!(message(0, 1).unwrap(), serving);
    }
}
