//! Lists the members of an archive from [`crate::archive::pack`], and copies some of them into a smaller one.
//!
//! Both skip the contents of other members, so a source that can seek reads little more than the headers.

use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Component, Path, PathBuf};

use shoal_transfer::Gate;
use shoal_transfer::archive::append_symlink;
use tar::{Entry, EntryType, Header};

/// A file in an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Relative to the volume.
    pub path: PathBuf,
    /// `file`, `directory`, `symlink`, `hardlink` or `fifo`.
    pub kind: &'static str,
    /// Including holes.
    pub size_bytes: u64,
    /// In seconds since 1970.
    pub modified: u64,
}

/// Lets a stream seek forwards, by reading. The number is its position.
#[derive(Debug)]
pub struct Skipping<R>(pub R, pub u64);

impl<R: Read> Read for Skipping<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).inspect(|count| self.1 += *count as u64)
    }
}

impl<R: Read> Seek for Skipping<R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let SeekFrom::Current(count @ 0..) = to else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        io::copy(
            &mut self.by_ref().take(count.cast_unsigned()),
            &mut io::sink(),
        )?;
        Ok(self.1)
    }
}

/// The members at and below a path, sorted. It returns at most `limit`, and whether there are more.
///
/// # Errors
/// `NotFound` if there are none, or the archive is incomplete or malformed.
pub fn list(from: impl Read + Seek, below: &str, limit: usize) -> io::Result<(Vec<Member>, bool)> {
    let (wanted, mut all, mut has_more) = (relative(below), Vec::new(), false);
    visit(from, |path, entry| {
        if path.starts_with(&wanted) && !path.as_os_str().is_empty() {
            has_more |= all.len() == limit;
            let member = Member {
                kind: match entry.header().entry_type() {
                    EntryType::Directory => "directory",
                    EntryType::Symlink => "symlink",
                    EntryType::Link => "hardlink",
                    EntryType::Fifo => "fifo",
                    _ => "file",
                },
                size_bytes: entry.size(),
                modified: entry.header().mtime()?,
                path,
            };
            all.extend((!has_more).then_some(member));
        }
        Ok(())
    })?;
    if all.is_empty() && !wanted.as_os_str().is_empty() {
        return Err(absent(&wanted));
    }
    all.sort_by(|a, b| a.path.cmp(&b.path));
    Ok((all, has_more))
}

/// Writes an archive with one file or directory, and the directories above it. It omits extended attributes.
///
/// # Errors
/// `NotFound`, before anything is written; a hard link leads outside the selection; or the archive is incomplete.
pub fn select(from: impl Read + Seek, wanted: &str, out: impl Write) -> io::Result<()> {
    let (wanted, mut out, mut parents) = (relative(wanted), Some(out), Vec::new());
    let mut archive = None;
    visit(from, |path, entry| {
        let mut header = copy_header(entry)?;
        if !path.starts_with(&wanted) || path.as_os_str().is_empty() {
            parents.extend(wanted.starts_with(&path).then_some((header, path)));
            return Ok(());
        }
        let archive =
            archive.get_or_insert_with(|| tar::Builder::new(out.take().expect("it is taken once")));
        for (mut header, path) in parents.drain(..) {
            archive.append_data(&mut header, path, io::empty())?;
        }
        match (
            header.entry_type(),
            entry.link_name()?.map(|it| it.into_owned()),
        ) {
            (EntryType::Symlink, Some(target)) => append_symlink(archive, header, &path, &target),
            (EntryType::Link, Some(first)) if first.starts_with(&wanted) => {
                archive.append_link(&mut header, path, first)
            }
            (EntryType::Link, Some(first)) => Err(io::Error::other(format!(
                "{path:?} is a hard link to {first:?}; fetch that file, or a directory with both"
            ))),
            _ => archive.append_data(&mut header, path, entry),
        }
    })?;
    let (mut archive, (mut root, _)) = archive.zip(parents.pop()).ok_or_else(|| absent(&wanted))?;
    archive.append_data(&mut root, ".", io::empty())?;
    archive.into_inner()?.flush()
}

/// The attributes of a member. A sparse file becomes a plain one.
fn copy_header(entry: &Entry<'_, impl Read>) -> io::Result<Header> {
    let (old, mut new) = (entry.header(), Header::new_gnu());
    new.set_entry_type(match old.entry_type() {
        EntryType::GNUSparse => EntryType::Regular,
        other => other,
    });
    new.set_size(entry.size());
    new.set_mode(old.mode()?);
    new.set_uid(old.uid()?);
    new.set_gid(old.gid()?);
    new.set_mtime(old.mtime()?);
    Ok(new)
}

/// Calls `see` for each member. The root comes last, with an empty path.
fn visit<R: Read + Seek>(
    from: R,
    mut see: impl FnMut(PathBuf, &mut Entry<'_, Gate<R>>) -> io::Result<()>,
) -> io::Result<()> {
    let (from, gate) = Gate::new(from);
    let (mut archive, mut is_complete) = (tar::Archive::new(from), false);
    for entry in archive.entries_with_seek()? {
        let mut entry = entry?;
        gate.open();
        if entry.header().entry_type() != EntryType::XGlobalHeader {
            let path = relative(entry.path()?);
            is_complete = path.as_os_str().is_empty();
            see(path, &mut entry)?;
        }
        gate.shut();
    }
    match is_complete {
        true => Ok(()),
        false => Err(io::Error::other("the archive is incomplete")),
    }
}

fn relative(path: impl AsRef<Path>) -> PathBuf {
    let all = path.as_ref().components();
    all.filter(|it| !matches!(it, Component::RootDir | Component::CurDir))
        .collect()
}

fn absent(path: &Path) -> io::Error {
    io::Error::new(
        io::ErrorKind::NotFound,
        format!("the volume had no file {path:?}"),
    )
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::{FileExt as _, symlink};

    use super::*;
    use crate::archive::{heartbeat, pack, unpack};

    #[test]
    fn a_directory_is_listed_and_selected_with_its_links_and_holes() {
        let home = tempfile::tempdir().unwrap();
        let (from, to) = (home.path().join("from"), home.path().join("to"));
        fs::create_dir_all(from.join("base/1")).unwrap();
        fs::write(from.join("other"), "no").unwrap();
        fs::write(from.join("base/10"), "no").unwrap();
        symlink("../../other", from.join("base/1/link")).unwrap();
        let table = File::create(from.join("base/1/table")).unwrap();
        table.write_all_at(b"rows", 1 << 20).unwrap();
        let mut whole = heartbeat();
        pack(&from, &mut whole).unwrap();
        let read = || Skipping(&whole[..], 0);

        let (listed, has_more) = list(read(), "/base/1/", 3).unwrap();
        let found = Vec::from_iter(
            listed
                .iter()
                .map(|it| (it.path.to_str().unwrap(), it.kind, it.size_bytes)),
        );
        let wanted = [
            ("base/1", "directory", 0),
            ("base/1/link", "symlink", 0),
            ("base/1/table", "file", (1 << 20) + 4),
        ];
        assert_eq!((found, has_more), (wanted.to_vec(), false));
        assert!(list(read(), "", 5).unwrap().1);
        assert!(list(Skipping(&whole[..whole.len() - 1536], 0), "", 9).is_err());

        let mut part = Vec::new();
        let error = select(read(), "../other", &mut part).unwrap_err();
        assert!(error.kind() == io::ErrorKind::NotFound && part.is_empty());
        select(read(), "base/1", &mut part).unwrap();
        unpack(&part[..], &to).unwrap();
        assert!(
            fs::read(to.join("base/1/table"))
                .unwrap()
                .ends_with(b"\0rows")
        );
        assert_eq!(
            fs::read_link(to.join("base/1/link")).unwrap(),
            Path::new("../../other")
        );
        assert!(!to.join("other").exists() && !to.join("base/10").exists());
    }
}
