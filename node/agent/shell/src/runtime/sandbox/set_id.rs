//! Disarms the programs that root in a container has left, before a user of the host can reach them.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use shoal_keeper::protocol::Identity;

const CAPABILITIES: &str = "security.capability";

/// Removes file capabilities below a directory, and the set-id bits that would give `user` other ids. It follows no link.
pub(crate) fn clear(directory: &Path, user: &Identity) -> io::Result<()> {
    let (top, mut pending) = (File::open(directory)?, vec![PathBuf::from(".")]);
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    while let Some(path) = pending.pop() {
        let file = match shoal_file_tree::openat2(
            &top,
            path.as_path(),
            flags,
            Mode::empty(),
            ResolveFlags::NO_SYMLINKS,
        ) {
            Err(Errno::NOENT | Errno::LOOP) => continue,
            opened => File::from(opened?),
        };
        let (found, pinned) = (
            file.metadata()?,
            format!("/proc/self/fd/{}", file.as_raw_fd()),
        );
        if found.is_dir() {
            for entry in fs::read_dir(&pinned)? {
                pending.push(path.join(entry?.file_name()));
            }
        } else if found.is_file() {
            let bit = |is_own, bit| if is_own { 0 } else { bit };
            let foreign = bit(found.uid() == user.uid, libc::S_ISUID)
                | bit(found.gid() == user.gid, libc::S_ISGID);
            if found.mode() & foreign != 0 {
                fs::set_permissions(&pinned, Permissions::from_mode(found.mode() & !foreign))?;
            }
            if rustix::fs::getxattr(&pinned, CAPABILITIES, &mut [0_u8; 64][..]).is_ok() {
                rustix::fs::removexattr(&pinned, CAPABILITIES)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_foreign_set_id_bits_inside_the_directory_are_cleared() {
        let home = tempfile::tempdir().unwrap();
        let [volume, inside, outside] =
            ["volume", "volume/a/file", "file"].map(|it| home.path().join(it));
        fs::create_dir_all(volume.join("a")).unwrap();
        std::os::unix::fs::symlink(home.path(), volume.join("link")).unwrap();
        for file in [&inside, &outside] {
            fs::write(file, "").unwrap();
            fs::set_permissions(file, Permissions::from_mode(0o6750)).unwrap();
        }
        let own = inside.metadata().unwrap();
        for (offset, expected) in [(0, 0o6750), (1, 0o750)] {
            let (uid, gid, groups) = (own.uid() + offset, own.gid() + offset, Vec::new());
            clear(&volume, &Identity { uid, gid, groups }).unwrap();
            assert_eq!(
                [&inside, &outside].map(|it| it.metadata().unwrap().mode() & 0o7777),
                [expected, 0o6750]
            );
        }
    }
}
