//! Reads Compose files from this machine, and turns them into native definitions.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::{env, fs, io};

use clap::Args;
use shoal_client::secrets::SecretValue;
use shoal_compose::{Context, Entry, FILE_NAMES, Files, Outline, Request, Storage, Translation};
use shoal_document::{Diagnostic, Node, Position};
use shoal_portable::MetadataExt as _;
use shoal_spec::read::{self, Variables};
use shoal_v1::warning::Warning;

use super::origin::Location;
use super::report::Report;
use super::{Definition, native};

/// The options of `docker compose` that select what a Compose file defines.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct ComposeFlags {
    /// The name of a Compose project [default: its `name`, or its directory].
    #[arg(long, short = 'p', value_name = "NAME")]
    pub project_name: Option<String>,
    /// Enable the Compose services of this profile. Can be repeated.
    #[arg(long = "profile", value_name = "NAME")]
    pub profiles: Vec<String>,
    /// Read the variables of a Compose file from this file, and not from .env. Can be repeated.
    #[arg(long = "env-file", value_name = "FILE")]
    pub env_files: Vec<PathBuf>,
}

/// What a Compose project has besides its definitions.
#[derive(Debug)]
pub(crate) struct Project {
    /// The group of its services, without a slash.
    pub name: String,
    pub location: Location,
    /// The services that no active profile selects, without the first slash.
    pub disabled: Vec<String>,
    pub outline: Outline,
    /// The values of its secrets, by name.
    pub secrets: BTreeMap<String, SecretValue>,
    /// The local paths with content that became named volumes, by the volume's full name.
    pub data: BTreeMap<String, PathBuf>,
    /// The local paths whose files are in the definitions, by the full name of the volume that starts with them.
    pub seeds: BTreeMap<String, PathBuf>,
    /// The named volumes of local directories without content.
    pub empty_volumes: Vec<String>,
    /// The local paths that became bundles, by reference.
    pub bundles: BTreeMap<String, PathBuf>,
}

impl Project {
    /// The project among some definitions. One command reads at most one.
    pub fn of(definitions: &[Definition]) -> Option<Arc<Project>> {
        definitions.iter().find_map(|it| it.project.clone())
    }
}

/// The Compose file that `docker compose` would use in a directory.
pub(super) fn file_in(directory: &Path) -> Option<PathBuf> {
    FILE_NAMES
        .iter()
        .map(|name| directory.join(name))
        .find(|path| {
            fs::read(path).is_ok_and(|it| shoal_compose::is_compose(&String::from_utf8_lossy(&it)))
        })
}

/// The Compose files of a command line, in their order, and the file system around them.
///
/// A command translates the project in several contexts, with the same flags. They share one reading of each file.
#[derive(Default)]
pub(super) struct Input {
    files: Vec<(PathBuf, String)>,
    loaded: OnceCell<(Option<shoal_compose::Project>, shoal_compose::Report)>,
    contents: Cache<PathBuf, Vec<u8>>,
    /// The id of each local path and bundle name.
    bundles: Cache<(PathBuf, String), String>,
    valid: RefCell<Vec<Valid>>,
}

type Cache<K, V> = RefCell<BTreeMap<K, Result<V, String>>>;

/// A translation without errors.
struct Valid {
    context: Context,
    document: Node,
    definitions: Vec<Definition>,
    found: shoal_compose::Report,
}

impl Input {
    /// Adds a Compose file, or an override of an earlier one. Returns false for any other file.
    pub fn take(&mut self, file: &str, text: &str) -> bool {
        let is_section = |line: &str| {
            [
                "services:",
                "volumes:",
                "networks:",
                "secrets:",
                "configs:",
                "x-shoal:",
            ]
            .iter()
            .any(|it| line.starts_with(it))
        };
        let is_foreign = |line: &str| line.starts_with("id:");
        let is_override =
            !self.files.is_empty() && text.lines().any(is_section) && !text.lines().any(is_foreign);
        let is_compose = is_override || shoal_compose::is_compose(text);
        self.files
            .extend(is_compose.then(|| (absolute(Path::new(file)), text.to_owned())));
        is_compose
    }

    /// Merges and translates the files.
    pub fn read(
        &self,
        flags: &ComposeFlags,
        context: &Context,
        report: &mut Report,
    ) -> Vec<Definition> {
        if self.files.is_empty() {
            let is_idle = *flags != ComposeFlags::default() && report.errors.is_empty();
            let why = "--project-name, --profile and --env-file need a Compose file";
            report.errors.extend(is_idle.then(|| why.to_owned()));
            return Vec::new();
        }
        if let Some(own) = self.valid.borrow().iter().find(|it| it.context == *context) {
            describe(&own.found, report);
            return own.definitions.clone();
        }
        let (loaded, found) = self.loaded.get_or_init(|| self.load(flags));
        let mut found = found.clone();
        let definitions = loaded
            .as_ref()
            .and_then(|it| self.translate(it, context, &mut found));
        describe(&found, report);
        definitions.unwrap_or_default()
    }

    /// The merged files, as `docker compose config --format json` prints them.
    pub fn normalize(
        &self,
        flags: &ComposeFlags,
        report: &mut Report,
    ) -> Option<serde_json::Value> {
        let (project, found) = self.files.first().map(|_| self.load(flags))?;
        describe(&found, report);
        project.map(|it| it.to_json())
    }

    fn load(
        &self,
        flags: &ComposeFlags,
    ) -> (Option<shoal_compose::Project>, shoal_compose::Report) {
        let variables = env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let request = Request {
            files: self.files.iter().map(|(path, _)| path.clone()).collect(),
            name: flags.project_name.clone(),
            profiles: flags.profiles.clone(),
            env_files: flags.env_files.iter().map(|it| absolute(it)).collect(),
            environment: variables.collect(),
        };
        let mut found = shoal_compose::Report::default();
        (shoal_compose::load(&request, self, &mut found), found)
    }

    fn translate(
        &self,
        loaded: &shoal_compose::Project,
        context: &Context,
        found: &mut shoal_compose::Report,
    ) -> Option<Vec<Definition>> {
        let own = shoal_compose::translate(loaded, self, context, found)?;
        let mut valid = self.valid.borrow_mut();
        let mut definitions = match valid.iter().find(|it| it.document == own.document) {
            Some(same) => same.definitions.clone(),
            None => self.definitions(&own, found),
        };
        let project = Arc::new(Project {
            location: Location {
                directory: loaded.directory.clone(),
                names_project: loaded.is_named_after_directory,
            },
            outline: own.outline,
            secrets: own
                .secrets
                .into_iter()
                .map(|(name, it)| (name, SecretValue::new(it)))
                .collect(),
            data: own
                .data
                .into_iter()
                .map(|it| (Storage::full_name(&own.name, &it.volume), it.path))
                .collect(),
            seeds: own.seeds,
            name: own.name,
            disabled: own.disabled,
            empty_volumes: Vec::from_iter(own.empty_volumes),
            bundles: own.bundles,
        });
        for one in &mut definitions {
            one.project = Some(Arc::clone(&project));
        }
        valid.extend(found.errors.is_empty().then(|| Valid {
            context: context.clone(),
            document: own.document,
            definitions: definitions.clone(),
            found: found.clone(),
        }));
        Some(definitions)
    }

    fn definitions(&self, own: &Translation, found: &mut shoal_compose::Report) -> Vec<Definition> {
        let source = |source: &str| native::source(&self.files[0].0, source);
        let (documents, mut variables) = (vec![own.document.clone()], Variables::default());
        let objects = read::read(documents, &mut variables, &source, &mut found.errors);
        let all = objects.into_iter();
        all.map(|it| native::definition(origin(found, it.position), it))
            .collect()
    }

    fn text(&self, path: &Path) -> Option<&str> {
        self.files
            .iter()
            .find(|it| it.0 == path)
            .map(|it| it.1.as_str())
    }
}

impl Files for Input {
    fn entry(&self, path: &Path) -> Result<Entry, String> {
        if let Some(text) = self.text(path) {
            return Ok(Entry::File {
                bytes: text.len() as u64,
                mode: 0o644,
            });
        }
        let name =
            |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        let entry = match fs::metadata(path) {
            Ok(it) if it.is_file() => Ok(Entry::File {
                bytes: it.len(),
                mode: it.mode() & 0o777,
            }),
            Ok(it) if it.is_dir() => path
                .read_dir()
                .and_then(|all| all.map(name).collect())
                .map(Entry::Directory),
            Ok(_) => Ok(Entry::Special),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Entry::Missing),
            Err(error) => Err(error),
        };
        entry.map_err(|error| error.to_string())
    }

    fn attributes(&self, path: &Path) -> Option<shoal_compose::Attributes> {
        fs::metadata(path).ok().map(|it| shoal_compose::Attributes {
            owner: format!("{}:{}", it.uid(), it.gid()),
            mode: it.mode() & 0o777,
            is_link: path.is_symlink(),
        })
    }

    fn bundle(&self, path: &Path, name: &str) -> Result<String, String> {
        let hash = || shoal_transfer::bundle::identify(name, path).map_err(|it| it.to_string());
        let mut all = self.bundles.borrow_mut();
        all.entry((path.to_owned(), name.to_owned()))
            .or_insert_with(hash)
            .clone()
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, String> {
        let read = || match self.text(path) {
            Some(text) => Ok(text.into()),
            None => fs::read(path).map_err(|error| error.to_string()),
        };
        let mut all = self.contents.borrow_mut();
        all.entry(path.to_owned()).or_insert_with(read).clone()
    }
}

fn describe(found: &shoal_compose::Report, report: &mut Report) {
    let line = |it: &Diagnostic| format!("{}: {}", origin(found, it.position), it.message);
    report.errors.extend(found.errors.iter().map(line));
    report.warnings.extend(
        found
            .warnings
            .iter()
            .map(|it| Warning::new(it.code, line(it))),
    );
}

fn origin(found: &shoal_compose::Report, position: Position) -> String {
    let (path, position) = found.locate(position);
    let short = path.strip_prefix(env::current_dir().unwrap_or_default());
    format!("{}:{position}", short.unwrap_or(path).display())
}

/// Like Compose, it resolves `..` without following links.
pub(crate) fn absolute(path: &Path) -> PathBuf {
    let mut whole = env::current_dir().unwrap_or_default();
    for part in path.components().filter(|it| *it != Component::CurDir) {
        match part == Component::ParentDir {
            true => _ = whole.pop(),
            false => whole.push(part),
        }
    }
    whole
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_translations_see_one_version_of_a_file_and_their_own_rules() {
        let root = tempfile::tempdir().unwrap();
        let write = |text: &str| fs::write(root.path().join("app.conf"), text).unwrap();
        let text = "name: shop\nservices: { web: { image: web, volumes: ['./app.conf:/etc/app.conf:ro'] } }";
        let mut input = Input::default();
        assert!(input.take(&root.path().join("compose.yaml").to_string_lossy(), text));
        let read = |context: Context| {
            let all = input.read(&ComposeFlags::default(), &context, &mut Report::default());
            serde_json::json!(all[0].service())
        };
        write("first");
        let current = read(Context::default());
        write("later");
        let earlier = read(Context::earlier());
        assert_eq!(earlier["volumes"][0]["file"]["content"], "first");
        assert_ne!(earlier, current);
        assert_eq!(read(Context::default()), current);
    }
}
