//! Sends the mounted files of a Compose project that are not in its definitions: bundles, and edits to filled volumes.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde_json::Value;
use shoal_client::client::Client;
use shoal_client::secrets::SecretValue;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::limits::EDITED_FILES_BYTES;
use shoal_transfer::sync::{self, Scan};
use shoal_v1::images::{self, ImageList};
use shoal_v1::project_operations::EditedFiles;
use shoal_v1::projects::Keys;
use shoal_v1::volumes::{CompareFiles, FileComparison, FilesWritten, PATH};
use shoal_v1::warning::Code;

use super::local_data;
use crate::definitions::Definition;
use crate::definitions::compose::{Project, absolute};
use crate::limits::NAMED_FILES;
use crate::output::{note, say, warn};
use crate::response::{parse_slow, to_json};
use crate::storage::named_volumes;
use crate::storage::volumes::upload;

/// What the cluster lacks.
#[derive(Default)]
pub(super) struct Edits<'a> {
    bundles: Vec<(&'a str, &'a Path)>,
    directories: Vec<Directory<'a>>,
    /// Whether one of the directories has an edited file.
    has_edits: bool,
    /// The volumes that will start empty.
    new_volumes: Vec<&'a String>,
}

/// Prints what `shoal apply` would send, or why it would fail.
pub(super) fn preview(
    client: &Client,
    definitions: &[Definition],
    deployed: &BTreeMap<String, Keys>,
) {
    if let Err(failure) = Edits::review(
        client,
        Project::of(definitions).as_deref(),
        (definitions, deployed),
        &[],
    ) {
        warn(Code::FilesNotCopied, failure.error);
    }
}

/// Records what a volume has just been filled with.
pub(super) fn start(client: &Client, volume: &str, path: &Path) -> Result<(), Failure> {
    let mut directory = Directory::scan(volume, path, &[]);
    directory.request.start = true;
    directory.send(client, 0).map(drop)
}

impl<'a> Edits<'a> {
    /// Compares a project's files with the cluster, and prints the differences. It fails on a conflict.
    pub fn review(
        client: &Client,
        project: Option<&'a Project>,
        (definitions, deployed): (&[Definition], &BTreeMap<String, Keys>),
        overwrite: &[PathBuf],
    ) -> Result<Self, Failure> {
        let (mut edits, overwrite) = (
            Edits::default(),
            Vec::from_iter(overwrite.iter().map(|it| absolute(it))),
        );
        let is_mounted = |path: &Path| {
            project.is_some_and(|own| {
                own.data
                    .values()
                    .chain(own.seeds.values())
                    .any(|it| path.starts_with(it))
            })
        };
        if let Some(path) = overwrite.iter().find(|it| !is_mounted(it)) {
            let why = format!(
                "--overwrite {}: it is not in a path that becomes a volume",
                path.display()
            );
            return Err(Failure::new(Exit::Usage, why, "name a local path"));
        }
        let Some(project) = project else {
            return Ok(edits);
        };
        note_replacements(client, definitions, deployed);
        let loaded = match project.bundles.is_empty() {
            true => Vec::new(),
            false => crate::storage::images::loaded(client)?.images,
        };
        for (reference, path) in &project.bundles {
            if !loaded
                .iter()
                .any(|it| it.reference == *reference && !it.agents.is_empty())
            {
                note(
                    Code::FilesCopied,
                    format!("the cluster gets a new copy of {}", path.display()),
                );
                edits.bundles.push((reference, path));
            }
        }
        edits.review_volumes(client, project, definitions, &overwrite)?;
        Ok(edits)
    }

    fn review_volumes(
        &mut self,
        client: &Client,
        project: &'a Project,
        definitions: &[Definition],
        overwrite: &[PathBuf],
    ) -> Result<(), Failure> {
        if project.data.is_empty() && project.seeds.is_empty() && project.empty_volumes.is_empty() {
            return Ok(());
        }
        let (volumes, mut conflicts) = (named_volumes::list(client)?, Vec::new());
        for volume in volumes
            .iter()
            .filter(|it| local_data::is_filled(project, it))
        {
            if let Some(path) = project
                .data
                .get(&volume.name)
                .or(project.seeds.get(&volume.name))
            {
                let directory = Directory::scan(&volume.name, path, overwrite);
                let found = directory.compare(client)?;
                directory.report(&found);
                self.has_edits |= !found.send.is_empty();
                conflicts.extend(found.conflicts.iter().map(|it| directory.path.join(it)));
                self.directories.extend(found.generation.map(|_| directory));
            }
        }
        // Record the seeds, so that later edits can be merged once a write has created their volumes.
        for (name, path) in project
            .seeds
            .iter()
            .filter(|it| volumes.iter().all(|own| own.name != *it.0))
        {
            let mut directory = Directory::scan(name, path, &[]);
            directory.request.start = true;
            self.directories.push(directory);
        }
        if definitions.iter().any(|it| it.sites.is_none()) {
            let empty = project.empty_volumes.iter();
            self.new_volumes = empty
                .filter(|name| volumes.iter().all(|it| it.name != **name))
                .collect();
        }
        refuse(Path::new(""), &conflicts)
    }

    /// Whether there is a bundle or an edited file to send.
    pub fn has_changes(&self) -> bool {
        self.has_edits || !self.bundles.is_empty()
    }

    /// Sends the bundles, which nothing uses yet, and returns the edits for the project's request. It writes the edits
    /// that exceed the size of that request itself.
    pub fn send(self, client: &Client) -> Result<Vec<Edited<'a>>, Failure> {
        for (reference, path) in self.bundles {
            send_bundle(client, reference, path)?;
        }
        for name in self.new_volumes.into_iter().cloned() {
            compare(
                client,
                &CompareFiles {
                    name,
                    record: true,
                    start: true,
                    ..CompareFiles::default()
                },
            )?;
        }
        let (mut all, mut room) = (Vec::new(), EDITED_FILES_BYTES);
        for directory in self.directories {
            if let Some(edited) = directory.send(client, room)? {
                room -= edited.files.stream.expose().len();
                all.push(edited);
            }
        }
        Ok(all)
    }
}

/// Prints a note for each service that gets new containers because a mounted file changed. Users
/// may not expect that, because Docker keeps the container after such an edit.
fn note_replacements(
    client: &Client,
    definitions: &[Definition],
    deployed: &BTreeMap<String, Keys>,
) {
    for one in definitions {
        let own = to_json(&one.service());
        let known = deployed.get(&one.name).filter(|_| one.sites.is_none());
        if !copies(&own).is_empty()
            && known.is_none_or(|it| copies(&to_json(it)) != copies(&own))
            && let Ok((Some(old), new)) = super::diff::native_pair(client, one)
            && copies(&old) != copies(&new)
        {
            note(
                Code::FilesCopied,
                format!(
                    "the mounted files of {} have changed, so it gets new containers, each with an empty writable layer",
                    one.name
                ),
            );
        }
    }
}

/// The inline files and the bundles of a service and its sidecars.
fn copies(service: &Value) -> Vec<&Value> {
    let sidecars = service["sidecars"]
        .as_object()
        .into_iter()
        .flat_map(|it| it.values());
    let volumes = sidecars
        .chain([service])
        .filter_map(|it| it["volumes"].as_array())
        .flatten();
    volumes
        .filter(|it| {
            ["file", "files", "bundle"]
                .iter()
                .any(|key| it.get(*key).is_some())
        })
        .collect()
}

fn send_bundle(client: &Client, reference: &str, path: &Path) -> Result<(), Failure> {
    let name = reference.split('@').next().unwrap_or_default();
    let route = format!("{}/load?bundle={}", images::PATH, encode(name));
    // A refusal during the upload could be lost with the connection.
    client.send("PUT", &format!("{route}&dry_run=true"), None)?;
    let stored: ImageList = upload(client, &route, path, shoal_transfer::bundle::pack)?;
    if stored.images.iter().all(|it| it.reference != reference) {
        let why = format!(
            "{} changed during its upload, so nothing was deployed",
            path.display()
        );
        return Err(Failure::new(Exit::Failed, why, "apply the project again"));
    }
    Ok(())
}

fn compare(client: &Client, request: &CompareFiles) -> Result<FileComparison, Failure> {
    match client
        .post(&format!("{PATH}/compare"), &to_json(request))
        .and_then(parse_slow)
    {
        Err(failure) if failure.exit == Exit::NotFound => Ok(FileComparison {
            skipped: Some("the master needs an upgrade".to_owned()),
            ..FileComparison::default()
        }),
        answer => answer.map_err(|it| Failure {
            error: format!(
                "cannot compare the files of the volume {}: {}",
                request.name, it.error
            ),
            ..it
        }),
    }
}

fn refuse(root: &Path, conflicts: &[impl AsRef<Path>]) -> Result<(), Failure> {
    list(root, conflicts.iter()).map_or(Ok(()), |names| {
        let why = format!("cannot apply files that have changed both here and in the cluster: {names}");
        let hint = "merge the cluster's version, which `shoal exec` and `shoal volumes export` can read; then apply with `--overwrite PATH`";
        Err(Failure::new(Exit::Failed, why, hint))
    })
}

/// Lists up to [`NAMED_FILES`] paths for a message, and counts the rest. `None` if there are none.
fn list(root: &Path, paths: impl ExactSizeIterator<Item = impl AsRef<Path>>) -> Option<String> {
    let more = paths.len().saturating_sub(NAMED_FILES);
    let mut names = Vec::from_iter(
        paths
            .take(NAMED_FILES)
            .map(|it| root.join(it).display().to_string()),
    );
    names.extend((more > 0).then(|| format!("and {more} more")));
    (!names.is_empty()).then(|| names.join(", "))
}

/// A local directory and its volume. For a mounted file, it is the directory of that file, with no other entry.
struct Directory<'a> {
    path: &'a Path,
    /// The scan of the directory. Its `files` are empty, because they were moved to `request`.
    scan: Scan,
    request: CompareFiles,
}

impl<'a> Directory<'a> {
    fn scan(volume: &str, path: &'a Path, overwrite: &[PathBuf]) -> Self {
        let (mut scan, path) = match path.parent().filter(|_| path.is_file()) {
            Some(parent) => (Scan::of_file(path), parent),
            None => (Scan::of(path), path),
        };
        let inside = overwrite.iter().filter_map(|it| it.strip_prefix(path).ok());
        let request = CompareFiles {
            name: volume.to_owned(),
            files: std::mem::take(&mut scan.files),
            overwrite: inside.map(|it| it.display().to_string()).collect(),
            ..CompareFiles::default()
        };
        Directory {
            path,
            scan,
            request,
        }
    }

    fn compare(&self, client: &Client) -> Result<FileComparison, Failure> {
        if self.scan.skips("") {
            return Ok(FileComparison::default());
        }
        let mut found = compare(client, &self.request)?;
        // To the master, a skipped file looks like a deleted one.
        found.send.retain(|it, _| !self.scan.skips(it));
        found.kept.retain(|it| !self.scan.skips(it));
        Ok(found)
    }

    fn report(&self, found: &FileComparison) {
        let volume = &self.request.name;
        let mut skipped = BTreeMap::from_iter(found.skipped.iter().map(|why| (why, vec![""])));
        for (path, why) in self.scan.skipped.iter().filter(|_| found.skipped.is_none()) {
            skipped.entry(why).or_default().push(path);
        }
        for (why, paths) in skipped {
            let names = list(self.path, paths.iter()).unwrap_or_default();
            warn(
                Code::FilesNotCopied,
                format!("the volume {volume} keeps its data, and gets no edits of {names} ({why})"),
            );
        }
        if let Some(names) = list(self.path, found.kept.iter()) {
            warn(
                Code::FilesNotCopied,
                format!(
                    "the volume {volume} keeps files that are missing here: {names}; `shoal apply --overwrite PATH` deletes them"
                ),
            );
        }
        if let Some(names) = list(self.path, found.send.keys()) {
            note(
                Code::FilesCopied,
                format!("to update in the volume {volume}: {names}"),
            );
        }
    }

    /// Returns the edits if they fit in `room` bytes, and otherwise writes them.
    fn send(mut self, client: &Client, room: usize) -> Result<Option<Edited<'a>>, Failure> {
        self.request.record = true;
        let found = self.compare(client)?;
        refuse(self.path, &found.conflicts)?;
        let Some(generation) = found.generation else {
            return Ok(None);
        };
        let CompareFiles { name, files, .. } = self.request;
        let (has_edits, mut buffer) = (
            !found.send.is_empty(),
            io::Cursor::new(vec![0; room].into_boxed_slice()),
        );
        if has_edits && sync::send(self.path, &found.send, &files, &mut buffer).is_ok() {
            let stream = SecretValue::new(buffer.get_ref()[..buffer.position() as usize].to_vec());
            return Ok(Some(Edited {
                path: self.path,
                files: EditedFiles {
                    volume: name,
                    generation,
                    stream,
                },
            }));
        }
        let pack = move |root: &Path, out| sync::send(root, &found.send, &files, out);
        upload::<FilesWritten>(client, &files_route(&name, generation), self.path, pack)?;
        if has_edits {
            report_update(&name, self.path);
        }
        Ok(None)
    }
}

/// The edits of one directory, which have not been written yet.
pub(super) struct Edited<'a> {
    path: &'a Path,
    pub files: EditedFiles,
}

impl Edited<'_> {
    /// Writes them with a request of their own.
    pub fn write(&self, client: &Client) -> Result<(), Failure> {
        let (route, stream) = (
            files_route(&self.files.volume, self.files.generation),
            self.files.stream.clone(),
        );
        upload::<FilesWritten>(client, &route, self.path, move |_, mut out| {
            out.write_all(stream.expose())
        })?;
        self.report();
        Ok(())
    }

    /// Prints that they are written.
    pub fn report(&self) {
        report_update(&self.files.volume, self.path);
    }
}

fn files_route(volume: &str, generation: u64) -> String {
    format!(
        "{PATH}/files?name={}&generation={generation}",
        encode(volume)
    )
}

fn report_update(volume: &str, path: &Path) {
    say(format!(
        "updated the volume {volume} from {}",
        path.display()
    ));
}
