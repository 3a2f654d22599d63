//! The native names of a project's parts. Volumes are found by these names, so the rules must not change.

use std::collections::BTreeMap;

use shoal_document::Node;

use crate::context::Outline;
use crate::limits::NESTING;
use crate::load::Project;
use crate::report::Report;
use crate::tree::Tree;

/// A segment of a service's id.
pub(super) fn label(name: &str) -> String {
    let name = name.to_ascii_lowercase().replace(['_', '.'], "-");
    name.trim_matches('-').to_owned()
}

pub(super) fn service(project: &Project, name: &str) -> String {
    let name = label(name);
    // Marathon's routes reserve these endings.
    let suffix = if ["restart", "tasks", "versions"].contains(&name.as_str()) {
        "-service"
    } else {
        ""
    };
    format!("{}/{name}{suffix}", label(&project.name))
}

/// The service whose network `name` shares, or else `name`.
pub(super) fn main<'a>(project: &'a Project, name: &'a str) -> &'a str {
    let next = |name: &&'a str| {
        let other = project
            .find("services", name)?
            .str("network_mode")
            .strip_prefix("service:")?;
        project.find("services", other).map(|_| other)
    };
    std::iter::successors(Some(name), next)
        .take(NESTING)
        .last()
        .unwrap_or(name)
}

pub(super) fn outline(project: &Project) -> Outline {
    let (mut outline, id) = (Outline::default(), |name| {
        format!("/{}", service(project, name))
    });
    for (name, node) in project.root.entries("services") {
        outline.ids.insert(name.clone(), id(main(project, name)));
        for item in node.list("volumes_from") {
            let (other, mode) = item.str("").split_once(':').unwrap_or((item.str(""), ""));
            outline
                .volumes_from
                .entry(id(name))
                .or_default()
                .insert(id(other), mode == "ro");
        }
    }
    outline
}

/// A path or a name as one segment of a volume's name.
pub(super) fn segment(text: &str) -> String {
    let parts = text
        .trim_start_matches('/')
        .bytes()
        .enumerate()
        .map(|(index, byte)| match byte {
            b'/' => ".".to_owned(),
            b'-' | b'_' | b'.' if index > 0 => char::from(byte).to_string(),
            _ if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
            _ => format!("{byte:02x}"),
        });
    parts.collect()
}

/// The volume for a directory such as `./a` or `../a`.
pub(super) fn directory(path: &str) -> String {
    let path = path.replace("../", "up/");
    segment(&format!(
        "dir-{}",
        path.trim_start_matches("./").trim_end_matches('/')
    ))
}

/// A network or a volume. Docker calls `data` of the project `shop` `shop_data`, and other projects use that name.
pub(super) fn resource(project: &Project, declared: &Node) -> String {
    let name = declared.str("name");
    let own = name.strip_prefix(&format!("{}_", project.name));
    let split = name
        .strip_suffix("_default")
        .map(|group| (group, "default"))
        .or(name.split_once('_'));
    match (
        own,
        split.filter(|(group, rest)| !group.is_empty() && !rest.is_empty()),
    ) {
        _ if name.contains('/') => name.to_owned(),
        (Some(own), _) => segment(own),
        (None, Some((group, rest))) => format!("{}/{}", label(group), segment(rest)),
        (None, None) => format!("/{}", segment(name)),
    }
}

pub(super) fn check(project: &Project, report: &mut Report) -> Option<()> {
    let mut seen = BTreeMap::new();
    for (name, node) in project.root.entries("services") {
        let (id, key) = (service(project, name), format!("services.{name}"));
        if let Some(other) = seen.insert(id.clone(), name) {
            report.error(
                node.position,
                &key,
                &format!("becomes /{id}, as `{other}` does; rename one of them"),
            );
        }
        let owner = main(project, name);
        if main(project, owner) != owner {
            report.error(
                node.position,
                &key,
                &format!(
                    "`network_mode` leads through more than {NESTING} services; name the last one"
                ),
            );
        }
    }
    report.check()
}
