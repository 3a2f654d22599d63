//! Private networks: their full names, and the names of a workload in them.

use std::sync::Arc;

use shoal_api::private_network::{Membership, NUMBER, PrivateNetworks};
use shoal_api::task::Demand;
use shoal_api::{ServiceId, ServiceSpec};

use super::key::Key;
use super::named::{is_path, split_site};
use crate::limits::{EXPOSED_PORTS, NETWORK_ALIASES, NETWORK_NAME_BYTES, PRIVATE_NETWORKS};
use crate::model::{Image, Job, Network, NetworkMode, PrivateNetwork, Runtime, Service, Short};

/// The workload that joins.
struct Member<'a> {
    group: &'a str,
    name: &'a str,
    site: Option<&'a str>,
    network: &'a [Short<Network>],
    image: Option<&'a Short<Image>>,
}

/// Adds the networks to each container of a service.
pub(super) fn of_service(root: &Key, id: &ServiceId, service: &Service, spec: &mut ServiceSpec) {
    root.at_most("expose", service.expose.len(), EXPOSED_PORTS);
    let why = "0 is not a port; use numbers from 1 to 65535";
    root.refuse_if(service.expose.contains(&0), "expose", why);
    let site = service.site.as_deref();
    let (group, name) = split_site(id, site).0.rsplit_once('/').unwrap_or_default();
    let member = Member {
        group,
        name,
        site,
        network: &service.network.0,
        image: service.image.as_ref(),
    };
    let Some(networks) = member.join(root, &service.private_network.0) else {
        return;
    };
    let ports = spec
        .ports
        .iter()
        .filter_map(|it| Some((it.name.clone()?, it.mapping.as_ref()?.inside)));
    let demand = Demand::PrivateNetworks(Arc::new(PrivateNetworks {
        owner: id.as_str().into(),
        networks,
        ports: ports.collect(),
    }));
    match &mut spec.pod {
        Some(pod) => pod
            .containers
            .iter_mut()
            .for_each(|it| it.demands.push(demand.clone())),
        None => spec.demands.push(demand),
    }
}

/// The networks of a job.
pub(super) fn of_job(root: &Key, name: &str, job: &Job) -> Option<Demand> {
    let (all, site) = (&job.private_network.0, job.site.as_deref());
    let short = site
        .and_then(|site| name.strip_suffix(&format!("_{site}")))
        .unwrap_or(name);
    // An underscore can stand for a slash.
    if let Some((group, _)) = short.split_once('_')
        && let Some(Short(PrivateNetwork { name, .. })) =
            all.iter().find(|it| !it.0.name.contains('/'))
    {
        let why = format!(
            "the group of the network `{name}` is ambiguous in this job; write \"{group}/{name}\" or \"/{name}\""
        );
        root.refuse("private_network", why);
    }
    let member = Member {
        group: "",
        name: short,
        site,
        network: &job.network.0,
        image: job.image.as_ref(),
    };
    let networks = member.join(root, all)?;
    Some(Demand::PrivateNetworks(Arc::new(PrivateNetworks {
        owner: name.into(),
        networks,
        ports: Vec::new(),
    })))
}

impl Member<'_> {
    fn join(&self, root: &Key, all: &[Short<PrivateNetwork>]) -> Option<Vec<Membership>> {
        all.first()?;
        let key = root.at("private_network");
        key.at_most("", all.len(), PRIVATE_NETWORKS);
        let has_other = self
            .network
            .iter()
            .any(|it| it.0.mode() != NetworkMode::Bridge);
        key.refuse_if(
            has_other,
            "",
            "cannot be combined with `network`; remove one of them",
        );
        let needs_docker = self.image.is_some_and(|Short(it)| {
            it.runtime == Some(Runtime::Docker) || !it.docker_options.is_empty()
        });
        let why =
            "a Docker daemon cannot join it; remove `image.runtime` and `image.docker_options`";
        key.refuse_if(needs_docker, "", why);
        let mut joined: Vec<Membership> = Vec::new();
        for Short(one) in all.iter().take(PRIVATE_NETWORKS) {
            let new = self.membership(&key, one);
            let why = format!("the network {} is listed twice", new.name);
            key.refuse_if(joined.iter().any(|it| it.name == new.name), "", &why);
            joined.push(new);
        }
        Some(joined)
    }

    fn membership(&self, key: &Key, network: &PrivateNetwork) -> Membership {
        let PrivateNetwork {
            name,
            aliases,
            numbered_aliases,
            internal,
        } = network;
        let why = "is not the name of a network, such as \"default\" or \"shop/default\"";
        key.refuse_if(!is_path(name) || name.len() > NETWORK_NAME_BYTES, "", why);
        key.at_most("aliases", aliases.len(), NETWORK_ALIASES);
        let mut names = vec![Arc::<str>::from(self.name.to_ascii_lowercase())];
        key.at_most("numbered_aliases", numbered_aliases.len(), NETWORK_ALIASES);
        let numbered = numbered_aliases
            .iter()
            .map(|it| (it, format!("{it}-{NUMBER}")));
        let all = aliases.iter().map(|it| (it, it.clone())).chain(numbered);
        for (alias, stored) in all.take(2 * NETWORK_ALIASES) {
            let why = format!(
                "the alias {alias:?} is not a host name; use letters, digits, `-`, `_` and `.`"
            );
            key.refuse_if(!is_host_name(alias), "", &why);
            let alias = stored.to_ascii_lowercase().into();
            if !names.contains(&alias) {
                names.push(alias);
            }
        }
        let group = if name.contains('/') { "" } else { self.group };
        let site = self.site.map(|site| format!("@{site}")).unwrap_or_default();
        Membership {
            name: format!("{group}/{}{site}", name.trim_start_matches('/')).into(),
            names,
            internal: *internal,
        }
    }
}

fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    name.len() <= NETWORK_NAME_BYTES && name.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::compile::{self, KeyError, VALIDATED_AT};

    fn service(name: &str, mut keys: Value) -> Result<ServiceSpec, String> {
        keys["command"] = json!("serve");
        let compiled = compile::service(name, &serde_json::from_value(keys).unwrap());
        compiled.map(|it| it.1).map_err(|it| KeyError::join(&it))
    }

    #[test]
    fn an_instance_leaves_its_virtual_address_before_it_is_stopped() {
        let delay = |keys| {
            serde_json::from_value::<crate::model::Service>(keys)
                .unwrap()
                .extension()
                .shutdown_delay_ms
        };
        assert_eq!(delay(json!({})), None);
        assert_eq!(delay(json!({ "private_network": "back" })), Some(2000));
        assert_eq!(
            delay(json!({ "private_network": "back", "shutdown_delay": "0s" })),
            Some(0)
        );
    }

    #[test]
    fn names_follow_the_group_and_the_site() {
        let joined = |name, keys| {
            let spec = service(name, keys).unwrap();
            let all = spec.private_networks().unwrap().networks.iter();
            Vec::from_iter(all.map(|it| format!("{} {}", it.name, it.names.join(","))))
        };
        let keys = json!({ "private_network": ["back", { "name": "/proxy", "aliases": ["Shop_DB", "db"] }] });
        assert_eq!(
            joined("shop/db", keys),
            ["/shop/back db", "/proxy db,shop_db"]
        );
        let keys = json!({ "private_network": ["back", "shop/front"], "site": "B_1" });
        assert_eq!(
            joined("shop/db/b-1", keys),
            ["/shop/back@B_1 db", "/shop/front@B_1 db"]
        );
    }

    #[test]
    fn a_port_has_a_number_and_no_host_port_unless_it_asks() {
        let ports =
            json!({ "a": {}, "b": { "publish": 8080 }, "c": { "container": 80, "host": 0 } });
        let spec = service("web", json!({ "private_network": "a", "ports": ports })).unwrap();
        let ports = spec
            .private_networks()
            .unwrap()
            .ports
            .iter()
            .zip(&spec.ports);
        let ports = Vec::from_iter(ports.map(|(own, port)| (own.1, port.has_host_port())));
        assert_eq!(ports, [(8081, false), (8080, false), (80, true)]);
    }

    #[test]
    fn mistakes_are_refused() {
        for (keys, expected) in [
            (
                json!({ "private_network": "a/../b" }),
                "not the name of a network",
            ),
            (json!({ "expose": [80, 0] }), "0 is not a port"),
            (
                json!({ "private_network": "a@site" }),
                "not the name of a network",
            ),
            (
                json!({ "private_network": ["a", "shop/a"] }),
                "listed twice",
            ),
            (
                json!({ "private_network": "a", "network": "host" }),
                "cannot be combined",
            ),
            (
                json!({ "private_network": { "name": "a", "aliases": ["a b"] } }),
                "not a host name",
            ),
        ] {
            let error = service("shop/db", keys).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let job =
            serde_json::from_value(json!({ "command": "a", "private_network": "back" })).unwrap();
        let errors = compile::job("shop_migrate", &job, VALIDATED_AT).unwrap_err();
        assert!(KeyError::join(&errors).contains("write \"shop/back\""));
    }
}
