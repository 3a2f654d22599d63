//! Maps host ports to container ports for instances in container networks.

use std::net::IpAddr;

use shoal_api::ServiceSpec;
use shoal_api::network::{Network, PortMapping, routed};
use shoal_api::service::ServicePort;
use shoal_api::task::Demand;

use crate::services::Placed;

/// The port on which an instance listens, given the `port` that was allocated for `wanted`.
pub(super) fn inside(wanted: &ServicePort, port: u16) -> u16 {
    let mapping = wanted.mapping.as_ref();
    let listens = mapping.map(|mapping| mapping.inside);
    listens.filter(|port| *port != 0).unwrap_or(port)
}

/// The container ports of an instance, in the order of the service's ports.
pub(super) fn container_ports(spec: &ServiceSpec, ports: &[u16]) -> Vec<u16> {
    let both = spec.ports.iter().zip(ports);
    both.map(|(wanted, port)| inside(wanted, *port)).collect()
}

/// The networks and port mappings that an instance requests from its agent.
pub(super) fn demand(spec: &ServiceSpec, ports: &[u16]) -> Option<Demand> {
    if spec.networks.is_empty() {
        return None;
    }
    let mut networks: Vec<Network> = spec.networks.clone();
    for (wanted, port) in spec.ports.iter().zip(ports) {
        let Some(mapping) = wanted.mapping.as_ref().filter(|_| wanted.has_host_port()) else {
            continue;
        };
        let named = mapping.network.as_ref();
        let at = named.and_then(|name| {
            let mut all = networks.iter();
            all.position(|network| network.name.as_ref() == Some(name))
        });
        let container = inside(wanted, *port);
        let mappings = mapping.transports.iter().map(|transport| PortMapping {
            host: *port,
            container,
            transport: *transport,
        });
        networks[at.unwrap_or(0)].ports.extend(mappings);
    }
    Some(Demand::Networks(networks))
}

impl Placed {
    /// The address and the port at which clients reach the service's port at position `at`. Without a routed container
    /// address, the address is `None` and the port is the host port, if there is one.
    pub fn place(&self, spec: &ServiceSpec, at: usize) -> (Option<IpAddr>, Option<u16>) {
        let (port, own) = (self.ports.get(at).copied(), routed(&self.networks));
        match (own, spec.ports.get(at)) {
            (Some(own), Some(wanted)) => (Some(own), port.map(|port| inside(wanted, port))),
            (None, Some(wanted)) if !wanted.has_host_port() => (None, None),
            (own, _) => (own, port),
        }
    }

    /// Its host ports, without the ports that exist only in container networks.
    pub fn machine_ports(&self, spec: &ServiceSpec) -> Vec<u16> {
        let ports = self.ports.iter().enumerate();
        let is_there = |at: usize| spec.ports.get(at).is_none_or(ServicePort::has_host_port);
        let own = ports.filter(|(at, _)| is_there(*at));
        own.map(|(_, port)| *port).collect()
    }
}

#[cfg(test)]
mod tests {

    use std::sync::Arc;

    use shoal_api::network::{Joined, Mapping, Outside, Transport};

    use super::*;
    use crate::services::tests::{World, id, spec};

    fn port(outside: Outside, inside: u16, network: Option<&str>) -> ServicePort {
        ServicePort {
            port: 10_000,
            name: None,
            fixed: false,
            mapping: Some(Mapping {
                outside,
                inside,
                transports: vec![Transport::Tcp],
                network: network.map(Arc::from),
            }),
        }
    }

    fn network(name: Option<&str>) -> Network {
        Network {
            name: name.map(Arc::from),
            ..Network::default()
        }
    }

    #[test]
    fn each_port_is_mapped_in_its_own_network() {
        let mut web = spec(1, 1);
        web.networks = vec![network(None), network(Some("far"))];
        web.ports = vec![
            port(Outside::Any, 80, None),
            port(Outside::Number(31_005), 0, Some("far")),
            port(Outside::Nothing, 9000, None),
        ];
        let ports = [31_000, 31_005, 9000];
        assert_eq!(container_ports(&web, &ports), [80, 31_005, 9000]);
        let Some(Demand::Networks(networks)) = demand(&web, &ports) else {
            panic!("it has networks");
        };
        let leads = |at: usize| -> Vec<(u16, u16)> {
            let ports = networks[at].ports.iter();
            ports.map(|port| (port.host, port.container)).collect()
        };
        assert_eq!(
            (leads(0), leads(1)),
            (vec![(31_000, 80)], vec![(31_005, 31_005)])
        );
        assert_eq!(demand(&spec(1, 1), &[31_000]), None);
    }

    #[test]
    fn a_container_address_is_advertised_only_if_it_is_routed() {
        let mut world = World::new(1);
        let mut web = spec(1, 1);
        web.networks = vec![network(None)];
        web.ports = vec![
            port(Outside::Any, 80, None),
            port(Outside::Nothing, 9000, None),
        ];
        world.set(&[("/web", web.clone())]).unwrap();
        world.place();
        let number = world.services.service(&id("/web")).unwrap().number;
        let mut instances = world.services.instances_of(number);
        let mut placed = instances.next().unwrap().1.placed().unwrap().clone();
        let own = placed.ports[0];
        assert_eq!(placed.machine_ports(&web), [own]);
        let joined = |is_local| Joined {
            name: Arc::from("x"),
            addresses: vec![[10, 9, 0, 2].into()],
            ports: Vec::new(),
            is_local,
        };
        placed.networks = vec![joined(true)];
        assert_eq!(placed.place(&web, 0), (None, Some(own)));
        assert_eq!(placed.place(&web, 1), (None, None));
        placed.networks = vec![joined(false)];
        assert_eq!(
            placed.place(&web, 0),
            (Some([10, 9, 0, 2].into()), Some(80))
        );
    }
}
