//! Task networks: the accepted requests, and the reported addresses.

use std::sync::Arc;

use serde_json::{Value, json};
use shoal_api::TaskState;
use shoal_api::network::{Joined, Network, PortMapping, Transport};
use shoal_api::notice::{Notice, TaskStatus};

use super::launches::{resources, spec, why};
use super::written::{json as written, modern, status};

/// A task in these networks that holds the ports from 31000 to 31009.
fn asking(networks: &Value) -> Value {
    let mut resources = resources();
    let ports = json!({"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31000, "end": 31009}]}});
    resources.as_array_mut().unwrap().push(ports);
    let container = json!({"type": "MESOS", "network_infos": networks, "hostname": "web-1"});
    json!({"container": container, "resources": resources})
}

fn mapping(host: u16, container: u16, transport: Transport) -> PortMapping {
    PortMapping {
        host,
        container,
        transport,
    }
}

#[test]
fn no_network_is_one_that_can_be_had() {
    let of = |network: Value| json!({"container": {"type": "MESOS", "network_infos": [network]}});
    let none = spec(&of(json!({"name": "none"})));
    assert!(none.has_no_network() && none.unsupported.is_none());
    let machine = spec(&of(json!({})));
    assert!(!machine.has_no_network() && machine.unsupported.is_none());
    assert!(machine.networks().is_empty());
}

#[test]
fn a_network_without_a_name_is_ignored() {
    let nameless = json!({
        "port_mappings": [{"host_port": 9, "container_port": 8888}],
        "groups": ["g"],
        "ip_addresses": [{"protocol": "IPv6"}],
    });
    let alone = spec(&json!({"container": {"type": "MESOS", "network_infos": nameless}}));
    assert!(alone.networks().is_empty() && !alone.has_no_network());
    assert_eq!(alone.unsupported, None);
    let beside = spec(&asking(&json!([nameless, {"name": "a"}])));
    assert_eq!((beside.networks().len(), &beside.unsupported), (1, &None));
}

#[test]
fn networks_are_had_with_ports_that_lead_there() {
    let labels = json!({"labels": [{"key": "a", "value": "b"}]});
    let ports = json!([
        {"host_port": 31000, "container_port": 80},
        {"host_port": 31001, "container_port": 53, "protocol": "udp,TCP"},
    ]);
    let spec = spec(&asking(&json!([
        {"name": "mesos-bridge", "port_mappings": ports, "labels": labels},
        {"name": "other"},
    ])));
    let bridge = Network {
        name: Some(Arc::from("mesos-bridge")),
        ports: vec![
            mapping(31000, 80, Transport::Tcp),
            mapping(31001, 53, Transport::Udp),
            mapping(31001, 53, Transport::Tcp),
        ],
        labels: vec![(Arc::from("a"), Arc::from("b"))],
    };
    let other = Network {
        name: Some(Arc::from("other")),
        ..Network::default()
    };
    assert_eq!(spec.networks(), [bridge, other]);
    assert_eq!(spec.hostname().map(|name| &**name), Some("web-1"));
    assert_eq!(spec.unsupported, None);
}

#[test]
fn what_no_network_can_be_is_refused() {
    let port = |host: u32, container: u32, protocol: &str| {
        let mapping = json!({"host_port": host, "container_port": container, "protocol": protocol});
        json!([{"name": "a", "port_mappings": [mapping, mapping]}])
    };
    for (networks, word) in [
        (json!([{"name": "a"}, {"name": "a"}]), "'a' twice"),
        (port(31000, 80, "tcp"), "31000 twice"),
        (port(31000, 0, "tcp"), "invalid port 0"),
        (port(31000, 70_000, "tcp"), "invalid port 70000"),
        (port(31000, 80, "icmp"), "protocol 'icmp'"),
        (
            json!([{"name": "a", "port_mappings": [{"host_port": 80, "container_port": 80}]}]),
            "Port [ 80 ] not included",
        ),
    ] {
        let told = why(&asking(&networks));
        assert!(told.contains(word), "{networks}: {told}");
    }
    for (network, word) in [
        (json!({"name": "a", "groups": ["g"]}), "groups"),
        (
            json!({"name": "a", "ip_addresses": [{"ip_address": "10.0.0.9"}]}),
            "static IP addresses",
        ),
        (json!({}), "a custom hostname"),
    ] {
        let spec = spec(&asking(&json!([network])));
        let told = spec.unsupported.as_deref().map_or("", String::as_str);
        assert!(told.contains(word), "{network}: {told}");
    }
}

#[test]
fn a_task_is_told_with_its_own_address() {
    let own = Joined {
        name: Arc::from("mesos-bridge"),
        addresses: vec![[172, 31, 128, 2].into()],
        ports: vec![mapping(31000, 80, Transport::Tcp)],
        is_local: true,
    };
    let status = TaskStatus {
        container: Some(shoal_api::ContainerId(1)),
        networks: vec![own],
        ..status("t", TaskState::Running)
    };
    let told = written(&Notice::Update(status), modern());
    let told: Value = serde_json::from_str(&told).unwrap();
    let networks = &told["update"]["status"]["container_status"]["network_infos"];
    let expected = json!([{
        "name": "mesos-bridge",
        "ip_addresses": [{"protocol": "IPv4", "ip_address": "172.31.128.2"}],
        "port_mappings": [{"host_port": 31000, "container_port": 80, "protocol": "tcp"}],
    }]);
    assert_eq!(*networks, expected);
}
