//! Applies profiles and defaults to the merged project, and checks its references.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::json;
use shoal_document::{Node, nearest};

use super::Project;
use super::merge::deduplicate;
use crate::files::join;
use crate::limits::{MOUNTS, NAME_BYTES, SERVICES};
use crate::report::Report;
use crate::tree::{Tree, placed};

/// Removes the services that no enabled profile selects.
pub(super) fn select(project: &mut Project, given: &[String]) {
    let default = project
        .variables
        .get("COMPOSE_PROFILES")
        .filter(|_| given.is_empty());
    let enabled = BTreeSet::from_iter(
        given
            .iter()
            .chain(default)
            .flat_map(|it| it.split(','))
            .map(str::trim),
    );
    project.root.make("services").map().retain(|name, service| {
        let own = service.list("profiles");
        let stays = own.is_empty()
            || enabled.contains("*")
            || own.iter().any(|it| enabled.contains(it.str("")));
        project.disabled.extend((!stays).then(|| name.clone()));
        stays
    });
}

pub(super) fn complete(project: &mut Project, report: &mut Report) -> Option<()> {
    let root = &mut project.root;
    let (at, services) = (root.make("services").position, root.entries("services"));
    if services.len() == 0 {
        return report.fail(
            at,
            "services",
            "no service is enabled; add one, or select a profile with `--profile`",
        );
    }
    if services.len() > SERVICES
        || services.map(|it| it.1.list("volumes").len()).sum::<usize>() > MOUNTS
    {
        return report.fail(
            at,
            "services",
            &format!("a project has at most {SERVICES} services and {MOUNTS} mounts; split it"),
        );
    }
    root.take("version");
    root.put("name", project.name.as_str());
    root.make("networks.default");
    let modes = root.entries("services").map(|(name, it)| {
        (
            format!("container:{}", it.str("container_name")),
            format!("service:{name}"),
        )
    });
    let modes = BTreeMap::from_iter(modes);
    for (name, service) in root.make("services").map() {
        if let Some(mode) = modes.get(service.str("network_mode")) {
            service.put("network_mode", mode.as_str());
        }
        check(name, service, report);
        defaults(service);
        imply_dependencies(service);
    }
    for kind in ["networks", "volumes", "configs", "secrets"] {
        resources(project, kind, report);
    }
    check_dependencies(project, report);
    report.check()
}

fn check(name: &str, service: &Node, report: &mut Report) {
    let key = format!("services.{name}");
    if !name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    {
        report.error(
            service.position,
            &key,
            "a name consists of letters, digits, `.`, `_` and `-`",
        );
    }
    if service.has("network_mode") && service.entries("networks").len() > 0 {
        report.error(
            service.position,
            &key,
            "set either `network_mode` or `networks`",
        );
    }
    for (list, required) in [
        ("ports", "target"),
        ("volumes", "target"),
        ("configs", "source"),
        ("secrets", "source"),
        ("devices", "source"),
    ] {
        for item in service.list(list) {
            if item.str(required).is_empty() {
                report.error(
                    item.position,
                    &format!("{key}.{list}"),
                    &format!("needs `{required}`"),
                );
            }
            if item.str("source").len().max(item.str("target").len()) > NAME_BYTES {
                report.error(
                    item.position,
                    &format!("{key}.{list}"),
                    &format!("a path is longer than {NAME_BYTES} bytes"),
                );
            }
        }
    }
    for mount in service
        .list("volumes")
        .iter()
        .filter(|it| !it.has("type") || it.str("type") == "bind" && !it.has("source"))
    {
        report.error(
            mount.position,
            &format!("{key}.volumes"),
            "needs `type`, and a bind mount needs `source`",
        );
    }
}

fn defaults(service: &mut Node) {
    if !service.has("network_mode") && service.entries("networks").len() == 0 {
        service.make("networks.default");
    }
    for port in service.children("ports") {
        port.put_default("mode", "ingress");
        port.put_default("protocol", "tcp");
    }
    for (list, directory) in [
        ("volumes", "/"),
        ("configs", "/"),
        ("secrets", "/run/secrets"),
        ("devices", "/"),
    ] {
        for item in service.children(list) {
            item.put_default("target", item.value("source"));
            let target = join(Path::new(directory), item.str("target"));
            item.put("target", target.to_string_lossy());
        }
        service
            .at_mut(list)
            .into_iter()
            .for_each(|it| deduplicate(it, &["target"]));
    }
    if let Some(ports) = service.at_mut("ports") {
        deduplicate(ports, &["host_ip", "published", "target", "protocol"]);
    }
    for key in ["labels", "deploy.labels", "annotations"] {
        service
            .children(key)
            .into_iter()
            .for_each(|it| it.put_default("", ""));
    }
}

fn imply_dependencies(service: &mut Node) {
    let mut implied = Vec::new();
    for key in [
        "links",
        "volumes_from",
        "network_mode",
        "ipc",
        "pid",
        "uts",
        "cgroup",
    ] {
        let shared = service
            .get(key)
            .filter(|it| it.str("").starts_with("service:"));
        for item in service
            .list(key)
            .iter()
            .chain(shared)
            .filter(|it| !it.str("").starts_with("container:"))
        {
            let name = item
                .str("")
                .split(':')
                .nth(usize::from(shared.is_some()))
                .unwrap_or_default();
            implied.push((
                name.to_owned(),
                placed(json!({ "restart": key != "volumes_from" }), item.position),
            ));
        }
    }
    for (name, dependency) in implied {
        service
            .make("depends_on")
            .map()
            .entry(name)
            .or_insert(dependency);
    }
    for dependency in service.children("depends_on") {
        dependency.put_default("condition", "service_started");
        dependency.put_default("required", true);
    }
}

/// Names the networks, volumes, configs or secrets that services use, and removes the others.
fn resources(project: &mut Project, kind: &str, report: &mut Report) {
    let (mut declared, mut used) = (project.root.take_map(kind), BTreeMap::new());
    for (owner, service) in project.root.entries("services") {
        let mounts = service
            .list(kind)
            .iter()
            .filter(|it| it.has("source") && matches!(it.str("type"), "" | "volume"));
        let attachments = service.entries(kind).map(|(name, it)| (name.as_str(), it));
        for (name, item) in mounts.map(|it| (it.str("source"), it)).chain(attachments) {
            used.extend(declared.remove_entry(name));
            if !used.contains_key(name) {
                let path = if kind == "volumes" {
                    ", or start a path with `./`"
                } else {
                    ""
                };
                let why =
                    format!("`{name}` is not defined; add it to the top-level `{kind}`{path}");
                report.error(item.position, &format!("services.{owner}.{kind}"), &why);
            }
        }
    }
    for (key, mut resource) in used {
        if let Some(external) = resource
            .take("external")
            .filter(|it| it.str("enabled") != "false")
        {
            resource.put_default(
                "name",
                external.get("name").and_then(Node::text).unwrap_or(&key),
            );
            resource.put("external", true);
        }
        resource.put_default("name", format!("{}_{key}", project.name));
        project.root.make(kind).map().insert(key, resource);
    }
}

fn check_dependencies(project: &Project, report: &mut Report) -> Option<()> {
    let mut waiting = BTreeMap::from_iter(
        project
            .root
            .entries("services")
            .map(|(name, it)| (name.as_str(), it)),
    );
    let names = Vec::from_iter(waiting.keys().copied());
    for (owner, service) in &waiting {
        let mut all = service.entries("depends_on");
        if let Some((name, item)) =
            all.find(|(name, it)| it.is("required") && !waiting.contains_key(name.as_str()))
        {
            let why = match nearest(name, &names) {
                _ if project.disabled.contains(name) => {
                    format!("depends on `{name}`, whose profile is not enabled; add `--profile`")
                }
                Some(other) => {
                    format!("depends on the unknown service `{name}`; did you mean `{other}`?")
                }
                None => format!("depends on the unknown service `{name}`"),
            };
            report.error(item.position, &format!("services.{owner}"), &why);
        }
    }
    loop {
        let names = BTreeSet::from_iter(waiting.keys().copied());
        waiting.retain(|_, it| {
            it.entries("depends_on")
                .any(|(name, _)| names.contains(name.as_str()))
        });
        if waiting.len() == names.len() {
            let why = format!(
                "these services wait for each other: {}; remove the cycle",
                Vec::from_iter(names).join(", ")
            );
            return report.fail(waiting.values().next()?.position, "depends_on", &why);
        }
    }
}
