//! Reads Compose files from this machine, and turns them into native definitions.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::{env, fs, io};

use clap::Args;
use shoal_client::secrets::SecretValue;
use shoal_compose::{Context, Entry, FILE_NAMES, Files, Outline, Request, Storage};
use shoal_document::{Diagnostic, Position};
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
#[derive(Default)]
pub(super) struct Input(Vec<(PathBuf, String)>);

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
            !self.0.is_empty() && text.lines().any(is_section) && !text.lines().any(is_foreign);
        let is_compose = is_override || shoal_compose::is_compose(text);
        self.0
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
        if self.0.is_empty() {
            let is_idle = *flags != ComposeFlags::default() && report.errors.is_empty();
            let why = "--project-name, --profile and --env-file need a Compose file";
            report.errors.extend(is_idle.then(|| why.to_owned()));
            return Vec::new();
        }
        let mut found = shoal_compose::Report::default();
        let definitions = self.translate(flags, context, &mut found);
        describe(&found, report);
        definitions.unwrap_or_default()
    }

    /// The merged files, as `docker compose config --format json` prints them.
    pub fn normalize(
        &self,
        flags: &ComposeFlags,
        report: &mut Report,
    ) -> Option<serde_json::Value> {
        let mut found = shoal_compose::Report::default();
        let project = self.0.first().and_then(|_| self.load(flags, &mut found));
        describe(&found, report);
        project.map(|it| it.to_json())
    }

    fn load(
        &self,
        flags: &ComposeFlags,
        found: &mut shoal_compose::Report,
    ) -> Option<shoal_compose::Project> {
        let variables = env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let request = Request {
            files: self.0.iter().map(|(path, _)| path.clone()).collect(),
            name: flags.project_name.clone(),
            profiles: flags.profiles.clone(),
            env_files: flags.env_files.iter().map(|it| absolute(it)).collect(),
            environment: variables.collect(),
        };
        shoal_compose::load(&request, self, found)
    }

    fn translate(
        &self,
        flags: &ComposeFlags,
        context: &Context,
        found: &mut shoal_compose::Report,
    ) -> Option<Vec<Definition>> {
        let loaded = self.load(flags, found)?;
        let own = shoal_compose::translate(&loaded, self, context, found)?;
        let source = |source: &str| native::source(&self.0[0].0, source);
        let objects = read::read(
            vec![own.document],
            &mut Variables::default(),
            &source,
            &mut found.errors,
        );
        let project = Arc::new(Project {
            location: Location {
                directory: loaded.directory,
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
        let definitions = objects.into_iter().map(|object| Definition {
            project: Some(Arc::clone(&project)),
            ..native::definition(origin(found, object.position), object)
        });
        Some(definitions.collect())
    }

    fn text(&self, path: &Path) -> Option<&str> {
        self.0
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
        super::bundles::identify(path, name)
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, String> {
        match self.text(path) {
            Some(text) => Ok(text.into()),
            None => fs::read(path).map_err(|error| error.to_string()),
        }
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
