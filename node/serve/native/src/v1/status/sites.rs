//! The problems of sites: dark sites, and standbys that serve or are missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::ServiceId;
use shoal_builtin::services::ServiceRow;
use shoal_edge_shell::site::ledger::Standbys;
use shoal_edge_shell::site::problems::Reports;
use shoal_host::telemetry::metrics::catalogue::conditions;
use shoal_master::Site;
use shoal_routes::hub::Hub;
use shoal_serve_core::visibility::sees;
use shoal_v1::status::{Problem, Severity};

use super::{Inspector, problem};

impl<'a> Inspector<'a> {
    pub(super) fn sites(&self) -> &BTreeMap<Arc<str>, Site<'a>> {
        self.assessor.sites()
    }

    /// The site of a service, if it declares one.
    pub(super) fn site_of(&self, row: &ServiceRow) -> Option<(&str, &Site<'a>)> {
        let name = &row.goal.spec.site()?.site;
        let (name, site) = self.sites().get_key_value(name)?;
        Some((name, site))
    }

    /// One problem for each dark site that has work which the caller sees.
    pub(super) fn dark_sites(&self) -> impl Iterator<Item = Problem> {
        let dark = self.sites().iter().filter(|(_, site)| {
            let (mut services, mut jobs) = (site.services.iter(), site.jobs.iter());
            site.is_dark()
                && (services.any(|(id, _)| self.seen.service(id))
                    || jobs.any(|(name, row)| sees(self.sight, name, row)))
        });
        dark.map(|(name, site)| dark_problem(name, site))
    }

    /// The problem of an exclusive service whose instance waits for the lease.
    pub(super) fn lease_problem(&self, id: &ServiceId, row: &ServiceRow) -> Option<Problem> {
        let wait = shoal_edge_shell::site::lease::of_service(&self.view.state, id, row)?;
        let (name, _) = self.site_of(row).filter(|(_, site)| !site.is_dark())?;
        let (message, next) = (
            format!("service {id} is {wait}"),
            format!("shoal site status {name}"),
        );
        Some(problem(Severity::Warning, conditions::LEASE_WAITING, message, next).about(id))
    }

    /// The problem of a service that its site has suspended or rolled back.
    pub(super) fn local_override(&self, id: &ServiceId) -> Option<Problem> {
        let known = self.view.state.services.override_of(id)?;
        let (state, by) = (known.state(), &known.by);
        let message = format!(
            "service {id} is {state} in its site (last changed by {by}), until a new version is applied or the override is cleared"
        );
        let next = format!("shoal site clear {id}");
        Some(problem(Severity::Warning, conditions::LOCAL_OVERRIDE, message, next).about(id))
    }

    /// The faults that agents of sites report, except those that another condition covers.
    pub(super) fn site_faults(&self, hub: &Hub) -> Vec<Problem> {
        let (state, mut problems) = (&self.view.state, Vec::new());
        for (name, site) in self.sites() {
            if site
                .members
                .iter()
                .all(|(_, row)| hub.site_faults(row.info.node).is_empty())
            {
                continue;
            }
            let plan = state.site_plan(name, site);
            for found in
                Reports::of_ledger(state, |node| hub.site_faults(node), site, &plan).problems(&plan)
            {
                let is_seen = site
                    .services
                    .iter()
                    .any(|(id, _)| id.as_str() == found.workload && self.seen.service(id))
                    || site.jobs.iter().any(|(job, row)| {
                        job.as_str() == found.workload && sees(self.sight, job, row)
                    });
                let condition = match found.cause {
                    "instance_unreachable" if is_seen => conditions::SITE_INSTANCE_UNREACHABLE,
                    "job_unprepared" if is_seen => conditions::SITE_JOB_UNPREPARED,
                    _ => continue,
                };
                let next = format!("shoal site status {name}");
                problems.push(
                    problem(Severity::Warning, condition, found.message, next).about(&**name),
                );
            }
        }
        problems
    }

    /// The standbys of a service; none for a service without a site.
    pub(super) fn standbys(&self, id: &ServiceId, row: &ServiceRow) -> Standbys {
        let site = self.site_of(row);
        let count = |(_, site)| Standbys::of(&self.view.state, site, id, row);
        site.map(count).unwrap_or_default()
    }
}

pub(super) fn dark_problem(name: &str, site: &Site<'_>) -> Problem {
    let message = format!(
        "site {name} is dark ({}/{} agents connected): its services and jobs run on their own, and changes wait",
        site.connected(),
        site.members.len()
    );
    let next = format!("shoal site status {name}");
    problem(Severity::Warning, conditions::SITE_DARK, message, next).about(name)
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
        .about(site),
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
