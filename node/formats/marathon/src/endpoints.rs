//! Parses the endpoints of a pod's containers, on host ports or in the pod's own networks. Source:
//! Marathon.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};
use shoal_api::network::{Mapping, Network, Outside, Transport};
use shoal_api::service::ServicePort;

use crate::app::Reader;
use crate::container::name_of;
use crate::fields::Fields;
use crate::limits::PORTS;
use crate::mappings::of_host_port;

impl Reader<'_> {
    /// Parses the ports of one container. `networks` is empty for the host network.
    pub(crate) fn endpoints(&mut self, networks: &[Network], ports: &mut Vec<ServicePort>) {
        let mut shown = Vec::new();
        for (object, path) in self.fields.objects("endpoints", self.mistakes) {
            let fields = Fields::new(object, &path);
            let name = name_of(fields, self.mistakes).unwrap_or_default();
            let transports = self.transports(fields, !networks.is_empty());
            let port = match networks {
                [] => self.machine_port(fields),
                own => self.network_port(fields, own, transports),
            };
            let mut one = Value::Object(object.clone());
            match port.outside() {
                Outside::Nothing => {}
                Outside::Any => one["hostPort"] = json!(0),
                Outside::Number(number) => one["hostPort"] = json!(number),
            }
            shown.push(one);
            ports.push(ServicePort {
                name: Some(Arc::from(name)),
                ..port
            });
        }
        if !shown.is_empty() {
            self.put("endpoints", Value::from(shown));
        }
    }

    fn host_port(&mut self, fields: Fields<'_, '_>) -> Option<u16> {
        let port = fields.whole("hostPort", u16::MAX.into(), self.mistakes);
        port.map(|port| port as u16)
    }

    fn machine_port(&mut self, fields: Fields<'_, '_>) -> ServicePort {
        if fields.get("containerPort").is_some() {
            let why = "is not allowed when using host-mode networking";
            self.mistakes.of_rule(&fields.at("containerPort"), why);
        }
        if !fields.list("networkNames", self.mistakes).is_empty() {
            let why = "must be empty when using host-mode networking";
            self.mistakes.of_rule(&fields.at("networkNames"), why);
        }
        let port = self.host_port(fields).unwrap_or(0);
        ServicePort {
            port,
            name: None,
            fixed: port != 0,
            mapping: None,
        }
    }

    fn network_port(
        &mut self,
        fields: Fields<'_, '_>,
        networks: &[Network],
        transports: Vec<Transport>,
    ) -> ServicePort {
        let is_bridge = networks.iter().any(|network| network.name.is_none());
        // A bridge is reachable only from its host, so the endpoint needs a host port.
        let host = self.host_port(fields).or(is_bridge.then_some(0));
        let inside = fields.whole("containerPort", u16::MAX.into(), self.mistakes);
        let why = match inside {
            None if fields.get("containerPort").is_none() => {
                Some("is required when using container-mode networking")
            }
            Some(0) if host.is_none() => {
                Some("can be 0 (the same as hostPort) only if hostPort is set")
            }
            Some(_) | None => None,
        };
        if let Some(why) = why {
            self.mistakes.of_rule(&fields.at("containerPort"), why);
        }
        let network = self.network_of(fields, networks, host.is_some());
        ServicePort {
            port: 0,
            name: None,
            fixed: false,
            mapping: Some(Mapping {
                outside: of_host_port(host),
                inside: inside.unwrap_or(0) as u16,
                transports,
                network,
            }),
        }
    }

    /// The transports of an endpoint. Any name is a valid protocol; one such as `http` runs over TCP, the default.
    fn transports(&mut self, fields: Fields<'_, '_>, is_mapped: bool) -> Vec<Transport> {
        const OTHER_TRANSPORTS: [&str; 4] = ["dccp", "icmp", "sctp", "udplite"];
        let (words, at) = (
            fields.texts("protocol", self.mistakes),
            fields.at("protocol"),
        );
        let names = words.iter().flat_map(|words| words.split(','));
        let names: Vec<String> = names.map(|name| name.trim().to_ascii_lowercase()).collect();
        if has_twins(names.iter()) {
            let why = "Duplicate protocols within the same endpoint are not allowed";
            self.mistakes.of_rule(&at, why);
        }
        if is_mapped
            && names
                .iter()
                .any(|name| OTHER_TRANSPORTS.contains(&name.as_str()))
        {
            let why = "only TCP and UDP ports can be mapped; use host networking";
            self.mistakes.of_rule(&at, why);
        }
        let all = names
            .iter()
            .map(|name| Transport::named(name).unwrap_or(Transport::Tcp));
        let all: BTreeSet<Transport> = all.collect();
        match all.is_empty() {
            true => vec![Transport::Tcp],
            false => all.into_iter().collect(),
        }
    }

    /// Validates the endpoints of all containers of a pod together.
    pub(crate) fn check_endpoints(&mut self, ports: &[ServicePort]) {
        let whole = self.fields.at("");
        let whole = whole.trim_end_matches('/');
        let names = ports.iter().filter_map(|port| port.name.as_ref());
        let of_machine = ports.iter().filter_map(|port| match port.outside() {
            Outside::Number(port) => Some(port),
            Outside::Any | Outside::Nothing => None,
        });
        let inside = ports.iter().filter_map(|port| port.mapping.as_ref());
        let inside = inside
            .map(|mapping| mapping.inside)
            .filter(|port| *port != 0);
        let rules = [
            (
                has_twins(names),
                "endpoint names must be unique across all containers",
            ),
            (
                has_twins(of_machine),
                "host ports must be unique across all containers",
            ),
            (
                has_twins(inside),
                "container ports must be unique across all containers: they share their networks",
            ),
        ];
        for (_, why) in rules.into_iter().filter(|(is_broken, _)| *is_broken) {
            self.mistakes.of_rule(whole, why);
        }
        if ports.len() > PORTS {
            let why = format!("must have at most {PORTS} endpoints");
            self.mistakes.of_rule(whole, why);
        }
    }
}

/// Whether there is a duplicate.
pub(crate) fn has_twins<T: Ord>(all: impl Iterator<Item = T>) -> bool {
    let mut all: Vec<T> = all.collect();
    all.sort_unstable();
    all.windows(2).any(|pair| pair[0] == pair[1])
}

#[cfg(test)]
mod tests {
    use serde_json::Map;

    use super::*;
    use crate::{App, stored};

    /// A pod of two containers with one endpoint each, in this network.
    fn read(network: Value, endpoints: [Value; 2]) -> Result<App, String> {
        let containers = endpoints.into_iter().enumerate().map(|(at, endpoint)| {
            let name = format!("c{at}");
            json!({
                "name": name, "resources": {}, "endpoints": [endpoint],
                "exec": { "command": { "shell": "x" } },
                "healthCheck": { "tcp": { "endpoint": endpoint["name"] } },
            })
        });
        let containers: Value = containers.collect();
        let pod = json!({ "id": "/pod", "networks": [network], "containers": containers });
        let pod = App::read_named_pod(pod.as_object().unwrap());
        pod.map_err(|problem| problem.to_json().to_string())
    }

    fn mappings(app: &App) -> Vec<&Mapping> {
        let ports = app.spec.ports.iter();
        ports.filter_map(|port| port.mapping.as_ref()).collect()
    }

    #[test]
    fn containers_listen_in_the_networks_of_their_pod() {
        let bridge = json!({ "mode": "container/bridge" });
        let http = json!({ "name": "http", "containerPort": 80, "protocol": ["http", "grpc"] });
        let dns = json!({ "name": "dns", "containerPort": 53, "hostPort": 5353, "protocol": ["udp", "tcp"] });
        let app = read(bridge, [http.clone(), dns.clone()]).unwrap();
        assert_eq!(app.spec.networks, [Network::default()]);
        let [first, second] = mappings(&app)[..] else {
            panic!("{app:?}");
        };
        let tcp = vec![Transport::Tcp];
        assert_eq!((first.outside, first.inside), (Outside::Any, 80));
        assert_eq!(first.transports, tcp);
        assert_eq!(second.outside, Outside::Number(5353));
        assert_eq!(second.transports, Transport::ALL);
        let mut kept: Map<String, Value> = stored(&app.spec);
        assert_eq!(kept["containers"][0]["endpoints"][0]["hostPort"], 0);
        kept.insert("id".to_owned(), json!("/pod"));
        assert_eq!(App::read_named_pod(&kept).unwrap(), app);
        // A named network is reachable from other hosts, so it needs no host port.
        let far = json!({ "mode": "container", "name": "far", "labels": { "a": "b" } });
        let app = read(far, [http, dns]).unwrap();
        assert_eq!(app.spec.networks[0].name.as_deref(), Some("far"));
        let outside: Vec<Outside> = mappings(&app).iter().map(|one| one.outside).collect();
        assert_eq!(outside, [Outside::Nothing, Outside::Number(5353)]);
    }

    #[test]
    fn what_nobody_could_reach_is_refused() {
        let (bridge, far) = (
            json!({ "mode": "container/bridge" }),
            json!({ "name": "far" }),
        );
        let other = json!({ "name": "other", "containerPort": 80 });
        for (network, endpoint, why) in [
            (&bridge, json!({ "name": "a" }), "is required when"),
            (
                &far,
                json!({ "name": "a", "containerPort": 0 }),
                "only if hostPort is set",
            ),
            (
                &bridge,
                json!({ "name": "a", "containerPort": 80 }),
                "container ports must be unique",
            ),
            (
                &bridge,
                json!({ "name": "other", "containerPort": 81 }),
                "endpoint names must be unique",
            ),
            (
                &far,
                json!({ "name": "a", "containerPort": 1, "networkNames": ["b"] }),
                "'b' is not listed",
            ),
            (
                &far,
                json!({ "name": "a", "containerPort": 1, "protocol": ["icmp"] }),
                "only TCP and UDP",
            ),
            (
                &far,
                json!({ "name": "a", "containerPort": 1, "protocol": ["tcp", "tcp"] }),
                "Duplicate protocols",
            ),
        ] {
            let told = read(network.clone(), [other.clone(), endpoint]).unwrap_err();
            assert!(told.contains(why), "{why}: {told}");
        }
        let host = json!({ "mode": "host" });
        let told = read(host, [other, json!({ "name": "a", "networkNames": ["b"] })]).unwrap_err();
        assert!(
            told.contains("not allowed when") && told.contains("must be empty"),
            "{told}"
        );
    }
}
