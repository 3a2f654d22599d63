//! The published ports of services, and the agents that publish them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use shoal_api::{AgentInfo, Feature, FormatLevel, HostPort, NodeId};
use shoal_auth::authorize::Sight;
use shoal_master::{State, site_settings};
use shoal_proxy::exposure::Selection;
use shoal_proxy::protocol::Listener;
use shoal_routes::table::{Deriver, Endpoint};
use shoal_v1::published::{PublishedPort, Taken};

use crate::limits::PUBLISHED_ADDRESSES;
use crate::observed::AgentReports;

/// The published endpoints that a caller can see, by service.
pub fn endpoints(state: &State, sight: &Sight) -> Vec<Endpoint> {
    let mut endpoints = Deriver::default().endpoints(state);
    endpoints.retain(|it| it.exposure.publish.is_some() && is_visible(state, sight, it));
    endpoints.sort_by(|a, b| a.service.cmp(&b.service));
    endpoints
}

/// Whether a caller can see the service of an endpoint.
pub fn is_visible(state: &State, sight: &Sight, endpoint: &Endpoint) -> bool {
    let row = state.services.service(&endpoint.service);
    row.is_some_and(|row| sight.service(&endpoint.service, &row.spec))
}

/// Adds to each endpoint the agents that publish it.
pub fn describe(
    state: &State,
    reports: &AgentReports,
    endpoints: Vec<Endpoint>,
) -> Vec<PublishedPort> {
    if endpoints.is_empty() {
        return Vec::new();
    }
    let mut agents: Vec<_> = state.offers.agents().map(|(_, row)| row).collect();
    let floating = floating_addresses(state, reports);
    agents.sort_by_key(|row| {
        (
            !floating.contains_key(&row.info.node),
            !row.is_connected(),
            row.info.name.as_str(),
        )
    });
    let ports = endpoints.into_iter().filter_map(|endpoint| {
        let mut port = PublishedPort {
            service: endpoint.service.to_string(),
            name: endpoint.name,
            port: endpoint.exposure.publish?,
            instances: endpoint.backends.len() as u32,
udp: endpoint.listener.as_ref().is_some_and(|it| it.udp),
            ..PublishedPort::default()
        };
        let listener = endpoint.listener.as_ref();
        let encoded = Listener::encode_port(port.port, listener);
        let selection = Selection::of(&endpoint.exposure.publish_on);
        let selects = selection.filter();
        // The agents of a site publish its ports without a master.
        let candidates = agents.iter().filter(|row| match &endpoint.site {
            Some(site) => row.info.site().as_ref() == Some(site),
            None => row.is_connected() && !row.info.is_confined(),
        });
        for agent in (candidates.map(|row| &*row.info)).filter(|agent| selects(agent)) {
            let mut failures = reports.failures.get(&agent.node).into_iter().flat_map(|it| &**it);
            let failure =
                failures.find(|it| it.port == encoded && it.service == port.service);
            let error = match FormatLevel::of_agent(&agent.version) {
                level if !level.supports(Feature::PublishedPorts) => {
                    Some("its release cannot publish ports; upgrade it".to_owned())
                }
                level if listener.is_some() && !level.supports(Feature::PublishOptions) => Some("its release cannot publish UDP, `publish_address` or `proxy_protocol`; upgrade it".to_owned()),
                _ => failure.map(|failure| failure.error.clone()),
            };
            if let Some(error) = error {
                let agent = agent.name.to_string();
                port.taken.push(Taken { agent, error });
                continue;
            }
            port.agents += 1;
            if port.addresses.len() < PUBLISHED_ADDRESSES {
                let floating = floating.get(&agent.node).copied();
                port.addresses.push(address(agent, floating, port.port, listener));
                port.addresses.dedup();
            }
        }
        Some(port)
    });
    ports.collect()
}

/// The floating addresses by holder. In a site without a connected agent, the first agent stands in for the holder.
fn floating_addresses(state: &State, reports: &AgentReports) -> BTreeMap<NodeId, IpAddr> {
    let reported = reports.floating.iter();
    let held =
        reported.filter_map(|(_, it)| Some((it.holder?.into(), Ipv4Addr::from(it.address).into())));
    let cut_off = state
        .sites()
        .into_iter()
        .filter(|(_, site)| site.connected() == 0);
    let presumed = cut_off.filter_map(|(name, site)| {
        let address = site_settings::of(&state.records, &name).floating_address;
        Some((site.members.first()?.1.info.node, address.parse().ok()?))
    });
    held.chain(presumed).collect()
}

/// Where an agent listens for a published port.
fn address(
    agent: &AgentInfo,
    floating: Option<IpAddr>,
    port: u16,
    listener: Option<&Listener>,
) -> String {
    let ip = listener.and_then(|it| it.address_on(agent.http.ip().as_slice()));
    let ip = ip.filter(|ip| !ip.is_unspecified()).or(floating);
    let host = ip.map_or_else(|| agent.http.host.to_string(), |ip| ip.to_string());
    let protocols = match listener {
        Some(it) if it.omits_tcp => "/udp",
        Some(it) if it.udp => "/tcp+udp",
        Some(_) | None => "",
    };
    format!("{}{protocols}", HostPort::new(&host, port))
}
