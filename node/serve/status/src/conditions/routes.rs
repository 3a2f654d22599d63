//! The routes that agents do not receive, or whose options are not in effect.

use crate::conditions::{ROUTE_AUTH_UNAVAILABLE, ROUTE_UNSUPPORTED, SERVICE_UNREACHABLE};
use shoal_api::{AgentInfo, Feature, ServiceSpec};
use shoal_certificates::passwords::Passwords;
use shoal_proxy::setup::Settings;
use shoal_v1::status::Severity::{Error, Warning};
use shoal_v1::status::{Object, Problem};
use shoal_workload::Decoded;
use shoal_workload::model::HttpOptions;

use super::{Inspector, problem};

/// The tables that this master cannot send. Agents keep their last version, and so reach no new instance.
pub(super) fn oversized_tables(inspector: &Inspector<'_>) -> impl Iterator<Item = Problem> {
    let messages = inspector
        .observed
        .oversized
        .iter()
        .filter(|_| inspector.sees_nodes())
        .cloned();
    messages.map(|it| problem(Error, SERVICE_UNREACHABLE, it, "shoal services".to_owned()))
}

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let state = &inspector.view.state;
    let passwords = Passwords::of(state, inspector.observed.key);
    let old_agents = Settings::of(&state.records).map(|settings| {
        let selects = settings.filter(state);
        let all = state.offers.agents().map(|(_, row)| &*row.info);
        Vec::from_iter(all.filter(|it| !it.supports(Feature::RouteOptions) && selects(it)))
    });
    let (services, mut problems) = (inspector.services(), Vec::new());
    for (id, row) in services {
        let decoded = Decoded::of(&row.spec);
        for (port, exposure) in decoded.exposures() {
            let Some((options, route)) = decoded.http(port).zip(exposure.hostnames.first()) else {
                continue;
            };
            if let Some((why, next)) = auth_failure(inspector, &passwords, &row.spec, options) {
                let message = format!("route {route} of {id} answers 503: {why}");
                problems.push(
                    problem(Error, ROUTE_AUTH_UNAVAILABLE, message, next)
                        .about(Object::service(id)),
                );
            }
            if let Some((why, next)) = lack_of_support(inspector, old_agents.as_deref(), &row.spec)
            {
                let (severity, effect) = match options.is_protected() {
                    true => (Error, "is not served"),
                    false => (Warning, "lacks its `http` options"),
                };
                let message = format!("route {route} of {id} {effect} {why}");
                problems.push(
                    problem(severity, ROUTE_UNSUPPORTED, message, next.to_owned())
                        .about(Object::service(id)),
                );
            }
        }
    }
    problems
}

/// Why a route cannot authenticate its clients, and the next command.
fn auth_failure(
    inspector: &Inspector<'_>,
    passwords: &Passwords,
    spec: &ServiceSpec,
    options: &HttpOptions,
) -> Option<(String, String)> {
    if let Some(name) = &options.basic_auth {
        let why = passwords.error(spec, name)?;
        return Some((why.clone(), format!("shoal secret set {name}")));
    }
    let (state, auth) = (&inspector.view.state, &options.forward_auth.as_ref()?.0);
    let (why, next) = match state.auth_service(spec, auth) {
        Err(why) => (why, "shoal services".to_owned()),
        Ok((id, row)) => {
            let mut instances = state.services.instances_of(row.number);
            // A site may run instances that masters cannot see, and reports its own faults.
            let may_run = spec.site().is_some() && row.spec.instances > 0;
            if may_run || instances.any(|(_, it)| it.placed().is_some_and(|it| it.serves())) {
                return None;
            }
            (
                "has no ready instance".to_owned(),
                format!("shoal status {id}"),
            )
        }
    };
    let name = &auth.service;
    Some((format!("its authentication service {name} {why}"), next))
}

/// Where no ingress applies a service's options, and the next command. `old_agents` is `None` without an ingress.
fn lack_of_support(
    inspector: &Inspector<'_>,
    old_agents: Option<&[&AgentInfo]>,
    spec: &ServiceSpec,
) -> Option<(String, &'static str)> {
    let Some(agents) = old_agents else {
        return Some((
            "while the ingress is disabled".to_owned(),
            "shoal ingress enable",
        ));
    };
    let first = agents.iter().find(|agent| match spec.site() {
        Some(policy) => agent.site().as_ref() == Some(&policy.site),
        None => !agent.is_confined(),
    })?;
    let example = inspector
        .sees_nodes()
        .then(|| format!(", such as {}", first.name));
    let why = format!("on agents of release 0.3{}", example.unwrap_or_default());
    Some((why, "shoal upgrade status"))
}
