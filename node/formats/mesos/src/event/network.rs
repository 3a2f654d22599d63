//! Renders a task's addresses as Mesos' `NetworkInfo`, for frameworks and name servers.

use std::net::IpAddr;

use shoal_api::network::{Joined, PortMapping};

use crate::proto::v1;
use crate::proto::v1::network_info::{IpAddress, PortMapping as WireMapping, Protocol};

/// The networks of a task: its own, or that of its agent with this address.
pub fn networks(own: &[Joined], agent: Option<IpAddr>) -> Vec<v1::NetworkInfo> {
    if own.is_empty() {
        return agent.map(of_machine).into_iter().collect();
    }
    own.iter().map(joined).collect()
}

fn of_machine(address: IpAddr) -> v1::NetworkInfo {
    v1::NetworkInfo {
        ip_addresses: vec![written(address)],
        ..v1::NetworkInfo::default()
    }
}

fn joined(network: &Joined) -> v1::NetworkInfo {
    v1::NetworkInfo {
        name: Some(network.name.to_string()),
        ip_addresses: network.addresses.iter().copied().map(written).collect(),
        port_mappings: network.ports.iter().map(mapping).collect(),
        ..v1::NetworkInfo::default()
    }
}

fn written(address: IpAddr) -> IpAddress {
    let protocol = if address.is_ipv4() {
        Protocol::IPv4
    } else {
        Protocol::IPv6
    };
    IpAddress {
        protocol: Some(protocol.into()),
        ip_address: Some(address.to_string()),
    }
}

fn mapping(port: &PortMapping) -> WireMapping {
    WireMapping {
        host_port: Some(port.host.into()),
        container_port: Some(port.container.into()),
        protocol: Some(port.transport.as_str().to_owned()),
    }
}
