//! Reads and checks the files of `shoal apply`, `plan`, `diff` and `validate`, without a cluster.
//!
//! In a file of Marathon's or Chronos' format, a value is either converted to the type that the API expects, or
//! refused with its position.

pub(crate) mod compose;
mod job;
mod native;
mod order;
mod origin;
mod report;
mod service;
pub(crate) mod skipped;
mod sources;
#[cfg(test)]
mod tests;
mod variables;

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Map, Value};
use shoal_api::{FormatLevel, ServiceId, Timestamp};
use shoal_compose::Context;
use shoal_document::{Diagnostic, Format, Node};
use shoal_host::failure::{Exit, Failure};
use shoal_marathon::{App, Problem};
use shoal_spec::model::{Lane, Service};
use shoal_spec::read::{MultiSite, Variables, is_native};
use shoal_spec::store;
use shoal_v1::warning::{Code, Warning};
use shoal_workload::{KeyError, Workload};

use crate::output::text_at;
pub use compose::ComposeFlags;
use order::parents_first;
pub use report::Warnings;
use report::{Findings, Report};
pub use variables::VariableFlags;

/// What a definition defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A Marathon app.
    App,
    /// A Marathon pod.
    Pod,
    /// A Marathon group.
    Group,
    /// A Chronos job.
    Job,
    /// A lane. Only the native format has them.
    Lane,
}

impl Kind {
    /// The lists of a group, each with the kind of its elements.
    pub const MEMBERS: [(&str, Kind); 3] = [
        ("apps", Kind::App),
        ("groups", Kind::Group),
        ("pods", Kind::Pod),
    ];

    /// Parses a pod if this is [`Kind::Pod`], and otherwise an app.
    ///
    /// # Errors
    /// Everything that is wrong with the definition.
    pub fn parse(self, id: ServiceId, given: &Map<String, Value>) -> Result<App, Problem> {
        match self == Kind::Pod {
            true => App::read_pod(id, given, ""),
            false => App::read(id, given, ""),
        }
    }

    fn of(node: &Node) -> Option<Kind> {
        let has = |key: &str| node.get(key).is_some();
        match has("id") {
            true if Kind::MEMBERS.iter().any(|(key, _)| has(key)) => Some(Kind::Group),
            true if has("containers") => Some(Kind::Pod),
            true => Some(Kind::App),
            false => has("name").then_some(Kind::Job),
        }
    }
}

/// A valid app, pod, group or job.
#[derive(Clone, Debug)]
pub struct Definition {
    /// What it defines.
    pub kind: Kind,
    /// The absolute id of a service or group, or the name of a job.
    pub name: String,
    /// The definition in Marathon's or Chronos' format. For a native definition it can lack keys.
    pub document: Value,
    /// Its file and position.
    pub origin: String,
    /// The definition itself, if the file is in the native format.
    pub native: Option<Workload>,
    /// The definition as written, if it has `sites`. `document` and `native` are then those of a sample site.
    pub sites: Option<MultiSite>,
    /// Its project, if it comes from a Compose file.
    pub(crate) project: Option<std::sync::Arc<compose::Project>>,
    rolls_back: bool,
}

impl Definition {
    /// Whether failed updates roll back by default, as they do for the native format and for TOML.
    pub fn rolls_back(&self) -> bool {
        self.rolls_back
    }

    /// Its service, if it defines one in the native format.
    pub(crate) fn service(&self) -> Option<&Service> {
        let Some(Workload::Service(service)) = &self.native else {
            return None;
        };
        Some(service)
    }

    /// Its job, as a ledger of this level stores it.
    pub(crate) fn job(
        &self,
        level: FormatLevel,
        now: Timestamp,
    ) -> Result<shoal_chronos::Job, Failure> {
        if let Some(Workload::Job(job)) = &self.native {
            let job = store::job(&self.name, job, level, now);
            return job
                .map(Into::into)
                .map_err(|errors| self.invalid(&KeyError::join(&errors)));
        }
        let given = self.document.as_object().cloned().unwrap_or_default();
        let job = shoal_chronos::read(&given, shoal_chronos::Dialect::Three, now);
        job.map_err(|why| self.invalid(&why))
    }

    pub(crate) fn invalid(&self, why: &str) -> Failure {
        Failure::new(Exit::Usage, format!("{}: {why}", self.name), "")
    }

    /// Its lane, if it defines one.
    pub(crate) fn lane(&self) -> Option<&Lane> {
        let Some(Workload::Lane(lane)) = &self.native else {
            return None;
        };
        Some(lane)
    }
}

impl Borrow<Value> for Definition {
    fn borrow(&self) -> &Value {
        &self.document
    }
}

/// Reads files, directories and `-`, prints warnings, and returns the definitions with parent jobs before their children.
///
/// # Errors
/// Everything that is wrong in any of the files.
pub fn load(
    paths: &[PathBuf],
    flags: &VariableFlags,
    warnings: Warnings,
) -> Result<Vec<Definition>, Failure> {
    load_with(paths, flags, warnings, |_, _| Ok(Context::default()))
}

/// Translates the Compose project without reporting anything. The result is empty if there is none, or after an error.
pub(crate) type Trial<'a> = &'a dyn Fn(&Context) -> Vec<Definition>;

/// As [`load`]. `choose` receives the definitions of the other files, and returns the rules for the Compose project.
pub(crate) fn load_with(
    paths: &[PathBuf],
    flags: &VariableFlags,
    warnings: Warnings,
    choose: impl FnOnce(&[Definition], Trial<'_>) -> Result<Context, Failure>,
) -> Result<Vec<Definition>, Failure> {
    let (mut report, mut definitions) = (Report::default(), Vec::new());
    let mut variables = flags.read(&mut report);
    if !report.errors.is_empty() {
        return report.finish(warnings).map(|()| definitions);
    }
    let mut project = compose::Input::default();
    for path in sources::expand(paths, &flags.variable_files, &mut report) {
        if let Some((name, text)) = sources::read(&path, &mut report)
            && !project.take(&name, &text)
        {
            let format = Format::of_path(&path).unwrap_or_else(|| Format::of_text(&text));
            definitions.extend(read(&name, &text, format, &mut variables, &mut report));
        }
    }
    let trial = |context: &Context| {
        let mut report = Report::default();
        let all = project.read(&flags.compose, context, &mut report);
        if report.errors.is_empty() {
            all
        } else {
            Vec::new()
        }
    };
    let context = match report.errors.is_empty() {
        true => choose(&definitions, &trial)?,
        false => Context::default(),
    };
    definitions.extend(project.read(&flags.compose, &context, &mut report));
    if report.errors.is_empty() {
        flags.check_used(&variables, &mut report);
    }
    let definitions = without_repeats(definitions, &mut report);
    report.finish(warnings)?;
    parents_first(definitions)
}

/// Merges Compose files without translating them.
pub(crate) fn normalize(paths: &[PathBuf], flags: &ComposeFlags) -> Result<Value, Failure> {
    let (mut report, mut project) = (Report::default(), compose::Input::default());
    for path in sources::expand(paths, &[], &mut report) {
        if let Some((name, text)) = sources::read(&path, &mut report)
            && !project.take(&name, &text)
        {
            report.errors.push(format!(
                "{name}: expected a Compose file, with the key `services`"
            ));
        }
    }
    let merged = project.normalize(flags, &mut report);
    report
        .finish(Warnings::Print)
        .map(|()| merged.unwrap_or_default())
}

fn read(
    file: &str,
    text: &str,
    format: Format,
    variables: &mut Variables,
    report: &mut Report,
) -> Vec<Definition> {
    let mut findings = Findings::default();
    let documents = match format.parse(text) {
        Ok(documents) if documents.is_empty() => {
            report.errors.push(format!("{file}: the file is empty"));
            documents
        }
        Ok(documents) => documents,
        Err(error) => {
            findings.errors.push(error);
            Vec::new()
        }
    };
    let (own, documents): (Vec<Node>, Vec<Node>) = documents.into_iter().partition(is_native);
    let is_all_native = !own.is_empty() && documents.is_empty();
    let mut definitions = native::read(file, own, variables, &mut findings);
    if is_all_native && definitions.is_empty() && findings.errors.is_empty() {
        let message = format!("{file}: the file defines no service or job");
        report
            .warnings
            .push(Warning::new(Code::KeyIgnored, message));
    }
    let mut nodes = Vec::new();
    for document in &documents {
        unwrap(document, &mut nodes, &mut findings);
    }
    for (kind, node) in nodes {
        let document = match kind {
            Kind::App | Kind::Pod => service::check(kind, "", node, &mut findings),
            Kind::Group => service::check_group(node, &mut findings),
            Kind::Job => job::check(node, &mut findings),
            Kind::Lane => unreachable!("only the native format has lanes"),
        };
        let name = match kind == Kind::Job {
            true => text_at(&document, "/name"),
            false => shoal_marathon::absolute("", &text_at(&document, "/id")),
        };
        definitions.push(Definition {
            kind,
            name,
            document,
            origin: format!("{file}:{}", node.position),
            native: None,
            sites: None,
            project: None,
            rolls_back: format == Format::Toml,
        });
    }
    report.add(file, findings);
    definitions
}

/// The keys under which the API and `-o json` list definitions, and the one other key of those lists.
const WRAPPERS: [&str; 7] = ["app", "apps", "groups", "pods", "jobs", "*", "paused"];

/// Collects the definitions of a document, which may be a list or the output of a command or a route.
fn unwrap<'a>(node: &'a Node, all: &mut Vec<(Kind, &'a Node)>, findings: &mut Findings) {
    if let Some(elements) = node.elements() {
        return elements.iter().for_each(|one| unwrap(one, all, findings));
    }
    if shoal_import::aurora::is_job(node) {
        let message = "this is an Aurora job; convert it with `shoal import aurora FILE`";
        return findings
            .errors
            .push(Diagnostic::new(node.position, message));
    }
    let node = without_status(node);
    if let Some(kind) = Kind::of(node) {
        return all.push((kind, node));
    }
    if WRAPPERS.iter().all(|key| node.get(key).is_none()) {
        let message = format!(
            "expected a service or a job (`service.NAME`, `job.NAME`, Marathon's `id` or Chronos' `name`), found {}; \
             `shoal init` writes an example",
            match node.members() {
                Some(_) => "none of these keys".to_owned(),
                None => node.describe(),
            }
        );
        return findings
            .errors
            .push(Diagnostic::new(node.position, message));
    }
    for (key, inner) in node.members().into_iter().flatten() {
        match (key.as_str(), inner.elements()) {
            ("paused", _) => {}
            // A group needs no members to be recognized here.
            ("groups", Some(groups)) => all.extend(groups.iter().map(|group| (Kind::Group, group))),
            (key, _) if WRAPPERS.contains(&key) => unwrap(inner, all, findings),
            (key, _) if key.starts_with("x-") => {}
            (key, _) => {
                let message = format!("unknown key `{key}` beside a list of definitions");
                findings
                    .warnings
                    .push(Diagnostic::new(inner.position, message));
            }
        }
    }
}

/// The definition inside the status of a pod or the output of `shoal job show`; any other node is returned as it is.
fn without_status(node: &Node) -> &Node {
    let inner = |key: &str, identity: &str| {
        let inner = node.get(key)?;
        (inner.get(identity)?.text() == node.get(identity)?.text()).then_some(inner)
    };
    let pod = inner("spec", "id");
    pod.or_else(|| inner("definition", "name")).unwrap_or(node)
}

/// Drops exact repeats, and refuses two different definitions of one name.
fn without_repeats(all: Vec<Definition>, report: &mut Report) -> Vec<Definition> {
    let (mut kept, mut indexes) = (Vec::<Definition>::new(), BTreeMap::new());
    for one in all {
        let key = (one.kind == Kind::Lane, one.name.clone());
        let index = *indexes.entry(key).or_insert(kept.len());
        match kept.get(index) {
            Some(first)
                if (&first.document, &first.native, &first.sites)
                    == (&one.document, &one.native, &one.sites) => {}
            // Each file of a group can give one of its lists.
            Some(first) if first.kind != Kind::Group || one.kind != Kind::Group => {
                let (origin, name) = (&one.origin, &one.name);
                let error = format!("{origin}: '{name}' is already defined at {}", first.origin);
                report.errors.push(error);
            }
            Some(_) | None => kept.push(one),
        }
    }
    kept
}
