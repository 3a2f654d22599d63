//! The networks of a workload, the ports of a service and the port mappings of a job.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use shoal_api::limits::{MAPPINGS_PER_TASK, NETWORKS_PER_TASK};
use shoal_api::network::{self, Transport};
use shoal_api::network::{Mapping, Outside};
use shoal_api::service::ServicePort;
use shoal_api::task::Demand;

use super::key::Key;
use super::route::{self, is_secret_name};
use crate::defaults::port_variable;
use crate::limits::PORTS;
use crate::model::{Container, Network, NetworkMode, Port, PortMapping, Protocol, Service, Short};

/// The networks that a task joins. The list is empty for the host network and for no network.
pub(super) fn networks(key: &Key, all: &[Short<Network>]) -> Vec<network::Network> {
    let (key, mut names, mut joined) = (key.at("network"), BTreeSet::new(), Vec::new());
    key.at_most("", all.len(), NETWORKS_PER_TASK);
    for Short(one) in all {
        let (name, mode) = (one.name.as_str(), one.mode());
        key.refuse_if(name.is_empty(), "", "needs a name, such as \"bridge\"");
        let why = format!("\"{name}\" cannot be combined with another network");
        key.refuse_if(mode != NetworkMode::Cni && all.len() > 1, "", &why);
        key.refuse_if(!names.insert(name), "", "a network is listed twice");
        if mode.is_mapped() {
            let labels = one
                .labels
                .iter()
                .map(|(key, value)| (key.as_str().into(), value.as_str().into()));
            let name = (mode == NetworkMode::Cni).then(|| name.into());
            joined.push(network::Network {
                name,
                ports: Vec::new(),
                labels: labels.collect(),
            });
        } else if !one.labels.is_empty() {
            key.refuse("labels", format!("has no effect on \"{name}\""));
        }
    }
    joined
}

fn transports(protocol: Option<Protocol>) -> Vec<Transport> {
    match protocol {
        None | Some(Protocol::Tcp) => vec![Transport::Tcp],
        Some(Protocol::Udp) => vec![Transport::Udp],
        Some(Protocol::Both) => vec![Transport::Udp, Transport::Tcp],
    }
}

/// The ports of all containers, in their order.
pub(super) fn ports(
    root: &Key,
    service: &Service,
    containers: &[(Key, &Container)],
) -> Vec<ServicePort> {
    let (mut ports, mut variables) = (Vec::new(), BTreeSet::new());
    let (mut numbers, mut listeners) = (BTreeSet::new(), BTreeMap::new());
    for (container, (outer, own)) in containers.iter().enumerate() {
        let has_fixed = own.ports.values().any(|port| port.host_port() > Some(0));
        for (position, (name, written)) in own.ordered_ports().into_iter().enumerate() {
            let (key, variable) = (outer.at("ports").item(name), port_variable(name));
            let why = format!("needs a name of its own for ${variable}");
            key.refuse_if(name.is_empty() || !variables.insert(variable), "", &why);
            let is_misplaced = written.index.is_some_and(|it| usize::from(it) != position);
            key.refuse_if(
                is_misplaced,
                "index",
                "indexes must count from 0, without gaps or duplicates",
            );
            check_port(&key, service, written);
            check_tls_secret(&key, written);
            check_issuer(&key, written);
            route::check(&key, service, written);
            let port = port(name, written, NetworkMode::of(&service.network.0));
            if written.service_port.is_some() {
                let why = "is for external load balancers, which do not see a service with sidecars; use `publish`";
                key.refuse_if(service.is_pod(), "service_port", why);
                let why = "cannot be combined with a fixed `host` port on the host network";
                key.refuse_if(has_fixed && port.mapping.is_none(), "service_port", why);
            }
            // Only the mappings of a single container can share a host port between TCP and UDP.
            let (number, used) = match &port.mapping {
                Some(_) if service.is_pod() => (written.host_port(), Some(Protocol::Both)),
                Some(_) => (written.host_port(), written.protocol),
                None => (Some(port.port), Some(Protocol::Both)),
            };
            let is_taken = number > Some(0)
                && !transports(used)
                    .into_iter()
                    .all(|it| numbers.insert((number, it)));
            outer.refuse_if(is_taken, "ports", "two ports have the same number");
            let is_taken = written.container > Some(0)
                && *listeners.entry(written.container).or_insert(container) != container;
            key.refuse_if(
                is_taken,
                "container",
                "is used by another container, and they share one network",
            );
            ports.push(port);
        }
    }
    root.at_most("ports", ports.len(), PORTS);
    ports
}

fn check_publish_options(key: &Key, own: &Port) {
    for (name, is_set) in [
        ("publish_address", own.publish_address.is_some()),
        ("publish_protocol", own.publish_protocol.is_some()),
        ("proxy_protocol", own.proxy_protocol.is_some()),
    ] {
        key.refuse_if(
            is_set && own.publish.is_none(),
            name,
            "has no effect without `publish`",
        );
    }
    if let Some(address) = &own.publish_address {
        let is_valid = address.parse().is_ok_and(|it: IpAddr| !it.is_multicast());
        key.refuse_if(
            !is_valid,
            "publish_address",
            "must be a unicast IP address without a port, such as \"127.0.0.1\"",
        );
    }
    let (served, published) = (
        own.protocol.unwrap_or(Protocol::Tcp),
        own.published_protocol(),
    );
    key.refuse_if(
        served != published && served != Protocol::Both,
        "publish_protocol",
        "needs `protocol = \"both\"`",
    );
    key.refuse_if(
        own.proxy_protocol.is_some() && published == Protocol::Udp,
        "proxy_protocol",
        "applies only to TCP",
    );
}

fn check_port(key: &Key, service: &Service, own: &Port) {
    let (networks, host) = (&service.network.0, own.host_port());
    let mode = NetworkMode::of(networks);
    key.refuse_if(
        mode == NetworkMode::None,
        "",
        "cannot be reached with `network = \"none\"`",
    );
    let why = "needs `network = \"bridge\"` or a CNI network; on the host network, use `host` for a fixed port";
    key.refuse_if(
        mode == NetworkMode::Host && own.container.is_some(),
        "container",
        why,
    );
    key.refuse_if(
        mode == NetworkMode::Host && own.network.is_some(),
        "network",
        why,
    );
    key.refuse_if(
        host.is_none() && mode != NetworkMode::Cni && service.private_network.0.is_empty(),
        "host",
        "can be false only in a CNI network",
    );
    key.refuse_if(
        service.is_pod() && host.is_none() && own.container <= Some(0),
        "container",
        "is required with `host = false`",
    );
    check_publish_options(key, own);
    key.refuse_if(
        own.publish == Some(0),
        "publish",
        "a published port must be between 1 and 65535",
    );
    key.refuse_if(
        own.publish_on.iter().any(|it| !it.is_comparison()),
        "publish_on",
        "takes only `==`, `!=`, `=~` and `!~`",
    );
    match &own.network {
        Some(name) => {
            let is_joined =
                mode == NetworkMode::Cni && networks.iter().any(|it| it.0.name == *name);
            key.refuse_if(
                !is_joined,
                "network",
                "must be a CNI network that the service's `network` names",
            );
        }
        None => key.refuse_if(
            host.is_some() && networks.len() > 1,
            "network",
            "is required with several networks",
        ),
    }
}

fn check_tls_secret(key: &Key, own: &Port) {
    let Some(name) = &own.tls_secret else { return };
    let why = "must be the name of a secret, such as \"shop/tls\"";
    key.refuse_if(!is_secret_name(name), "tls_secret", why);
    let why = "needs `hostnames` and `tls = true`";
    key.refuse_if(!own.tls || own.hostnames.is_empty(), "tls_secret", why);
}

fn check_issuer(key: &Key, own: &Port) {
    let Some(name) = &own.issuer else { return };
    key.refuse_if(name.is_empty(), "issuer", "must be the name of an issuer");
    let why = "needs `hostnames` and `tls = true`";
    key.refuse_if(!own.tls || own.hostnames.is_empty(), "issuer", why);
    let why = "cannot be combined with `tls_secret`";
    key.refuse_if(own.tls_secret.is_some(), "issuer", why);
}

fn port(name: &str, own: &Port, mode: NetworkMode) -> ServicePort {
    let host = own.host_port();
    let fixed = host.filter(|number| *number != 0 && !mode.is_mapped());
    ServicePort {
        port: fixed.or(own.service_port).unwrap_or(0),
        name: Some(name.into()),
        fixed: fixed.is_some(),
        mapping: mode.is_mapped().then(|| Mapping {
            outside: match host {
                None => Outside::Nothing,
                Some(0) => Outside::Any,
                Some(number) => Outside::Number(number),
            },
            inside: own.container.unwrap_or(0),
            transports: transports(own.protocol),
            network: own.network.as_deref().map(Into::into),
        }),
    }
}

/// The network of a job's or a lane's tasks.
pub(super) fn demand(
    root: &Key,
    all: &[Short<Network>],
    mappings: &[PortMapping],
) -> Option<Demand> {
    let mut joined = networks(root, all);
    for (index, mapping) in mappings.iter().enumerate() {
        let (key, host) = (root.at("port_mappings").item(index), mapping.host);
        key.refuse_if(host == 0, "host", "is required, and cannot be 0");
        let target = mapping.position(all).and_then(|it| joined.get_mut(it));
        let why = "must be a bridge or CNI network that the job's `network` names";
        if let Some(target) = key.accept("network", target.ok_or(why)) {
            let container = mapping.container.filter(|it| *it != 0).unwrap_or(host);
            let each = transports(mapping.protocol).into_iter();
            (target.ports).extend(each.map(|transport| network::PortMapping {
                host,
                container,
                transport,
            }));
        }
    }
    let count = joined.iter().map(|it| it.ports.len()).sum();
    root.at_most("port_mappings", count, MAPPINGS_PER_TASK);
    match NetworkMode::of(all) {
        NetworkMode::Host => None,
        NetworkMode::None => Some(Demand::NoNetwork),
        NetworkMode::Bridge | NetworkMode::Cni => Some(Demand::Networks(joined)),
    }
}
