//! The caller's file system.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

/// Access to the files that a project names. Paths are absolute, without `.` and `..`.
pub trait Files {
    /// What is at a path, after following symbolic links.
    ///
    /// # Errors
    /// The operating system's reason.
    fn entry(&self, path: &Path) -> Result<Entry, String>;

    /// The contents of a file of the request, or of an [`Entry::File`] whose size is within the limits.
    ///
    /// # Errors
    /// The operating system's reason.
    fn read(&self, path: &Path) -> Result<Vec<u8>, String>;

    /// The attributes of a path, if the file system has any.
    fn attributes(&self, _path: &Path) -> Option<Attributes> {
        None
    }

    /// The id that a directory or a file has as the bundle with this name. The caller uploads the bundle.
    ///
    /// # Errors
    /// It is too large or unreadable.
    fn bundle(&self, _path: &Path, _name: &str) -> Result<String, String> {
        Err("only `shoal apply` can upload it".to_owned())
    }
}

/// What a mount shows of a path besides its contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attributes {
    /// `UID:GID`.
    pub owner: String,
    /// The permission bits.
    pub mode: u32,
    /// Whether the path is a symbolic link. The other fields describe its target.
    pub is_link: bool,
}

/// What is at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// Nothing.
    Missing,
    /// A regular file.
    File {
        /// Its size.
        bytes: u64,
        /// Its permission bits.
        mode: u32,
    },
    /// A directory, with the names in it.
    Directory(Vec<String>),
    /// A socket, a device or a pipe.
    Special,
}

impl Files for BTreeMap<PathBuf, Vec<u8>> {
    fn entry(&self, path: &Path) -> Result<Entry, String> {
        let below = self
            .keys()
            .filter_map(|it| it.strip_prefix(path).ok()?.iter().next()?.to_str());
        let names = BTreeSet::from_iter(below.map(str::to_owned));
        Ok(match self.get(path) {
            Some(content) => Entry::File {
                bytes: content.len() as u64,
                mode: 0o644,
            },
            None if names.is_empty() => Entry::Missing,
            None => Entry::Directory(Vec::from_iter(names)),
        })
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, String> {
        self.get(path)
            .cloned()
            .ok_or_else(|| "no such file".to_owned())
    }
}

/// The contents of a regular file of at most `limit` bytes.
pub(crate) fn read(files: &dyn Files, path: &Path, limit: usize) -> Result<Vec<u8>, String> {
    let content = files.entry(path).and_then(|entry| match entry {
        Entry::File { bytes, .. } if bytes <= limit as u64 => files.read(path),
        Entry::File { .. } => Err(format!("it is larger than {} KiB", limit / 1024)),
        Entry::Missing => Err("no such file".to_owned()),
        Entry::Special if path == Path::new("/dev/null") => Ok(Vec::new()),
        Entry::Directory(_) | Entry::Special => Err("it is not a regular file".to_owned()),
    });
    content.map_err(|why| format!("cannot read {}: {why}", path.display()))
}

/// `path` as seen from `directory`, without `.` and `..`. Its separator is `/` on every system, because many of these paths
/// are a container's.
pub(crate) fn join(directory: &Path, path: &str) -> PathBuf {
    let mut joined = PathBuf::new();
    for part in directory.join(path).components() {
        match part {
            Component::ParentDir => _ = joined.pop(),
            part => joined.push(part),
        }
    }
    match cfg!(windows) {
        true => joined.to_string_lossy().replace('\\', "/").into(),
        false => joined,
    }
}

/// Decodes UTF-8, or UTF-16 with a byte order mark.
pub(crate) fn decode(bytes: Vec<u8>) -> Result<String, String> {
    let wide = |unit: fn([u8; 2]) -> u16| {
        let units = Vec::from_iter(bytes.as_chunks().0.iter().copied().map(unit));
        String::from_utf16(&units).ok()
    };
    let text = match bytes[..] {
        [0xff, 0xfe, ..] => wide(u16::from_le_bytes),
        [0xfe, 0xff, ..] => wide(u16::from_be_bytes),
        _ => String::from_utf8(bytes).ok(),
    };
    let text = text
        .filter(|it| !it.contains('\0'))
        .ok_or("the file is not UTF-8 text; save it as UTF-8")?;
    Ok(text
        .trim_start_matches('\u{feff}')
        .replace("\r\n", "\n")
        .replace('\r', "\n"))
}
