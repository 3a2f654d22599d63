//! Translates a project to a native document.
//!
//! Each step removes the keys that it has translated from a copy of the service. Whatever remains gets a warning in
//! `differences`, so no key can be dropped silently.

mod container;
mod deploy;
mod differences;
mod extension;
mod level3;
mod local;
mod mounts;
mod names;
mod network;
mod nfs;
mod runtime;
mod subpath;
mod traefik;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use shoal_document::warning::Code;
use shoal_document::{Content, Node, Position};

use crate::context::{Context, Outline, Rules};
use crate::files::Files;
use crate::load::Project;
use crate::report::Report;
use crate::tree::{Tree, placed, table};

/// A project in the native format.
#[derive(Debug)]
pub struct Translation {
    /// The prefix of its services, without slashes.
    pub name: String,
    /// The table `service`, with the contents of mounted files. The native reader validates it.
    pub document: Node,
    /// The secrets that the caller must store before it applies the document, by name.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// The local data that the caller must import, or report.
    pub data: Vec<LocalData>,
    /// The local paths whose files are in the document, by the full name of the volume that starts with them.
    pub seeds: BTreeMap<String, PathBuf>,
    /// The named volumes of local directories that have no contents yet.
    pub empty_volumes: BTreeSet<String>,
    /// The local paths that the caller must upload, by the value of their key `bundle`.
    pub bundles: BTreeMap<String, PathBuf>,
    /// The native names of the services that no enabled profile selects.
    pub disabled: Vec<String>,
    /// The ids of its services.
    pub outline: Outline,
}

/// A local file or a directory that has contents, and the named volume that takes its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalData {
    /// The file or the directory. A file is the only entry of its volume.
    pub path: PathBuf,
    /// The volume's name with the project's prefix, such as `shop/dir-data`.
    pub volume: String,
    /// The first mount of the directory.
    pub position: Position,
}

/// Translates a project. Returns `None` after it has reported an error.
pub fn translate(
    project: &Project,
    files: &dyn Files,
    context: &Context,
    report: &mut Report,
) -> Option<Translation> {
    let name = names::label(&project.name);
    let mut result = Translation {
        disabled: project
            .disabled
            .iter()
            .map(|it| names::service(project, it))
            .collect(),
        name,
        outline: names::outline(project),
        document: table(project.root.position),
        secrets: BTreeMap::new(),
        data: Vec::new(),
        seeds: BTreeMap::new(),
        empty_volumes: BTreeSet::new(),
        bundles: BTreeMap::new(),
    };
    names::check(project, report)?;
    let local = local::survey(project, files, context, &mut result, report)?;
    let (is_stack, mut services) = (deploy::is_stack(project), BTreeMap::new());
    for (name, written) in project.root.entries("services") {
        let is_sidecar = names::main(project, name) != name;
        let mut service = Service {
            project,
            name,
            written,
            rules: context.rules(name),
            context,
            is_stack,
            is_sidecar,
            rest: written.clone(),
            native: table(written.position),
            extension: extension::of(project, name, written, report)?,
            report,
        };
        container::translate(&mut service);
        runtime::translate(&mut service);
        mounts::translate(&mut service, &local)?;
        mounts::grants(&mut service, files, &mut result.secrets)?;
        network::translate(&mut service);
        deploy::translate(&mut service);
        extension::apply(&mut service);
        mounts::mark_scratch(&mut service);
        differences::of_service(name, service.rest, service.report);
        services.insert(name.as_str(), service.native);
    }
    traefik::translate(project, context, &mut services, &mut result.secrets, report);
    differences::of_project(project, context, report);
    dependencies(project, &mut services, report);
    deploy::start_conditions(project, context, &mut services);
    nest_sidecars(project, &mut services)?;
    let services = services
        .into_iter()
        .map(|(name, it)| (names::service(project, name), it));
    result.document.make("service").map().extend(services);
    escape(&mut result.document);
    report.warnings.sort();
    report.check().map(|()| result)
}

/// Moves each service that shares the network of another into that one's `sidecars`.
fn nest_sidecars<'a>(project: &'a Project, services: &mut BTreeMap<&'a str, Node>) -> Option<()> {
    let sidecars =
        Vec::from_iter(services.extract_if(.., |name, _| names::main(project, name) != *name));
    for (name, sidecar) in sidecars {
        let main = services.get_mut(names::main(project, name))?;
        main.make("sidecars")
            .map()
            .insert(names::label(name), sidecar);
        main.put_default("pod.restart_sidecars", true);
    }
    Some(())
}

/// One service during its translation.
struct Service<'a> {
    project: &'a Project,
    name: &'a str,
    written: &'a Node,
    rules: Rules,
    context: &'a Context,
    /// Whether Swarm's defaults apply.
    is_stack: bool,
    /// Whether it runs in the network, and so in the pod, of another service.
    is_sidecar: bool,
    /// The keys that have not been translated.
    rest: Node,
    native: Node,
    /// The native keys from `x-shoal`.
    extension: Node,
    report: &'a mut Report,
}

impl Service<'_> {
    /// Translates a key whose value stays as it is.
    fn rename(&mut self, from: &str, to: &str) {
        if let Some(node) = self.rest.take(from) {
            self.native.set(to, node);
        }
    }

    fn warn(&mut self, at: &Node, key: &str, why: &str) {
        self.report
            .warn(at.position, &format!("services.{}.{key}", self.name), why);
    }

    fn warn_as(&mut self, code: Code, at: &Node, key: &str, why: &str) {
        let key = format!("services.{}.{key}", self.name);
        self.report.warn_as(code, at.position, &key, why);
    }

    fn refuse(&mut self, at: &Node, key: &str, why: &str) {
        self.report
            .error(at.position, &format!("services.{}.{key}", self.name), why);
    }

    fn is_global(&self) -> bool {
        self.written.str("deploy.mode") == "global" || self.extension.str("instances") == "all"
    }

    fn is_replicated(&self) -> bool {
        let counts = [
            self.written.value("deploy.replicas"),
            self.written.value("scale"),
            self.extension.value("instances"),
        ];
        counts.iter().any(|it| it.as_i64() > Some(1)) || self.extension.has("autoscale")
    }
}

/// A number of bytes as a native size.
fn size(bytes: &Node) -> Node {
    let mebibytes = bytes.to_value().as_u64().unwrap_or(0).div_ceil(1 << 20);
    placed(format!("{mebibytes}MiB"), bytes.position)
}

/// A pod has the dependencies of all its containers, except those that would make a cycle.
fn dependencies<'a>(
    project: &'a Project,
    services: &mut BTreeMap<&'a str, Node>,
    report: &mut Report,
) {
    let mut reached = BTreeMap::<&str, BTreeSet<&str>>::new();
    let mut edges = BTreeSet::new();
    let mut all = Vec::from_iter(project.root.entries("services"));
    all.sort_by_key(|(name, _)| names::main(project, name) != *name);
    for (name, service) in all {
        for (other, item) in service.entries("depends_on") {
            let (from, to) = (names::main(project, name), names::main(project, other));
            let key = format!("services.{name}.depends_on.{other}");
            if from == to && item.str("condition") != "service_started" {
                report.warn(
                    item.position,
                    &key,
                    "ignored; services that share a network start together",
                );
            } else if reached.get(to).is_some_and(|it| it.contains(from)) {
                report.warn(item.position, &key, &format!("ignored; the service starts together with `{from}`, which `{other}` waits for"));
            } else if from != to && services.contains_key(to) && edges.insert((from, to)) {
                let mut below = reached.get(to).cloned().unwrap_or_default();
                below.insert(to);
                reached.entry(from).or_default();
                for (_, known) in reached
                    .iter_mut()
                    .filter(|(name, it)| (**name == from || it.contains(from)) && !it.contains(to))
                {
                    known.extend(&below);
                }
                let entry = placed(names::service(project, to), item.position);
                services
                    .entry(from)
                    .and_modify(|it| it.push("depends_on", entry));
            }
        }
    }
}

/// Keeps the native reader from treating any text as one of its variables.
fn escape(node: &mut Node) {
    if let Content::String(text) = &mut node.content {
        *text = text.replace("${var.", "$${var.");
    }
    node.children("").into_iter().for_each(escape);
}
