//! Parses the port mappings of apps in container networks. Source: Marathon.

use std::sync::Arc;

use serde_json::{Map, Value, json};
use shoal_api::network::{Mapping, Network, Outside, Transport};
use shoal_api::service::ServicePort;

use crate::app::Reader;
use crate::endpoints::has_twins;
use crate::fields::Fields;
use crate::limits::PORTS;

/// Prepares an update that names networks: removes the stored networks, and the stored ports that do not apply to the
/// new ones.
pub(crate) fn leave_networks(merged: &mut Map<String, Value>, given: &Map<String, Value>) {
    let field = |name: &str| given.get(name).unwrap_or(&Value::Null);
    let is_host = |mode: &Value| {
        mode.as_str()
            .is_some_and(|mode| mode.eq_ignore_ascii_case("host"))
    };
    let docker = &field("container")["docker"]["network"];
    let has_address = field("ipAddress")
        .as_object()
        .is_some_and(|address| !address.is_empty());
    let networks = field("networks").as_array();
    let joins_host = match networks.and_then(|all| all.first()) {
        Some(first) => is_host(&first["mode"]),
        None if docker.as_str().is_some_and(|mode| !mode.is_empty()) => is_host(docker),
        None if has_address => false,
        None if networks.is_some() => true,
        None => return,
    };
    merged.remove("networks");
    if !joins_host {
        merged.remove("portDefinitions");
    }
    let has_discovery = discovery_ports(field("ipAddress")).is_some();
    if (joins_host || has_discovery)
        && let Some(Value::Object(container)) = merged.get_mut("container")
    {
        container.remove("portMappings");
    }
}

/// The ports in the legacy `ipAddress.discovery`, if there are any.
fn discovery_ports(address: &Value) -> Option<&Value> {
    let ports = &address["discovery"]["ports"];
    (!ports.is_null() && *ports != json!([])).then_some(ports)
}

/// A port mapping as it was written, and its path in the document.
type Written = (Map<String, Value>, String);

impl Reader<'_> {
    /// Rejects port mappings for an app on the host network.
    pub(crate) fn refuse_mappings(&mut self) {
        let container = self.fields.get("container");
        let given = container.and_then(|container| container["portMappings"].as_array());
        if given.is_some_and(|given| !given.is_empty()) {
            let why = "portMappings are not allowed with host-networking";
            let at = self.fields.at("container/portMappings");
            self.mistakes.of_rule(&at, why);
        }
    }

    /// The legacy `ports` may accompany `portDefinitions` only with the same numbers.
    pub(crate) fn check_legacy_ports(&mut self, networks: &[Network]) {
        let list = |name: &str| self.fields.get(name).and_then(Value::as_array);
        let (Some(ports), Some(definitions)) = (list("ports"), list("portDefinitions")) else {
            return;
        };
        let numbers = definitions
            .iter()
            .map(|one| one["port"].as_f64().or(Some(0.0)));
        let is_unused = definitions.is_empty() && !networks.is_empty();
        if !is_unused && !numbers.eq(ports.iter().map(Value::as_f64)) {
            let why = "cannot specify both ports and port definitions";
            self.mistakes.of_rule(&self.fields.at("ports"), why);
        }
    }

    /// The port mappings, from whichever of the current and the two legacy fields has them.
    fn written_mappings(&mut self, container: Fields<'_, '_>) -> Vec<Written> {
        let (nothing, inner) = (Map::new(), container.at("docker"));
        let docker = container.object("docker", self.mistakes);
        let docker = Fields::new(docker.unwrap_or(&nothing), &inner);
        let mut all = cloned(container.objects("portMappings", self.mistakes));
        let older = cloned(docker.objects("portMappings", self.mistakes));
        if !all.is_empty() && !older.is_empty() {
            let why = "cannot specify both portMappings and docker.portMappings";
            self.mistakes.of_rule(&self.fields.at("container"), why);
        }
        all.extend(older);
        if let Some(ports) = self.fields.get("ipAddress").and_then(discovery_ports) {
            let at = self.fields.at("ipAddress/discovery");
            if !all.is_empty() {
                let why =
                    "container.portMappings and ipAddress.discovery.ports must not both be set";
                self.mistakes.of_rule(&at, why);
            }
            let discovery = Map::from_iter([("ports".to_owned(), ports.clone())]);
            all = cloned(Fields::new(&discovery, &at).objects("ports", self.mistakes));
            for (port, _) in &mut all {
                let number = port.remove("number").unwrap_or_default();
                port.insert("containerPort".to_owned(), number);
            }
        }
        let path = |at: usize| container.at(&format!("portMappings({at})"));
        let has_list = container
            .get("portMappings")
            .or(docker.get("portMappings"))
            .is_some();
        if all.is_empty() && !has_list {
            all.push((
                Map::from_iter([("name".to_owned(), json!("default"))]),
                path(0),
            ));
        }
        // As in Marathon, port definitions only set the minimum number of mappings.
        let counts =
            ["portDefinitions", "ports"].map(|name| self.fields.list(name, self.mistakes).len());
        let least = counts[0].max(counts[1]).min(PORTS + 1);
        all.extend((all.len()..least).map(|at| (Map::new(), path(at))));
        all
    }

    /// The ports of an app in these networks.
    pub(crate) fn mappings(&mut self, networks: &[Network]) -> Vec<ServicePort> {
        let is_bridge = networks.iter().any(|network| network.name.is_none());
        let (nothing, path) = (Map::new(), self.fields.at("container"));
        let container = self.fields.object("container", self.mistakes);
        let container = Fields::new(container.unwrap_or(&nothing), &path);
        let given = self.written_mappings(container);
        let (mut ports, mut shown) = (Vec::new(), Vec::new());
        for (object, path) in &given {
            let (port, text) = self.mapping(Fields::new(object, path), networks, is_bridge);
            ports.push(port);
            shown.push(text);
        }
        self.check_names(&ports, &container.at("portMappings"));
        self.put("requirePorts", json!(false));
        self.show_container(&[("portMappings", Value::from(shown))]);
        ports
    }

    fn mapping(
        &mut self,
        fields: Fields<'_, '_>,
        networks: &[Network],
        is_bridge: bool,
    ) -> (ServicePort, Value) {
        let mut number = |name: &str| fields.whole(name, u16::MAX.into(), self.mistakes);
        let inside = number("containerPort").unwrap_or(0) as u16;
        let service = number("servicePort").unwrap_or(0) as u16;
        let outside = number("hostPort").map(|port| port as u16);
        // A bridge is reachable only from its host, so the mapping needs a host port.
        let outside = outside.or(is_bridge.then_some(0));
        let protocol = fields.text("protocol", self.mistakes).unwrap_or("tcp");
        let transports = protocol.split(',').map(Transport::named);
        let transports: Option<Vec<Transport>> = transports.collect();
        let transports = transports.unwrap_or_else(|| {
            self.mistakes
                .of_type(&fields.at("protocol"), "error.unknown.enum.literal");
            Vec::new()
        });
        let name = fields.text("name", self.mistakes);
        let labels = fields.table("labels", self.mistakes);
        let network = self.network_of(fields, networks, outside.is_some());
        let mut shown = json!({
            "containerPort": inside,
            "servicePort": service,
            "protocol": protocol,
        });
        if let Some(port) = outside {
            shown["hostPort"] = json!(port);
        }
        if let Some(name) = name {
            shown["name"] = json!(name);
        }
        if !labels.is_empty() {
            let labels = labels.iter();
            let labels = labels.map(|(key, value)| ((*key).to_owned(), json!(value)));
            shown["labels"] = Value::Object(labels.collect());
        }
        if let Some(names) = fields
            .get("networkNames")
            .filter(|names| **names != json!([]))
        {
            shown["networkNames"] = names.clone();
        }
        let port = ServicePort {
            port: service,
            name: name.map(Arc::from),
            fixed: false,
            mapping: Some(Mapping {
                outside: of_host_port(outside),
                inside,
                transports,
                network,
            }),
        };
        (port, shown)
    }

    /// Parses the network of a port, if it names one. A host port maps to exactly one network.
    pub(crate) fn network_of(
        &mut self,
        fields: Fields<'_, '_>,
        networks: &[Network],
        has_outside: bool,
    ) -> Option<Arc<str>> {
        let names = fields.texts("networkNames", self.mistakes);
        let at = fields.at("networkNames");
        let is_known = |name: &&&str| {
            let mut known = networks
                .iter()
                .filter_map(|network| network.name.as_deref());
            known.any(|own| own == **name)
        };
        if let Some(wrong) = names.iter().find(|name| !is_known(name)) {
            let why = format!("'{wrong}' is not listed in networks");
            self.mistakes.of_rule(&at, why);
        }
        let is_open = names.len() > 1 || (names.is_empty() && networks.len() > 1);
        if has_outside && is_open {
            let why = "must have one element: a host port maps to a single network";
            self.mistakes.of_rule(&at, why);
        }
        names.first().map(|name| Arc::from(*name))
    }

    fn check_names(&mut self, ports: &[ServicePort], at: &str) {
        let mut names: Vec<&str> = ports
            .iter()
            .filter_map(|port| port.name.as_deref())
            .collect();
        names.sort_unstable();
        if names.windows(2).any(|pair| pair[0] == pair[1]) {
            self.mistakes.of_rule(at, "Port names must be unique.");
        }
        let outside = ports.iter().filter_map(|port| match port.outside() {
            Outside::Number(number) => Some((number, port.mapping.as_ref()?)),
            Outside::Any | Outside::Nothing => None,
        });
        let outside = outside.flat_map(|(number, mapping)| {
            let transports = Transport::ALL.into_iter();
            let used = transports.filter(move |one| mapping.transports.contains(one));
            used.map(move |transport| (number, transport))
        });
        if has_twins(outside) {
            let why = "hostPort must be unique for each protocol";
            self.mistakes.of_rule(at, why);
        }
        if ports.len() > PORTS {
            let why = format!("must have at most {PORTS} elements");
            self.mistakes.of_rule(at, why);
        }
    }
}

/// The host port that a `hostPort` requests.
pub(crate) fn of_host_port(port: Option<u16>) -> Outside {
    match port {
        None => Outside::Nothing,
        Some(0) => Outside::Any,
        Some(port) => Outside::Number(port),
    }
}

/// Clones objects with their paths, so that the caller can add a synthetic one.
fn cloned(objects: Vec<(&Map<String, Value>, String)>) -> Vec<Written> {
    let objects = objects.into_iter();
    objects
        .map(|(object, path)| (object.clone(), path))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::App;
    use crate::app::merge;

    fn read(more: Value) -> Result<App, String> {
        let mut app = json!({ "id": "/a", "cmd": "x" });
        for (key, value) in more.as_object().unwrap() {
            app[key] = value.clone();
        }
        let app = App::read_named(app.as_object().unwrap());
        app.map_err(|problem| problem.to_json().to_string())
    }

    fn bridged(mappings: Value) -> Value {
        json!({
            "networks": [{ "mode": "container/bridge" }],
            "container": { "portMappings": mappings },
        })
    }

    fn outside(app: &App) -> Vec<Outside> {
        app.spec.ports.iter().map(ServicePort::outside).collect()
    }

    #[test]
    fn ports_of_the_machine_lead_to_apps() {
        let some = json!([
            { "containerPort": 80, "name": "http", "protocol": "udp,tcp" },
            { "containerPort": 0, "hostPort": 31005, "servicePort": 10100 },
        ]);
        let app = read(bridged(some)).unwrap();
        assert_eq!(outside(&app), [Outside::Any, Outside::Number(31_005)]);
        let first = app.spec.ports[0].mapping.as_ref().unwrap();
        assert_eq!((first.inside, first.transports.len()), (80, 2));
        assert_eq!(app.spec.ports[1].port, 10_100);
        let again = App::read(app.id.clone(), &merge(&app.spec, &Map::new()), "").unwrap();
        assert_eq!(again, app, "what is kept reads as the same");
        let plain = read(json!({ "networks": [{ "mode": "container/bridge" }] })).unwrap();
        assert_eq!(plain.spec.ports[0].name.as_deref(), Some("default"));
        assert_eq!(outside(&plain), [Outside::Any]);
        let far = read(json!({ "networks": [{ "name": "far" }] })).unwrap();
        assert_eq!(outside(&far), [Outside::Nothing]);
    }

    #[test]
    fn other_networks_have_other_ports() {
        let app = read(json!({ "portDefinitions": [{ "port": 10_200 }] })).unwrap();
        let change = |app: &App, given: Value| {
            let merged = merge(&app.spec, given.as_object().unwrap());
            App::read(app.id.clone(), &merged, "").unwrap()
        };
        let bridged = change(&app, bridged(json!([{ "containerPort": 80 }])));
        assert_eq!(bridged.spec.networks.len(), 1);
        let scaled = change(&bridged, json!({ "instances": 3 }));
        assert_eq!(scaled.spec.config, bridged.spec.config);
        let back = change(&bridged, json!({ "networks": [{ "mode": "host" }] }));
        assert!(back.spec.networks.is_empty() && back.spec.ports[0].mapping.is_none());
    }

    #[test]
    fn what_leads_nowhere_is_refused() {
        let two = json!([{ "name": "x" }, { "name": "y" }]);
        let of =
            |mapping: Value| json!({ "networks": two, "container": { "portMappings": [mapping] } });
        for (app, why) in [
            (bridged(json!([{ "protocol": "icmp" }])), "enum.literal"),
            (
                bridged(json!([{ "name": "a" }, { "name": "a" }])),
                "names must be unique",
            ),
            (
                bridged(json!([{ "hostPort": 1 }, { "hostPort": 1 }])),
                "hostPort must be unique",
            ),
            (of(json!({ "networkNames": ["z"] })), "'z' is not listed"),
            (of(json!({ "hostPort": 0 })), "must have one element"),
            (
                json!({ "container": { "portMappings": [{}] } }),
                "not allowed with host-networking",
            ),
            (
                bridged(
                    json!([{ "hostPort": 1, "protocol": "udp,tcp" }, { "hostPort": 1, "protocol": "UDP" }]),
                ),
                "hostPort must be unique",
            ),
        ] {
            let told = read(app.clone()).unwrap_err();
            assert!(told.contains(why), "{app}: {told}");
        }
    }

    #[test]
    fn legacy_fields_become_mappings() {
        let inside = |app: &App| -> Vec<u16> {
            let mappings = app
                .spec
                .ports
                .iter()
                .filter_map(|port| port.mapping.as_ref());
            mappings.map(|mapping| mapping.inside).collect()
        };
        let plain = bridged(json!([{ "containerPort": 80 }]));
        let mut given = plain.clone();
        given["portDefinitions"] = json!([{ "port": 10_004 }]);
        assert_eq!(read(given.clone()), read(plain));
        given["portDefinitions"] = json!([{}, {}]);
        assert_eq!(inside(&read(given).unwrap()), [80, 0]);
        let discovery = json!({ "ports": [{ "name": "rpc", "number": 9090 }] });
        let app =
            read(json!({ "ipAddress": { "networkName": "far", "discovery": discovery } })).unwrap();
        assert_eq!(
            (inside(&app), outside(&app)),
            (vec![9090], vec![Outside::Nothing])
        );
        assert_eq!(app.spec.ports[0].name.as_deref(), Some("rpc"));
    }

    #[test]
    fn tcp_and_udp_share_a_host_port() {
        let both = json!([{ "hostPort": 5300 }, { "hostPort": 5300, "protocol": "udp" }]);
        assert_eq!(
            outside(&read(bridged(both)).unwrap()),
            [Outside::Number(5300); 2]
        );
    }

    #[test]
    fn an_update_keeps_the_ports_that_apply_to_its_network() {
        let update = |app: Value, given: Value| {
            let app = read(app).unwrap();
            let merged = merge(&app.spec, given.as_object().unwrap());
            App::read(app.id, &merged, "").unwrap().spec.ports[0].port
        };
        let host = json!({ "portDefinitions": [{ "port": 10_200 }] });
        let image = json!({ "container": { "docker": { "image": "b", "network": "HOST" } } });
        assert_eq!(update(host, image), 10_200);
        let bridge = bridged(json!([{ "servicePort": 10_300 }]));
        assert_eq!(
            update(bridge, json!({ "networks": [{ "name": "far" }] })),
            10_300
        );
    }
}
