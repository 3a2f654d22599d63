//! Finds the local paths that a volume holds, so that their writes last and all their mounts show the same files.
//!
//! A path is *stored* if a volume keeps what services write to it, and *live* if it overlaps such a path. A live path is a part
//! of the volume of its *root*: the nearest directory that has a volume already, or else the outermost live one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::contents::Contents;
use super::{Reader, Use, Uses, is_central, is_read_only, relative, setting};
use crate::context::{Context, Rules, Storage};
use crate::files::Files;
use crate::load::Project;
use crate::translate::names;
use crate::tree::Tree;

/// The local paths of a project, and the volumes that hold them.
pub(super) struct Layout<'a> {
    pub project: &'a Project,
    pub files: &'a dyn Files,
    pub context: &'a Context,
    pub uses: &'a Uses<'a>,
    /// Whether the project has one volume for each directory: it has no sites and no global service.
    pub is_central: bool,
    /// The root of each live path.
    roots: BTreeMap<&'a Path, PathBuf>,
}

fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

impl<'a> Layout<'a> {
    pub fn new(
        project: &'a Project,
        files: &'a dyn Files,
        context: &'a Context,
        uses: &'a Uses<'a>,
    ) -> Layout<'a> {
        let mut layout = Layout {
            project,
            files,
            context,
            uses,
            is_central: is_central(project),
            roots: BTreeMap::new(),
        };
        let all = uses
            .iter()
            .filter(|it| !matches!(it.1.choice, "files" | "host"));
        let stored = Vec::from_iter(
            all.clone()
                .filter(|it| layout.is_stored(it.0, it.1))
                .map(|it| it.0),
        );
        let live = all.filter(|(path, used)| stored.iter().any(|it| layout.shows(path, used, it)));
        let live = BTreeSet::from_iter(live.map(|it| it.0.as_path()));
        let root = |path: &'a Path| {
            let has_volume =
                |it: &&Path| layout.exists(it) || matches!(layout.choice(it), "volume" | "empty");
            let outermost = || path.ancestors().filter(|it| live.contains(it)).last();
            path.ancestors()
                .find(has_volume)
                .or_else(outermost)
                .unwrap_or(path)
                .to_owned()
        };
        let roots = BTreeMap::from_iter(live.iter().map(|it| (*it, root(it))));
        layout.roots = roots;
        layout
    }

    pub fn contents<'p>(&self, path: &'p Path, rules: Rules) -> Contents<'p>
    where
        'a: 'p,
    {
        let files = self.files;
        Contents { files, path, rules }
    }

    /// The native name of a path's own volume.
    pub fn name(&self, path: &Path) -> String {
        names::directory(&relative(&self.project.directory, path))
    }

    pub fn full_name(&self, path: &Path) -> String {
        Storage::full_name(&names::label(&self.project.name), &self.name(path))
    }

    /// Whether the cluster has a path's own volume.
    pub fn exists(&self, path: &Path) -> bool {
        self.context.storage.volumes.contains(&self.full_name(path))
            && self.project.find("volumes", &self.name(path)).is_none()
    }

    /// The value of a path in `x-shoal.mounts`.
    pub fn choice(&self, path: &Path) -> &'a str {
        self.uses.get(path).map_or("", |it| it.choice)
    }

    /// The root of a live path.
    pub fn root(&self, path: &Path) -> Option<&Path> {
        self.roots.get(path).map(PathBuf::as_path)
    }

    fn writers(&self, used: &Use<'a>) -> Vec<&'a str> {
        let writable = used
            .mounts
            .iter()
            .filter(|it| !is_read_only(self.project, it.1));
        writable.map(|it| it.0).collect()
    }

    fn is_global(&self, name: &str) -> bool {
        matches!(
            setting(self.project, name, "deploy.mode", "instances"),
            "global" | "all"
        )
    }

    fn has_native(&self, name: &str, key: &str) -> bool {
        let main = self
            .project
            .find("services", names::main(self.project, name));
        let mut blocks = main.into_iter().chain([&self.project.root]);
        blocks.any(|it| it.has(&format!("x-shoal.{key}")))
    }

    /// Whether a service has at most one instance, outside any site.
    fn is_single(&self, name: &str) -> bool {
        let is_many = |key: &str| {
            setting(self.project, name, key, "instances")
                .parse()
                .is_ok_and(|it: u64| it > 1)
        };
        !self.is_global(name)
            && !["deploy.replicas", "scale"].into_iter().any(is_many)
            && !["autoscale", "sites", "site"]
                .iter()
                .any(|it| self.has_native(name, it))
    }

    /// Other services get a read-only copy of a path that fits into a definition, because a volume would pin all instances.
    fn is_stored(&self, path: &Path, used: &Use<'a>) -> bool {
        let (writers, contents) = (self.writers(used), self.contents(path, Rules::Docker));
        writers.iter().any(|it| !self.is_global(it))
            && (writers.iter().any(|it| self.is_single(it))
                || !used.choice.is_empty()
                || path.ancestors().any(|it| self.exists(it))
                || contents.is_bare()
                || contents.copy().is_none())
    }

    /// Whether the mounts of a path must show what services write to `stored`. A read-only file stays a copy if that is the
    /// whole project, which is mounted for its source code, or a volume that starts without the file.
    fn shows(&self, path: &Path, used: &Use<'a>, stored: &Path) -> bool {
        let is_apart = self.project.directory.starts_with(stored) || self.choice(stored) == "empty";
        let is_setting = || {
            let contents = self.contents(path, Rules::Docker);
            self.writers(used).is_empty() && contents.is_file() && !contents.is_database()
        };
        overlap(path, stored) && !(is_apart && is_setting())
    }

    /// The other live paths that overlap one.
    fn neighbours(&self, path: &Path) -> Vec<&'a Path> {
        let all = self.roots.keys().copied();
        all.filter(|it| *it != path && overlap(it, path)).collect()
    }

    /// Whether the volume of a path can wait for its first write: one instance has its only mount, and does not fail over.
    pub fn can_wait(&self, path: &Path) -> bool {
        let used = &self.uses[path];
        let is_free =
            |name: &&str| self.is_single(name) && !self.has_native(name, "snapshots.failover");
        (used.mounts.len(), used.services.len(), used.choice) == (1, 1, "")
            && used.services.iter().all(is_free)
            && self.root(path) == Some(path)
            && self.neighbours(path).is_empty()
    }

    /// A service gives up its earlier mount of a live path together with the first other user, whose writes it would miss.
    pub fn effective(&self, path: &Path, reader: Reader) -> Reader {
        if reader != Reader::Earlier(Rules::Docker) || self.root(path).is_none() {
            return reader;
        }
        let all = self.neighbours(path).into_iter().chain([path]);
        let mut services = all.flat_map(|it| &self.uses[it].services);
        let has_global = self.uses[path].services.iter().any(|it| self.is_global(it));
        match has_global || services.all(|it| self.context.keeps_mounts(it)) {
            true => reader,
            false => Reader::Other,
        }
    }

    /// The mounted paths below one that have volumes of their own.
    pub fn inner_roots(&self, path: &Path, reader: Reader) -> Vec<&'a Path> {
        let mut all = self.neighbours(path);
        let is_live = self.root(path).is_some() && self.effective(path, reader) == Reader::Other;
        all.retain(|it| is_live && it.starts_with(path) && self.root(it) == Some(*it));
        all
    }
}
