//! Reads files in the native format strictly, and reports each problem with its position.
//!
//! A file passes through four stages: variables, the typed reader, template sources, and validation. A stage runs
//! only on what the earlier ones accepted, so one mistake gives one error.

mod deserializer;
pub mod env_file;
mod hints;
mod path;
mod prerequisites;
mod sites;
#[cfg(test)]
mod tests;
mod typed;
mod variables;

use std::collections::BTreeMap;

use shoal_document::{Content, Diagnostic, Node, Position};
use shoal_workload::{KeyError, Workload};

use crate::limits::KEY_BYTES;
use crate::model::Template;
use path::Step;
pub use sites::{Kind, MultiSite, Rendered};
use variables::Scope;
pub use variables::Variables;

/// The keys of a document.
const TABLES: [&str; 4] = ["service", "job", "lane", "variables"];

/// A valid service or job.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    /// Its key in the table `service` or `job`.
    pub name: String,
    /// Where that key is.
    pub position: Position,
    /// Its definition, without variables and template sources.
    pub spec: Workload,
    /// If it has `sites`, the definition as written. `spec` is then that of a sample site.
    pub sites: Option<MultiSite>,
}

/// Whether a document is in the native format, or is meant to be and misspells its tables.
///
/// Marathon's and Chronos' documents have an `id` or a `name`, or list such documents under keys such as `jobs`.
pub fn is_native(document: &Node) -> bool {
    let is_foreign = |node: &Node| node.get("id").is_some() || node.get("name").is_some();
    let mut members = document.members().into_iter().flatten();
    !is_foreign(document)
        && members.any(|(key, node)| {
            let resembles = || node.members().is_some() && !is_foreign(node);
            TABLES.contains(&key.as_str()) || resembles() && hints::key(key, &TABLES).is_some()
        })
}

/// Reads the native documents of one file, which share their variables. Returns the valid objects in the order of the
/// file. `source` returns the text of a template's `source`, or why it cannot be read.
pub fn read(
    documents: Vec<Node>,
    variables: &mut Variables,
    source: &dyn Fn(&str) -> Result<String, String>,
    errors: &mut Vec<Diagnostic>,
) -> Vec<Object> {
    let mut file = File {
        scope: Scope::new(variables),
        source,
        errors,
    };
    let mut entries = Vec::new();
    for document in documents {
        file.split(document, &mut entries);
    }
    entries.sort_by_key(|(_, _, node)| node.position);
    let objects = entries.into_iter();
    let objects = objects.filter_map(|(table, name, node)| file.object(table, &name, node));
    let mut objects = Vec::from_iter(objects);
    prerequisites::hoist(&mut objects);
    prerequisites::order_rollouts(objects)
}

/// Reads another kind of document as strictly as a service, and reports each problem with its position.
pub fn table<T: serde::de::DeserializeOwned>(
    document: &Node,
    errors: &mut Vec<Diagnostic>,
) -> Option<T> {
    let references = &Default::default();
    typed::Reading {
        root: &[],
        references,
    }
    .read(document, errors)
}

fn longest_key(node: &Node) -> usize {
    let members = node.members().into_iter().flatten();
    let members = members.map(|(key, it)| key.len().max(longest_key(it)));
    let elements = node.elements().into_iter().flatten().map(longest_key);
    members.chain(elements).max().unwrap_or(0)
}

/// The table that an object is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Table {
    Service,
    Job,
    Lane,
}

impl Table {
    fn key(self) -> &'static str {
        match self {
            Table::Service => "service",
            Table::Job => "job",
            Table::Lane => "lane",
        }
    }
}

struct File<'a> {
    scope: Scope<'a>,
    source: &'a dyn Fn(&str) -> Result<String, String>,
    errors: &'a mut Vec<Diagnostic>,
}

impl File<'_> {
    /// Declares the variables of a document, and collects its services and jobs.
    fn split(&mut self, document: Node, entries: &mut Vec<(Table, String, Node)>) {
        let Content::Object(members) = document.content else {
            return;
        };
        for (key, node) in members {
            let table = match key.as_str() {
                "service" => Some(Table::Service),
                "job" => Some(Table::Job),
                "lane" => Some(Table::Lane),
                "variables" => None,
                _ if key == "$schema" || key.starts_with("x-") => continue,
                _ => {
                    let hint = hints::key(&key, &TABLES).unwrap_or_else(|| {
                        "a file has only `service.NAME`, `job.NAME`, `lane.NAME` and `variables`".to_owned()
                    });
                    let message = format!("unknown key `{key}`; {hint}");
                    self.errors.push(Diagnostic::new(node.position, message));
                    continue;
                }
            };
            let members = self.members(&key, node);
            let Some(table) = table else {
                for (name, node) in members {
                    if let Err(why) = self.scope.declare(&name, &node) {
                        let key = format!("variables.{name}");
                        (self.errors).push(Diagnostic::of_key(node.position, &key, &why));
                    }
                }
                continue;
            };
            // `[service]` without a name makes each of its keys look like a service.
            let is_object = |node: &Node| node.members().is_some() || node.is_blank();
            if let Some((name, node)) = members.iter().find(|(_, node)| !is_object(node)) {
                let found = node.describe();
                let why = format!(
                    "expected a table, found {found}; the keys of a {key} belong under `{key}.NAME`"
                );
                let key = format!("{key}.{name}");
                (self.errors).push(Diagnostic::of_key(node.position, &key, &why));
                continue;
            }
            entries.extend(members.into_iter().map(|(name, node)| (table, name, node)));
        }
    }

    fn members(&mut self, key: &str, node: Node) -> BTreeMap<String, Node> {
        if let Content::Object(members) = node.content {
            return members;
        }
        if !node.is_blank() {
            let found = node.describe();
            let why = format!("expected a table by name, as in `{key}.NAME`, found {found}");
            (self.errors).push(Diagnostic::of_key(node.position, key, &why));
        }
        BTreeMap::new()
    }

    fn object(&mut self, table: Table, name: &str, mut node: Node) -> Option<Object> {
        let (position, before) = (node.position, self.errors.len());
        let name = self.scope.name(name);
        let name = name.map_err(|why| self.errors.push(Diagnostic::new(position, why)));
        self.scope.expand(&mut node, self.errors);
        if self.errors.len() == before {
            self.errors
                .extend(env_file::inline(&mut node, self.source).err());
        }
        let name = name.ok().filter(|_| self.errors.len() == before)?;
        if name.len().max(longest_key(&node)) > KEY_BYTES {
            let message = format!("a name or a key is longer than {KEY_BYTES} bytes");
            self.errors.push(Diagnostic::new(position, message));
            return None;
        }
        let kind = [Kind::Service, Kind::Job]
            .into_iter()
            .find(|kind| kind.table() == table.key());
        if let Some(kind) = kind.filter(|_| node.get(sites::KEY).is_some()) {
            return self.multi_site(kind, name, node);
        }
        let root = [table.key(), &name].map(|key| Step::Key(key.to_owned()));
        let typed = typed::Reading {
            root: &root,
            references: self.scope.references(),
        };
        let mut spec = match table {
            Table::Service => Workload::Service(typed.read(&node, self.errors)?),
            Table::Job => Workload::Job(typed.read(&node, self.errors)?),
            Table::Lane => Workload::Lane(typed.read(&node, self.errors)?),
        };
        let inlined = match &mut spec {
            Workload::Service(service) => self.inline_service(service),
            Workload::Job(job) => {
                prerequisites::normalize(job);
                self.inline(&[], &mut job.templates)
            }
            Workload::Lane(_) => Ok(()),
        };
        let checked = inlined
            .and_then(|()| spec.validate(&name))
            .map_err(|problems| {
                for KeyError { path, message } in problems {
                    let path = path::of_keys(&node, path);
                    let (at, key) = (path::nearest(&node, &path), path::display(&root, &path));
                    (self.errors).push(Diagnostic::of_key(at.position, &key, &message));
                }
            });
        checked.ok()?;
        Some(Object {
            name,
            position,
            spec,
            sites: None,
        })
    }

    fn multi_site(&mut self, kind: Kind, name: String, mut node: Node) -> Option<Object> {
        self.inline_tree(&mut node)?;
        let source = sites::Source::new(kind, &name, &node, self.scope.references().clone());
        let (sites, mut samples) = source.check(self.errors)?;
        let spec = samples.swap_remove(0).spec;
        Some(Object {
            name,
            position: node.position,
            spec,
            sites: Some(sites),
        })
    }

    /// Does to a tree what [`File::inline`] does, so that the text of a `source` can refer to site variables.
    fn inline_tree(&mut self, node: &mut Node) -> Option<()> {
        let found = path::find_mut(node, &[Step::Key("sidecars".to_owned())]);
        if let Some(Content::Object(sidecars)) = found.map(|node| &mut node.content) {
            sidecars
                .values_mut()
                .try_for_each(|it| self.inline_tree(it))?;
        }
        let found = path::find_mut(node, &[Step::Key("templates".to_owned())]);
        let Some(Content::Object(templates)) = found.map(|node| &mut node.content) else {
            return Some(());
        };
        for template in templates.values_mut() {
            if let Content::Object(keys) = &mut template.content
                && !keys.contains_key("content")
                && let Some(Node { position, .. }) = keys.get("source").cloned()
                && let Some(path) = keys["source"].text()
            {
                let is_verbatim = keys
                    .get("verbatim")
                    .is_some_and(|it| it.to_value().as_bool() == Some(true));
                let text = (self.source)(path).and_then(|text| match is_verbatim {
                    true => Ok(text.replace("${site.", "$${site.")),
                    false => self.scope.text(&text),
                });
                let text = text.map_err(|why| self.errors.push(Diagnostic::new(position, why)));
                let content = Content::String(text.ok()?);
                keys.remove("source");
                keys.insert("content".to_owned(), Node { position, content });
            }
        }
        Some(())
    }

    fn inline_service(&mut self, service: &mut crate::model::Service) -> Result<(), Vec<KeyError>> {
        for (name, sidecar) in &mut service.sidecars {
            self.inline(&["sidecars", name], &mut sidecar.templates)?;
        }
        self.inline(&[], &mut service.templates)
    }

    /// Replaces the `source` of each template with its content. Validation refuses a template that has both.
    fn inline(
        &mut self,
        parent: &[&str],
        templates: &mut BTreeMap<String, Template>,
    ) -> Result<(), Vec<KeyError>> {
        let mut errors = Vec::new();
        for (name, template) in templates {
            let Some(source) = template.source.take_if(|_| template.content.is_none()) else {
                continue;
            };
            let text = (self.source)(&source).and_then(|text| match template.verbatim {
                true => Ok(text),
                false => self.scope.text(&text),
            });
            match text {
                Ok(text) => template.content = Some(text),
                Err(message) => {
                    let path = parent.iter().copied().chain(["templates", name, "source"]);
                    let path = path.map(str::to_owned).collect();
                    errors.push(KeyError { path, message });
                }
            }
        }
        errors.is_empty().then_some(()).ok_or(errors)
    }
}
