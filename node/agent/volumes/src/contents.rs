//! Tells whether a task has changed the files of a small directory. The task is not trusted, so no link is followed.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use xxhash_rust::xxh3::Xxh3;

use crate::limits::{SEED_BYTES, SEED_ENTRIES};
use crate::tree::path_of;

/// What a digest covers besides the names and the types of the entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// The inode, the size and the change time of each file. It changes with every write, and reads no file.
    Metadata,
    /// The bytes of each file. Times, owners and permissions do not count, because entrypoints set them at each start.
    Bytes,
}

/// The digest of a file, or of a directory without its `mount_points`, which are relative paths that the runtime creates. `None` if it is
/// larger than any seed.
///
/// # Errors
/// Disk IO failed, or an entry was replaced during the walk.
pub fn digest(root: &Path, mount_points: &[PathBuf], depth: Depth) -> io::Result<Option<u128>> {
    let mut walk = Walk {
        hash: Xxh3::new(),
        mount_points,
        depth,
        entries: 0,
        bytes: 0,
    };
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let root = File::from(rustix::fs::open(root, flags, Mode::empty())?);
    let fits = match root.metadata()? {
        about if about.is_dir() => walk.directory(&root, Path::new(""))?,
        about => about.is_file() && walk.file(&root, &about)?,
    };
    Ok(fits.then(|| walk.hash.digest128()))
}

struct Walk<'a> {
    hash: Xxh3,
    mount_points: &'a [PathBuf],
    depth: Depth,
    entries: usize,
    bytes: u64,
}

impl Walk<'_> {
    /// Returns false beyond the limits.
    fn directory(&mut self, directory: &File, relative: &Path) -> io::Result<bool> {
        let base = path_of(directory);
        let names = fs::read_dir(&base)?.take(SEED_ENTRIES + 1);
        let mut names = names
            .map(|it| Ok(it?.file_name()))
            .collect::<io::Result<Vec<_>>>()?;
        names.sort();
        self.entries += names.len();
        if self.entries > SEED_ENTRIES || relative.iter().count() > crate::limits::COPY_DEPTH {
            return Ok(false);
        }
        for name in names {
            let path = relative.join(&name);
            if self.mount_points.contains(&path) {
                continue;
            }
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let entry = File::from(rustix::fs::open(base.join(&name), flags, Mode::empty())?);
            let about = entry.metadata()?;
            if !(about.is_dir() && self.mount_points.iter().any(|it| it.starts_with(&path))) {
                self.hash.update(path.as_os_str().as_encoded_bytes());
                self.hash
                    .update(&[0, u8::from(about.is_dir()), u8::from(about.is_file())]);
            }
            let fits = match about.is_dir() {
                true => self.directory(&entry, &path)?,
                false => !about.is_file() || self.file(&entry, &about)?,
            };
            if !fits {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn file(&mut self, handle: &File, about: &fs::Metadata) -> io::Result<bool> {
        self.bytes = self.bytes.saturating_add(about.len());
        if self.bytes > SEED_BYTES {
            return Ok(false);
        }
        self.hash.update(&about.len().to_le_bytes());
        match self.depth {
            Depth::Metadata => {
                for number in [about.ino().cast_signed(), about.ctime(), about.ctime_nsec()] {
                    self.hash.update(&number.to_le_bytes());
                }
            }
            Depth::Bytes => {
                let mut bytes = Vec::new();
                File::open(path_of(handle))?
                    .take(about.len())
                    .read_to_end(&mut bytes)?;
                self.hash.update(&bytes);
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_names_or_bytes_are_a_change() {
        type Change = fn(&Path) -> io::Result<()>;
        let cases: [(Change, bool); 8] = [
            (|it| fs::write(it.join("d/a"), "1"), false),
            (|it| fs::create_dir_all(it.join("run/secrets")), false),
            (|it| fs::write(it.join("d/a"), "2"), true),
            (|it| fs::remove_file(it.join("d/a")), true),
            (|it| fs::write(it.join("flag"), ""), true),
            (|it| fs::create_dir_all(it.join("run/other")), true),
            (
                |it| std::os::unix::fs::symlink("missing", it.join("link")),
                true,
            ),
            (
                |it| File::create(it.join("large"))?.set_len(SEED_BYTES + 1),
                true,
            ),
        ];
        for (number, (change, counts)) in cases.into_iter().enumerate() {
            let root = tempfile::tempdir().unwrap();
            fs::create_dir(root.path().join("d")).unwrap();
            fs::write(root.path().join("d/a"), "1").unwrap();
            let read = || digest(root.path(), &["run/secrets".into()], Depth::Bytes).unwrap();
            let before = read();
            change(root.path()).unwrap();
            assert_eq!(read() != before, counts, "case {number}");
        }
    }
}
