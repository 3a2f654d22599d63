//! `GET /shoal/v1/published`: the published ports, where they are reachable, and where they are taken.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use shoal_api::{AgentInfo, Feature, FormatLevel, HostPort, NodeId};
use shoal_auth::authorize::Sight;
use shoal_master::{State, site_settings};
use shoal_proxy::exposure::Selection;
use shoal_proxy::protocol::Listener;
use shoal_routes::hub::Hub;
use shoal_routes::table::{Deriver, Endpoint};
use shoal_v1::published::{InstancePort, Published, PublishedPort, Taken};

use super::paging::Paging;
use super::{Call, Outcome};
use crate::limits::PUBLISHED_ADDRESSES;

impl Call<'_> {
    pub(super) async fn published(&self) -> Outcome {
        let (hub, sight) = (Arc::clone(&self.api.routes), self.sight());
        let adds_unpublished = self.parameter("unpublished").as_deref() == Some("true");
        let paging = Paging::of(self.query)?;
        self.written(self.view().await?, move |view| {
            let state = &*view.state;
            let mut endpoints = endpoints(state, &sight);
            let unpublished = match adds_unpublished {
                true => unpublished(state, &sight, &paging, &endpoints),
                false => Vec::new(),
            };
            endpoints.retain(|it| paging.matches(&[it.service.as_str(), &it.name]));
            let (page, total) = paging.page(endpoints);
            Published {
                ports: describe(state, &hub, page),
                total,
                unpublished,
            }
        })
        .await
    }
}

/// The published endpoints that a caller can see, by service.
pub(super) fn endpoints(state: &State, sight: &Sight) -> Vec<Endpoint> {
    let mut endpoints = Deriver::default().endpoints(state);
    endpoints.retain(|it| it.exposure.publish.is_some() && is_visible(state, sight, it));
    endpoints.sort_by(|a, b| a.service.cmp(&b.service));
    endpoints
}

/// Whether a caller can see the service of an endpoint.
pub(super) fn is_visible(state: &State, sight: &Sight, endpoint: &Endpoint) -> bool {
    let row = state.services.service(&endpoint.service);
    row.is_some_and(|row| sight.service(&endpoint.service, &row.spec))
}

/// Adds to each endpoint the agents that publish it.
pub(super) fn describe(state: &State, hub: &Hub, endpoints: Vec<Endpoint>) -> Vec<PublishedPort> {
    if endpoints.is_empty() {
        return Vec::new();
    }
    let mut agents: Vec<_> = state.offers.agents().map(|(_, row)| row).collect();
    let floating = floating_addresses(state, hub);
    agents.sort_by_key(|row| {
        (
            !floating.contains_key(&row.info.node),
            !row.is_connected(),
            row.info.name.as_str(),
        )
    });
    let reports = hub.failures();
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
            let mut failures = reports.get(&agent.node).into_iter().flat_map(|it| &**it);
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
fn floating_addresses(state: &State, hub: &Hub) -> BTreeMap<NodeId, IpAddr> {
    let reported = hub.floating.reports(state).into_iter();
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

/// The ports of one healthy instance of each visible service that publishes no port.
fn unpublished(
    state: &State,
    sight: &Sight,
    paging: &Paging,
    published: &[Endpoint],
) -> Vec<InstancePort> {
    let publishing: BTreeSet<&str> = published.iter().map(|it| it.service.as_str()).collect();
    let mut ports = Vec::new();
    for (id, row) in state.services.services() {
        let is_wanted = !publishing.contains(id.as_str()) && paging.matches(&[id.as_str()]);
        if !is_wanted || !sight.service(id, &row.spec) {
            continue;
        }
        let mut instances = state.services.instances_of(row.number);
        let Some((placed, spec)) = instances.find_map(|(_, instance)| {
            let placed = instance.placed().filter(|placed| placed.serves())?;
            Some((placed, row.goal.definition(instance.configured)))
        }) else {
            continue;
        };
        ports.extend((0..spec.ports.len()).filter_map(|position| {
            let (own, port) = placed.place(spec, position);
            let host = own.map_or_else(|| placed.host.to_string(), |own| own.to_string());
            Some(InstancePort {
                service: id.to_string(),
                port: port?,
                address: HostPort::new(&host, port?).to_string(),
            })
        }));
    }
    ports
}
