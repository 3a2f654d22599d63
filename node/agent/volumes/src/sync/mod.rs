//! Writes local edits into a volume while tasks use it. Those tasks are not trusted, so no link is ever followed.
//!
//! In the stream, each entry is a line of JSON followed by its contents, and an empty line marks the end.

mod scan;
#[cfg(test)]
mod tests;

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, Write};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{
    MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown, lchown, symlink,
};
use std::path::Path;

use rustix::fs::{Mode, OFlags, XattrFlags};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use shoal_client::limits::SYNC_BYTES;
use shoal_client::sync::{Fingerprint, Found, Listing};
use xxhash_rust::xxh3::Xxh3;

pub use self::scan::Scan;
use crate::limits::{COPY_DEPTH, COPY_PATH_BYTES, SYNC_HEADER_BYTES};
use crate::tree::{as_path, if_present, path_of};

/// The attribute of a volume's root with its generation. Moves, snapshots and exports carry it with the data.
const GENERATION: &str = "user.shoal.generation";
/// The name of a file until it is complete.
const PARTIAL: &str = ".shoal-partial";

#[derive(Debug, Serialize, Deserialize)]
struct Edit {
    path: String,
    /// The fingerprint that the volume's file must still have.
    old: Fingerprint,
    new: Fingerprint,
    owner: (u32, u32),
    mode: u32,
    /// The target of a symbolic link.
    target: Option<Vec<u8>>,
    size: u64,
}

/// Writes the stream for the paths in `old`, from a directory whose scan gave `new`.
///
/// # Errors
/// A file cannot be read, or `out` cannot be written.
pub fn send(root: &Path, old: &Listing, new: &Listing, mut out: impl Write) -> io::Result<()> {
    for (name, old) in old {
        let new = new.get(name).copied().unwrap_or(Fingerprint::MISSING);
        let path = root.join(if new == Fingerprint::MISSING {
            "."
        } else {
            name
        });
        let metadata = fs::symlink_metadata(&path)?;
        let target = metadata
            .is_symlink()
            .then(|| fs::read_link(&path))
            .transpose()?;
        let edit = Edit {
            path: name.clone(),
            old: *old,
            new,
            owner: (metadata.uid(), metadata.gid()),
            mode: metadata.mode(),
            target: target.map(|it| it.into_os_string().into_vec()),
            size: if metadata.is_file() {
                metadata.len()
            } else {
                0
            },
        };
        writeln!(out, "{}", serde_json::to_string(&edit)?)?;
        if metadata.is_file() {
            io::copy(&mut File::open(path)?.take(edit.size), &mut out)?;
        }
    }
    writeln!(out)
}

/// The state of the paths in a JSON list.
///
/// # Errors
/// A path is invalid, or disk IO failed.
pub fn find(volume: &Path, paths: impl Read) -> io::Result<Found> {
    let mut value = [0; 8];
    let generation = match rustix::fs::getxattr(volume, GENERATION, &mut value[..]) {
        Ok(_) => Some(u64::from_be_bytes(value)),
        Err(Errno::NODATA | Errno::RANGE | Errno::NOENT) => Some(0),
        Err(Errno::OPNOTSUPP) => None,
        Err(error) => return Err(error.into()),
    };
    let paths: Vec<String> = serde_json::from_reader(BufReader::new(paths))?;
    let files = paths.iter().map(|path| match parent(volume, path, None) {
        Ok((directory, name)) => fingerprint(&path_of(&directory).join(name)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Fingerprint::MISSING),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(Fingerprint::OTHER),
        Err(error) => Err(error),
    });
    Ok(Found {
        generation,
        files: files.collect::<io::Result<_>>()?,
    })
}

/// Applies a stream durably, and then sets the volume's generation. Each file is replaced atomically, and one
/// that already has its new contents is skipped.
///
/// # Errors
/// A file has changed since the comparison, the stream is incomplete, or disk IO failed. Earlier files stay replaced.
pub fn receive(volume: &Path, generation: u64, stream: impl Read) -> io::Result<()> {
    // A task could hold a lock on the volume itself.
    let lock = File::open(volume.parent().unwrap_or(volume))?;
    lock.lock()?;
    let (root, mut stream) = (File::open(volume)?, BufReader::new(stream));
    loop {
        let mut line = String::new();
        (&mut stream).take(SYNC_HEADER_BYTES).read_line(&mut line)?;
        if line == "\n" {
            break;
        }
        let edit: Edit = serde_json::from_str(&line)
            .map_err(|_| invalid("the stream of files is incomplete or malformed"))?;
        edit.apply(volume, (&mut stream).take(edit.size.min(SYNC_BYTES)))
            .map_err(|error| {
                io::Error::new(error.kind(), format!("cannot write {}: {error}", edit.path))
            })?;
    }
    match rustix::fs::fsetxattr(
        &root,
        GENERATION,
        &generation.to_be_bytes(),
        XattrFlags::empty(),
    ) {
        Ok(()) | Err(Errno::OPNOTSUPP) => root.sync_all(),
        Err(error) => Err(error.into()),
    }
}

impl Edit {
    fn apply(&self, volume: &Path, mut contents: impl Read) -> io::Result<()> {
        let (directory, name) = parent(volume, &self.path, Some(self.owner))?;
        let [path, partial] = [name, PARTIAL].map(|it| path_of(&directory).join(it));
        // A new leader sends the stream again.
        if fingerprint(&path)? == self.new {
            return io::copy(&mut contents, &mut io::sink()).map(drop);
        }
        let check = || match fingerprint(&path)?.has_contents_of(self.old) {
            true => Ok(()),
            false => Err(invalid("a task has just changed it")),
        };
        if [Fingerprint::MISSING, Fingerprint::DIRECTORY].contains(&self.new) {
            check()?;
            if_present(fs::remove_file(&path))?;
            if self.new == Fingerprint::DIRECTORY {
                fs::create_dir(&path)?;
                set_access(&open_directory(&path)?, self.owner, self.mode)?;
            }
        } else {
            if_present(fs::remove_file(&partial))?;
            let earlier = fs::symlink_metadata(&path).ok().filter(Metadata::is_file);
            self.create(&partial, earlier.as_ref(), contents)
                .and_then(|()| check())
                .and_then(|()| fs::rename(&partial, &path))
                .inspect_err(|_| drop(fs::remove_file(&partial)))?;
        }
        directory.sync_all()
    }

    /// Like an edit in place, it keeps the owner and the permissions that an entrypoint gave the `earlier` file.
    fn create(
        &self,
        path: &Path,
        earlier: Option<&Metadata>,
        mut contents: impl Read,
    ) -> io::Result<()> {
        let owner = earlier.map_or(self.owner, |it| (it.uid(), it.gid()));
        if let Some(target) = &self.target {
            symlink(as_path(target), path)?;
            let (uid, gid) = settable(owner);
            return lchown(path, uid, gid);
        }
        let mut file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        io::copy(&mut contents, &mut file)?;
        file.rewind()?;
        if hash(b'f', &file, self.mode)? != self.new {
            return Err(invalid("it changed during the upload"));
        }
        let mode = earlier
            .map(Metadata::mode)
            .filter(|it| (it ^ self.mode) & 0o100 == 0);
        set_access(&file, owner, mode.unwrap_or(self.mode))?;
        file.sync_all()
    }
}

/// Only root can keep owners.
fn settable(owner: (u32, u32)) -> (Option<u32>, Option<u32>) {
    rustix::process::geteuid()
        .is_root()
        .then_some(owner)
        .unzip()
}

/// Never sets a set-id bit.
fn set_access(file: &File, owner: (u32, u32), mode: u32) -> io::Result<()> {
    let (uid, gid) = settable(owner);
    fchown(file, uid, gid)?;
    file.set_permissions(Permissions::from_mode(mode & 0o777))
}

/// Opens the directory of a path, and returns it with the last name. With an owner, it creates missing directories.
fn parent<'a>(
    volume: &Path,
    path: &'a str,
    owner: Option<(u32, u32)>,
) -> io::Result<(File, &'a str)> {
    let mut parts = path.split('/');
    if path.len() > COPY_PATH_BYTES
        || parts.clone().count() > COPY_DEPTH
        || parts.clone().any(|it| matches!(it, "" | "." | ".."))
    {
        return Err(invalid(
            "a path is too long, is absolute, or contains `.` or `..`",
        ));
    }
    let (mut directory, name) = (File::open(volume)?, parts.next_back().unwrap_or(path));
    for part in parts {
        let next = path_of(&directory).join(part);
        if let Some(owner) = owner.filter(|_| fs::create_dir(&next).is_ok()) {
            set_access(&open_directory(&next)?, owner, 0o755)?;
        }
        directory = open_directory(&next)?;
    }
    Ok((directory, name))
}

fn open(path: &Path, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

fn open_directory(path: &Path) -> io::Result<File> {
    open(path, OFlags::RDONLY | OFlags::DIRECTORY)
}

/// Opens neither a device nor a FIFO.
fn fingerprint(path: &Path) -> io::Result<Fingerprint> {
    let Some(handle) = if_present(open(path, OFlags::PATH))? else {
        return Ok(Fingerprint::MISSING);
    };
    match handle.metadata()? {
        it if it.is_dir() => Ok(Fingerprint::DIRECTORY),
        it if it.is_symlink() => hash(b'l', fs::read_link(path)?.as_os_str().as_encoded_bytes(), 0),
        it if it.is_file() && it.len() <= SYNC_BYTES => hash(
            b'f',
            File::open(path_of(&handle))?.take(it.len()),
            it.mode(),
        ),
        _ => Ok(Fingerprint::OTHER),
    }
}

fn hash(kind: u8, mut contents: impl Read, mode: u32) -> io::Result<Fingerprint> {
    let (mut sum, mut block) = (Xxh3::new(), [0; 16 * 1024]);
    sum.update(&[kind]);
    while let length @ 1.. = contents.read(&mut block)? {
        sum.update(&block[..length]);
    }
    Ok(Fingerprint(
        ((sum.digest() >> 12) << 1) | u64::from(mode & 0o100 != 0),
    ))
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
