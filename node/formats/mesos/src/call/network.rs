//! Translates Mesos' `NetworkInfo`, and its equivalent in `DockerInfo`.

use std::sync::Arc;

use shoal_api::limits::{HOSTNAME_BYTES, MAPPINGS_PER_TASK, NETWORKS_PER_TASK};
use shoal_api::network::{Network, PortMapping, Transport};
use shoal_api::task::Demand;
use shoal_api::{Resources, TaskSpec, Value};

use crate::proto::v1;
use crate::proto::v1::container_info::Type;
use crate::proto::v1::container_info::docker_info::Network as Mode;
use crate::proto::v1::network_info::Protocol;

/// Docker's name for "no network".
const NONE: &str = "none";

/// The network demands of a container.
///
/// # Errors
/// The settings are inconsistent, or exceed a limit.
pub fn demands(info: &v1::ContainerInfo) -> Result<Vec<Demand>, String> {
    let mut networks: Vec<Network> = named(info).map(network).collect::<Result<_, _>>()?;
    if let Some(docker) = of_docker(info) {
        let mappings = docker.port_mappings.iter().map(|mapping| {
            let (host, container) = (mapping.host_port(), mapping.container_port());
            ports(host, container, mapping.protocol.as_deref())
        });
        let mappings: Vec<Vec<PortMapping>> = mappings.collect::<Result<_, _>>()?;
        match docker.network() {
            Mode::Host => return Ok(Vec::new()),
            Mode::None => return Ok(vec![Demand::NoNetwork]),
            Mode::Bridge => networks = vec![Network::default()],
            Mode::User if networks.is_empty() => {
                return Err("a USER network requires a name in 'network_infos'".to_owned());
            }
            Mode::User => {}
        }
        networks[0].ports.extend(mappings.into_iter().flatten());
    }
    if let [one] = &networks[..]
        && one.name.as_deref() == Some(NONE)
        && one.ports.is_empty()
    {
        return Ok(vec![Demand::NoNetwork]);
    }
    check(&networks)?;
    if networks.is_empty() {
        return Ok(Vec::new());
    }
    let mut found = vec![Demand::Networks(networks)];
    if let Some(name) = info.hostname.as_deref().filter(|name| !name.is_empty()) {
        found.push(Demand::Hostname(hostname(name)?));
    }
    Ok(found)
}

/// The first unsupported network feature that it requests.
pub fn unsupported(info: &v1::ContainerInfo) -> Option<&'static str> {
    let chooses = |info: &v1::NetworkInfo| {
        let mut addresses = info.ip_addresses.iter();
        addresses.any(|one| one.ip_address.is_some() || one.protocol() == Protocol::IPv6)
    };
    if named(info).any(|info| !info.groups.is_empty()) {
        Some("network groups")
    } else if named(info).any(chooses) {
        Some("static IP addresses or IPv6")
    } else if info.hostname.is_some()
        && matches!(demands(info).as_deref(), Ok([] | [Demand::NoNetwork]))
    {
        Some("a custom hostname without a container network")
    } else {
        None
    }
}

/// The `DockerInfo` that has a container's network settings.
fn of_docker(info: &v1::ContainerInfo) -> Option<&v1::container_info::DockerInfo> {
    info.docker
        .as_ref()
        .filter(|_| info.r#type() == Type::Docker)
}

/// The networks to join. Mesos ignores a network without a name, including its port mappings.
fn named(info: &v1::ContainerInfo) -> impl Iterator<Item = &v1::NetworkInfo> {
    let all = info.network_infos.iter();
    all.filter(|network| !network.name().is_empty())
}

fn network(info: &v1::NetworkInfo) -> Result<Network, String> {
    let mappings = info.port_mappings.iter().map(|mapping| {
        let (host, container) = (mapping.host_port(), mapping.container_port());
        ports(host, container, mapping.protocol.as_deref())
    });
    let mappings: Vec<Vec<PortMapping>> = mappings.collect::<Result<_, _>>()?;
    let labels = info.labels.iter().flat_map(|labels| &labels.labels);
    Ok(Network {
        name: Some(Arc::from(info.name())),
        ports: mappings.into_iter().flatten().collect(),
        labels: labels
            .map(|label| (Arc::from(label.key()), Arc::from(label.value())))
            .collect(),
    })
}

/// One port mapping for each protocol. The default is TCP.
fn ports(host: u32, container: u32, protocols: Option<&str>) -> Result<Vec<PortMapping>, String> {
    let port = |number: u32| match u16::try_from(number) {
        Ok(number) if number > 0 => Ok(number),
        Ok(_) | Err(_) => Err(format!("'port_mappings' has the invalid port {number}")),
    };
    let (host, container) = (port(host)?, port(container)?);
    let protocols = protocols.filter(|names| !names.is_empty());
    let protocols = protocols.unwrap_or(Transport::Tcp.as_str()).split(',');
    let one = |name: &str| {
        let transport = Transport::named(name.trim());
        let transport = transport
            .ok_or_else(|| format!("'port_mappings' has the unsupported protocol '{name}'"))?;
        Ok(PortMapping {
            host,
            container,
            transport,
        })
    };
    protocols.map(one).collect()
}

fn check(networks: &[Network]) -> Result<(), String> {
    let mut names: Vec<Option<&str>> = networks.iter().map(|one| one.name.as_deref()).collect();
    names.sort_unstable();
    if let Some(twice) = names.windows(2).find(|pair| pair[0] == pair[1]) {
        let name = twice[0].unwrap_or_default();
        return Err(format!("'network_infos' has the network '{name}' twice"));
    }
    if networks.len() > NETWORKS_PER_TASK {
        return Err(format!(
            "'network_infos' has {} networks, at most {NETWORKS_PER_TASK} are supported",
            networks.len()
        ));
    }
    let mut outside: Vec<(u16, Transport)> = mappings(networks)
        .map(|port| (port.host, port.transport))
        .collect();
    if outside.len() > MAPPINGS_PER_TASK {
        return Err(format!(
            "'port_mappings' has {} ports, at most {MAPPINGS_PER_TASK} are supported",
            outside.len()
        ));
    }
    outside.sort_unstable();
    match outside.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(twice) => Err(format!(
            "'port_mappings' has the host port {} twice",
            twice[0].0
        )),
        None => Ok(()),
    }
}

fn mappings(networks: &[Network]) -> impl Iterator<Item = &PortMapping> {
    networks.iter().flat_map(|network| &network.ports)
}

fn hostname(name: &str) -> Result<Arc<str>, String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
    match name.len() <= HOSTNAME_BYTES && name.chars().all(plain) {
        true => Ok(Arc::from(name)),
        false => Err(format!("'{}' is not a valid hostname", name.escape_debug())),
    }
}

/// Checks that a task's host ports are among the resources in `held`. Any other port may belong to
/// another task.
///
/// # Errors
/// The first port that is not.
pub fn check_ports<'a>(
    spec: &TaskSpec,
    held: impl Iterator<Item = &'a Resources> + Clone,
) -> Result<(), String> {
    let holds = |resources: &Resources, port: u64| {
        let mut ports = resources.named("ports");
        ports.any(|ports| match &ports.value {
            Value::Ranges(ranges) => {
                let mut ranges = ranges.iter();
                ranges.any(|range| (range.begin..=range.end).contains(&port))
            }
            Value::Scalar(_) | Value::Set(_) => false,
        })
    };
    let is_lacking = |port: &&PortMapping| {
        let mut held = held.clone();
        !held.any(|resources| holds(resources, port.host.into()))
    };
    // Source: Mesos, for Docker containers.
    match mappings(spec.networks()).find(is_lacking) {
        Some(port) => Err(format!("Port [ {} ] not included in resources", port.host)),
        None => Ok(()),
    }
}

/// Puts a task in the networks of its executor, for an executor without a process.
///
/// # Errors
/// The task requests its own networks.
pub fn share(executor: &TaskSpec, task: &mut TaskSpec) -> Result<(), String> {
    let is_of_network = |demand: &&Demand| {
        matches!(
            demand,
            Demand::Networks(_) | Demand::Hostname(_) | Demand::NoNetwork
        )
    };
    if task.demands.iter().any(|demand| is_of_network(&demand)) {
        return Err(
            "per-task networks are not supported in a group: tasks share the executor's networks"
                .to_owned(),
        );
    }
    let shared = executor.demands.iter().filter(is_of_network).cloned();
    task.demands.extend(shared);
    Ok(())
}
