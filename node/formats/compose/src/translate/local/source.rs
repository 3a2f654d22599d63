//! Translates one local path for one kind of service.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use shoal_document::Position;
use shoal_document::warning::Code;

use super::contents::Contents;
use super::layout::Layout;
use super::{
    DATA_EXTENSIONS, Reader, Start, Use, check_private_key, has_extension, is_read_only, relative,
};
use crate::context::Rules;
use crate::files::Entry;
use crate::limits::{INLINE_BYTES, INLINE_ENTRIES};
use crate::report::Report;
use crate::translate::names;
use crate::tree::Tree;

const FILE_EXTENSIONS: &str =
    "cfg cnf conf crt db env ini js json key pem php properties py sh sql toml txt xml yaml yml";

/// What a path becomes.
pub(super) enum Kind {
    Copy(Value),
    Bundle(String),
    /// The volume of the path `root`, with more native keys.
    Volume {
        root: PathBuf,
        keys: Value,
        start: Start,
    },
}

/// A local path, with all its mounts.
pub(super) struct Source<'a> {
    layout: &'a Layout<'a>,
    contents: Contents<'a>,
    shown: String,
    used: &'a Use<'a>,
    reader: Reader,
    at: Position,
    report: &'a mut Report,
}

impl<'a> Source<'a> {
    pub fn new(
        layout: &'a Layout<'a>,
        path: &'a Path,
        reader: Reader,
        report: &'a mut Report,
    ) -> Source<'a> {
        let rules = match reader {
            Reader::Earlier(rules) => rules,
            Reader::Global | Reader::Other => Rules::Docker,
        };
        let used = &layout.uses[path];
        Source {
            layout,
            contents: layout.contents(path, rules),
            shown: relative(&layout.project.directory, path),
            used,
            reader,
            at: used.mounts[0].1.position,
            report,
        }
    }

    fn is_earlier(&self) -> bool {
        matches!(self.reader, Reader::Earlier(_))
    }

    fn has_writable_mount(&self) -> bool {
        self.used
            .mounts
            .iter()
            .any(|(_, it)| match self.is_earlier() {
                true => !it.is("read_only"),
                false => !is_read_only(self.layout.project, it),
            })
    }

    fn is_writable(&self) -> bool {
        self.used.choice != "files" && self.has_writable_mount()
    }

    fn fail(&mut self, why: &str) -> Option<Kind> {
        self.report.fail(self.at, &self.shown, why)
    }

    fn own_volume(&self, start: Start) -> Option<Kind> {
        let (root, keys) = (self.contents.path.to_owned(), json!({}));
        Some(Kind::Volume { root, keys, start })
    }

    /// `None` if the path stays a host path, or after an error.
    pub fn classify(&mut self) -> Option<Kind> {
        let (layout, contents, choice) = (self.layout, self.contents, self.used.choice);
        let mut mounts = self.used.mounts.iter();
        let is_required =
            choice == "files" || mounts.any(|it| it.1.str("bind.create_host_path") == "false");
        let root = layout
            .root(contents.path)
            .filter(|_| self.reader == Reader::Other);
        match (contents.files.entry(contents.path), root) {
            _ if choice == "host" => None,
            (Ok(Entry::Special), _) if choice != "empty" => {
                self.fail("a socket or a device cannot be sent to an agent; share its directory as a named volume")
            }
            (Ok(Entry::Missing), _) if is_required && choice != "empty" => self.fail("does not exist; create it"),
            (_, Some(root)) if root != contents.path => Some(self.part_of(root)),
            (Ok(Entry::File { .. }), Some(_)) if choice != "empty" => Some(self.stored_file()),
            (Ok(Entry::File { bytes, .. }), _) if bytes > INLINE_BYTES && self.can_bundle() => self.bundle(),
            (Ok(Entry::File { mode, .. }), _) => self.file(mode),
            _ if choice == "empty" => self.own_volume(Start::Empty),
            (entry, _) if contents.is_bare() => self.bare(entry == Ok(Entry::Missing)),
            (_, Some(_)) => self.stored_directory(),
            (Ok(Entry::Directory(_)), _) if self.can_bundle() && !contents.fits(INLINE_ENTRIES, INLINE_BYTES) => self.bundle(),
            // A database's directory often belongs to another user, and cannot be listed.
            _ => self.directory(),
        }
    }

    /// What the volume of a directory starts with. One without contents is imported for the sake of its owner and its mode.
    fn start_of(&self, path: &Path) -> Start {
        let contents = self.layout.contents(path, self.contents.rules);
        let is_written = path != self.contents.path || self.is_writable();
        let is_present = contents.files.entry(path) != Ok(Entry::Missing);
        let imports_owner =
            self.layout.is_central && is_written && is_present && contents.owner(path).is_some();
        match self.layout.choice(path) == "empty" || contents.is_bare() && !imports_owner {
            true => Start::Empty,
            false => Start::Upload,
        }
    }

    /// A path that is missing or has no contents. Another checkout may have had them.
    fn bare(&mut self, is_missing: bool) -> Option<Kind> {
        let (layout, path) = (self.layout, self.contents.path);
        let name = layout.full_name(path);
        let storage = &layout.context.storage;
        if storage.seeded.contains(&name) && !layout.exists(path) && !self.is_earlier() {
            return self.fail("has no contents here, but the deployed service has its files; restore them, or choose `empty` in `x-shoal.mounts`");
        }
        let is_file =
            storage.files.contains(&name) || self.contents.is_database() && layout.exists(path);
        if is_missing && is_file && !self.is_earlier() {
            let (root, keys) = (path.to_owned(), json!({ "subpath": self.file_name() }));
            return Some(Kind::Volume {
                root,
                keys,
                start: Start::Empty,
            });
        }
        if is_missing && (!self.is_writable() || has_extension(&self.shown, FILE_EXTENSIONS)) {
            let why = "does not exist, so it becomes an empty directory, as in Compose; create it if the service needs its contents";
            self.report.warn(self.at, &self.shown, why);
        }
        self.own_volume(self.start_of(path))
    }

    fn file_name(&self) -> String {
        let name = self.contents.path.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }

    /// The keys of a file in a volume. An edit gives it a new inode, which only a new container sees, so the definition has
    /// its contents too.
    fn file_keys(&mut self) -> Option<Value> {
        let keys = self.contents.is_file().then(|| self.contents.copy())??;
        check_private_key(&keys, self.at, &self.shown, self.report);
        Some(keys)
    }

    fn part_of(&mut self, root: &Path) -> Kind {
        let start = self.start_of(root);
        let keys = (start == Start::Upload).then(|| self.file_keys()).flatten();
        let (mut keys, path) = (keys.unwrap_or(json!({})), self.contents.path);
        let parts = path.strip_prefix(root).unwrap_or(path).iter();
        keys["subpath"] = json!(Vec::from_iter(parts.map(|it| it.to_string_lossy())).join("/"));
        Kind::Volume {
            root: root.to_owned(),
            keys,
            start,
        }
    }

    fn stored_file(&mut self) -> Kind {
        let (root, seed) = (self.contents.path.to_owned(), self.file_keys());
        let start = if seed.is_some() {
            Start::Seed
        } else {
            Start::Upload
        };
        let mut keys = seed.unwrap_or(json!({}));
        keys["subpath"] = json!(self.file_name());
        keys["on_write"] =
            json!((start == Start::Seed && self.layout.can_wait(&root)).then_some(true));
        Kind::Volume { root, keys, start }
    }

    fn stored_directory(&self) -> Option<Kind> {
        let (layout, path) = (self.layout, self.contents.path);
        // The definition of a service that mounts the volume without a seed must not change.
        let is_plain = layout.exists(path)
            && !layout
                .context
                .storage
                .seeded
                .contains(&layout.full_name(path));
        let can_wait =
            layout.can_wait(path) && !is_plain && !layout.project.directory.starts_with(path);
        let Some(mut keys) = can_wait.then(|| self.contents.public_copy()).flatten() else {
            return self.own_volume(Start::Upload);
        };
        keys["on_write"] = json!(true);
        Some(Kind::Volume {
            root: path.to_owned(),
            keys,
            start: Start::Seed,
        })
    }

    fn can_bundle(&self) -> bool {
        self.contents.rules == Rules::Docker
            && matches!(self.used.choice, "" | "files")
            && !self.has_writable_mount()
    }

    fn bundle(&mut self) -> Option<Kind> {
        let name = self.layout.full_name(self.contents.path);
        match self.contents.files.bundle(self.contents.path, &name) {
            Ok(id) => Some(Kind::Bundle(format!("{name}@{id}"))),
            Err(why) => self.fail(&format!(
                "{why}; put the files into the image, or choose `volume` in `x-shoal.mounts`"
            )),
        }
    }

    fn file(&mut self, mode: u32) -> Option<Kind> {
        if matches!(self.used.choice, "volume" | "empty")
            || self.is_writable() && self.contents.is_database()
        {
            return self.fail("this service cannot keep changes to a single file; move it to a directory, and mount that");
        }
        match self.contents.file(mode) {
            Ok(file) => Some(self.copy(json!({ "file": file }))),
            Err(why) => self.fail(&format!(
                "{why}; put it into the image, or mount its directory"
            )),
        }
    }

    /// Whether a writable directory is a volume even if it fits into a definition. The mounts of an earlier release are what
    /// the deployed services have.
    fn needs_volume(&self) -> bool {
        let (project, copies) = (self.layout.project, &self.layout.context.storage.copies);
        let is_copy = |(name, mount): &(&str, &shoal_document::Node)| {
            let id = format!("/{}", names::service(project, names::main(project, name)));
            copies.contains(&(id, mount.str("target").to_owned()))
        };
        match self.is_earlier() {
            true => !self.used.mounts.iter().any(is_copy),
            false => self.layout.exists(self.contents.path),
        }
    }

    fn directory(&mut self) -> Option<Kind> {
        let data = self.own_volume(Start::Upload);
        if self.used.choice == "volume" || self.is_writable() && self.needs_volume() {
            return data;
        }
        match self.contents.walk() {
            Ok(all)
                if all.is_empty()
                    || self.is_writable()
                        && all.keys().any(|it| has_extension(it, DATA_EXTENSIONS)) =>
            {
                data
            }
            Ok(all) => {
                let owner = self.contents.owner(self.contents.path);
                Some(self.copy(json!({ "files": all, "files_owner": owner })))
            }
            Err(why) if self.used.choice == "files" => self.fail(&format!(
                "{why}; put the files into the image, or choose `volume`"
            )),
            Err(_) if self.contents.rules == Rules::Docker => data,
            Err(why) => {
                let why = format!(
                    "{why}, so it becomes a volume that is filled once; later changes are not sent"
                );
                self.report.warn(self.at, &self.shown, &why);
                data
            }
        }
    }

    fn copy(&mut self, mut keys: Value) -> Kind {
        if self.is_writable() && !self.is_earlier() {
            keys["read_only"] = json!(true);
            let why = "is mounted read-only, because replicas, global services and sites cannot keep writes to it; add `:ro`, or in \
                `x-shoal.mounts` choose `files` for a scratch copy or `volume` for a volume";
            self.report
                .warn_as(Code::MountReadOnly, self.at, &self.shown, why);
        }
        check_private_key(&keys, self.at, &self.shown, self.report);
        Kind::Copy(keys)
    }
}
