//! The networks and ports of a service.

use std::collections::BTreeSet;

use shoal_api::extension::Extension;
use shoal_api::network::{Outside, Transport};
use shoal_api::service::ServicePort;

use super::extension;
use super::source::{Source, unless};
use crate::defaults::port_variable;
use crate::model::{HostPort, Network, OneOrMany, Port, Protocol, Short};

pub(super) fn networks(networks: &[shoal_api::network::Network]) -> OneOrMany<Short<Network>> {
    let networks = networks.iter().map(|network| {
        let (name, labels) = (network.name.as_deref(), network.labels.iter());
        Short(Network {
            name: name.unwrap_or("bridge").to_owned(),
            cni: name.is_some_and(|name| Network::BUILT_IN.contains(&name)),
            labels: (labels.map(|(key, value)| (key.to_string(), value.to_string()))).collect(),
        })
    });
    OneOrMany(networks.collect())
}

/// A name for each port. One without a name, or whose variable another port has, is named after its position.
pub(super) fn names(ports: &[ServicePort]) -> Vec<String> {
    let mut variables = BTreeSet::new();
    let own = ports.iter().map(|port| {
        let name = port.name.as_deref().filter(|name| !name.is_empty());
        name.filter(|name| variables.insert(port_variable(name)))
    });
    let own: Vec<Option<&str>> = own.collect();
    let names = own.into_iter().enumerate().map(|(index, name)| {
        name.map(str::to_owned).unwrap_or_else(|| {
            let mut name = format!("port{index}");
            while !variables.insert(port_variable(&name)) {
                name.push('x');
            }
            name
        })
    });
    names.collect()
}

pub(super) fn protocol(transports: &[Transport]) -> Option<Protocol> {
    let has = |transport| transports.contains(&transport);
    match (has(Transport::Tcp), has(Transport::Udp)) {
        (_, false) => None,
        (false, true) => Some(Protocol::Udp),
        (true, true) => Some(Protocol::Both),
    }
}

/// The port that is stored at `at`, and is called `name` in the native format.
pub(super) fn port(
    source: &mut Source,
    at: &str,
    name: &str,
    parsed: &ServicePort,
    extension: &Extension,
) -> Port {
    let mut port = extension::port(extension, parsed.name.as_deref());
    source.skip_default(at, "name", name);
    source.skip(at, "hostPort containerPort networkNames/0");
    port.labels = source.labels(at);
    port.host = match parsed.outside() {
        Outside::Any => None,
        Outside::Number(number) => Some(HostPort::Number(number)),
        Outside::Nothing => Some(HostPort::None),
    };
    if let Some(mapping) = &parsed.mapping {
        port.container = unless(mapping.inside, 0);
        port.network = mapping.network.as_deref().map(str::to_owned);
    }
    // The stored number, because the parsed one can have been assigned.
    let number = source.port(at, "port").or(source.port(at, "servicePort"));
    port.service_port = number.filter(|_| !parsed.fixed);

    let list = source.take::<Vec<String>>(at, "protocol");
    let words = list
        .map(|list| list.join(","))
        .or_else(|| source.text(at, "protocol"));
    let words = words.unwrap_or_default().to_ascii_lowercase();
    let mut transports = Vec::new();
    for word in words
        .split(',')
        .map(str::trim)
        .filter(|word| !word.is_empty())
    {
        transports.push(Transport::named(word).unwrap_or_else(|| {
            source.warn(format!(
                "the protocol `{word}` of port `{name}` is written as `tcp`"
            ));
            Transport::Tcp
        }));
    }
    port.protocol = protocol(&transports);
    port
}
