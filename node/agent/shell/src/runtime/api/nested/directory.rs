//! The sandboxes of nested containers: `containers/NAME` below the parent's sandbox, as in Mesos.
//!
//! No link is followed, because the task owns the parent directories.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use shoal_keeper::protocol::Identity;

use crate::runtime::sandbox::private::set_owner;

/// The parent directory of nested sandboxes.
const CONTAINERS: &str = "containers";
const OPEN_DIRECTORY: OFlags = OFlags::RDONLY
    .union(OFlags::DIRECTORY)
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);

/// The path of a nested sandbox, given the sandbox path that the task sees.
pub fn path_in(sandbox: &str, names: &[Arc<str>]) -> String {
    let inner = |at: String, name: &Arc<str>| format!("{at}/{CONTAINERS}/{name}");
    names.iter().fold(sandbox.to_owned(), inner)
}

/// Creates a nested sandbox, and returns its `stdout` and `stderr`.
///
/// # Errors
/// An I/O error, or the path exists.
pub fn make(sandbox: &Path, names: &[Arc<str>], owner: Option<&Identity>) -> io::Result<[File; 2]> {
    let Some((name, parent)) = open_parent(sandbox, names, true)? else {
        return Err(io::ErrorKind::NotFound.into());
    };
    // The directory stays private until its files exist.
    rustix::fs::mkdirat(&parent, name, Mode::from_raw_mode(0o700))?;
    let directory = rustix::fs::openat(&parent, name, OPEN_DIRECTORY, Mode::empty())?;
    let file = |name: &str| {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::APPEND;
        let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = rustix::fs::openat(&directory, name, flags, Mode::from_raw_mode(0o644))?;
        set_owner(&file, owner)?;
        Ok::<_, Errno>(File::from(file))
    };
    let files = [file("stdout")?, file("stderr")?];
    rustix::fs::fchmod(&directory, Mode::from_raw_mode(0o755))?;
    set_owner(&directory, owner)?;
    Ok(files)
}

/// Removes a nested sandbox recursively.
///
/// # Errors
/// An I/O error.
pub fn remove(sandbox: &Path, names: &[Arc<str>]) -> io::Result<()> {
    let Some((name, parent)) = open_parent(sandbox, names, false)? else {
        return Ok(());
    };
    let path = format!("/proc/self/fd/{}/{name}", parent.as_raw_fd());
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The name of a nested sandbox and its opened parent. `None` if the parent is missing and `make` is false.
fn open_parent<'a>(
    sandbox: &Path,
    names: &'a [Arc<str>],
    make: bool,
) -> io::Result<Option<(&'a str, OwnedFd)>> {
    let Some((own, outer)) = names.split_last() else {
        return Ok(None);
    };
    let mut at = rustix::fs::open(sandbox, OPEN_DIRECTORY, Mode::empty())?;
    let outer = outer.iter().flat_map(|name| [CONTAINERS, &**name]);
    for name in outer.chain([CONTAINERS]) {
        if make {
            match rustix::fs::mkdirat(&at, name, Mode::from_raw_mode(0o755)) {
                Ok(()) | Err(Errno::EXIST) => {}
                Err(error) => return Err(error.into()),
            }
        }
        at = match rustix::fs::openat(&at, name, OPEN_DIRECTORY, Mode::empty()) {
            Ok(directory) => directory,
            Err(Errno::NOENT) if !make => return Ok(None),
            Err(error) => return Err(error.into()),
        };
    }
    Ok(Some((&**own, at)))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::fs::symlink;

    use super::*;

    fn names(names: &[&str]) -> Vec<Arc<str>> {
        names.iter().map(|name| Arc::from(*name)).collect()
    }

    #[test]
    fn a_nested_sandbox_exists_until_it_is_removed() {
        let sandbox = tempfile::tempdir().unwrap();
        let (outer, inner) = (names(&["a"]), names(&["a", "b"]));
        let [mut stdout, _] = make(sandbox.path(), &outer, None).unwrap();
        stdout.write_all(b"out").unwrap();
        make(sandbox.path(), &inner, None).unwrap();
        let text = sandbox.path().to_str().unwrap();
        assert!(Path::new(&path_in(text, &inner)).join("stderr").is_file());
        let written = fs::read(Path::new(&path_in(text, &outer)).join("stdout"));
        assert_eq!(written.unwrap(), b"out");
        // An existing sandbox is not reused.
        assert!(make(sandbox.path(), &outer, None).is_err());
        remove(sandbox.path(), &outer).unwrap();
        assert!(!Path::new(&path_in(text, &outer)).exists());
        remove(sandbox.path(), &inner).unwrap();
        assert!(make(sandbox.path(), &outer, None).is_ok());
    }

    #[test]
    fn no_link_leads_out_of_a_sandbox() {
        let (sandbox, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::create_dir(outside.path().join("a")).unwrap();
        symlink(outside.path(), sandbox.path().join(CONTAINERS)).unwrap();
        assert!(make(sandbox.path(), &names(&["b"]), None).is_err());
        assert!(remove(sandbox.path(), &names(&["a"])).is_err());
        assert!(outside.path().join("a").is_dir() && !outside.path().join("b").exists());
    }
}
