//! Networks, the names of a service in them, and published ports.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::json;
use shoal_document::Node;
use shoal_document::warning::Code;

use super::{Service, names};
use crate::context::Rules;
use crate::limits::EXPOSED_PORTS;
use crate::load::short;
use crate::tree::{Tree, placed};

pub(super) fn translate(service: &mut Service<'_>) {
    // `expose` and `aliases` read these keys together with those of the sidecars.
    for key in ["expose", "links", "container_name"] {
        service.rest.take(key);
    }
    if let Some(mode) = service
        .rest
        .take("network_mode")
        .filter(|_| !service.is_sidecar)
    {
        match mode.str("") {
            "host" | "none" => service.native.set("network", mode),
            // The native bridge would give every port a host port, even one that is published only on loopback.
            "bridge" | "default" => service.native.push("private_network", placed("bridge", mode.position)),
            other if other.contains(':') => service.refuse(&mode, "network_mode", "can share only the network of an enabled service of this project; write `service:NAME`"),
            other => {
                let name = names::resource(service.project, &placed(json!({ "name": other }), mode.position));
                let internal = service.context.joins_internal(service.name, &name).then_some(true);
                service.native.push("private_network", placed(json!({ "name": name, "internal": internal, "aliases": aliases(service), "numbered_aliases": container_names(service) }), mode.position));
            }
        }
    }
    let (shared, numbered) = (aliases(service), container_names(service));
    for (name, attachment) in service.rest.make("networks").map() {
        let Some(network) = service.project.find("networks", name) else {
            continue;
        };
        if network.is("external") && matches!(network.str("name"), "host" | "none") {
            service.native.put("network", network.str("name"));
            continue;
        }
        let own = attachment.take_list("aliases");
        let aliases = BTreeSet::from_iter(
            own.iter()
                .map(|it| it.str(""))
                .chain(shared.iter().copied())
                .filter(|it| !it.is_empty()),
        );
        let name = names::resource(service.project, network);
        let is_internal =
            network.is("internal") || service.context.joins_internal(service.name, &name);
        let native = json!({
            "name": name,
            "aliases": (!aliases.is_empty()).then_some(aliases),
            "numbered_aliases": numbered,
            "internal": is_internal.then_some(true),
        });
        let native = service.report.copy(&placed(native, attachment.position));
        let Some(native) = native else { return };
        service.native.push("private_network", native);
    }
    if !service.native.has("network")
        && !matches!(service.extension.str("network"), "host" | "none")
    {
        for mut item in service.rest.take_list("ports") {
            port(service, &mut item);
            service.rest.push("ports", item);
        }
        expose(service);
    }
}

/// Records the TCP ports that updates must keep open. Neighbours can reach every other port too.
fn expose(service: &mut Service<'_>) {
    if !service.context.stores_expose || !service.native.has("private_network") {
        return;
    }
    let all = service.project.root.entries("services");
    let pod = all.filter(|(name, _)| names::main(service.project, name) == service.name);
    let ranges = pod.flat_map(|it| it.1.list("expose")).filter_map(|item| {
        let text = item.str("").trim().to_ascii_lowercase();
        short::range(text.strip_suffix("/tcp").unwrap_or(&text))
    });
    let ports = ranges.flatten().filter(|it| *it != 0).take(EXPOSED_PORTS);
    let ports = BTreeSet::from_iter(ports);
    if !ports.is_empty() {
        service.native.put("expose", json!(ports));
    }
}

/// The other names by which Docker resolves the service and its sidecars.
fn aliases<'a>(service: &Service<'a>) -> BTreeSet<&'a str> {
    let (project, mut all) = (service.project, BTreeSet::new());
    for (name, other) in project.root.entries("services") {
        if names::main(project, name) == service.name {
            all.extend([name, other.str("container_name"), other.str("hostname")]);
        }
        let links = other
            .list("links")
            .iter()
            .filter_map(|it| it.str("").split_once(':'));
        all.extend(links.filter(|it| it.0 == service.name).map(|it| it.1));
    }
    let id = names::service(project, service.name);
    let is_label = |it: &str| (1..64).contains(&it.len()) && !it.contains("{{");
    all.retain(|it| it.split('.').all(is_label) && id.rsplit('/').next() != Some(it));
    all
}

/// What precedes the number in the names that Compose gives the containers of the service and its sidecars.
fn container_names(service: &Service<'_>) -> Option<Vec<String>> {
    let project = service.project;
    let unnamed = project.root.entries("services").filter(|(name, it)| {
        names::main(project, name) == service.name && !it.has("container_name")
    });
    let all = unnamed.map(|(name, _)| format!("{}-{name}", project.name));
    let all =
        Vec::from_iter(all.filter(|it| it.split('.').all(|label| (1..62).contains(&label.len()))));
    (service.rules == Rules::Docker && !all.is_empty()).then_some(all)
}

/// Whether an entry of `ports` opens nothing, because all networks of the service are internal. It warns of such an entry.
fn is_withheld(service: &mut Service<'_>, item: &Node) -> bool {
    let networks = service.native.list("private_network");
    let is_internal = !networks.is_empty() && networks.iter().all(|it| it.is("internal"));
    let is_replaced = service.extension.has("network") || service.extension.has("private_network");
    // Swarm's routing mesh also publishes the ports of internal networks.
    if !is_internal || is_replaced || service.is_stack && item.str("mode") != "host" {
        return false;
    }
    let is_kept = service.context.keeps_exposure(service.name);
    let (code, what) = match is_kept {
        true => (
            Code::InternalPortPublished,
            "published only until the next update",
        ),
        false => (Code::PortNotPublished, "not published"),
    };
    let why = format!(
        "{what}, because all networks of the service are internal; to publish it, add a network that is not"
    );
    service.warn_as(code, item, "ports", &why);
    !is_kept
}

fn port(service: &mut Service<'_>, rest: &mut Node) {
    let item = rest.clone();
    rest.map().retain(|key, _| key.starts_with("x-"));
    let (protocol, target) = (item.str("protocol"), item.value("target"));
    let (range, address) = (
        short::range(item.str("published")),
        item.str("host_ip").parse::<IpAddr>().ok(),
    );
    if range.is_some() != item.has("published") || address.is_some() != item.has("host_ip") {
        return service.refuse(
            &item,
            "ports",
            "`published` must be a port or a range, and `host_ip` an IP address",
        );
    }
    if protocol == "sctp" {
        return service.refuse(
            &item,
            "ports",
            "SCTP cannot be published; use `network_mode: host`",
        );
    }
    let address = address
        .filter(|it| !it.is_unspecified())
        .map(|it| it.to_string());
    let fixed = range.as_ref().map(|it| *it.start()).filter(|it| *it != 0);
    let number = fixed.map_or(target.clone(), |it| json!(it));
    if range.is_some_and(|it| it.len() > 1) || fixed.is_none() && address.is_some() {
        service.warn(
            &item,
            "ports",
            &format!(
                "all instances share the published port {number}; Shoal does not choose a free one"
            ),
        );
    }
    let mut native = json!({ "container": target, "protocol": (protocol == "udp").then_some(protocol), "publish_address": address });
    let mut name = format!("{protocol}-{number}");
    match (fixed, address) {
        (None, None) => (native["host"], name) = (json!(0), format!("{name}-any")),
        (Some(_), None) if item.str("mode") == "host" => native["host"] = number.clone(),
        _ => native["publish"] = number.clone(),
    }
    if is_withheld(service, &item) {
        native = json!({ "container": target, "protocol": native["protocol"] });
    }
    if item.has("app_protocol") {
        native["labels"] = json!({ "app_protocol": item.str("app_protocol") });
    }
    let (native, ports) = (
        placed(native, item.position),
        service.native.make("ports").map(),
    );
    let name = item
        .get("name")
        .map(|it| it.str("").to_owned())
        .filter(|it| !ports.contains_key(it))
        .unwrap_or(name);
    if ports.entry(name).or_insert(native.clone()).to_value() != native.to_value() {
        service.warn(
            &item,
            "ports",
            &format!("ignored; port {number}/{protocol} can be published once, on one address"),
        );
    }
}
