//! The networks and volumes of a job's `container`. Source: Chronos, `JobDeserializer` and `MesosTaskBuilder`.

use std::sync::Arc;

use serde_json::{Map, Value};
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::limits::{MAPPINGS_PER_TASK, NETWORKS_PER_TASK};
use shoal_api::network::{Network, PortMapping, Transport};
use shoal_api::task::Demand;
use shoal_api::{Range, Resource, Resources};

use crate::job::{list, text};
use crate::limits::VOLUMES;
use crate::secret::is_secret;

type Object = Map<String, Value>;

/// The demands of a job's container, except its image and its secrets.
///
/// # Errors
/// The first key that is invalid or not supported.
pub fn demands(given: &Object) -> Result<Vec<Demand>, String> {
    let Some(container) = given.get("container").and_then(Value::as_object) else {
        return Ok(Vec::new());
    };
    // Chronos ignores a container without an image. Shoal needs one for secret files.
    if text(container, "image").is_empty() && !list(container, "volumes").iter().any(is_secret) {
        return Ok(Vec::new());
    }
    let mounts = mounts(container)?;
    let mounts = (!mounts.is_empty()).then_some(Demand::Mounts(mounts));
    Ok(network(container)?.into_iter().chain(mounts).collect())
}

/// The host ports that `demands` map, as a resource that each run holds.
pub fn host_ports(demands: &[Demand]) -> Resources {
    let networks = demands.iter().filter_map(|demand| {
        let Demand::Networks(networks) = demand else {
            return None;
        };
        Some(networks)
    });
    let mappings = networks.flatten().flat_map(|network| &network.ports);
    let mut ports: Vec<u64> = mappings.map(|mapping| mapping.host.into()).collect();
    ports.sort_unstable();
    ports.dedup();
    let ports = ports.into_iter().map(|port| {
        let range = Range {
            begin: port,
            end: port,
        };
        Resource::plain("ports", shoal_api::Value::Ranges(vec![range]))
    });
    // Distinct ports cannot conflict.
    Resources::from_list(ports).unwrap_or_default()
}

fn objects<'a>(given: &'a Object, key: &str) -> impl Iterator<Item = &'a Object> {
    list(given, key).iter().filter_map(Value::as_object)
}

/// Whether the container names networks that its `network` mode keeps it from joining.
pub fn ignores_named_networks(container: &Object) -> bool {
    let named = named_networks(container).unwrap_or_default();
    let has_name = |network: &Network| network.name.is_some();
    match network(container) {
        Ok(Some(Demand::Networks(joined))) => {
            named.iter().any(has_name) && !joined.iter().any(has_name)
        }
        Ok(_) => !named.is_empty(),
        Err(_) => false,
    }
}

fn network(container: &Object) -> Result<Option<Demand>, String> {
    let mode = text(container, "network");
    let is_mesos = text(container, "type").eq_ignore_ascii_case("MESOS");
    let mut networks = named_networks(container)?;
    match mode.to_ascii_uppercase().as_str() {
        "NONE" => return Ok(Some(Demand::NoNetwork)),
        // Chronos lists `HOST` for every container that names no mode, and only Docker reads the mode.
        "" | "HOST" | "BRIDGE" if is_mesos && !networks.is_empty() => {}
        "" | "HOST" => return Ok(None),
        "BRIDGE" => {
            let ports = networks.into_iter().flat_map(|network| network.ports);
            networks = vec![Network {
                ports: ports.collect(),
                ..Network::default()
            }];
        }
        "USER" if networks.is_empty() => {
            return Err("container.network is USER, so container.networkName must be set".into());
        }
        "USER" => {}
        _ => {
            return Err(format!(
                "container.network '{mode}' must be HOST, BRIDGE, USER or NONE"
            ));
        }
    }
    let mappings: usize = networks.iter().map(|network| network.ports.len()).sum();
    if networks.len() > NETWORKS_PER_TASK || mappings > MAPPINGS_PER_TASK {
        return Err(format!(
            "container.networkInfos has at most {NETWORKS_PER_TASK} networks and {MAPPINGS_PER_TASK} port mappings"
        ));
    }
    Ok(Some(Demand::Networks(networks)))
}

fn named_networks(container: &Object) -> Result<Vec<Network>, String> {
    let mut networks = Vec::new();
    for info in objects(container, "networkInfos") {
        let name = text(info, "name");
        if text(info, "protocol").eq_ignore_ascii_case("IPv6") {
            return Err("container.networkInfos: task networks support only IPv4".into());
        }
        let labels = objects(info, "labels");
        let labels = labels.map(|label| (text(label, "key").into(), text(label, "value").into()));
        let mut ports = Vec::new();
        for mapping in objects(info, "portMappings") {
            ports.extend(port_mappings(mapping)?);
        }
        networks.push(Network {
            name: (!name.is_empty()).then(|| name.into()),
            ports,
            labels: labels.collect(),
        });
    }
    let name: Arc<str> = text(container, "networkName").into();
    let is_listed = |network: &Network| network.name.as_ref() == Some(&name);
    if !name.is_empty() && !networks.iter().any(is_listed) {
        let network = Network {
            name: Some(name),
            ..Network::default()
        };
        networks.insert(0, network);
    }
    Ok(networks)
}

/// One mapping for each protocol. Without a host port, the task listens only at its own address.
fn port_mappings(mapping: &Object) -> Result<Vec<PortMapping>, String> {
    let path = "container.networkInfos.portMappings";
    let port = |key: &str| match text(mapping, key).as_str() {
        "" => Ok(0_u16),
        number => {
            let why = |_| format!("{path}.{key} '{number}' must be a port from 0 to 65535");
            number.parse().map_err(why)
        }
    };
    let (host, container) = (port("hostPort")?, port("containerPort")?);
    let protocols = text(mapping, "protocol");
    let mappings = protocols.split(',').filter(|_| host != 0).map(|protocol| {
        let transport = match protocol.trim() {
            "" => Some(Transport::Tcp),
            name => Transport::named(name),
        };
        let why = || format!("{path}.protocol '{protocol}' must be tcp or udp");
        Ok(PortMapping {
            host,
            container: if container == 0 { host } else { container },
            transport: transport.ok_or_else(why)?,
        })
    });
    mappings.collect()
}

fn mounts(container: &Object) -> Result<Vec<Mounted>, String> {
    let volumes = list(container, "volumes");
    if volumes.len() > VOLUMES {
        return Err(format!("container.volumes has at most {VOLUMES} entries"));
    }
    let volumes = volumes.iter().enumerate();
    let volumes = volumes.filter(|(_, volume)| !is_secret(volume));
    let mut mounts: Vec<Mounted> = Vec::new();
    for (index, volume) in volumes {
        let at_key = |why: String| format!("container.volumes[{index}]{why}");
        let volume = volume.as_object().ok_or(" must be an object".to_owned());
        let mounted = volume.and_then(|volume| mount(volume, index));
        let mounted = mounted.map_err(at_key)?;
        if mounts.iter().any(|other| other.at == mounted.at) {
            return Err(at_key(".containerPath is used by another volume".into()));
        }
        mounts.push(mounted);
    }
    Ok(mounts)
}

/// An error starts with the key that it is about, as in `.mode`.
fn mount(volume: &Object, index: usize) -> Result<Mounted, String> {
    if volume.get("external").is_some_and(Value::is_object) {
        return Err(".external: external volumes are not supported; use a hostPath".into());
    }
    let read_only = match text(volume, "mode").to_ascii_uppercase().as_str() {
        "" | "RW" => false,
        "RO" => true,
        other => return Err(format!(".mode '{other}' must be RO or RW")),
    };
    let at = path(volume, "containerPath")?;
    if matches!(at.as_str(), "" | "/") {
        return Err(".containerPath must name a file or directory other than /".into());
    }
    let what = match path(volume, "hostPath")? {
        // Docker gives such a container a new, empty volume.
        host if text(volume, "hostPath").is_empty() && host.is_empty() => {
            Mount::Sandbox(format!("volume-{index}").into())
        }
        host if host.is_empty() => {
            return Err(".hostPath cannot be the sandbox; use $MESOS_SANDBOX".into());
        }
        host if host.starts_with('/') => Mount::Host(host.into()),
        relative => Mount::Sandbox(relative.into()),
    };
    Ok(Mounted {
        at: at.into(),
        read_only,
        what,
    })
}

/// A path without empty and `.` components.
fn path(volume: &Object, key: &str) -> Result<String, String> {
    let written = text(volume, key);
    let parts = written.split('/').filter(|part| !matches!(*part, "" | "."));
    let parts: Vec<&str> = parts.collect();
    if parts.contains(&"..") || written.contains('\0') {
        return Err(format!(".{key} '{written}' must not contain '..' or a NUL"));
    }
    let root = if written.starts_with('/') { "/" } else { "" };
    Ok(format!("{root}{}", parts.join("/")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(mut container: Value) -> Result<Vec<Demand>, String> {
        container["image"] = json!("tool:1");
        demands(json!({ "container": container }).as_object().unwrap())
    }

    fn named(name: &str) -> Demand {
        Demand::Networks(vec![Network {
            name: Some(name.into()),
            ..Network::default()
        }])
    }

    #[test]
    fn the_network_follows_the_mode_and_the_type() {
        let bridge = Demand::Networks(vec![Network::default()]);
        for (container, expected) in [
            (json!({}), None),
            (json!({ "network": "HOST", "networkName": "lab" }), None),
            (json!({ "network": "bridge" }), Some(bridge.clone())),
            (
                json!({ "type": "MESOS", "network": "BRIDGE" }),
                Some(bridge),
            ),
            (json!({ "network": "NONE" }), Some(Demand::NoNetwork)),
            (
                json!({ "network": "USER", "networkName": "lab" }),
                Some(named("lab")),
            ),
            (
                json!({ "type": "MESOS", "network": "HOST", "networkName": "lab", "networkInfos": [{ "name": "lab" }] }),
                Some(named("lab")),
            ),
        ] {
            let expected = Vec::from_iter(expected);
            assert_eq!(read(container.clone()), Ok(expected), "{container}");
        }
    }

    #[test]
    fn a_run_holds_the_host_ports_that_it_maps() {
        let mappings = json!([
            { "hostPort": 31005, "containerPort": 53, "protocol": "tcp,udp" },
            { "hostPort": 0, "containerPort": 80 },
        ]);
        let infos = json!([{ "name": "lab", "portMappings": mappings }]);
        let found = read(json!({ "network": "USER", "networkInfos": infos })).unwrap();
        let ports = Transport::ALL.map(|transport| PortMapping {
            host: 31005,
            container: 53,
            transport,
        });
        assert!(matches!(&found[..], [Demand::Networks(all)] if all[0].ports == ports));
        let expected = Resources::parse("ports:[31005-31005]").unwrap();
        assert_eq!(host_ports(&found), expected);
    }

    #[test]
    fn volumes_are_host_paths_or_sandbox_directories() {
        let volumes = json!([
            { "containerPath": "/in/", "hostPath": "/srv//in/", "mode": "ro" },
            { "containerPath": "/work", "hostPath": "./scratch" },
            { "containerPath": "key", "secret": "key" },
            { "containerPath": "/cache", "mode": "RW" },
        ]);
        let expected = [
            ("/in", true, Mount::Host("/srv/in".into())),
            ("/work", false, Mount::Sandbox("scratch".into())),
            ("/cache", false, Mount::Sandbox("volume-3".into())),
        ];
        let expected = expected.map(|(at, read_only, what)| Mounted {
            at: at.into(),
            read_only,
            what,
        });
        let found = read(json!({ "volumes": volumes }));
        assert_eq!(found, Ok(vec![Demand::Mounts(expected.to_vec())]));
    }

    #[test]
    fn an_error_names_the_key() {
        let volume = |volume: Value| json!({ "volumes": [{ "containerPath": "/a" }, volume] });
        for (container, key) in [
            (
                json!({ "network": "overlay" }),
                "container.network 'overlay'",
            ),
            (json!({ "network": "USER" }), "container.networkName"),
            (volume(json!("/b:/b")), "container.volumes[1] must"),
            (
                volume(json!({ "hostPath": "/b" })),
                "volumes[1].containerPath must",
            ),
            (
                volume(json!({ "containerPath": "/a/" })),
                "volumes[1].containerPath is used",
            ),
            (
                volume(json!({ "containerPath": "/b", "hostPath": "../x" })),
                "volumes[1].hostPath",
            ),
            (
                volume(json!({ "containerPath": "/b", "mode": "Z" })),
                "volumes[1].mode",
            ),
            (
                volume(json!({ "containerPath": "/b", "external": {} })),
                "volumes[1].external",
            ),
        ] {
            let error = read(container).unwrap_err();
            assert!(error.contains(key), "{error}");
        }
    }
}
