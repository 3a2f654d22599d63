//! Checks the published ports and host names of new definitions against the cluster.

use std::collections::BTreeMap;

use shoal_api::member::Member;
use shoal_api::{Feature, FormatLevel, NodeId, ServiceId, ServiceSpec};
use shoal_auth::authorize::Caller;
use shoal_builtin::placement::FixedPorts;
use shoal_builtin::services::{ServiceChange, Wanted};
use shoal_gossip_shell::tags;
use shoal_master::State;
pub use shoal_proxy::conflict::Conflict;
use shoal_proxy::conflict::{Agent, Cluster};
use shoal_proxy::exposure::exposures;
use shoal_proxy::setup::Settings;
use shoal_workload::model::has_path_pattern;

use crate::state::Api;

/// Checks that changes claim no port or host name that another service or a node uses.
///
/// # Errors
/// The first conflict. It names only services that the caller can see.
pub fn check(
    api: &Api,
    caller: &Caller,
    state: &State,
    changes: &[ServiceChange],
) -> Result<(), Conflict> {
    let sight = api.policy.sight(caller);
    let is_visible = |id: &ServiceId, spec: &ServiceSpec| sight.service(id, spec);
    check_as(
        api,
        &is_visible,
        &is_visible,
        &|path| sight.covers(path),
        state,
        changes,
    )
}

/// Checks changes for conflicts, without a caller.
/// The changes can share a host name with the services for which `may_share` holds,
/// and can use the names that belong to the paths for which `acts_for` holds.
///
/// # Errors
/// The first conflict. It names only services for which `is_visible` holds.
pub fn check_as(
    api: &Api,
    is_visible: &dyn Fn(&ServiceId, &ServiceSpec) -> bool,
    may_share: &dyn Fn(&ServiceId, &ServiceSpec) -> bool,
    acts_for: &dyn Fn(&str) -> bool,
    state: &State,
    changes: &[ServiceChange],
) -> Result<(), Conflict> {
    if let Some(ingress) = Settings::of(&state.records) {
        let agents = agents(api, state);
        for change in changes {
            let port = change
                .wanted
                .spec()
                .and_then(|spec| ingress.conflict(spec, &agents));
            let old = state.services.service(&change.service);
            if let Some(port) = port
                && old.and_then(|old| ingress.conflict(&old.spec, &agents)) != Some(port)
            {
                return Err(Conflict {
                    error: format!(
                        "{} cannot use port {port}: the ingress listens on it",
                        change.service
                    ),
                    hint: "route to the service with `hostnames`, or use another port",
                    service: Some(change.service.clone()),
                });
            }
        }
    }
    let mut specs = changes.iter().filter_map(|change| change.wanted.spec());
    if specs.all(|spec| exposures(spec).is_empty() && FixedPorts::of(spec).next().is_none()) {
        return Ok(());
    }
    check_level(state, changes)?;
    check_grants(state, changes)?;
    let agents = agents(api, state);
    let services = state.services.services();
    let cluster = Cluster {
        services: services.map(|(id, row)| (id, &*row.spec)).collect(),
        agents,
        is_visible,
        may_share,
    };
    let redefined = changes.iter().filter(|it| it.wanted != Wanted::Restart);
    let redefined: Vec<_> = redefined
        .map(|it| (&it.service, it.wanted.spec()))
        .collect();
    cluster.check(&redefined)?;
    shoal_proxy::ownership::check(state, acts_for, &redefined)
}

/// Masters of release 0.2.0 ignore a host name that has a path, and those of 0.3.0 ignore a wildcard.
fn check_level(state: &State, changes: &[ServiceChange]) -> Result<(), Conflict> {
    let specs = changes.iter().filter_map(|change| change.wanted.spec());
    for entry in specs.flat_map(exposures).flat_map(|(_, it)| it.hostnames) {
        let (what, level) = match (entry.starts_with("*."), entry.contains('/')) {
            _ if has_path_pattern(&entry) => ("path pattern", Feature::RouteRules.level().0),
            (true, _) => ("wildcard", 4),
            (false, true) => ("path", 3),
            (false, false) => continue,
        };
        if state.level() < FormatLevel(level) {
            return Err(Conflict {
                error: format!("a {what} in `hostnames` needs format level {level}"),
                hint: "upgrade all masters, then run `shoal upgrade finalize`",
                service: None,
            });
        }
    }
    Ok(())
}

/// Grants also apply while the ingress is disabled, because an external router serves the same host names.
fn check_grants(state: &State, changes: &[ServiceChange]) -> Result<(), Conflict> {
    let settings: Settings = state.records.get(Settings::NAME).unwrap_or_default();
    let refusal = changes.iter().find_map(|it| {
        let old = state.services.service(&it.service).map(|row| &*row.spec);
        Some((
            settings.change_refusal(&it.service, old, it.wanted.spec()?)?,
            &it.service,
        ))
    });
    let hint = "an administrator grants it with `shoal ingress wildcard set` or `shoal ingress issuer set`";
    refusal.map_or(Ok(()), |(error, id)| {
        Err(Conflict {
            error,
            hint,
            service: Some(id.clone()),
        })
    })
}

/// Checks that no node or service uses the ports of the ingress on its agents.
///
/// # Errors
/// The first conflict.
pub fn check_ingress(api: &Api, state: &State, ingress: &Settings) -> Result<(), Conflict> {
    let (agents, selects) = (agents(api, state), ingress.filter(state));
    let of_nodes = agents
        .iter()
        .filter(|it| selects(it.info))
        .filter_map(|agent| {
            let port = ingress
                .setup
                .ports()
                .find(|it| agent.own_ports.contains(it))?;
            Some((
                port,
                format!("Shoal itself listens on it on {}", agent.info.name),
            ))
        });
    let of_services = state.services.services().filter_map(|(id, row)| {
        Some((
            ingress.conflict(&row.spec, &agents)?,
            format!("{id} uses it on the same agents"),
        ))
    });
    let first = of_nodes.chain(of_services).next();
    first.map_or(Ok(()), |(port, why)| {
        Err(Conflict {
            error: format!("the ingress cannot use port {port}: {why}"),
            hint: "free the port, or choose other ports or agents for the ingress",
            service: None,
        })
    })
}

fn agents<'a>(api: &Api, state: &'a State) -> Vec<Agent<'a>> {
    let members = api.board.members();
    let members: BTreeMap<NodeId, &Member> = members.iter().map(|it| (it.id, it)).collect();
    let agents = state.offers.agents().map(|(_, row)| {
        let mut own_ports = vec![row.info.http.port];
        if let Some(member) = members.get(&row.info.node) {
            let tagged = tags::http(member).into_iter().chain(tags::peer(member));
            own_ports.extend(tagged.map(|it| it.port).chain([member.gossip.port()]));
        }
        let info = &*row.info;
        Agent { info, own_ports }
    });
    agents.collect()
}
