//! Loads the files of a project into one normalized tree.
//!
//! Each document is interpolated, checked and expanded to the long syntax. Its paths become absolute, and its `extends`
//! and `include` are resolved. The documents are then merged, and profiles and defaults are applied to the result.

mod finish;
mod lenient;
mod merge;
mod normalize;
pub(crate) mod schema;
pub(crate) mod short;
mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value;
use shoal_document::warning::Code;
use shoal_document::{Node, Position};

use crate::files::{Entry, Files, join};
use crate::limits::{NAME_BYTES, NESTING};
use crate::report::Report;
use crate::tree::{Tree, table};

/// The standard names of a Compose file, in order of preference.
pub const FILE_NAMES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];

const START: Position = Position { line: 1, column: 1 };

type Variables = BTreeMap<String, String>;

/// What to load. All paths are absolute.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// Later files override earlier ones. A single file with a standard name brings its override file along.
    pub files: Vec<PathBuf>,
    /// The project's name. Default: `COMPOSE_PROJECT_NAME`, the key `name`, or the directory of the first file.
    pub name: Option<String>,
    /// The profiles to enable, or `*` for all. Default: `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// Files of variables for interpolation. Default: `.env` beside the first file.
    pub env_files: Vec<PathBuf>,
    /// The caller's variables, which override those files.
    pub environment: BTreeMap<String, String>,
}

/// A valid project in the long syntax.
#[derive(Debug)]
pub struct Project {
    /// Its name, as Compose spells it.
    pub name: String,
    /// Whether nothing but its directory gives that name.
    pub is_named_after_directory: bool,
    /// The directory of its first file.
    pub directory: PathBuf,
    pub(crate) root: Node,
    variables: Variables,
    /// The value for each `environment` of a config or a secret, from the variables of its own file.
    pub(crate) contents: BTreeMap<Position, String>,
    /// The paths that were written as relative ones.
    pub(crate) relative: BTreeSet<PathBuf>,
    /// The services that no enabled profile selects.
    pub(crate) disabled: Vec<String>,
}

impl Project {
    /// An enabled service, or a network, volume, config or secret that one uses.
    pub(crate) fn find(&self, kind: &str, name: &str) -> Option<&Node> {
        self.root.get(kind)?.get(name)
    }

    /// The project in the layout of `docker compose config`. Sizes are in bytes, and `$` is not doubled.
    pub fn to_json(&self) -> Value {
        self.root.to_value()
    }
}

/// Whether a string is a Compose file, even one with errors.
pub fn is_compose(text: &str) -> bool {
    let text = text.trim_start_matches('\u{feff}');
    if !text.contains("services") && !text.contains("include") {
        return false;
    }
    let Ok(documents) = shoal_document::parse_compose(text) else {
        return text.lines().any(|line| line.starts_with("services:"));
    };
    // These keys tell Compose from a native file that has `services` for `service`.
    let is_service = |it: &Node| {
        ["image", "build", "extends", "environment", "deploy"]
            .iter()
            .any(|key| it.has(key))
            || !it.list("ports").is_empty()
    };
    documents.iter().any(|it| {
        let is_other = ["id", "service", "job", "lane", "variables"]
            .iter()
            .any(|key| it.has(key));
        let has_section = it.has("services")
            && ["volumes", "networks", "x-shoal"]
                .iter()
                .any(|key| it.has(key));
        !is_other
            && (has_section
                || it.has("include")
                || it.entries("services").any(|(_, it)| is_service(it)))
    })
}

/// Loads a project. Returns `None` after it has reported an error.
pub fn load(request: &Request, files: &dyn Files, report: &mut Report) -> Option<Project> {
    let Some(first) = request.files.first() else {
        return report.fail(START, "", "no Compose file is given");
    };
    let mut loader = Loader {
        files,
        report,
        reads: 0,
        contents: BTreeMap::new(),
        relative: BTreeSet::new(),
        active: Vec::new(),
        bases: BTreeMap::new(),
    };
    let mut documents = Vec::new();
    for path in request.files.iter().chain(&override_file(request, files)) {
        documents.extend(loader.parse(path, files.read(path))?);
    }
    let context = loader.context(
        parent(first),
        &request.env_files,
        &request.environment,
        START,
    );
    let mut context = context?;
    let (name, is_named_after_directory) = loader.name(request, &documents, &context)?;
    context
        .variables
        .insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
    let root = loader.model(documents, &context)?;
    let Context {
        directory,
        variables,
    } = context;
    let relative = std::mem::take(&mut loader.relative);
    let mut project = Project {
        name,
        is_named_after_directory,
        root,
        directory,
        variables,
        relative,
        contents: std::mem::take(&mut loader.contents),
        disabled: Vec::new(),
    };
    finish::select(&mut project, &request.profiles);
    for service in project.root.children("services") {
        loader.inline(service, "env_file", "environment", &project.variables)?;
        loader.inline(service, "label_file", "labels", &project.variables)?;
    }
    finish::complete(&mut project, report)?;
    Some(project)
}

fn parent(path: &Path) -> PathBuf {
    join(path, "..")
}

fn override_file(request: &Request, files: &dyn Files) -> Option<PathBuf> {
    let [only] = &request.files[..] else {
        return None;
    };
    FILE_NAMES.iter().find(|name| only.ends_with(name))?;
    let mut paths = FILE_NAMES
        .iter()
        .map(|name| only.with_file_name(name.replace('.', ".override.")));
    paths.find(|path| matches!(files.entry(path), Ok(Entry::File { .. })))
}

/// What the paths and references of a document are resolved against.
struct Context {
    directory: PathBuf,
    variables: Variables,
}

/// A normalized document.
struct Layer {
    root: Node,
    /// The keys with `!reset` or `!override`, which discard the value that they would be merged with.
    resets: Vec<Vec<String>>,
}

struct Loader<'a> {
    files: &'a dyn Files,
    report: &'a mut Report,
    reads: usize,
    contents: BTreeMap<Position, String>,
    relative: BTreeSet<PathBuf>,
    /// The `include` and `extends` keys that are being resolved, each with its service.
    active: Vec<(Position, String)>,
    /// The files that `extends` has named in the current context.
    bases: BTreeMap<PathBuf, std::rc::Rc<Layer>>,
}

impl Loader<'_> {
    fn context(
        &mut self,
        directory: PathBuf,
        env_files: &[PathBuf],
        given: &Variables,
        at: Position,
    ) -> Option<Context> {
        let default = Some(directory.join(".env")).filter(|path| {
            env_files.is_empty() && matches!(self.files.entry(path), Ok(Entry::File { .. }))
        });
        let mut variables = Variables::new();
        for path in env_files.iter().chain(&default) {
            let lookup = |name: &str, own: Option<String>| {
                given
                    .get(name)
                    .cloned()
                    .or(own)
                    .or_else(|| variables.get(name).cloned())
            };
            let read = self.env_file(path, at, lookup)?;
            variables.extend(read);
        }
        self.report.charge(
            at,
            given
                .iter()
                .map(|(name, it)| size_of::<Node>() + name.len() + it.len())
                .sum(),
        )?;
        variables.extend(given.clone());
        Some(Context {
            directory,
            variables,
        })
    }

    /// The project's name, and whether it is that of the directory.
    fn name(
        &mut self,
        request: &Request,
        documents: &[Node],
        context: &Context,
    ) -> Option<(String, bool)> {
        let written = documents.iter().rev().find_map(|it| it.get("name"));
        let mut written = written.cloned().unwrap_or(table(START));
        source::interpolate(&mut written, &context.variables, self.report)?;
        let names = [
            request.name.as_deref(),
            context
                .variables
                .get("COMPOSE_PROJECT_NAME")
                .map(String::as_str),
            written.text(),
        ];
        let given = names.into_iter().flatten().find(|it| !it.is_empty());
        let mut name = given
            .or(context.directory.file_name().and_then(|it| it.to_str()))
            .unwrap_or_default()
            .to_lowercase();
        name.retain(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        let name = name.trim_start_matches(['-', '_']);
        if name.is_empty() || name.len() > NAME_BYTES {
            return self.report.fail(
                written.position,
                "",
                "the project needs a name of ASCII letters and digits; add one such as `name: shop`",
            );
        }
        if context.variables.contains_key("COMPOSE_FILE") && request.files.len() == 1 {
            self.report.warn(
                START,
                "COMPOSE_FILE",
                "ignored; name all files on the command line",
            );
        }
        if request.environment.contains_key("COMPOSE_ENV_FILES") && request.env_files.is_empty() {
            self.report.warn_as(
                Code::InputIgnored,
                START,
                "COMPOSE_ENV_FILES",
                "ignored; name each file with `--env-file`",
            );
        }
        Some((name.to_owned(), given.is_none()))
    }

    /// Merges the documents of a project, or of one entry of `include`.
    fn model(&mut self, documents: Vec<Node>, context: &Context) -> Option<Node> {
        let mut model = table(START);
        for document in documents {
            let mut layer = self.layer(document, &context.directory, &context.variables)?;
            let mut own = table(START);
            for entry in layer.root.take_list("include") {
                self.include(&entry, context, &mut own)?;
            }
            merge::reset(&mut own, &layer.resets, &[]);
            merge::merge(&mut own, layer.root, &[]);
            layer.root = own;
            self.bases.clear();
            let mut extended = Vec::new();
            for (name, service) in layer
                .root
                .entries("services")
                .filter(|it| it.1.has("extends"))
            {
                extended.push((
                    name.clone(),
                    self.service(&layer, name, service.position, context)?,
                ));
            }
            layer.root.make("services").map().extend(extended);
            merge::reset(&mut model, &layer.resets, &[]);
            merge::merge(&mut model, layer.root, &[]);
        }
        Some(model)
    }

    fn layer(&mut self, mut root: Node, directory: &Path, variables: &Variables) -> Option<Layer> {
        let mut resets = Vec::new();
        merge::take_tags(&mut root, &mut Vec::new(), &mut resets);
        source::interpolate(&mut root, variables, self.report)?;
        self.report.check()?;
        normalize::normalize(&mut root, &schema::FILE, "", self.report);
        self.report.check()?;
        self.resolve(&mut root, directory, variables)?;
        Some(Layer { resets, root })
    }

    /// Makes the paths absolute, and looks up the variables that are only named.
    fn resolve(&mut self, root: &mut Node, directory: &Path, variables: &Variables) -> Option<()> {
        let mut resolve = |node: &mut Node, key: &str| {
            let profile = variables.get("USERPROFILE").filter(|_| cfg!(windows));
            let path = match (node.str(key), profile.or(variables.get("HOME"))) {
                (path, _)
                    if path.is_empty() || path.starts_with('/') || short::is_foreign(path) =>
                {
                    return;
                }
                (path, Some(home)) if path.starts_with('~') => join(
                    Path::new(home),
                    path[1..].trim_start_matches(std::path::is_separator),
                ),
                (path, _) => {
                    self.relative.insert(join(directory, path));
                    join(directory, path)
                }
            };
            node.put(key, path.to_string_lossy());
        };
        for kind in ["configs", "secrets"] {
            for declared in root.children(kind) {
                resolve(declared, "file");
                if let Some(name) = declared.get("environment")
                    && let Some(value) = variables.get(name.str(""))
                {
                    self.report.charge(name.position, value.len())?;
                    self.contents.insert(name.position, value.clone());
                }
            }
        }
        for volume in root
            .children("volumes")
            .into_iter()
            .filter(|it| it.str("driver_opts.o").contains("bind"))
        {
            resolve(volume, "driver_opts.device");
        }
        for service in root.children("services") {
            resolve(service, "extends.file");
            for key in ["env_file", "label_file"] {
                service
                    .children(key)
                    .into_iter()
                    .for_each(|it| resolve(it, "path"));
            }
            for mount in service
                .children("volumes")
                .into_iter()
                .filter(|it| it.str("type") == "bind")
            {
                resolve(mount, "source");
            }
            for (name, node) in service
                .at_mut("environment")
                .into_iter()
                .flat_map(Tree::map)
            {
                if let Some(value) = variables.get(name) {
                    self.report.charge(node.position, value.len())?;
                    node.put_default("", value.as_str());
                }
            }
        }
        Some(())
    }

    /// Starts to resolve `key`, unless that would never end.
    fn enter(&mut self, at: Position, key: &str, service: &str) -> Option<()> {
        let step = (at, service.to_owned());
        if self.active.contains(&step) {
            return self
                .report
                .fail(at, key, "leads back to itself; remove the cycle");
        }
        if self.active.len() == NESTING {
            return self.report.fail(
                at,
                key,
                &format!("is nested more than {NESTING} levels deep"),
            );
        }
        self.active.push(step);
        Some(())
    }

    /// A service, merged with those that it extends.
    fn service(
        &mut self,
        layer: &Layer,
        name: &str,
        at: Position,
        context: &Context,
    ) -> Option<Node> {
        let Some(own) = layer.root.get("services").and_then(|it| it.get(name)) else {
            return self.report.fail(
                at,
                "extends",
                &format!("there is no service `{name}` to extend"),
            );
        };
        let mut own = self.report.copy(own)?;
        let Some(extends) = own.take("extends") else {
            return Some(own);
        };
        let (at, path) = (extends.position, Path::new(extends.str("file")));
        self.enter(at, "extends", name)?;
        if extends.has("file") && !self.bases.contains_key(path) {
            let document = self.documents(path, at)?.pop().unwrap_or(table(at));
            let other = self.layer(document, &parent(path), &context.variables)?;
            self.bases.insert(path.to_owned(), other.into());
        }
        let other = self.bases.get(path).cloned();
        let mut base = self.service(
            other.as_deref().unwrap_or(layer),
            extends.str("service"),
            at,
            context,
        )?;
        self.active.pop();
        base.position = own.position;
        merge::reset(&mut base, &layer.resets, &["services", name]);
        merge::merge(&mut base, own, &["services", name]);
        Some(base)
    }

    fn include(&mut self, entry: &Node, outer: &Context, into: &mut Node) -> Option<()> {
        let at = entry.position;
        let resolve = |it: &Node| join(&outer.directory, it.str(""));
        let is_remote = |it: &Node| it.str("").contains("://") || it.str("").starts_with("git@");
        let [paths, env_files] =
            ["path", "env_file"].map(|key| Vec::from_iter(entry.list(key).iter().map(resolve)));
        if paths.is_empty() || entry.list("path").iter().any(is_remote) {
            return self.report.fail(
                at,
                "include",
                "needs the path of a local file; download a remote file first",
            );
        }
        self.enter(at, "include", "")?;
        let directory = entry
            .get("project_directory")
            .map_or(parent(&paths[0]), resolve);
        let context = self.context(directory, &env_files, &outer.variables, at)?;
        let mut documents = Vec::new();
        for path in &paths {
            documents.extend(self.documents(path, at)?);
        }
        let mut model = self.model(documents, &context)?;
        self.active.pop();
        if let Some(block) = model.take("x-shoal") {
            self.report.error(block.position, "x-shoal", "an included file cannot configure the project; move the block to its services, or to the main file");
        }
        model.take("name");
        merge::merge(into, model, &[]);
        self.report.check()
    }
}
