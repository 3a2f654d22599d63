//! Reads the options of published ports from a service's stored definition.

use std::collections::BTreeMap;

use shoal_api::ServiceSpec;
use shoal_workload::Decoded;
use shoal_workload::model::{Protocol, ProxyProtocol};

pub use shoal_site::plan::Listener;

/// The published ports that have options, by name.
pub fn of(spec: &ServiceSpec) -> BTreeMap<String, Listener> {
    let decoded = Decoded::of(spec);
    let Some(service) = decoded.native() else {
        return BTreeMap::new();
    };
    let listeners = service
        .ports_with_publish_options
        .iter()
        .map(|(name, port)| {
            let listener = Listener {
                udp: port.published_protocol() != Protocol::Tcp,
                omits_tcp: port.published_protocol() == Protocol::Udp,
                address: port.publish_address.clone().unwrap_or_default(),
                loopback: service.is_in_project && port.publish_address.is_none(),
                proxy_protocol: match port.proxy_protocol {
                    None => 0,
                    Some(ProxyProtocol::V1) => 1,
                    Some(ProxyProtocol::V2) => 2,
                },
            };
            (name.clone(), listener)
        });
    listeners.collect()
}
