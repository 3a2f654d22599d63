//! The networks and ports of a service.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::container::NOT_IN_PODS;
use super::output::{At, Output};
use crate::defaults::port_variable;
use crate::model::{HostPort, Network, Port, Protocol, Short};

/// The kind of network that a task is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Host,
    Bridge,
    None,
    Cni,
}

/// Checks the value of `network`.
pub(super) fn mode(out: &mut Output, networks: &[Short<Network>]) -> Mode {
    let (root, mut mode) = (At::default(), Mode::Host);
    for Short(network) in networks {
        mode = match network.built_in() {
            Some("host") => Mode::Host,
            Some("bridge") => Mode::Bridge,
            Some(_) => Mode::None,
            None => Mode::Cni,
        };
        let name = &network.name;
        if name.is_empty() {
            out.refuse(&root, "network", "needs a name, such as \"bridge\"");
        } else if mode != Mode::Cni && networks.len() > 1 {
            let why = format!("\"{name}\" cannot be combined with another network");
            out.refuse(&root, "network", why);
        } else if matches!(mode, Mode::Host | Mode::None) && !network.labels.is_empty() {
            out.refuse(
                &root,
                "network.labels",
                format!("has no effect on \"{name}\""),
            );
        }
    }
    mode
}

pub(super) fn networks(out: &mut Output, networks: &[Short<Network>]) -> Mode {
    let (list, mode) = (
        At::default().join("networks", "network"),
        mode(out, networks),
    );
    out.name(&list, "", "");
    for Short(network) in networks {
        let at = out.next(&list);
        let shown = match mode {
            Mode::Host | Mode::None => json!({ "mode": "host" }),
            Mode::Bridge => json!({ "mode": "container/bridge" }),
            Mode::Cni => json!({ "mode": "container", "name": network.name }),
        };
        out.set(&at, "", "", shown);
        out.set(&at, "labels", "", &network.labels);
    }
    mode
}

/// The ports in the order of `$PORT0`, `$PORT1` and so on.
pub(super) fn ordered(ports: &BTreeMap<String, Port>) -> Vec<(&str, &Port)> {
    let mut all: Vec<_> = ports.iter().map(|(name, port)| (&**name, port)).collect();
    all.sort_by_key(|(_, port)| port.index.map_or(u32::MAX, u32::from));
    all
}

pub(super) fn protocol(protocol: Option<Protocol>) -> &'static str {
    match protocol {
        None | Some(Protocol::Tcp) => "tcp",
        Some(Protocol::Udp) => "udp",
        Some(Protocol::Both) => "udp,tcp",
    }
}

/// Marathon's `hostPort`, where 0 is any port.
fn host_port(port: &Port) -> Option<u16> {
    match port.host {
        None => Some(0),
        Some(HostPort::Number(number)) => Some(number),
        Some(HostPort::None) => None,
    }
}

/// Checks the ports, sets the fields that all three of Marathon's forms have, and returns the place of each port.
fn declare<'a>(
    out: &mut Output,
    list: &At,
    ports: &'a BTreeMap<String, Port>,
    mode: Mode,
) -> Vec<(At, &'a Port)> {
    let (mut places, mut variables) = (Vec::new(), BTreeSet::new());
    for (position, (name, port)) in ordered(ports).into_iter().enumerate() {
        let (at, variable) = (out.next(list).item(name), port_variable(name));
        out.set(&at, "name", "", name);
        out.set(&at, "labels", "labels", &port.labels);
        if name.is_empty() || !variables.insert(variable.clone()) {
            out.refuse(&at, "", format!("needs a name of its own for ${variable}"));
        }
        if port
            .index
            .is_some_and(|index| usize::from(index) != position)
        {
            out.refuse(
                &at,
                "index",
                "indexes must count from 0, without gaps or duplicates",
            );
        }
        if mode == Mode::None {
            out.refuse(&at, "", "cannot be reached with `network = \"none\"`");
        }
        let mapped = [
            ("container", mode == Mode::Host && port.container.is_some()),
            ("network", mode == Mode::Host && port.network.is_some()),
        ];
        let why = "needs `network = \"bridge\"` or a CNI network; on the host network, use `host` for a fixed port";
        out.refuse_any(&at, &mapped, why);
        if port.host == Some(HostPort::None) && mode != Mode::Cni {
            out.refuse(&at, "host", "can be false only in a CNI network");
        }
        if port.publish.is_some() && port.protocol == Some(Protocol::Udp) {
            out.refuse(&at, "publish", "only TCP ports can be published");
        }
        places.push((at, port));
    }
    places
}

/// The fields of a port in a bridge or CNI network.
fn map(out: &mut Output, at: &At, port: &Port) {
    out.set(
        at,
        "containerPort",
        "container",
        port.container.unwrap_or(0),
    );
    out.set(at, "networkNames", "network", Vec::from_iter(&port.network));
}

pub(super) fn of_app(out: &mut Output, ports: &BTreeMap<String, Port>, mode: Mode) {
    let is_mapped = matches!(mode, Mode::Bridge | Mode::Cni);
    let list = match is_mapped {
        true => At::default().join("container/portMappings", "ports"),
        false => At::default().join("portDefinitions", "ports"),
    };
    // Without the list, Marathon adds a port.
    out.insert(&list, "", "", json!([]));
    let is_fixed = |port: &Port| host_port(port).is_some_and(|number| number != 0);
    let has_fixed = ports.values().any(is_fixed);
    for (at, port) in declare(out, &list, ports, mode) {
        out.set(&at, "protocol", "protocol", protocol(port.protocol));
        if is_mapped {
            map(out, &at, port);
            out.set(&at, "hostPort", "host", host_port(port));
            out.set(&at, "servicePort", "service_port", port.service_port);
        } else if has_fixed {
            out.set(&at, "port", "host", host_port(port));
            out.set(&At::default(), "requirePorts", "ports", true);
            let why = "cannot be combined with a fixed `host` port on the host network";
            out.refuse_any(&at, &[("service_port", port.service_port.is_some())], why);
        } else {
            out.set(&at, "port", "service_port", port.service_port);
        }
    }
}

pub(super) fn of_pod(out: &mut Output, at: &At, ports: &BTreeMap<String, Port>, mode: Mode) {
    for (at, port) in declare(out, &at.join("endpoints", "ports"), ports, mode) {
        let protocols = Vec::from_iter(protocol(port.protocol).split(','));
        out.set(&at, "protocol", "protocol", protocols);
        out.set(&at, "hostPort", "host", host_port(port));
        if mode != Mode::Host {
            map(out, &at, port);
        }
        let has_service_port = port.service_port.is_some();
        out.refuse_any(&at, &[("service_port", has_service_port)], NOT_IN_PODS);
    }
}
