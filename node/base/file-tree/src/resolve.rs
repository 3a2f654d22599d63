//! Confined path resolution: `openat2` (Linux 5.6), or an equivalent walk on a kernel that lacks it.
//!
//! The walk opens one component at a time and never lets the kernel follow a link. It handles `..` by starting again
//! from the root, so a concurrent rename cannot lead it outside. It allocates nothing, so a task's child may use it.

use std::ffi::CStr;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{CWD, FileType, Mode, OFlags, ResolveFlags, fstat, openat, readlinkat_raw};
use rustix::io::Errno;
use rustix::path::Arg;

use crate::limits;

/// `PATH_MAX`.
pub const PATH_BYTES: usize = 4096;
/// `NAME_MAX`. Rustix copies a name of this length to the stack, and a longer one to the heap.
const NAME_BYTES: usize = 255;
/// `MAXSYMLINKS`.
const LINKS: u32 = 40;
const DIRECTORY: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// Like [`rustix::fs::openat2`], on every supported kernel. `resolve` must contain `IN_ROOT`, `BENEATH` or
/// `NO_SYMLINKS`.
///
/// # Errors
/// Those of `openat2`.
pub fn openat2(
    start: impl AsFd,
    path: impl Arg,
    flags: OFlags,
    mode: Mode,
    resolve: ResolveFlags,
) -> Result<OwnedFd, Errno> {
    /// A rename or a mount anywhere on the host makes a concurrent lookup of `..` fail with EAGAIN.
    const ATTEMPTS: usize = 256;
    path.into_with_c_str(|path| {
        for _ in 0..ATTEMPTS {
            match rustix::fs::openat2(&start, path, flags, mode, resolve) {
                // Older container runtimes answer an unknown system call with EPERM.
                Err(Errno::NOSYS | Errno::PERM) => {
                    return walk(start.as_fd(), path.to_bytes(), flags, mode, resolve);
                }
                Err(Errno::AGAIN) => {}
                opened => return opened,
            }
        }
        Err(Errno::AGAIN)
    })
}

/// Resolves a path without `openat2`.
///
/// # Errors
/// Those of `openat2`.
pub fn walk(
    start: BorrowedFd<'_>,
    path: &[u8],
    flags: OFlags,
    mode: Mode,
    resolve: ResolveFlags,
) -> Result<OwnedFd, Errno> {
    let is_confined = resolve.intersects(ResolveFlags::IN_ROOT | ResolveFlags::BENEATH);
    let keeps_last =
        flags.contains(OFlags::NOFOLLOW) || flags.contains(OFlags::CREATE | OFlags::EXCL);
    let mut route = Route::new(path)?;
    // Absent while the walk is at `start`.
    let mut reached: Option<OwnedFd> = None;
    if path.starts_with(b"/") && !resolve.contains(ResolveFlags::IN_ROOT) {
        reached = Some(match is_confined {
            true => Err(Errno::XDEV)?,
            false => openat(start, c"/", DIRECTORY, Mode::empty())?,
        });
    }
    let (mut target, mut links) = ([0; PATH_BYTES], 0);
    for _ in 0..limits::RESOLVE_STEPS {
        let directory = reached.as_ref().map_or(start, AsFd::as_fd);
        let Some(next) = route.next() else {
            return openat(directory, c".", flags, mode);
        };
        let (name, is_last) = (&route.bytes[next.clone()], next.end == route.length);
        match name {
            b"." => route.replace(next, b"")?,
            b".." if is_confined => {
                if route.parent().is_none() && resolve.contains(ResolveFlags::BENEATH) {
                    return Err(Errno::XDEV);
                }
                route.replace(route.parent().unwrap_or(0)..next.end, b"")?;
                (route.walked, reached) = (0, None);
            }
            _ if name.len() > NAME_BYTES => return Err(Errno::NAMETOOLONG),
            _ if is_last && keeps_last => return openat(directory, name, flags, mode),
            _ => match readlinkat_raw(directory, name, &mut target[..]) {
                Ok(_) if links == LINKS || resolve.contains(ResolveFlags::NO_SYMLINKS) => {
                    return Err(Errno::LOOP);
                }
                Ok(length) if target[0] != b'/' => {
                    links += 1;
                    route.replace(next, &target[..length])?;
                }
                Ok(_) if !resolve.contains(ResolveFlags::IN_ROOT) => return Err(Errno::XDEV),
                Ok(length) => {
                    route.replace(0..next.end, &target[..length])?;
                    (route.walked, reached, links) = (0, None, links + 1);
                }
                Err(_) if is_last => return open_last(directory, name, flags, mode),
                Err(_) => {
                    let flags = DIRECTORY | OFlags::NOFOLLOW;
                    reached = Some(openat(directory, name, flags, Mode::empty())?);
                    route.walked = next.end;
                }
            },
        }
    }
    Err(Errno::LOOP)
}

/// Opens the last component, and fails with ELOOP if a race has made it a symbolic link. With `O_PATH | O_NOFOLLOW` the
/// kernel returns a descriptor of the link instead of failing, so `fstat` checks the type.
fn open_last(
    directory: BorrowedFd<'_>,
    name: &[u8],
    flags: OFlags,
    mode: Mode,
) -> Result<OwnedFd, Errno> {
    let opened = openat(directory, name, flags | OFlags::NOFOLLOW, mode)?;
    match FileType::from_raw_mode(fstat(&opened)?.st_mode) {
        FileType::Symlink => Err(Errno::LOOP),
        _ => Ok(opened),
    }
}

/// A path during its resolution. The first `walked` bytes name only directories.
struct Route {
    bytes: [u8; PATH_BYTES],
    length: usize,
    walked: usize,
}

impl Route {
    fn new(path: &[u8]) -> Result<Route, Errno> {
        if path.is_empty() {
            return Err(Errno::NOENT);
        }
        let mut route = Route {
            bytes: [0; PATH_BYTES],
            length: 0,
            walked: 0,
        };
        route.replace(0..0, path).map(|()| route)
    }

    /// The first component that is not walked.
    fn next(&self) -> Option<Range<usize>> {
        let start = (self.walked..self.length).find(|at| self.bytes[*at] != b'/')?;
        let end = (start..self.length).find(|at| self.bytes[*at] == b'/');
        Some(start..end.unwrap_or(self.length))
    }

    /// Where the last walked component starts.
    fn parent(&self) -> Option<usize> {
        let slash = self.bytes[..self.walked]
            .iter()
            .rposition(|byte| *byte == b'/');
        (self.walked > 0).then(|| slash.map_or(0, |at| at + 1))
    }

    fn replace(&mut self, old: Range<usize>, new: &[u8]) -> Result<(), Errno> {
        let (length, end) = (self.length - old.len() + new.len(), old.start + new.len());
        if length >= PATH_BYTES {
            return Err(Errno::NAMETOOLONG);
        }
        self.bytes.copy_within(old.end..self.length, end);
        self.bytes[old.start..end].copy_from_slice(new);
        self.length = length;
        Ok(())
    }
}

/// Opens a path with `O_PATH`.
///
/// # Errors
/// Those of `openat2`, and ELOOP if any component is a symbolic link.
pub fn find(path: &CStr) -> Result<OwnedFd, Errno> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_walk_agrees_with_the_kernel() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("root");
        fs::create_dir_all(path.join("d/d")).unwrap();
        for file in ["f", "d/f", "../f"] {
            fs::write(path.join(file), "").unwrap();
        }
        for (link, target) in [
            ("up", "../.."),
            ("abs", "/d"),
            ("rel", "d/./d/"),
            ("to", "f"),
        ] {
            symlink(target, path.join(link)).unwrap();
            symlink(target, path.join("d").join(link)).unwrap();
        }
        symlink("loop", path.join("loop")).unwrap();
        let root = File::open(path).unwrap();
        let plain = OFlags::PATH | OFlags::CLOEXEC;
        let kernel = |path: &str, flags, resolve| loop {
            match rustix::fs::openat2(&root, path, flags, Mode::empty(), resolve) {
                // Any rename on the machine can cause this.
                Err(Errno::AGAIN) => {}
                opened => return opened,
            }
        };
        if kernel(".", plain, ResolveFlags::BENEATH).is_err() {
            return shoal_testkit::skip("needs openat2 (Linux 5.6)");
        }
        let names = [
            "", ".", "..", "d", "f", "up", "abs", "rel", "to", "loop", "none",
        ];
        let pairs = names.iter().flat_map(|a| names.map(|b| format!("{a}/{b}")));
        let triples = pairs
            .clone()
            .flat_map(|ab| names.map(|c| format!("{ab}/{c}")));
        let inode = |opened: Result<OwnedFd, Errno>| opened.map(|fd| fstat(fd).unwrap().st_ino);
        for path in triples.chain(pairs).chain(names.map(str::to_owned)) {
            for resolve in [
                ResolveFlags::IN_ROOT,
                ResolveFlags::BENEATH,
                ResolveFlags::NO_SYMLINKS,
            ] {
                for flags in [plain, DIRECTORY, plain | OFlags::NOFOLLOW, OFlags::CLOEXEC] {
                    let walked = walk(root.as_fd(), path.as_bytes(), flags, Mode::empty(), resolve);
                    let (walked, expected) = (inode(walked), inode(kernel(&path, flags, resolve)));
                    // Both refuse a link where a directory is required, with different errors.
                    let same = |found: Result<u64, Errno>| {
                        found.map_err(|error| match error {
                            Errno::NOTDIR if resolve == ResolveFlags::NO_SYMLINKS => Errno::LOOP,
                            error => error,
                        })
                    };
                    assert_eq!(same(walked), same(expected), "{path} {flags:?} {resolve:?}");
                }
            }
        }
    }
}
