//! Reads the options of published ports from a service's stored definition.

use std::collections::BTreeMap;

use shoal_api::ServiceSpec;
pub use shoal_site::plan::Listener;
use shoal_workload::model::{Protocol, ProxyProtocol, Service};

/// The published ports that have options, by name.
pub fn of(spec: &ServiceSpec) -> BTreeMap<String, Listener> {
    // Searching is much faster than parsing.
    let text = std::str::from_utf8(&spec.definition).unwrap_or_default();
    if !["\"udp\"", "_protocol\"", "\"publish_address\""]
        .iter()
        .any(|word| text.contains(word))
    {
        return BTreeMap::new();
    }
    let service = Service::stored(&spec.definition).unwrap_or_default();
    let listeners = service.ports_with_publish_options().map(|(name, port)| {
        let listener = Listener {
            udp: port.published_protocol() != Protocol::Tcp,
            omits_tcp: port.published_protocol() == Protocol::Udp,
            address: port.publish_address.clone().unwrap_or_default(),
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
