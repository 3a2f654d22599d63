//! Decides what a mounted path beside the Compose file becomes: a copy in the definition, a bundle, or a named volume.
//!
//! Writes to a copy are lost, so a writable directory is a volume unless it is evidently configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use shoal_document::warning::Code;
use shoal_document::{Node, Position};

use super::{LocalData, Translation, names};
use crate::context::{Context, Rules};
use crate::files::{self, Entry, Files, join};
use crate::limits::{COPY_BYTES, COPY_ENTRIES, INLINE_BYTES, INLINE_ENTRIES, NESTING};
use crate::load::Project;
use crate::report::Report;
use crate::tree::{Tree, placed};

const CONFIGURATION_TARGETS: [&str; 6] = [
    "/etc/",
    "/docker-entrypoint",
    "/usr/local/etc/",
    "/usr/local/apache2/",
    "/usr/share/nginx/",
    "/usr/share/caddy",
];
const DATA_WORDS: &str = "acme backup backups cache data database dump dumps gitea gitlab letsencrypt log logs pihole state storage upload uploads wireguard";
const DATA_EXTENSIONS: &str = "aof db mdb rdb sqlite sqlite3";
const FILE_EXTENSIONS: &str =
    "cfg cnf conf crt db env ini js json key pem php properties py sh sql toml txt xml yaml yml";

/// The keys of the native volume for each local path, under the rules of each of its users.
pub(super) type Local = BTreeMap<(PathBuf, Rules), Node>;
/// The mounts of each local path, and the rules of its users.
type Uses<'a> = BTreeMap<PathBuf, (Vec<&'a Node>, BTreeSet<Rules>)>;

/// The path that a mount binds, also through a volume with `o: bind`.
pub(super) fn bound(project: &Project, mount: &Node) -> Option<PathBuf> {
    let volume = || {
        project
            .find("volumes", mount.str("source"))
            .filter(|it| it.str("driver_opts.o").contains("bind"))
    };
    let path = match mount.str("type") {
        "bind" => mount.str("source"),
        "volume" => volume()?.str("driver_opts.device"),
        _ => "",
    };
    (!path.is_empty()).then(|| {
        join(
            Path::new("/"),
            &format!("{path}/{}", mount.str("volume.subpath")),
        )
    })
}

/// Whether `x-shoal.volumes` has another mount for the same target.
pub(super) fn is_replaced(service: &Node, mount: &Node) -> bool {
    service
        .list("x-shoal.volumes")
        .iter()
        .any(|it| Path::new(it.str("path")) == Path::new(mount.str("target")))
}

/// A native file. Text that could be read as a native variable is encoded like binary data.
pub(super) fn file(bytes: &[u8], mode: u32) -> Value {
    let is_binary = |c: char| c.is_control() && !matches!(c, '\n' | '\t');
    let text = str::from_utf8(bytes)
        .ok()
        .filter(|it| !it.contains("${site.") && !it.contains(is_binary));
    let mode = Some(mode & 0o777)
        .filter(|it| *it != 0o644)
        .map(|it| format!("{it:04o}"));
    json!({ "content": text, "base64": text.is_none().then(|| BASE64_STANDARD.encode(bytes)), "mode": mode })
}

/// Warns if a part of the definition, which every viewer can read, contains a private key.
pub(super) fn check_private_key(part: &Value, at: Position, key: &str, report: &mut Report) {
    if part.to_string().contains("PRIVATE KEY-----") {
        report.warn_as(
            Code::PrivateKeyInDefinition,
            at,
            key,
            "contains a private key, which is stored in the definition in the clear; use `secrets`",
        );
    }
}

/// The mounts of each local path. Also checks `choices`, the entries of `x-shoal.mounts`.
fn uses<'a>(
    project: &'a Project,
    context: &Context,
    choices: &BTreeMap<PathBuf, &Node>,
    report: &mut Report,
) -> Uses<'a> {
    let (mut uses, rules) = (Uses::new(), mount_rules(project, context));
    let is_inside =
        |it: &Path| project.directory.parent().is_some() && it.starts_with(&project.directory);
    for (name, service) in project.root.entries("services") {
        for mount in service
            .list("volumes")
            .iter()
            .filter(|it| !is_replaced(service, it))
        {
            if let Some(path) = bound(project, mount).filter(|it| {
                project.relative.contains(it) || is_inside(it) || choices.contains_key(it)
            }) {
                let found = uses.entry(path).or_default();
                found.0.push(mount);
                found.1.extend(&rules[name.as_str()]);
            }
        }
    }
    if let Some(block) = project
        .root
        .at("x-shoal.mounts")
        .filter(|it| it.members().is_none())
    {
        report.error(
            block.position,
            "x-shoal.mounts",
            "expected a mapping such as `./data: volume`",
        );
    }
    for (path, choice) in choices {
        if !matches!(choice.str(""), "volume" | "empty" | "files" | "host") {
            report.error(
                choice.position,
                "x-shoal.mounts",
                "expected volume, empty, files or host",
            );
        } else if !uses.contains_key(path) {
            report.warn(
                choice.position,
                "x-shoal.mounts",
                &format!("no enabled service mounts {}", path.display()),
            );
        }
    }
    uses
}

pub(super) fn survey(
    project: &Project,
    files: &dyn Files,
    context: &Context,
    result: &mut Translation,
    report: &mut Report,
) -> Option<Local> {
    let choices = BTreeMap::from_iter(
        project
            .root
            .entries("x-shoal.mounts")
            .map(|(path, it)| (join(&project.directory, path), it)),
    );
    let uses = uses(project, context, &choices, report);
    let (mut local, mut volumes) = (Local::new(), BTreeMap::<String, &Path>::new());
    let is_central = is_central(project);
    for (path, (mounts, all_rules)) in &uses {
        let (at, shown) = (mounts[0].position, &relative(&project.directory, path));
        let (choice, name) = (
            choices.get(path).map_or("", |it| it.str("")),
            names::directory(shown),
        );
        let (volume, mut is_filled) = (format!("{}/{name}", result.name), None);
        for &rules in all_rules {
            let mut source = Source {
                path,
                shown,
                name: &volume,
                mounts,
                rules,
                is_central,
                choice,
                at,
                files,
                report,
            };
            let keys = match source.classify() {
                Some(Kind::Copy(keys)) => keys,
                Some(Kind::Bundle(reference)) => {
                    result.bundles.insert(reference.clone(), path.clone());
                    json!({ "bundle": reference })
                }
                Some(Kind::Volume { has_data }) => {
                    is_filled = Some(has_data);
                    json!({ "source": name, "no_copy": true })
                }
                None => continue,
            };
            local.insert((path.clone(), rules), report.copy(&placed(keys, at))?);
        }
        match is_filled {
            Some(true) => result.data.push(LocalData {
                path: path.clone(),
                volume,
                position: at,
            }),
            Some(false) => result
                .empty_volumes
                .extend((choice != "empty").then(|| format!("/{volume}"))),
            None => continue,
        }
        add_volume(project, &mut volumes, path, at, report);
    }
    stale_copies(project, &local, files, report);
    report.check().map(|()| local)
}

/// Reports a copy that overlaps another service's volume. Under Docker, it would show what that service writes.
fn stale_copies(project: &Project, local: &Local, files: &dyn Files, report: &mut Report) {
    let paths = |is_volume: bool| {
        let all = local.iter().filter(|it| it.1.has("source") == is_volume);
        BTreeSet::from_iter(all.map(|((path, _), _)| path))
    };
    let (mut volumes, mut copies) = (paths(true), paths(false));
    // Ignore a mount of the whole project (source code) and most single files (configuration).
    volumes.retain(|it| !project.directory.starts_with(it));
    copies.retain(|it| {
        has_extension(&it.to_string_lossy(), DATA_EXTENSIONS)
            || matches!(files.entry(it), Ok(Entry::Directory(_)))
    });
    for (_, service) in project.root.entries("services") {
        let mounts = service.list("volumes").iter();
        let own =
            BTreeMap::from_iter(mounts.filter_map(|it| Some((bound(project, it)?, it.position))));
        for (path, at) in own.iter().filter(|it| copies.contains(it.0)) {
            let overlaps = |other: &Path| other.starts_with(path) || path.starts_with(other);
            if let Some(volume) = volumes
                .iter()
                .find(|it| overlaps(it) && !own.contains_key(**it))
            {
                let volume = relative(&project.directory, volume);
                report.warn_as(Code::StaleCopy, *at, &relative(&project.directory, path), &format!("is a copy, which never shows what services write to {volume}; to read that data, mount {volume} itself"));
            }
        }
    }
}

fn is_central(project: &Project) -> bool {
    let mut all = project
        .root
        .entries("services")
        .map(|it| it.1)
        .chain([&project.root]);
    !all.any(|it| it.has("x-shoal.sites") || it.str("deploy.mode") == "global")
}

/// Reports a volume that overlaps an earlier one, or has its name.
fn add_volume<'a>(
    project: &Project,
    volumes: &mut BTreeMap<String, &'a Path>,
    path: &'a Path,
    at: Position,
    report: &mut Report,
) {
    let shown = relative(&project.directory, path);
    let name = names::directory(&shown);
    if let Some(outer) = volumes.values().find(|it| path.starts_with(it)) {
        let outer = relative(&project.directory, outer);
        report.warn(at, &shown, &format!("becomes a volume of its own, whose files do not appear in {outer}; to share them, mount the same directory"));
    }
    if volumes.insert(name.clone(), path).is_some() || project.find("volumes", &name).is_some() {
        let why =
            format!("becomes the volume `{name}`, as another mount does; rename the directory");
        report.error(at, &shown, &why);
    }
}

/// For each service, the rules under which its mounts are translated: its own, and those that `volumes_from` adds.
fn mount_rules<'a>(project: &'a Project, context: &Context) -> BTreeMap<&'a str, BTreeSet<Rules>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    let names = project.root.entries("services").map(|it| it.0.as_str());
    let mut next = Vec::from_iter(names.map(|it| (it, context.rules(it))));
    while let Some((name, rules)) = next.pop() {
        if all.entry(name).or_default().insert(rules)
            && let Some(service) = project.find("services", name)
        {
            let sources = service.list("volumes_from").iter();
            next.extend(sources.filter_map(|it| Some((it.str("").split(':').next()?, rules))));
        }
    }
    all
}

/// A path as `./a` or `../a`.
fn relative(directory: &Path, path: &Path) -> String {
    let found = directory
        .ancestors()
        .enumerate()
        .find_map(|(up, it)| Some((up, path.strip_prefix(it).ok()?)));
    match found.unwrap_or((0, path)) {
        (0, rest) => format!("./{}", rest.display()),
        (up, rest) => format!("{}{}", "../".repeat(up), rest.display()),
    }
}

fn has_extension(path: &str, extensions: &str) -> bool {
    Path::new(path)
        .extension()
        .is_some_and(|own| extensions.split(' ').any(|it| own == it))
}

enum Kind {
    Copy(Value),
    Bundle(String),
    Volume { has_data: bool },
}

/// A local path, with all its mounts.
struct Source<'a> {
    path: &'a Path,
    shown: &'a str,
    /// The name of its volume or bundle, without the first slash.
    name: &'a str,
    mounts: &'a [&'a Node],
    rules: Rules,
    /// Whether the project has one volume for each directory: it has no sites and no global service.
    is_central: bool,
    /// Its value in `x-shoal.mounts`.
    choice: &'a str,
    at: Position,
    files: &'a dyn Files,
    report: &'a mut Report,
}

impl Source<'_> {
    fn is_writable(&self) -> bool {
        self.choice != "files" && self.mounts.iter().any(|it| !it.is("read_only"))
    }

    fn fail(&mut self, why: &str) -> Option<Kind> {
        self.report.fail(self.at, self.shown, why)
    }

    /// `None` if the path stays a host path, or after an error.
    fn classify(&mut self) -> Option<Kind> {
        let is_marker = |name: &String| {
            [".gitkeep", ".gitignore", ".keep", ".DS_Store"].contains(&name.as_str())
        };
        let is_required = self.choice == "files"
            || self
                .mounts
                .iter()
                .any(|it| it.str("bind.create_host_path") == "false");
        let empty = Some(Kind::Volume { has_data: false });
        match self.files.entry(self.path) {
            _ if self.choice == "host" => None,
            Ok(Entry::File { bytes, .. }) if bytes > INLINE_BYTES && self.can_bundle() => self.bundle(),
            Ok(Entry::File { mode, .. }) => self.file(mode),
            _ if self.choice == "empty" => empty,
            Ok(Entry::Special) => self.fail("a socket or a device cannot be sent to an agent; share its directory as a named volume"),
            Ok(Entry::Missing) if is_required => self.fail("does not exist; create it"),
            Ok(Entry::Missing) => {
                if !self.is_writable() || has_extension(self.shown, FILE_EXTENSIONS) || self.is_for_configuration() {
                    self.report.warn(self.at, self.shown, "does not exist, so it becomes an empty directory, as in Compose; create it if the service needs its contents");
                }
                empty
            }
            Ok(Entry::Directory(names)) if names.iter().all(is_marker) => Some(Kind::Volume { has_data: self.imports_owner() }),
            Ok(Entry::Directory(_)) if self.can_bundle() && !self.fits_inline() => self.bundle(),
            // A database's directory often belongs to another user, and cannot be listed.
            Ok(Entry::Directory(_)) | Err(_) => self.directory(),
        }
    }

    fn owner(&self, path: &Path) -> Option<String> {
        match self.rules {
            Rules::Level3 => None,
            Rules::Docker => Some(self.files.attributes(path)?.owner),
        }
    }

    /// Whether a directory without contents is imported for the sake of its owner and its mode.
    fn imports_owner(&self) -> bool {
        self.is_central && self.is_writable() && self.owner(self.path).is_some()
    }

    fn can_bundle(&self) -> bool {
        self.rules == Rules::Docker
            && matches!(self.choice, "" | "files")
            && self.mounts.iter().all(|it| it.is("read_only"))
    }

    /// Whether a directory is small, and `files` can describe it. That key has no links and no entries for directories.
    fn fits_inline(&self) -> bool {
        let (mut next, owner) = (vec![self.path.to_owned()], self.owner(self.path));
        let (mut entries, mut total) = (0, 0);
        while let Some(path) = next.pop() {
            let about = self.files.attributes(&path);
            let is_plain = about
                .iter()
                .all(|it| it.mode & 0o555 == 0o555 && Some(&it.owner) == owner.as_ref());
            match self.files.entry(&path) {
                _ if about.is_some_and(|it| it.is_link) => return false,
                Ok(Entry::File { bytes, .. }) => total = bytes.saturating_add(total),
                Ok(Entry::Directory(names)) if is_plain && !names.is_empty() => {
                    entries += names.len();
                    next.extend(
                        names
                            .iter()
                            .filter(|it| *it != ".git")
                            .map(|it| path.join(it)),
                    );
                }
                Ok(Entry::Directory(_) | Entry::Missing | Entry::Special) | Err(_) => return false,
            }
            if entries > INLINE_ENTRIES || total > INLINE_BYTES {
                return false;
            }
        }
        true
    }

    fn bundle(&mut self) -> Option<Kind> {
        let name = format!("/{}", self.name);
        match self.files.bundle(self.path, &name) {
            Ok(id) => Some(Kind::Bundle(format!("{name}@{id}"))),
            Err(why) => self.fail(&format!(
                "{why}; put the files into the image, or choose `volume` in `x-shoal.mounts`"
            )),
        }
    }

    fn file(&mut self, mode: u32) -> Option<Kind> {
        if matches!(self.choice, "volume" | "empty")
            || self.is_writable() && has_extension(self.shown, DATA_EXTENSIONS)
        {
            return self.fail(
                "changes to a single file cannot be kept; move it to a directory, and mount that",
            );
        }
        match files::read(self.files, self.path, COPY_BYTES) {
            Ok(bytes) => {
                let mut file = file(&bytes, mode);
                file["owner"] = json!(self.owner(self.path));
                Some(self.copy(json!({ "file": file })))
            }
            Err(why) => self.fail(&format!(
                "{why}; put it into the image, or mount its directory"
            )),
        }
    }

    fn is_for_configuration(&self) -> bool {
        let is_data = |path: &str| {
            path.split(|c: char| !c.is_alphanumeric())
                .any(|word| DATA_WORDS.split(' ').any(|it| it == word))
        };
        let mut targets = self
            .mounts
            .iter()
            .filter(|it| !it.is("read_only"))
            .map(|it| it.str("target"));
        // A directory that one service writes and another mounts is a channel between them.
        let is_channel = self.mounts.iter().any(|it| it.is("read_only"));
        !is_channel
            && targets.all(|path| {
                path.starts_with("/docker-entrypoint")
                    || CONFIGURATION_TARGETS.iter().any(|it| path.starts_with(it))
                        && !is_data(path)
                        && !is_data(self.shown)
            })
    }

    fn directory(&mut self) -> Option<Kind> {
        let data = Some(Kind::Volume { has_data: true });
        if self.choice == "volume" || self.is_writable() && !self.is_for_configuration() {
            return data;
        }
        match self.walk() {
            Ok(all)
                if all.is_empty()
                    || self.is_writable()
                        && all.keys().any(|it| has_extension(it, DATA_EXTENSIONS)) =>
            {
                data
            }
            Ok(all) => {
                Some(self.copy(json!({ "files": all, "files_owner": self.owner(self.path) })))
            }
            Err(why) if self.choice == "files" => self.fail(&format!(
                "{why}; put the files into the image, or choose `volume`"
            )),
            Err(_) if self.rules == Rules::Docker => data,
            Err(why) => {
                self.report.warn(self.at, self.shown, &format!("{why}, so it becomes a volume that is filled once; later changes are not sent"));
                data
            }
        }
    }

    fn walk(&self) -> Result<BTreeMap<String, Value>, String> {
        let (mut all, mut next) = (BTreeMap::new(), vec![String::new()]);
        let (mut entries, mut total, owner) = (0, 0, self.owner(self.path));
        while let Some(name) = next.pop() {
            let path = join(self.path, &name);
            let unreadable = |why| format!("cannot read {}: {why}", path.display());
            match self.files.entry(&path).map_err(unreadable)? {
                Entry::Directory(names) => {
                    entries += names.len();
                    if entries > COPY_ENTRIES || name.matches('/').count() > NESTING {
                        return Err(format!(
                            "has more than {COPY_ENTRIES} entries or {NESTING} levels"
                        ));
                    }
                    next.extend(
                        names
                            .iter()
                            .filter(|it| *it != ".git")
                            .map(|it| join(Path::new(&name), it).display().to_string()),
                    );
                }
                Entry::File { bytes, mode } => {
                    total = bytes.saturating_add(total);
                    if total > COPY_BYTES as u64 {
                        return Err(format!("is larger than {} KiB", COPY_BYTES / 1024));
                    }
                    let mut file = file(&self.files.read(&path).map_err(unreadable)?, mode);
                    file["owner"] =
                        json!(self.owner(&path).filter(|it| Some(it) != owner.as_ref()));
                    all.insert(name, file);
                }
                Entry::Missing | Entry::Special => {
                    return Err(format!("contains {name}, which is not a regular file"));
                }
            }
        }
        Ok(all)
    }

    fn copy(&mut self, keys: Value) -> Kind {
        if self.is_writable() {
            self.report.warn(self.at, self.shown, "each task gets a copy, and its changes are not kept; add `:ro`, or choose `volume` for a directory in `x-shoal.mounts`");
        }
        check_private_key(&keys, self.at, self.shown, self.report);
        Kind::Copy(keys)
    }
}

#[cfg(test)]
mod tests;
