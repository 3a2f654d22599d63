//! Decides what a mounted path beside the Compose file becomes: a copy in the definition, a bundle, or a named volume.
//!
//! [`layout`] finds the paths whose writes a volume keeps. [`source`] translates one path.

mod contents;
mod layout;
mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use shoal_document::warning::Code;
use shoal_document::{Node, Position};

use self::layout::Layout;
use self::source::{Kind, Source};
use super::{LocalData, Translation, names};
use crate::context::{Context, Rules};
use crate::files::{Files, join};
use crate::load::Project;
use crate::report::Report;
use crate::tree::{Tree, placed};

/// The extensions of databases in one file, which never go into a definition.
const DATA_EXTENSIONS: &str = "aof db mdb rdb sqlite sqlite3";

/// The translation of each local path, for each kind of its users.
pub(super) type Local = BTreeMap<(PathBuf, Reader), Mounted>;
type Uses<'a> = BTreeMap<PathBuf, Use<'a>>;

/// The translation of a local path.
pub(super) struct Mounted {
    /// The keys of its native volume.
    pub keys: Node,
    /// Those of the separate volumes that belong inside it, by their relative paths.
    pub inner: Vec<(PathBuf, Node)>,
}

/// What decides how a service sees a local path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reader {
    /// It keeps the mounts of an earlier release.
    Earlier(Rules),
    /// It runs on every agent, and so shares no volume.
    Global,
    Other,
}

impl Reader {
    pub fn of(project: &Project, context: &Context, name: &str) -> Reader {
        let is_global = setting(project, name, "deploy.mode", "instances");
        match context.keeps_mounts(name) {
            true => Reader::Earlier(context.rules(name)),
            false if matches!(is_global, "global" | "all") => Reader::Global,
            false => Reader::Other,
        }
    }
}

/// A key of a service's pod: the `native` one in its own or the project's `x-shoal`, or else the Compose key.
fn setting<'a>(project: &'a Project, name: &'a str, key: &str, native: &str) -> &'a str {
    let main = project.find("services", names::main(project, name));
    let blocks = main.into_iter().chain([&project.root]);
    let mut all = blocks.filter_map(|it| it.get("x-shoal")?.get(native));
    all.next()
        .or_else(|| main?.at(key))
        .map_or("", |it| it.str(""))
}

/// The mounts of one local path.
#[derive(Default)]
struct Use<'a> {
    /// Each with the service that declares it.
    mounts: Vec<(&'a str, &'a Node)>,
    /// Those services, and the ones that name them in `volumes_from`.
    services: BTreeSet<&'a str>,
    /// Its value in `x-shoal.mounts`.
    choice: &'a str,
}

/// Whether a mount is read-only, also through `ro` in the options of its volume.
pub(super) fn is_read_only(project: &Project, mount: &Node) -> bool {
    let declared = project.find("volumes", mount.str("source"));
    let mut options = declared.map_or("", |it| it.str("driver_opts.o")).split(',');
    mount.is("read_only") || options.any(|it| it.trim() == "ro") && bound(project, mount).is_some()
}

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

/// Warns if a part of the definition, which is not encrypted, contains a private key.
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
    choices: &BTreeMap<PathBuf, &'a Node>,
    report: &mut Report,
) -> Uses<'a> {
    let (mut uses, heirs) = (Uses::new(), heirs(project));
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
                let choice = choices.get(&path).copied().map_or("", |it| it.str(""));
                let found = uses.entry(path).or_default();
                found.choice = choice;
                found.mounts.push((name.as_str(), mount));
                found.services.extend(&heirs[name.as_str()]);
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
    let uses = uses(project, &choices, report);
    let layout = Layout::new(project, files, context, &uses);
    let (mut local, mut starts) = (Local::new(), BTreeMap::<_, (Start, _)>::new());
    for (path, used) in &uses {
        let at = used.mounts[0].1.position;
        let readers = used
            .services
            .iter()
            .map(|it| Reader::of(project, context, it));
        for reader in BTreeSet::from_iter(readers) {
            let keys = match Source::new(&layout, path, layout.effective(path, reader), report)
                .classify()
            {
                Some(Kind::Copy(keys)) => keys,
                Some(Kind::Bundle(reference)) => {
                    result.bundles.insert(reference.clone(), path.clone());
                    json!({ "bundle": reference })
                }
                Some(Kind::Volume {
                    root,
                    mut keys,
                    start,
                }) => {
                    keys["source"] = json!(layout.name(&root));
                    keys["no_copy"] = json!(true);
                    let found = starts.entry(root).or_insert((start, at));
                    found.0 = found.0.max(start);
                    keys
                }
                None => continue,
            };
            let (keys, inner) = (report.copy(&placed(keys, at))?, Vec::new());
            local.insert((path.clone(), reader), Mounted { keys, inner });
        }
    }
    let mut names = BTreeSet::new();
    for (root, (start, at)) in starts {
        let name = layout.name(&root);
        if !names.insert(name.clone()) || project.find("volumes", &name).is_some() {
            let why =
                format!("becomes the volume `{name}`, as another mount does; rename the directory");
            report.error(at, &relative(&project.directory, &root), &why);
        }
        start.record(&layout, root, at, result);
    }
    add_inner(&layout, &mut local, report)?;
    report.check().map(|()| local)
}

/// Adds to each path the separate volumes that belong inside it.
fn add_inner(layout: &Layout<'_>, local: &mut Local, report: &mut Report) -> Option<()> {
    for (path, reader) in Vec::from_iter(local.keys().cloned()) {
        for inner in layout.inner_roots(&path, reader) {
            let mut all = local.iter().filter(|((own, _), _)| own == inner);
            let Some((_, found)) = all.rfind(|(_, it)| it.keys.has("source")) else {
                continue;
            };
            let entry = (
                inner.strip_prefix(&path).ok()?.to_owned(),
                report.copy(&found.keys)?,
            );
            local.get_mut(&(path.clone(), reader))?.inner.push(entry);
        }
    }
    Some(())
}

/// What a new volume starts with. If its users differ, the greatest applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Start {
    Empty,
    /// The files in the definition.
    Seed,
    /// The local files, which the caller uploads.
    Upload,
}

impl Start {
    fn record(
        self,
        layout: &Layout<'_>,
        path: PathBuf,
        position: Position,
        result: &mut Translation,
    ) {
        let volume = format!("{}/{}", result.name, layout.name(&path));
        match self {
            Start::Upload => result.data.push(LocalData {
                path,
                volume,
                position,
            }),
            Start::Seed => _ = result.seeds.insert(format!("/{volume}"), path),
            Start::Empty if layout.choice(&path) == "empty" => {}
            Start::Empty => _ = result.empty_volumes.insert(format!("/{volume}")),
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

/// For each service, the services that get its mounts: itself, and those that `volumes_from` adds.
fn heirs(project: &Project) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    let names = project.root.entries("services").map(|it| it.0.as_str());
    let mut next = Vec::from_iter(names.map(|it| (it, it)));
    while let Some((name, heir)) = next.pop() {
        if all.entry(name).or_default().insert(heir)
            && let Some(service) = project.find("services", name)
        {
            let sources = service.list("volumes_from").iter();
            next.extend(sources.filter_map(|it| Some((it.str("").split(':').next()?, heir))));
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

#[cfg(test)]
mod tests;
