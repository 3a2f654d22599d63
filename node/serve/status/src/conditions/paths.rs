//! The services whose instances are healthy, but whose clients fail.

use std::collections::{BTreeMap, BTreeSet};

use crate::conditions::{self, SERVICE_UNREACHABLE};
use crate::published;
use shoal_api::ServiceId;
use shoal_v1::published::PublishedPort;
use shoal_v1::status::{Object, Problem, Severity};

use super::{Inspector, problem};

/// One problem for each service to which an agent cannot forward clients, or that fails its neighbours.
pub(super) fn broken_paths(inspector: &Inspector<'_>) -> Vec<Problem> {
    let (state, reports) = (
        &inspector.view.state,
        &inspector.observed.agents.broken_paths,
    );
    let all = reports
        .iter()
        .flat_map(|(node, all)| all.iter().map(move |it| (*node, it)));
    let all = all.filter_map(|(node, failure)| {
        let agent = state
            .offers
            .agent(state.offers.agent_of(node)?)
            .filter(|it| it.is_connected())?;
        let id = ServiceId::new(&failure.service)
            .ok()
            .filter(|it| inspector.seen.service(it))?;
        let spec = &state.services.service(&id)?.spec;
        // An agent of a remote site speaks only for the services of that site.
        let is_own = !agent.info.is_confined()
            || agent.info.site().as_ref() == spec.site().map(|it| &it.site);
        (is_own && !spec.supervision().is_oneshot).then_some((id, &agent.info.name, failure))
    });
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|it| it.2.is_unused);
    let mut by_service = BTreeMap::<_, (_, _, BTreeSet<_>)>::new();
    for (id, agent, failure) in all {
        let first = (agent, failure, BTreeSet::new());
        by_service.entry(id).or_insert(first).2.insert(agent);
    }
    let problems = by_service
        .into_iter()
        .map(|(id, (agent, failure, agents))| {
            let others = match agents.len() {
                1 => String::new(),
                count => format!(" (one of {count})"),
            };
            let (severity, what) = match failure.is_unused {
                true => (
                    Severity::Warning,
                    "a port that clients try, and that has never had a listener",
                ),
                false => (Severity::Error, "an instance that clients cannot use"),
            };
            let message = format!(
                "service {id} has {what}: agent {agent}{others} {}",
                failure.error
            );
            problem(
                severity,
                SERVICE_UNREACHABLE,
                message,
                format!("shoal logs {id}"),
            )
            .about(Object::service(id))
        });
    problems.collect()
}

/// One problem for each visible published port that an agent cannot listen on.
pub(super) fn taken_ports(inspector: &Inspector<'_>) -> impl Iterator<Item = Problem> {
    let endpoints = published::endpoints(&inspector.view.state, inspector.sight);
    let ports = published::describe(&inspector.view.state, &inspector.observed.agents, endpoints);
    ports.into_iter().filter_map(|port| {
        let Some(first) = port.taken.first() else {
            return unpublished(&port);
        };
        let others = match port.taken.len() - 1 {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let (service, number, agent) = (&port.service, port.port, &first.agent);
        let message = format!(
            "service {service} cannot publish port {number} on {agent}{others}: {}",
            first.error
        );
        let flags = if port.udp { "-ltunp" } else { "-ltnp" };
        let next = format!("ss {flags} 'sport = :{number}'  # on {agent}");
        Some(
            problem(Severity::Error, conditions::PORT_TAKEN, message, next)
                .about(Object::service(service)),
        )
    })
}

/// The problem of a port that has instances and no agent in front of them.
fn unpublished(port: &PublishedPort) -> Option<Problem> {
    let PublishedPort {
        service,
        port: number,
        ..
    } = port;
    (port.agents == 0 && port.instances > 0).then(|| {
        let message = format!("service {service} is unreachable: no connected agent publishes port {number}; check `publish_on`");
        problem(Severity::Error, SERVICE_UNREACHABLE, message, format!("shoal get {service}")).about(Object::service(service))
    })
}
