//! Definitions with the key `sites`. They are kept as written, and read once for each site.
//!
//! A definition is checked by reading it for samples: each site that it names, and two that stand for all others.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use shoal_document::{Content, Diagnostic, Node, Position, nearest};
use shoal_workload::KeyError;

use super::Workload;
use super::path::{self, Step};
use super::typed::Reading;
use super::variables::{is_name, placed, size};
use crate::limits::{SITE_DEFINITION_BYTES, SITE_EXPANSION_BYTES, SITE_SAMPLES_BYTES};
use crate::model::{Constraint, Job, Service, Sites, is_site_name};

/// The key that makes a definition one for many sites.
pub(super) const KEY: &str = "sites";
const START: &str = "${site.";
const OWN_NAME: &str = "${site.name}";
/// Sample names that stand for the sites that a definition does not name. There are two, so that no
/// token's prefix covers both.
const PLACEHOLDERS: [&str; 2] = ["any-site", "other-site"];
/// Keys that select privileges. A site that appears later must not choose them through its name.
const PRIVILEGED: [&str; 5] = ["user", "role", "resource_roles", "seccomp", "network"];

/// Whether a definition is a service or a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "MultiSiteKind")]
pub enum Kind {
    /// A service.
    Service,
    /// A job.
    Job,
}

impl Kind {
    /// Its table in a file.
    pub fn table(self) -> &'static str {
        match self {
            Kind::Service => "service",
            Kind::Job => "job",
        }
    }
}

/// A service or a job for many sites. File variables and the `source` of templates are resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MultiSite {
    /// Whether each site gets a service or a job.
    pub kind: Kind,
    /// The absolute id of the service, or the name of the job.
    pub name: String,
    /// Its keys, with `sites` and with the references to site variables.
    pub definition: Map<String, Value>,
}

/// The service or the job of one site.
#[derive(Clone, Debug, PartialEq)]
pub struct Rendered {
    /// In the native format.
    pub spec: Workload,
    /// Its name, which includes that of the site.
    pub name: String,
    /// Its constraints that compare the attributes of one agent, as Marathon's words.
    pub comparisons: Vec<Vec<String>>,
    /// `spec` as JSON.
    typed: Value,
}

impl MultiSite {
    /// The value of `sites`. It selects no site if the definition is invalid.
    pub fn sites(&self) -> Sites {
        let sites = self.definition.get(KEY).map(Sites::deserialize);
        sites.and_then(Result::ok).unwrap_or_default()
    }

    /// The id of a site's service, or the name of its job.
    pub fn member(&self, site: &str) -> String {
        member(self.kind, &self.name, site)
    }

    /// Checks the definition, and returns its samples. Whatever a site can get needs the privileges of one of them.
    ///
    /// # Errors
    /// The first problem.
    pub fn samples(&self) -> Result<Vec<Rendered>, String> {
        if (self.kind == Kind::Service) != self.name.starts_with('/') {
            return Err("only the name of a service starts with `/`".to_owned());
        }
        let node = node_of(&json!(self.definition), &mut 0);
        let mut errors = Vec::new();
        let source = Source::new(self.kind, &self.name, &node, BTreeSet::new());
        let checked = source.check(&mut errors).map(|(_, samples)| samples);
        checked.ok_or_else(|| first(errors))
    }

    /// Reads the definition for one site. `sites` is the result of [`MultiSite::sites`].
    ///
    /// # Errors
    /// The first problem, such as a variable that the site lacks.
    pub fn render(&self, sites: &Sites, site: &str) -> Result<Rendered, String> {
        let (node, mut errors) = (self.without_sites(), Vec::new());
        let source = Source::new(self.kind, &self.name, &node, BTreeSet::new());
        let rendered = source.render(sites, site, &mut errors);
        rendered.ok_or_else(|| first(errors))
    }

    /// A hash of what a site gets. It is stable across releases, and `None` if the site lacks a variable.
    pub fn digest(&self, sites: &Sites, site: &str) -> Option<u64> {
        let mut node = self.without_sites();
        let mut expansion = Expansion::new(sites, site);
        expansion.expand(&mut node).ok()?;
        // FNV-1a.
        let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let text = node.to_value().to_string();
        Some(text.bytes().fold(0xcbf2_9ce4_8422_2325, mix))
    }

    fn without_sites(&self) -> Node {
        let keys = self.definition.iter().filter(|(key, _)| *key != KEY);
        let keys = keys.map(|(key, value)| (key.clone(), value.clone()));
        node_of(&Value::Object(keys.collect()), &mut 0)
    }
}

/// The name of a job cannot contain a slash. A token's prefix treats an underscore as one.
fn member(kind: Kind, name: &str, site: &str) -> String {
    match kind {
        Kind::Service => format!("{name}/{}", site.to_ascii_lowercase().replace('_', "-")),
        Kind::Job => format!("{name}_{site}"),
    }
}

fn first(errors: Vec<Diagnostic>) -> String {
    let first = errors.into_iter().next();
    first.map(|error| error.message).unwrap_or_default()
}

/// A definition as a tree, with the positions of its file if it has one.
pub(super) struct Source<'a> {
    kind: Kind,
    name: String,
    node: &'a Node,
    root: [Step; 2],
    /// The positions of the values that came from a variable of the file.
    references: BTreeSet<Position>,
}

impl<'a> Source<'a> {
    pub(super) fn new(
        kind: Kind,
        name: &str,
        node: &'a Node,
        references: BTreeSet<Position>,
    ) -> Source<'a> {
        let bare = name.strip_prefix('/').filter(|_| kind == Kind::Service);
        let bare = bare.unwrap_or(name);
        Source {
            kind,
            name: match kind {
                Kind::Service => format!("/{bare}"),
                Kind::Job => name.to_owned(),
            },
            node,
            root: [kind.table(), bare].map(|key| Step::Key(key.to_owned())),
            references,
        }
    }

    /// The definition and its samples, of which there is at least one.
    pub(super) fn check(&self, errors: &mut Vec<Diagnostic>) -> Option<(MultiSite, Vec<Rendered>)> {
        let root = [&self.root[..], &[Step::Key(KEY.to_owned())]].concat();
        let reading = Reading {
            root: &root,
            references: &self.references,
        };
        let Some(node) = self.node.get(KEY) else {
            self.report(vec![problem(&[], "the key `sites` is missing")], errors);
            return None;
        };
        let sites: Sites = reading.read(node, errors)?;
        let problems = [
            check_selector(&sites),
            check_variables(&sites),
            self.check_keys(),
        ]
        .concat();
        if !problems.is_empty() {
            self.report(problems, errors);
            return None;
        }
        let (mut samples, mut bytes) = (Vec::new(), 0);
        for site in self.sample_sites(&sites) {
            let sample = self.render(&sites, site, errors)?;
            bytes += sample.typed.to_string().len();
            if bytes > SITE_SAMPLES_BYTES {
                let why = format!(
                    "the definition expands to more than {SITE_SAMPLES_BYTES} bytes for the sites that it names; \
                     select them by a pattern, or split it"
                );
                self.report(vec![problem(&[], &why)], errors);
                return None;
            }
            samples.push(sample);
        }
        let Value::Object(mut definition) = plain(self.node, &samples.first()?.typed) else {
            return None;
        };
        definition.insert(KEY.to_owned(), json!(sites));
        if json!(definition).to_string().len() > SITE_DEFINITION_BYTES {
            let why =
                format!("a definition with `sites` has at most {SITE_DEFINITION_BYTES} bytes");
            self.report(vec![problem(&[], &why)], errors);
            return None;
        }
        let (kind, name) = (self.kind, self.name.clone());
        Some((
            MultiSite {
                kind,
                name,
                definition,
            },
            samples,
        ))
    }

    /// The sites for which the definition is checked. The placeholders are left out if the defaults
    /// lack a variable, because no unnamed site can then be deployed.
    fn sample_sites<'s>(&self, sites: &'s Sites) -> BTreeSet<&'s str> {
        let (patterns, exact): (Vec<_>, Vec<_>) =
            sites.patterns.0.iter().partition(|it| it.contains('*'));
        let named = sites.variables.keys().chain(&sites.canaries).chain(exact);
        let mut names: BTreeSet<&str> = named.map(String::as_str).collect();
        names.remove(Sites::DEFAULTS);
        let defaults = Expansion::new(sites, Sites::DEFAULTS).expand(&mut self.body());
        if !patterns.is_empty() && (defaults.is_ok() || names.is_empty()) {
            names.extend(PLACEHOLDERS);
        }
        names
    }

    fn body(&self) -> Node {
        let mut node = self.node.clone();
        if let Content::Object(members) = &mut node.content {
            members.remove(KEY);
        }
        node
    }

    fn check_keys(&self) -> Vec<KeyError> {
        let mut problems = Vec::new();
        if self.node.get("site").is_some() {
            let why = "cannot be combined with `sites`; remove one of them";
            problems.push(problem(&["site"], why));
        }
        if (self.node.get("update").and_then(|it| it.get("canaries"))).is_some() {
            let why = "would pause the update at every site; use `sites.canaries`";
            problems.push(problem(&["update", "canaries"], why));
        }
        let text = |key: &str| self.node.get(key).map(|node| node.to_value().to_string());
        for key in PRIVILEGED {
            if text(key).is_some_and(|text| text.contains(OWN_NAME)) {
                let why = "cannot depend on `${site.name}`; use a variable in `sites.variables`";
                problems.push(problem(&[key], why));
            }
        }
        let is_in_scheme = |url: &str| {
            let before = url.split_once(OWN_NAME).map(|(before, _)| before);
            before.is_some_and(|before| !before.contains("://"))
        };
        if text("fetch").is_some_and(|text| text.split('"').any(is_in_scheme)) {
            let why = "can contain `${site.name}` only in a URL, after its `://`";
            problems.push(problem(&["fetch"], why));
        }
        if !is_storable(&self.body()) {
            let why = "a key cannot refer to a site variable, and a value cannot be null";
            problems.push(problem(&[], why));
        }
        problems
    }

    fn render(&self, sites: &Sites, site: &str, errors: &mut Vec<Diagnostic>) -> Option<Rendered> {
        let (mut node, mut expansion) = (self.body(), Expansion::new(sites, site));
        if let Err(error) = expansion.expand(&mut node) {
            errors.push(error);
            return None;
        }
        let (references, before) = (&self.references | &expansion.references, errors.len());
        let rendered = self.read(&node, &references, site, errors);
        if sites.variables.contains_key(site) {
            for error in &mut errors[before..] {
                error.message += &format!(" (for the site {site})");
            }
        }
        rendered
    }

    fn read(
        &self,
        node: &Node,
        references: &BTreeSet<Position>,
        site: &str,
        errors: &mut Vec<Diagnostic>,
    ) -> Option<Rendered> {
        let (root, name) = (&self.root, member(self.kind, &self.name, site));
        let (reading, site) = (Reading { root, references }, Some(site.to_owned()));
        let (typed, constraints, spec) = match self.kind {
            Kind::Service => {
                let service = Service {
                    site,
                    ..reading.read(node, errors)?
                };
                (
                    json!(service),
                    service.constraints.clone(),
                    Workload::Service(Box::new(service)),
                )
            }
            Kind::Job => {
                let job = Job {
                    site,
                    ..reading.read(node, errors)?
                };
                (
                    json!(job),
                    job.constraints.clone(),
                    Workload::Job(Box::new(job)),
                )
            }
        };
        spec.validate(&name)
            .map_err(|problems| self.report(problems, errors))
            .ok()?;
        let comparisons = constraints.iter().filter(|it| it.is_comparison());
        let comparisons = comparisons.map(Constraint::words).collect();
        Some(Rendered {
            spec,
            name,
            comparisons,
            typed,
        })
    }

    fn report(&self, problems: Vec<KeyError>, errors: &mut Vec<Diagnostic>) {
        for KeyError { mut path, message } in problems {
            if path == ["site"] && self.node.get("site").is_none() {
                path = vec![KEY.to_owned()];
            }
            let path = path::of_keys(self.node, path);
            let (at, key) = (
                path::nearest(self.node, &path),
                path::display(&self.root, &path),
            );
            errors.push(Diagnostic::of_key(at.position, &key, &message));
        }
    }
}

fn problem(path: &[&str], message: &str) -> KeyError {
    KeyError {
        path: path.iter().map(|key| (*key).to_owned()).collect(),
        message: message.to_owned(),
    }
}

fn check_selector(sites: &Sites) -> Vec<KeyError> {
    let mut problems = Vec::new();
    let mut refuse = |key: &str, why: &str| problems.push(problem(&[KEY, key], why));
    let patterns = &sites.patterns.0;
    if patterns.is_empty() {
        refuse(
            "match",
            "is required; write a pattern such as \"shop-*\", or \"*\" for all sites",
        );
        return problems;
    }
    for pattern in patterns
        .iter()
        .filter(|it| !is_site_name(&it.replace('*', "a")))
    {
        let why = "a pattern consists of letters, digits, `.`, `_`, `-` and `*`";
        refuse("match", &format!("invalid pattern {pattern:?}: {why}"));
    }
    if !sites.constraints.iter().all(|it| it.is_comparison()) {
        refuse("constraints", "takes only `==`, `!=`, `=~` and `!~`");
    }
    for constraint in &sites.constraints {
        if shoal_marathon::constraint(&json!(constraint.words())).is_err() {
            refuse("constraints", &format!("invalid constraint `{constraint}`"));
        }
    }
    for canary in sites.canaries.iter().filter(|it| !sites.matches(it)) {
        refuse(
            "canaries",
            &format!("{canary:?} is not the name of a site that `match` selects"),
        );
    }
    if sites.wave == Some(0) {
        refuse("wave", "must be at least 1");
    }
    problems
}

fn check_variables(sites: &Sites) -> Vec<KeyError> {
    let mut problems = Vec::new();
    for (site, variables) in &sites.variables {
        if site != Sites::DEFAULTS && !sites.matches(site) || PLACEHOLDERS.contains(&site.as_str())
        {
            let why = "expected \"*\", or the name of a site that `match` selects";
            problems.push(problem(&[KEY, "variables", site], why));
        }
        for (name, value) in variables {
            let why = if name == "name" {
                "`${site.name}` is always the name of the site; rename this variable"
            } else if !is_name(name) {
                "a variable's name consists of letters, digits, `_` and `-`"
            } else if value.to_string().contains(START) {
                "a variable cannot refer to another one"
            } else if !is_storable(&node_of(value, &mut 0)) {
                "expected a string, a number, a boolean, a list or a table"
            } else {
                continue;
            };
            problems.push(problem(&[KEY, "variables", site, name], why));
        }
    }
    problems
}

/// Whether TOML can express it, and no key refers to a variable.
fn is_storable(node: &Node) -> bool {
    match &node.content {
        Content::Null => false,
        Content::String(_) => true,
        Content::Literal { value, .. } => value.is_i64() || !value.is_u64(),
        Content::List(elements) => elements.iter().all(is_storable),
        Content::Object(members) => {
            (members.iter()).all(|(key, node)| !key.contains(START) && is_storable(node))
        }
    }
}

/// A tree as JSON. `typed` is what it was read as: a literal that was read as a string, such as `1.10`, stays one.
fn plain(node: &Node, typed: &Value) -> Value {
    match &node.content {
        Content::Literal { text, .. } if typed == text => typed.clone(),
        Content::Literal { .. } if node.is_blank() => json!({}),
        Content::Null | Content::String(_) | Content::Literal { .. } => node.to_value(),
        Content::List(elements) => {
            let elements = elements.iter().enumerate();
            elements
                .map(|(index, node)| plain(node, &typed[index]))
                .collect()
        }
        Content::Object(members) => {
            let members = members.iter();
            members
                .map(|(key, node)| (key, plain(node, &typed[key])))
                .collect()
        }
    }
}

/// JSON as a tree. The reader identifies values by their positions, so `count` gives each its own.
fn node_of(value: &Value, count: &mut usize) -> Node {
    *count += 1;
    let position = Position {
        line: *count,
        column: 1,
    };
    let content = match value {
        Value::Null => Content::Null,
        Value::String(text) => Content::String(text.clone()),
        Value::Bool(_) | Value::Number(_) => Content::Literal {
            value: value.clone(),
            text: value.to_string(),
        },
        Value::Array(all) => Content::List(all.iter().map(|it| node_of(it, count)).collect()),
        Value::Object(all) => {
            let members = all
                .iter()
                .map(|(key, it)| (key.clone(), node_of(it, count)));
            Content::Object(members.collect())
        }
    };
    Node { position, content }
}

/// Replaces `${site.NAME}` in the values of a tree.
struct Expansion<'a> {
    sites: &'a Sites,
    site: &'a str,
    bytes: usize,
    /// The positions of the strings that were only a reference.
    references: BTreeSet<Position>,
}

impl<'a> Expansion<'a> {
    fn new(sites: &'a Sites, site: &'a str) -> Expansion<'a> {
        Expansion {
            sites,
            site,
            bytes: 0,
            references: BTreeSet::new(),
        }
    }

    fn expand(&mut self, node: &mut Node) -> Result<(), Diagnostic> {
        let position = node.position;
        let content = match &mut node.content {
            Content::Null | Content::Literal { .. } => return Ok(()),
            Content::List(all) => return all.iter_mut().try_for_each(|it| self.expand(it)),
            Content::Object(all) => return all.values_mut().try_for_each(|it| self.expand(it)),
            Content::String(text) => {
                let name = text.strip_prefix(START).and_then(|it| it.strip_suffix('}'));
                match name.filter(|name| is_name(name) && *name != "name") {
                    Some(name) => {
                        self.references.insert(position);
                        self.value(name).map(|value| placed(value, position))
                    }
                    None => self.text(text).map(Content::String),
                }
            }
        };
        node.content = content.map_err(|why| Diagnostic::new(position, why))?;
        Ok(())
    }

    fn text(&mut self, mut rest: &str) -> Result<String, String> {
        let mut text = String::new();
        while let Some((before, after)) = rest.split_once(START) {
            if let Some(before) = before.strip_suffix('$') {
                text.extend([before, START]);
                rest = after;
                continue;
            }
            let reference = after.split_once('}').filter(|(name, _)| is_name(name));
            let (name, after) = reference.ok_or(
                "invalid reference: write `${site.NAME}`, or `$${site.` for the literal text",
            )?;
            let (Content::String(value) | Content::Literal { text: value, .. }) =
                self.value(name)?
            else {
                return Err(format!(
                    "site variable `{name}` is a list or a table, so it cannot be part of a string"
                ));
            };
            text.extend([before, &value]);
            rest = after;
        }
        Ok(text + rest)
    }

    fn value(&mut self, name: &str) -> Result<Content, String> {
        let value = match self.sites.variable(self.site, name) {
            Some(value) => node_of(value, &mut 0).content,
            None if name == "name" => Content::String(self.site.to_owned()),
            None => return Err(self.missing(name)),
        };
        self.bytes += size(&value);
        match self.bytes > SITE_EXPANSION_BYTES {
            true => Err(format!(
                "site variables expand to more than {SITE_EXPANSION_BYTES} bytes"
            )),
            false => Ok(value),
        }
    }

    fn missing(&self, name: &str) -> String {
        let declared = self.sites.variables.values().flat_map(|all| all.keys());
        let declared: Vec<&str> = declared.map(String::as_str).chain(["name"]).collect();
        if declared.contains(&name) {
            let site = self.site;
            return format!(
                "site variable `{name}` has no value for the site {site}; set it in `sites.variables`, \
                 under that site or under \"*\""
            );
        }
        match nearest(name, &declared) {
            Some(other) => {
                format!("site variable `{name}` is not defined; did you mean `{other}`?")
            }
            None => format!("site variable `{name}` is not defined; add it to `sites.variables`"),
        }
    }
}

#[cfg(test)]
mod tests;
