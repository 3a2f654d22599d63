//! Reads a mounted file or directory into the keys of a native volume.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use super::{DATA_EXTENSIONS, file, has_extension};
use crate::context::Rules;
use crate::files::{self, Entry, Files, join};
use crate::limits::{COPY_BYTES, COPY_ENTRIES, NESTING, SEED_BYTES, SEED_ENTRIES};

/// The files at a local path.
#[derive(Clone, Copy)]
pub(super) struct Contents<'a> {
    pub files: &'a dyn Files,
    pub path: &'a Path,
    pub rules: Rules,
}

impl Contents<'_> {
    pub fn owner(&self, path: &Path) -> Option<String> {
        match self.rules {
            Rules::Level3 => None,
            Rules::Docker => Some(self.files.attributes(path)?.owner),
        }
    }

    /// Whether it is missing, or a directory with only the files that keep it in version control.
    pub fn is_bare(&self) -> bool {
        let is_marker = |name: &String| {
            [".gitkeep", ".gitignore", ".keep", ".DS_Store"].contains(&name.as_str())
        };
        match self.files.entry(self.path) {
            Ok(Entry::Missing) => true,
            Ok(Entry::Directory(names)) => names.iter().all(is_marker),
            Ok(Entry::File { .. } | Entry::Special) | Err(_) => false,
        }
    }

    pub fn is_file(&self) -> bool {
        matches!(self.files.entry(self.path), Ok(Entry::File { .. }))
    }

    /// Whether it is named like a database in one file.
    pub fn is_database(&self) -> bool {
        has_extension(&self.path.to_string_lossy(), DATA_EXTENSIONS)
    }

    /// The native key `file`.
    pub fn file(&self, mode: u32) -> Result<Value, String> {
        let mut keys = file(&files::read(self.files, self.path, COPY_BYTES)?, mode);
        keys["owner"] = json!(self.owner(self.path));
        Ok(keys)
    }

    /// The native keys of a copy, if it fits into a definition and has no database.
    pub fn copy(&self) -> Option<Value> {
        if let Ok(Entry::File { mode, .. }) = self.files.entry(self.path) {
            let file = (!self.is_database()).then(|| self.file(mode).ok())??;
            return Some(json!({ "file": file }));
        }
        let all = self.walk().ok()?;
        let is_plain = !all.is_empty() && !all.keys().any(|it| has_extension(it, DATA_EXTENSIONS));
        is_plain.then(|| json!({ "files": all, "files_owner": self.owner(self.path) }))
    }

    /// The native keys of a directory that a definition can hold exactly, and that has no private files.
    pub fn public_copy(&self) -> Option<Value> {
        let keys = self.fits(SEED_ENTRIES, SEED_BYTES).then(|| self.copy())??;
        let is_public = |file: &Value| {
            let mode = file["mode"]
                .as_str()
                .and_then(|it| u32::from_str_radix(it, 8).ok());
            mode.is_none_or(|it| it & 0o004 != 0) && !file.to_string().contains("PRIVATE KEY-----")
        };
        let is_public = keys["files"].as_object()?.values().all(is_public);
        is_public.then_some(keys)
    }

    /// Whether a directory is small, and `files` can describe it. That key has no links and no entries for directories.
    pub fn fits(&self, most_entries: usize, most_bytes: u64) -> bool {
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
            if entries > most_entries || total > most_bytes {
                return false;
            }
        }
        true
    }

    /// The native key `files` of a directory.
    pub fn walk(&self) -> Result<BTreeMap<String, Value>, String> {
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
}
