//! The services whose instances are healthy, but whose clients fail.

use std::collections::BTreeMap;

use shoal_api::ServiceId;
use shoal_host::telemetry::metrics::catalogue::conditions::SERVICE_UNREACHABLE;
use shoal_serve_core::state::Api;
use shoal_v1::published::PublishedPort;
use shoal_v1::status::{Problem, Severity};

use super::{Inspector, problem};

impl Inspector<'_> {
    /// One problem for each service to which an agent cannot forward clients.
    pub(super) fn broken_paths(&self, api: &Api) -> Vec<Problem> {
        let (state, reports) = (&self.view.state, api.routes.broken_paths.by_node());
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
                .filter(|it| self.seen.service(it))?;
            let site = state
                .services
                .service(&id)?
                .spec
                .site()
                .map(|it| it.site.clone());
            // An agent of a remote site speaks only for the services of that site.
            (!agent.info.is_confined() || agent.info.site() == site).then_some((
                id,
                &agent.info.name,
                &failure.error,
            ))
        });
        let mut by_service = BTreeMap::new();
        for (id, agent, error) in all {
            by_service.entry(id).or_insert((agent, error, 0)).2 += 1;
        }
        let problems = by_service.into_iter().map(|(id, (agent, error, count))| {
            let others = if count > 1 { format!(" (one of {count})") } else { String::new() };
            let message = format!("service {id} has an instance that clients cannot use: agent {agent}{others} {error}");
            problem(Severity::Error, SERVICE_UNREACHABLE, message, format!("shoal logs {id}")).about(&id)
        });
        problems.collect()
    }
}

/// The problem of a port that has instances and no agent in front of them.
pub(super) fn unpublished(port: &PublishedPort) -> Option<Problem> {
    let PublishedPort {
        service,
        port: number,
        ..
    } = port;
    (port.agents == 0 && port.instances > 0).then(|| {
        let message = format!("service {service} is unreachable: no connected agent publishes port {number}; check `publish_on`");
        problem(Severity::Error, SERVICE_UNREACHABLE, message, format!("shoal get {service}")).about(service)
    })
}
