//! The routes that agents do not receive, or whose options are not in effect.

use crate::conditions::{
    INGRESS_CERTIFICATE_FAILING, ROUTE_AUTH_UNAVAILABLE, ROUTE_CLOSED, ROUTE_UNSUPPORTED,
    SERVICE_UNREACHABLE,
};
use shoal_api::{AgentInfo, Feature, ServiceSpec};
use shoal_certificates::passwords::Passwords;
use shoal_proxy::exposure::{Location, exposures};
use shoal_proxy::setup::Settings;
use shoal_proxy::setup::grants::wildcard_of;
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
        Vec::from_iter(all.filter(|it| !it.supports(Feature::RouteRules) && selects(it)))
    });
    let old_agents = old_agents.as_deref();
    let (services, mut problems) = (
        inspector.services(),
        settings_problems(inspector, old_agents),
    );
    for (id, row) in services {
        let decoded = Decoded::of(&row.spec);
        if let Some(route) = decoded.entries_with_rules().next()
            && let Some((why, next)) =
                lack_of_support(inspector, old_agents, &row.spec, Feature::RouteRules)
        {
            let message = format!("route {route} of {id} is not served {why}");
            problems.push(
                problem(Error, ROUTE_UNSUPPORTED, message, next.to_owned())
                    .about(Object::service(id)),
            );
            continue;
        }
        for (port, exposure) in decoded.exposures() {
            let Some((options, route)) = decoded.http(port).zip(exposure.hostnames.first()) else {
                continue;
            };
            if let Some(why) = state.effective_options(options).closed {
                let message = format!("route {route} of {id} answers 503: {why}");
                let next = "shoal apply FILE".to_owned();
                problems
                    .push(problem(Error, ROUTE_CLOSED, message, next).about(Object::service(id)));
            } else if let Some((why, next)) =
                auth_failure(inspector, &passwords, &row.spec, options)
            {
                let message = format!("route {route} of {id} answers 503: {why}");
                problems.push(
                    problem(Error, ROUTE_AUTH_UNAVAILABLE, message, next)
                        .about(Object::service(id)),
                );
            }
            if let Some((why, next)) =
                lack_of_support(inspector, old_agents, &row.spec, Feature::RouteOptions)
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

/// The settings for load balancers that are not in effect.
fn settings_problems(inspector: &Inspector<'_>, old_agents: Option<&[&AgentInfo]>) -> Vec<Problem> {
    let state = &inspector.view.state;
    let Some(settings) = Settings::of(&state.records).filter(|_| inspector.sees_nodes()) else {
        return Vec::new();
    };
    let (config, mut problems) = (&settings.setup.config, Vec::new());
    if let Some([agent, ..]) = old_agents.filter(|_| config.proxy_protocol) {
        let message = format!(
            "agents of an earlier release, such as {}, refuse the PROXY protocol",
            agent.name
        );
        problems.push(problem(
            Error,
            ROUTE_UNSUPPORTED,
            message,
            "shoal upgrade status".to_owned(),
        ));
    }
    let has_certificate = |name: &&String| {
        let names = [Some((*name).clone()), wildcard_of(name)];
        let all = state
            .services
            .services()
            .flat_map(|(_, row)| exposures(&row.spec).into_values());
        let entries = all.filter(|it| it.tls).flat_map(|it| it.hostnames);
        entries
            .filter_map(|it| Location::parse(&it))
            .any(|it| names.contains(&Some(it.host)))
    };
    if let Some(name) = config
        .default_certificate
        .as_ref()
        .filter(|it| !has_certificate(it))
    {
        let message = format!(
            "the ingress has no default certificate: no port with `tls = true` has the host name {name}"
        );
        let next = "shoal ingress status".to_owned();
        problems.push(problem(Warning, INGRESS_CERTIFICATE_FAILING, message, next));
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
    feature: Feature,
) -> Option<(String, &'static str)> {
    let Some(agents) = old_agents else {
        return Some((
            "while the ingress is disabled".to_owned(),
            "shoal ingress enable",
        ));
    };
    let mut agents = agents.iter().filter(|it| !it.supports(feature));
    let first = agents.find(|agent| match spec.site() {
        Some(policy) => agent.site().as_ref() == Some(&policy.site),
        None => !agent.is_confined(),
    })?;
    let example = inspector
        .sees_nodes()
        .then(|| format!(", such as {}", first.name));
    let release = if first.supports(Feature::RouteOptions) {
        "0.4"
    } else {
        "0.3"
    };
    let why = format!(
        "on agents of release {release}{}",
        example.unwrap_or_default()
    );
    Some((why, "shoal upgrade status"))
}
