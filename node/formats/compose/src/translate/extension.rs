//! `x-shoal`: native keys for one service, or at the top level for all of them.

use serde_json::Value;
use shoal_document::{Content, Node};

use super::{Service, names};
use crate::load::Project;
use crate::report::Report;
use crate::tree::{Tree, table};

/// The native keys of a service. The project's keys reach a sidecar through its pod.
pub(super) fn of(
    project: &Project,
    name: &str,
    service: &Node,
    report: &mut Report,
) -> Option<Node> {
    let mut keys = table(service.position);
    let shared = (names::main(project, name) == name).then_some(&project.root);
    for block in shared
        .into_iter()
        .chain([service])
        .filter_map(|it| it.get("x-shoal"))
        .filter(|it| it.has(""))
    {
        if block.members().is_none() {
            return report.fail(
                block.position,
                "x-shoal",
                "expected a mapping of native keys",
            );
        }
        overlay(&mut keys, report.copy(block)?);
    }
    if let Some(mounts) = keys
        .take("mounts")
        .filter(|_| service.has("x-shoal.mounts"))
    {
        report.error(
            mounts.position,
            "x-shoal.mounts",
            "belongs in the top-level `x-shoal`",
        );
    }
    retype(&mut keys);
    Some(keys)
}

pub(super) fn apply(service: &mut Service<'_>) {
    service.rest.take("x-shoal");
    let (native, mut keys) = (&mut service.native, service.extension.clone());
    if ["http", "tcp", "command", "image"]
        .iter()
        .any(|key| keys.has(&format!("health.{key}")))
    {
        native.take("health");
    }
    for (key, replaced) in [("network", "private_network"), ("command", "args")] {
        if keys.has(key) {
            native.take(replaced);
        }
    }
    if let Some(name) = keys.take_if("image", |it| !it.is_empty()) {
        keys.set("image.name", name);
    }
    overlay(native, keys);
}

/// Tables are merged, three lists are appended, and null removes a key.
fn overlay(base: &mut Node, mut new: Node) {
    for (key, node) in std::mem::take(new.map()) {
        let appends = ["constraints", "volumes", "depends_on"].contains(&key.as_str());
        match base.map().get_mut(&key) {
            Some(old) if old.members().is_some() && node.members().is_some() => overlay(old, node),
            Some(old) if appends && node.elements().is_some() => {
                node.list("").iter().for_each(|it| old.push("", it.clone()))
            }
            Some(_) if !node.has("") => _ = base.map().remove(&key),
            Some(_) | None => _ = base.map().insert(key, node),
        }
    }
}

/// Interpolation gives only strings. A literal can be read as a number or as its spelling.
fn retype(node: &mut Node) {
    if let Content::String(text) = &node.content
        && let Ok(value) = serde_json::from_str::<Value>(text)
        && (value.is_i64() || value.is_boolean())
    {
        node.content = Content::Literal {
            value,
            text: text.clone(),
        };
    }
    node.children("").into_iter().for_each(retype);
}
