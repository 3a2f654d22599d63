//! Writes local edits into a volume while tasks use it. Those tasks are not trusted, so no link is ever followed.
//!
//! [`shoal_transfer::sync`] has the format of the stream.

#[cfg(test)]
mod tests;

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, BufRead as _, BufReader, Read, Seek as _};
use std::os::unix::fs::{
    MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown, lchown, symlink,
};
use std::path::Path;

use rustix::fs::{Mode, OFlags, XattrFlags};
use rustix::io::Errno;
use shoal_client::limits::SYNC_BYTES;
use shoal_client::sync::{Fingerprint, Found};
use shoal_transfer::sync::{Edit, hash};

use crate::limits::{COPY_DEPTH, COPY_PATH_BYTES, SYNC_HEADER_BYTES};
use crate::tree::{as_path, if_present, path_of};

/// The attribute of a volume's root with its generation. Moves, snapshots and exports carry it with the data.
const GENERATION: &str = "user.shoal.generation";
/// The name of a file until it is complete.
const PARTIAL: &str = ".shoal-partial";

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

/// Marks a new volume as holding the files of a definition.
///
/// # Errors
/// Disk IO failed.
pub fn mark_seeded(volume: &Path) -> io::Result<()> {
    let value = Found::SEEDED.to_be_bytes();
    match rustix::fs::setxattr(volume, GENERATION, &value, XattrFlags::empty()) {
        Ok(()) | Err(Errno::OPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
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
        apply(&edit, volume, (&mut stream).take(edit.size.min(SYNC_BYTES))).map_err(|error| {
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

fn apply(edit: &Edit, volume: &Path, mut contents: impl Read) -> io::Result<()> {
    let (directory, name) = parent(volume, &edit.path, Some(edit.owner))?;
    let [path, partial] = [name, PARTIAL].map(|it| path_of(&directory).join(it));
    // A new leader sends the stream again.
    if fingerprint(&path)? == edit.new {
        return io::copy(&mut contents, &mut io::sink()).map(drop);
    }
    let check = || match fingerprint(&path)?.has_contents_of(edit.old) {
        true => Ok(()),
        false => Err(invalid("a task has just changed it")),
    };
    if [Fingerprint::MISSING, Fingerprint::DIRECTORY].contains(&edit.new) {
        check()?;
        if_present(fs::remove_file(&path))?;
        if edit.new == Fingerprint::DIRECTORY {
            fs::create_dir(&path)?;
            set_access(&open_directory(&path)?, edit.owner, edit.mode)?;
        }
    } else {
        if_present(fs::remove_file(&partial))?;
        let earlier = fs::symlink_metadata(&path).ok().filter(Metadata::is_file);
        create(edit, &partial, earlier.as_ref(), contents)
            .and_then(|()| check())
            .and_then(|()| fs::rename(&partial, &path))
            .inspect_err(|_| drop(fs::remove_file(&partial)))?;
    }
    directory.sync_all()
}

/// Like an edit in place, it keeps the owner and the permissions that an entrypoint gave the `earlier` file.
fn create(
    edit: &Edit,
    path: &Path,
    earlier: Option<&Metadata>,
    mut contents: impl Read,
) -> io::Result<()> {
    let owner = earlier.map_or(edit.owner, |it| (it.uid(), it.gid()));
    if let Some(target) = &edit.target {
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
    if hash(b'f', &file, edit.mode)? != edit.new {
        return Err(invalid("it changed during the upload"));
    }
    let mode = earlier
        .map(Metadata::mode)
        .filter(|it| (it ^ edit.mode) & 0o100 == 0);
    set_access(&file, owner, mode.unwrap_or(edit.mode))?;
    file.sync_all()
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

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
