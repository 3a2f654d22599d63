//! Parses the networks of an app or a pod. Source: Marathon's API and its error messages.

use std::sync::Arc;

use serde_json::{Map, Value, json};
use shoal_api::limits::NETWORKS_PER_TASK;
use shoal_api::network::Network;

use crate::app::Reader;
use crate::fields::Fields;

/// The container network of a definition that names none, like Marathon's `--default_network_name`. It is the default
/// name of an agent's own bridge.
const DEFAULT_NETWORK: &str = "mesos-bridge";

fn network(name: Option<&str>, labels: &[(&str, &str)]) -> Network {
    let labels = labels.iter();
    Network {
        name: name.map(Arc::from),
        ports: Vec::new(),
        labels: labels
            .map(|(key, value)| (Arc::from(*key), Arc::from(*value)))
            .collect(),
    }
}

/// The stored form of a network, which the parser reads again.
fn show(asked: &Asked) -> Value {
    let Some(network) = asked else {
        return json!({ "mode": "host" });
    };
    let mut shown = match &network.name {
        Some(name) => json!({ "mode": "container", "name": &**name }),
        None => json!({ "mode": "container/bridge" }),
    };
    if !network.labels.is_empty() {
        let labels = network.labels.iter();
        let labels = labels.map(|(key, value)| (key.to_string(), json!(&**value)));
        shown["labels"] = Value::Object(labels.collect());
    }
    shown
}

/// A requested network. `None` is the host network.
type Asked = Option<Network>;

/// The supported values of `container.docker.network`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DockerNetwork {
    Host,
    Bridge,
    User,
}

impl Reader<'_> {
    /// Parses the networks of an app. Empty for the host network.
    pub(crate) fn networks(&mut self) -> Vec<Network> {
        let mut asked = self.asked_networks();
        let docker = self.docker_network();
        match asked.is_empty() {
            true => asked = self.older_networks(docker),
            false => self.check_older_networks(docker, &asked),
        }
        let own = self.joined_networks(asked);
        if own.is_empty() {
            self.refuse_mappings();
        }
        own
    }

    /// Parses the networks of a pod, which all its containers join.
    pub(crate) fn pod_networks(&mut self) -> Vec<Network> {
        let asked = self.asked_networks();
        self.joined_networks(asked)
    }

    fn joined_networks(&mut self, asked: Vec<Asked>) -> Vec<Network> {
        let at = self.fields.at("networks");
        let named = asked.iter().flatten().filter_map(|one| one.name.clone());
        let mut names: Vec<Arc<str>> = named.collect();
        names.sort_unstable();
        if names.windows(2).any(|pair| pair[0] == pair[1]) {
            self.mistakes
                .of_rule(&at, "Duplicate networks are not allowed");
        }
        // The host network and the bridge have no name, so each must be the only network.
        if asked.len() > 1 && names.len() < asked.len() {
            let why = "May specify a single host network, single bridge network, or else 1-to-n container networks";
            self.mistakes.of_rule(&at, why);
        }
        if asked.len() > NETWORKS_PER_TASK {
            let why = format!("must have at most {NETWORKS_PER_TASK} elements");
            self.mistakes.of_rule(&at, why);
        }
        let shown: Vec<Value> = asked.iter().map(show).collect();
        self.put(
            "networks",
            match shown.is_empty() {
                true => json!([show(&None)]),
                false => Value::from(shown),
            },
        );
        asked.into_iter().flatten().collect()
    }

    fn asked_networks(&mut self) -> Vec<Asked> {
        let (mut asked, at) = (Vec::new(), self.fields.at("networks"));
        for (object, path) in self.fields.objects("networks", self.mistakes) {
            let fields = Fields::new(object, &path);
            let name = fields.text("name", self.mistakes);
            let name = name.filter(|name| !name.is_empty());
            let labels = fields.table("labels", self.mistakes);
            match fields.text("mode", self.mistakes).unwrap_or("container") {
                "host" => {
                    if name.is_some() || !labels.is_empty() {
                        let why = "Host networks may not have names or labels";
                        self.mistakes.of_rule(&at, why);
                    }
                    asked.push(None);
                }
                "container/bridge" => {
                    if name.is_some() {
                        self.mistakes
                            .of_rule(&at, "Bridge networks may not have names");
                    }
                    asked.push(Some(network(None, &labels)));
                }
                "container" => asked.push(Some(network(name.or(Some(DEFAULT_NETWORK)), &labels))),
                _ => self
                    .mistakes
                    .of_type(&fields.at("mode"), "error.unknown.enum.literal"),
            }
        }
        asked
    }

    /// The legacy `container.docker.network`.
    fn docker_network(&mut self) -> Option<DockerNetwork> {
        let at = self.fields.at("container/docker/network");
        let given = &self.fields.get("container")?["docker"]["network"];
        match given.as_str() {
            Some("HOST") => return Some(DockerNetwork::Host),
            Some("BRIDGE") => return Some(DockerNetwork::Bridge),
            Some("USER") => return Some(DockerNetwork::User),
            Some("NONE") => {
                let why =
                    "NONE is not supported here: set CONTAINER_ISOLATION to network/none in env";
                self.mistakes.of_rule(&at, why);
            }
            None if given.is_null() => {}
            Some("") => {}
            Some(_) => self.mistakes.of_type(&at, "error.unknown.enum.literal"),
            None => self.mistakes.of_type(&at, "error.expected.jsstring"),
        }
        None
    }

    /// The legacy fields may accompany `networks` only if they name the same network.
    fn check_older_networks(&mut self, docker: Option<DockerNetwork>, asked: &[Asked]) {
        let current = match asked.iter().flatten().next() {
            None => DockerNetwork::Host,
            Some(network) if network.name.is_none() => DockerNetwork::Bridge,
            Some(_) => DockerNetwork::User,
        };
        if docker.is_some_and(|docker| docker != current) {
            let why = "must not specify both container.docker.network and networks";
            self.mistakes
                .of_rule(&self.fields.at("container/docker/network"), why);
        }
        let name = self
            .fields
            .get("ipAddress")
            .and_then(|address| address["networkName"].as_str());
        let mut networks = asked.iter().flatten();
        if name.is_some_and(|name| !name.is_empty())
            && !networks.any(|one| one.name.as_deref() == name)
        {
            let why = "must not specify both networks and ipAddress";
            self.mistakes.of_rule(&self.fields.at("ipAddress"), why);
        }
    }

    /// The networks that the legacy fields `container.docker.network` and `ipAddress` ask for.
    fn older_networks(&mut self, docker: Option<DockerNetwork>) -> Vec<Asked> {
        let address = self.fields.object("ipAddress", self.mistakes);
        let address = address.filter(|address| !address.is_empty());
        match docker {
            Some(DockerNetwork::Bridge) => return vec![Some(Network::default())],
            Some(DockerNetwork::Host) => return Vec::new(),
            None if address.is_none() => return Vec::new(),
            Some(DockerNetwork::User) | None => {}
        }
        let (nothing, path) = (Map::new(), self.fields.at("ipAddress"));
        let fields = Fields::new(address.unwrap_or(&nothing), &path);
        let labels = fields.table("labels", self.mistakes);
        let name = fields.text("networkName", self.mistakes);
        let name = name.filter(|name| !name.is_empty());
        vec![Some(network(name.or(Some(DEFAULT_NETWORK)), &labels))]
    }

    /// Checks the keys of `container`. Like Marathon, it ignores unknown keys unless one could be a misspelled image.
    pub(crate) fn container(&mut self) {
        let given = self.fields.object("container", self.mistakes);
        let nothing = Map::new();
        let path = self.fields.at("container");
        let fields = Fields::new(given.unwrap_or(&nothing), &path);
        let kind = fields
            .get("type")
            .and_then(Value::as_str)
            .unwrap_or("DOCKER");
        let has_image = fields.get("docker").is_some();
        if !has_image && !["DOCKER", "MESOS", ""].contains(&kind) {
            self.mistakes
                .of_type(&fields.at("type"), "error.unknown.enum.literal");
        }
        for (key, value) in given.unwrap_or(&nothing) {
            let is_empty = match value {
                Value::Null => true,
                Value::Array(list) => list.is_empty(),
                Value::Object(object) => object.is_empty(),
                Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
            };
            let why = match key.as_str() {
                _ if is_empty => continue,
                // Other functions parse these keys.
                "type" | "docker" | "portMappings" | "volumes" | "linuxInfo" => continue,
                "appc" => {
                    "appc images are not supported; use a Docker or OCI image in container.docker"
                }
                _ if has_image || kind == "MESOS" => continue,
                _ => {
                    "is an unknown key, and the container has no image; set container.docker.image"
                }
            };
            let at = format!("{}/{key}", self.fields.at("container"));
            self.mistakes.of_rule(&at, why);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::App;

    /// The errors for an app that has this field and a command.
    fn told(name: &str, value: Value) -> String {
        let app = json!({ "id": "/a", "cmd": "x", name: value });
        match App::read_named(app.as_object().unwrap()) {
            Ok(_) => String::new(),
            Err(problem) => problem.to_json().to_string(),
        }
    }

    #[test]
    fn networks_are_one_or_have_names() {
        for good in [json!([]), json!([{ "mode": "host" }]), Value::Null] {
            assert_eq!(told("networks", good), "");
        }
        for (networks, why) in [
            (json!([{ "mode": "host", "name": "x" }]), "names or labels"),
            (
                json!([{ "mode": "host" }, { "mode": "host" }]),
                "single host",
            ),
            (json!([{ "name": "x" }, { "name": "x" }]), "Duplicate"),
            (json!([{ "mode": "bridge" }]), "error.unknown.enum.literal"),
            (
                json!([{ "mode": "container/bridge", "name": "x" }]),
                "may not have names",
            ),
            (
                json!([{ "mode": "container/bridge" }, { "name": "x" }]),
                "single bridge",
            ),
        ] {
            let told = told("networks", networks.clone());
            assert!(told.contains(why), "{networks}: {told}");
        }
        assert_eq!(told("ipAddress", json!({})), "");
    }

    #[test]
    fn older_words_mean_the_same() {
        let networks = |app: Value| {
            let app = App::read_named(app.as_object().unwrap()).unwrap();
            let kept: Value = serde_json::from_slice(&app.spec.definition).unwrap();
            (app.spec.networks, kept["networks"].clone())
        };
        let docker = |network: &str| json!({ "docker": { "image": "x", "network": network } });
        let (own, shown) = networks(json!({ "id": "/a", "container": docker("BRIDGE") }));
        assert_eq!(own, [Network::default()]);
        assert_eq!(shown, json!([{ "mode": "container/bridge" }]));
        let address = json!({ "networkName": "far", "labels": { "a": "b" } });
        let app = json!({ "id": "/a", "container": docker("USER"), "ipAddress": address });
        let (own, shown) = networks(app);
        assert_eq!(own[0].name.as_deref(), Some("far"));
        assert_eq!(shown[0]["labels"], json!({ "a": "b" }));
        let (own, shown) = networks(json!({ "id": "/a", "container": docker("HOST") }));
        assert_eq!((own.len(), shown), (0, json!([{ "mode": "host" }])));
    }

    #[test]
    fn nothing_of_a_container_is_dropped() {
        let plain = json!({ "type": "MESOS", "volumes": [], "docker": null });
        assert_eq!(told("container", plain), "");
        for (container, place) in [
            (
                json!({ "volumes": [{ "mode": "RW" }] }),
                "/container/volumes",
            ),
            (json!({ "portMappings": [{}] }), "with host-networking"),
            (
                json!({ "linuxInfo": { "ipcInfo": 1 } }),
                "/container/linuxInfo",
            ),
        ] {
            let told = told("container", container.clone());
            assert!(told.contains(place), "{container}: {told}");
        }
    }

    #[test]
    fn only_the_word_host_selects_the_host_network() {
        let networks = |network: Value, name: &str, value: Value| {
            let container = json!({ "docker": { "image": "x", "network": network } });
            let app = json!({ "id": "/a", "container": container, name: value });
            let app = App::read_named(app.as_object().unwrap());
            app.map(|app| app.spec.networks.len()).ok()
        };
        let alone = |network: Value| networks(network, "cpus", json!(1));
        assert_eq!(alone(json!("Bridge")), Some(1));
        assert_eq!(alone(json!("host")), Some(0));
        for wrong in [json!("bridged"), json!("none"), json!(["BRIDGE"])] {
            assert_eq!(alone(wrong.clone()), None, "{wrong}");
        }
        let bridge = |mode: &str| networks(json!("BRIDGE"), "networks", json!([{ "mode": mode }]));
        assert_eq!(
            (bridge("container/bridge"), bridge("host")),
            (Some(1), None)
        );
        let address = json!({ "networkName": "far" });
        assert_eq!(networks(json!("HOST"), "ipAddress", address), Some(0));
    }

    #[test]
    fn an_unknown_container_key_is_ignored_unless_it_could_be_the_image() {
        let stray = json!({ "docker": { "image": "x" }, "privileged": true });
        assert_eq!(told("container", stray), "");
        for (container, why) in [
            (json!({ "dokcer": { "image": "x" } }), "has no image"),
            (
                json!({ "type": "MESOS", "appc": { "image": "x" } }),
                "appc images",
            ),
            (json!({ "type": "LXC" }), "enum.literal"),
        ] {
            let refusal = told("container", container);
            assert!(refusal.contains(why), "{refusal}");
        }
    }

    #[test]
    fn a_container_network_without_a_name_is_the_default_one() {
        let docker = json!({ "docker": { "image": "x", "network": "USER" } });
        for (name, value) in [
            ("networks", json!([{ "mode": "container" }])),
            ("ipAddress", json!({ "groups": ["a"] })),
            ("container", docker),
        ] {
            let app = json!({ "id": "/a", "cmd": "x", name: value });
            let spec = App::read_named(app.as_object().unwrap()).unwrap().spec;
            assert_eq!(spec.networks, [network(Some("mesos-bridge"), &[])]);
        }
    }
}
