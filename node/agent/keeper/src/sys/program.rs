//! Protects the node's binary from writes through `/proc/PID/exe`.

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::CWD;
use rustix::io::Errno;
use rustix::mount::{MountPropagationFlags, OpenTreeFlags, mount_change, open_tree};
use shoal_file_tree::resolve::find;

use crate::sys::mount::{READ_ONLY, attach, mount_setattr, remount, unshare_mounts};

const CLONE: OpenTreeFlags = OpenTreeFlags::OPEN_TREE_CLONE.union(OpenTreeFlags::OPEN_TREE_CLOEXEC);

/// Opens a program through a detached, read-only bind mount.
///
/// With a symlink to `/proc/self/exe`, an image can make the runtime execute itself in the container. Root in the
/// container can then open the binary through `/proc`. Source: CVE-2019-5736.
///
/// # Errors
/// The mount failed. Such a caller cannot mount a container's root file system either.
pub fn read_only(program: &Path) -> io::Result<OwnedFd> {
    let file = open_tree(CWD, program, CLONE)?;
    match mount_setattr(&file, READ_ONLY) {
        Ok(()) => Ok(file),
        Err(Errno::NOSYS | Errno::PERM) => by_remount(file),
        Err(error) => Err(error.into()),
    }
}

/// Before Linux 5.12 only an attached mount can become read-only. A thread attaches it in a temporary mount namespace,
/// remounts it, and returns a detached copy.
fn by_remount(file: OwnedFd) -> io::Result<OwnedFd> {
    let thread = std::thread::Builder::new().spawn(move || {
        unshare_mounts()?;
        mount_change(
            c"/",
            MountPropagationFlags::PRIVATE | MountPropagationFlags::REC,
        )?;
        attach(&file, &find(c"/dev/null")?)?;
        remount(&file, READ_ONLY)?;
        open_tree(&file, c"", CLONE | OpenTreeFlags::AT_EMPTY_PATH)
    })?;
    Ok(thread.join().expect("system calls do not panic")?)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, OpenOptions};
    use std::os::fd::AsRawFd as _;

    use super::*;

    #[test]
    fn a_program_is_written_by_its_own_path_only() {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("program");
        fs::write(&program, "as it was").unwrap();
        let file = match read_only(&program) {
            Ok(file) => file,
            Err(error) => {
                // Mounting needs root, and some containers forbid it.
                use io::ErrorKind::{PermissionDenied, Unsupported};
                assert!(
                    matches!(error.kind(), PermissionDenied | Unsupported),
                    "{error}"
                );
                return shoal_testkit::skip("needs root to mount");
            }
        };
        let remounted = by_remount(open_tree(CWD, &program, CLONE).unwrap()).unwrap();
        let write = |path: &Path| OpenOptions::new().write(true).open(path);
        for file in [file, remounted] {
            let path = format!("/proc/self/fd/{}", file.as_raw_fd());
            assert_eq!(fs::read_to_string(&path).unwrap(), "as it was");
            let refused = write(Path::new(&path)).unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::ReadOnlyFilesystem);
        }
        assert!(write(&program).is_ok());
    }
}
