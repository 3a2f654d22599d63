//! Removes directory trees of any depth. Recursion would need a descriptor and a stack frame per
//! level, and a task or an image can nest directories without limit.

use std::fs::{self, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, RenameFlags};
use rustix::io::Errno;

const FLAGS: OFlags = OFlags::RDONLY
    .union(OFlags::DIRECTORY)
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);

/// Removes a directory and its content. A missing directory is not an error. No other process may
/// be using it.
///
/// # Errors
/// An IO error. Some files may remain.
pub fn remove_tree(directory: &Path) -> io::Result<()> {
    let top = match rustix::fs::openat(CWD, directory, FLAGS, Mode::empty()) {
        Err(Errno::NOENT) => return Ok(()),
        top => top?,
    };
    let mut lifted = 0;
    while remove_once(&top, &mut lifted)? {}
    fs::remove_dir(directory)
}

/// Like [`remove_tree`], but makes directories writable if that is needed, as it is for a user other than root.
///
/// # Errors
/// As [`remove_tree`].
pub fn remove_read_only_tree(root: &Path) -> io::Result<()> {
    match remove_tree(root) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        removed => return removed,
    }
    let mut open = vec![root.to_owned()];
    while let Some(directory) = open.pop() {
        fs::set_permissions(&directory, Permissions::from_mode(0o700))?;
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            open.extend(entry.file_type()?.is_dir().then(|| entry.path()));
        }
    }
    remove_tree(root)
}

/// Removes the entries of `top`, after moving the subdirectories of its directories up into `top`.
/// Returns whether it had any entries.
fn remove_once(top: &OwnedFd, lifted: &mut u64) -> io::Result<bool> {
    let mut found = false;
    for entry in Dir::read_from(top)? {
        let entry = entry?;
        let name = entry.file_name();
        if matches!(name.to_bytes(), b"." | b"..") {
            continue;
        }
        found = true;
        if !is_directory(top, name)? {
            rustix::fs::unlinkat(top, name, AtFlags::empty())?;
            continue;
        }
        let directory = rustix::fs::openat(top, name, FLAGS, Mode::empty())?;
        for entry in Dir::read_from(&directory)? {
            let entry = entry?;
            let inner = entry.file_name();
            match inner.to_bytes() {
                b"." | b".." => {}
                _ if is_directory(&directory, inner)? => lift(&directory, inner, top, lifted)?,
                _ => rustix::fs::unlinkat(&directory, inner, AtFlags::empty())?,
            }
        }
        // If entries were added during the listing, the next pass removes them.
        match rustix::fs::unlinkat(top, name, AtFlags::REMOVEDIR) {
            Err(Errno::NOTEMPTY) => {}
            removed => removed?,
        }
    }
    Ok(found)
}

fn is_directory(directory: &OwnedFd, name: &std::ffi::CStr) -> io::Result<bool> {
    let stat = rustix::fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(FileType::from_raw_mode(stat.st_mode) == FileType::Directory)
}

fn lift(
    directory: &OwnedFd,
    name: &std::ffi::CStr,
    top: &OwnedFd,
    lifted: &mut u64,
) -> io::Result<()> {
    loop {
        *lifted += 1;
        let place = format!("lifted-{lifted}");
        match rustix::fs::renameat_with(directory, name, top, &place, RenameFlags::NOREPLACE) {
            // The tree's author may have guessed this name.
            Err(Errno::EXIST) => {}
            done => return Ok(done?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_very_deep_tree_is_removed() {
        let home = tempfile::tempdir().unwrap();
        let directory = home.path().join("deep");
        fs::create_dir_all(directory.join("lifted-2/x")).unwrap();
        fs::write(directory.join("lifted-1"), "a").unwrap();
        std::os::unix::fs::symlink("/etc", directory.join("link")).unwrap();
        let flags = OFlags::PATH | OFlags::DIRECTORY;
        let mut at = rustix::fs::open(&directory, flags, Mode::empty()).unwrap();
        for _ in 0..5_000 {
            rustix::fs::mkdirat(&at, "x", Mode::RWXU).unwrap();
            at = rustix::fs::openat(&at, "x", flags, Mode::empty()).unwrap();
        }
        remove_tree(&directory).unwrap();
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0);
        assert!(Path::new("/etc/passwd").exists());
        remove_tree(&directory).unwrap();
    }
}
