//! Turns the faults of a site's members into the problems that `shoal site status` shows.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::NodeId;
use shoal_master::{Site, State};
use shoal_proxy::exposure::Selection;
use shoal_proxy::setup::Settings;
use shoal_site::fault::{Fault, INGRESS, Kind, NO_PORT};
use shoal_site::{MemberState, Plan, View};

/// The faults of each member that is present, with its name.
#[derive(Debug)]
pub struct Reports(Vec<(String, Vec<Fault>)>);

/// One reason why a site is not covered.
#[derive(Debug, PartialEq, Eq)]
pub struct Problem {
    /// The service id or the job name.
    pub workload: String,
    /// The cause, as the API names it.
    pub cause: &'static str,
    /// The agents that have it.
    pub agents: Vec<String>,
    /// A sentence without its full stop.
    pub message: String,
}

impl Reports {
    /// What one member has heard.
    pub fn of_view(view: &View) -> Reports {
        let present = view
            .members
            .iter()
            .filter(|it| matches!(it.state, MemberState::Up | MemberState::Restarting));
        Reports(
            present
                .map(|it| (it.name.clone(), it.faults.clone()))
                .collect(),
        )
    }

    /// What the connected members have reported to this master. The ledger says which of them should publish a port.
    pub fn of_ledger(
        state: &State,
        reported: impl Fn(NodeId) -> Vec<Fault>,
        site: &Site<'_>,
        plan: &Plan,
    ) -> Reports {
        let has_hosts = plan.services.iter().any(|it| !it.http.is_empty());
        let ingress = Settings::of(&state.records)
            .filter(|_| has_hosts)
            .map(|it| it.filter(state));
        let present = site.members.iter().filter(|(_, row)| row.is_connected());
        let reports = present.map(|(_, row)| {
            let mut faults = reported(row.info.node);
            let lacks_ingress = !ingress.as_ref().is_some_and(|selects| selects(&row.info));
            for service in &plan.services {
                let others = service.published.iter().filter(|port| {
                    !Selection::of(port.publish_on.iter().map(|it| &it.words)).filter()(&row.info)
                });
                let ports = others
                    .map(|it| it.port)
                    .chain(lacks_ingress.then_some(INGRESS));
                faults
                    .extend(ports.map(|port| Fault::new(Kind::Unselected, &service.id, port, "")));
            }
            (row.info.name.to_string(), faults)
        });
        Reports(reports.collect())
    }

    /// Whether a member says that this task keeps failing.
    pub fn is_failing(&self, task: &str) -> bool {
        let mut faults = self.0.iter().flat_map(|(_, faults)| faults);
        faults.any(|it| it.kind() == Kind::TaskFailing && it.subject == task)
    }

    /// The problems of the ports and the jobs of a plan.
    pub fn problems(&self, plan: &Plan) -> Vec<Problem> {
        let mut problems = Vec::new();
        for service in plan
            .services
            .iter()
            .filter(|it| it.instances > 0 && !self.0.is_empty())
        {
            let id = &service.id;
            problems.extend(self.faults_of(id, NO_PORT, id));
            for port in service
                .published
                .iter()
                .map(|it| it.port)
                .chain(service.http.first().map(|_| INGRESS))
            {
                let (what, key) = match port {
                    INGRESS => (
                        format!("the ingress route of {id}"),
                        "`shoal ingress enable`",
                    ),
                    port => (format!("port {} of {id}", port as u16), "`publish_on`"),
                };
                problems.extend(self.too_few_publishers(id, port, &what, key));
                problems.extend(self.faults_of(id, port, &what));
            }
        }
        for job in &plan.jobs {
            problems.extend(self.faults_of(&job.name, 0, &format!("job {}", job.name)));
        }
        // These include local jobs, which are not in the plan.
        let faults = self.0.iter().flat_map(|(_, faults)| faults);
        let blocked = faults.filter(|it| it.kind() == Kind::JobBlocked);
        for job in BTreeSet::from_iter(blocked.map(|it| &it.subject)) {
            problems.extend(self.faults_of(job, NO_PORT, &format!("the schedule of job {job}")));
        }
        problems
    }

    fn too_few_publishers(
        &self,
        service: &str,
        port: u32,
        what: &str,
        key: &str,
    ) -> Option<Problem> {
        let unselected = Fault::new(Kind::Unselected, service, port, "");
        let selected = self
            .0
            .iter()
            .filter(|(_, faults)| !faults.contains(&unselected));
        let agents: Vec<String> = selected.map(|(name, _)| name.clone()).collect();
        let (cause, message) = match &agents[..] {
            [] => (
                "not_published",
                format!("no running agent publishes {what}; check {key}"),
            ),
            [only] if self.0.len() > 1 => (
                "one_publisher",
                format!(
                    "losing {only} would close {what}, which no other agent publishes; check {key}"
                ),
            ),
            _ => return None,
        };
        Some(Problem {
            workload: service.to_owned(),
            cause,
            agents,
            message,
        })
    }

    /// Members with the same fault share one problem.
    fn faults_of(&self, subject: &str, port: u32, what: &str) -> Vec<Problem> {
        let mut groups: BTreeMap<(Kind, &str), BTreeSet<String>> = BTreeMap::new();
        for (name, faults) in &self.0 {
            for fault in faults
                .iter()
                .filter(|it| it.subject == subject && it.port == port)
            {
                groups
                    .entry((fault.kind(), &fault.error))
                    .or_default()
                    .insert(name.clone());
            }
        }
        let problems = groups.into_iter().filter_map(|((kind, error), agents)| {
            let (cause, state, error) = match kind {
                Kind::Unbound => ("not_listening", "is closed", error),
                Kind::NoInstance => ("no_instance", "fails", "no healthy instance is known there"),
                Kind::Unreachable => ("instance_unreachable", "fails", error),
                Kind::JobPreparing => (
                    "job_preparing",
                    "needs the uplink",
                    "its downloads have not finished",
                ),
                Kind::JobUnprepared => ("job_unprepared", "needs the uplink", error),
                Kind::JobBlocked => ("job_blocked", "is blocked", error),
                Kind::VolumesUnavailable => ("volumes_unavailable", "cannot start", error),
                Kind::Unselected | Kind::TaskFailing => return None,
            };
            let agents = Vec::from_iter(agents);
            let message = format!("{what} {state} on {}: {error}", agents.join(", "));
            Some(Problem {
                workload: subject.to_owned(),
                cause,
                agents,
                message,
            })
        });
        problems.collect()
    }
}

#[cfg(test)]
mod tests {
    use shoal_site::plan::{Published, Service};

    use super::*;

    #[test]
    fn a_port_needs_two_publishers_and_must_work_on_each() {
        let published = vec![Published {
            port: 80,
            ..Published::default()
        }];
        let service = Service {
            id: "/till".to_owned(),
            instances: 1,
            published,
            ..Service::default()
        };
        let plan = Plan {
            services: vec![service],
            ..Plan::default()
        };
        let problems = |kinds: [Option<Kind>; 3]| {
            let faults =
                kinds.map(|it| Vec::from_iter(it.map(|kind| Fault::new(kind, "/till", 80, ""))));
            let all = Reports(
                ["a", "b", "c"]
                    .map(String::from)
                    .into_iter()
                    .zip(faults)
                    .collect(),
            )
            .problems(&plan);
            Vec::from_iter(
                all.iter()
                    .map(|it| format!("{} {}", it.cause, it.agents.concat())),
            )
        };
        let [off, unbound, refused] =
            [Kind::Unselected, Kind::Unbound, Kind::Unreachable].map(Some);
        assert!(problems([None, None, off]).is_empty());
        assert_eq!(problems([off, None, off]), ["one_publisher b"]);
        assert_eq!(problems([off; 3]), ["not_published "]);
        assert_eq!(
            problems([refused, unbound, refused]),
            ["not_listening b", "instance_unreachable ac"]
        );
    }
}
