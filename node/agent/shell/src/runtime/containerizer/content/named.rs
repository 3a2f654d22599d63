//! Creates named volumes, in `volumes/named/NAME/NUMBER`, and fills empty ones from a task's image.
//!
//! A volume keeps the owner and the mode that its users give it: PostgreSQL, for one, checks them. Its parent directory
//! keeps the host's users out. An agent that cannot mount links the volume into the sandbox.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Mode, OFlags, RenameFlags, openat, renameat_with, statat};
use rustix::io::Errno;
use shoal_api::Resources;
use shoal_api::seed::seeds;
use shoal_file_tree::remove_tree;
use shoal_host::cancel::Cancel;
use shoal_images::Root;
use shoal_keeper::protocol::Identity;

use crate::runtime::containerizer::docker;
use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::sandbox::layout::Sandboxes;
use crate::runtime::sandbox::private::mount_point;
use crate::runtime::sandbox::volumes::{inside, is_mounted};

impl Launcher {
    /// Creates and fills the named volumes of a task.
    pub(crate) fn provide_named(
        &self,
        spawn: &shoal_agent::Spawn,
        owner: Option<&Identity>,
        root: Option<&Root>,
        cancel: &Cancel,
    ) -> Result<(), String> {
        let daemon = docker::of(&self.context, &spawn.assignment);
        self.carry(spawn, cancel)?;
        let spec = &spawn.assignment.spec;
        for mount in spec.named_volumes() {
            let is_docker =
                spec.settings().docker_rules && !mount.no_copy && mount.at.starts_with('/');
            let container_root;
            let first = match is_docker {
                true => {
                    container_root = self.context.isolation.for_task(spec)?.owner(None)?;
                    Ownership::Docker(container_root.as_ref())
                }
                false => Ownership::Task(owner),
            };
            let copy = |to: &Path| match (root, daemon) {
                _ if mount.no_copy || !mount.at.starts_with('/') => Ok(()),
                (Some(root), _) => self
                    .context
                    .images
                    .copy_directory(root, &mount.at, to, cancel),
                (None, Some(daemon)) => {
                    docker::copy_directory(daemon, spawn, &mount.at, to, cancel)
                        .map_err(io::Error::other)
                }
                (None, None) => Ok(()),
            };
            let volume = self.sandboxes.named(mount);
            if !spec.is_provisional(mount) {
                self.provisional.confirm(&volume);
            }
            let seed = seeds(&spec.demands).find(|it| it.mount.at == mount.at);
            let provided = match (seed, spec.settings().subpath(&mount.at)) {
                (Some(seed), _) => (self.seed(spawn, mount, seed, owner))
                    .and_then(|()| create(&self.sandboxes, &volume, owner).map(drop)),
                (None, Some(path)) => provide_subpath(&self.sandboxes, &volume, path, first, copy),
                (None, None) => provide(&self.sandboxes, &volume, first, copy),
            };
            provided
                .map_err(|error| format!("cannot set up the volume {}: {error}", mount.name))?;
        }
        let described = self.sandboxes.describe_volumes(spec, &Resources::new());
        described.map_err(|error| format!("cannot record a volume: {error}"))
    }
}

/// Creates a volume. If `path` is missing in it, that becomes a directory with what `copy` gives a new one.
///
/// Other tasks can write to the volume, so no link in it is followed.
fn provide_subpath(
    sandboxes: &Sandboxes,
    volume: &Path,
    path: &str,
    ownership: Ownership<'_>,
    copy: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let (Ownership::Task(owner) | Ownership::Docker(owner)) = ownership;
    let (_lock, path) = (create(sandboxes, volume, owner)?, inside(path)?);
    let (above, name) = (
        path.parent().unwrap_or(&path),
        path.file_name().unwrap_or_default(),
    );
    mount_point(volume, above, true, owner).map_err(io::Error::other)?;
    let mut parent = OwnedFd::from(File::open(volume)?);
    for part in above {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        parent = openat(&parent, part, flags, Mode::empty())?;
    }
    if statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW).is_ok() {
        return Ok(());
    }
    let partial = volume.with_extension("partial");
    remove_tree(&partial)?;
    fs::create_dir(&partial)?;
    chown(&partial, owner.map(|it| it.uid), owner.map(|it| it.gid))?;
    copy(&partial).inspect_err(|_| drop(remove_tree(&partial)))?;
    shoal_disk::sync_tree(&partial)?;
    match renameat_with(CWD, &partial, &parent, name, RenameFlags::NOREPLACE) {
        Ok(()) => File::from(parent).sync_all(),
        Err(Errno::EXIST) => remove_tree(&partial),
        Err(error) => Err(error.into()),
    }
}

/// The owner of a new volume at a path that the image lacks.
#[derive(Clone, Copy)]
enum Ownership<'a> {
    /// The task's user.
    Task(Option<&'a Identity>),
    /// The container's root. An image's directory passes its owner and mode to any empty volume.
    Docker(Option<&'a Identity>),
}

/// Creates a volume unless it exists. Returns its locked parent directory, which keeps other tasks from filling it.
pub(crate) fn create(
    sandboxes: &Sandboxes,
    volume: &Path,
    owner: Option<&Identity>,
) -> io::Result<File> {
    let parent = volume.parent().unwrap_or(volume);
    sandboxes.make_volume(volume, owner)?;
    if is_mounted(&sandboxes.root, volume) {
        fs::set_permissions(parent, Permissions::from_mode(0o700))?;
    }
    let lock = File::open(parent)?;
    lock.lock()?;
    Ok(lock)
}

/// Creates a volume. If it is empty, it gets the files, the owner and the mode that `copy` gives a new directory.
///
/// The copy is synced and renamed to `NUMBER.seed` before its entries move, so the next start completes an interrupted
/// fill. The volume itself is never replaced, because another task may have mounted it.
fn provide(
    sandboxes: &Sandboxes,
    volume: &Path,
    ownership: Ownership<'_>,
    copy: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let (owner, earlier_owner) = match ownership {
        Ownership::Task(owner) => (owner, fs::metadata(volume).ok().map(|it| it.uid())),
        Ownership::Docker(owner) => (owner, None),
    };
    let lock = create(sandboxes, volume, owner)?;
    let (partial, seed) = (
        volume.with_extension("partial"),
        volume.with_extension("seed"),
    );
    remove_tree(&partial)?;
    if !seed.exists() {
        if fs::read_dir(volume)?.next().is_some() {
            return Ok(());
        }
        fs::create_dir(&partial)?;
        copy_ownership(volume, &partial)?;
        copy(&partial).inspect_err(|_| drop(remove_tree(&partial)))?;
        // A bare mount point, such as the `/mnt` of a backup job, does not take a volume from its owner.
        let uid = fs::metadata(&partial)?.uid();
        if earlier_owner.is_some_and(|it| uid == it || uid == 0) && fs::remove_dir(&partial).is_ok()
        {
            return Ok(());
        }
        shoal_disk::sync_tree(&partial)?;
        fs::rename(&partial, &seed)?;
        lock.sync_all()?;
    }
    move_entries(&seed, volume)?;
    remove_tree(&seed)?;
    lock.sync_all()
}

/// Durably gives `to` the owner and the mode of `from`, and the entries that it lacks.
pub(super) fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        match renameat_with(
            CWD,
            from.join(&name),
            CWD,
            to.join(&name),
            RenameFlags::NOREPLACE,
        ) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
    }
    copy_ownership(from, to)?;
    File::open(to)?.sync_all()
}

fn copy_ownership(from: &Path, to: &Path) -> io::Result<()> {
    let about = fs::metadata(from)?;
    chown(to, Some(about.uid()), Some(about.gid()))?;
    fs::set_permissions(to, about.permissions())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(directory: &Path) -> Vec<String> {
        let all = fs::read_dir(directory).unwrap();
        let mut all: Vec<_> = all
            .map(|it| it.unwrap().file_name().into_string().unwrap())
            .collect();
        all.sort();
        all
    }

    #[test]
    fn a_missing_subpath_is_filled_once_and_follows_no_link() {
        let (data, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let sandboxes = Sandboxes::new(data.path());
        let volume = sandboxes
            .volume(&shoal_api::named::terms("/files", 7))
            .unwrap();
        let fill = |path: &str, name: &str| {
            provide_subpath(&sandboxes, &volume, path, Ownership::Task(None), |to| {
                fs::write(to.join(name), "")
            })
        };
        fill("a/b", "first").unwrap();
        fill("a/b", "second").unwrap();
        assert_eq!(files(&volume.join("a/b")), ["first"]);
        std::os::unix::fs::symlink(outside.path(), volume.join("link")).unwrap();
        assert!(fill("link/c", "third").is_err());
        assert!(files(outside.path()).is_empty());
    }

    #[test]
    fn only_an_empty_volume_is_filled_and_never_in_part() {
        let data = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(data.path());
        let volume = sandboxes
            .volume(&shoal_api::named::terms("/shop/db", 7))
            .unwrap();
        assert_eq!(volume, data.path().join("volumes/named/shop+db/7"));
        let fill = |name: &str, end: io::Result<()>| {
            provide(&sandboxes, &volume, Ownership::Task(None), |to| {
                fs::set_permissions(to, Permissions::from_mode(0o750))?;
                fs::write(to.join(name), "").and(end)
            })
        };
        assert!(fill("half", Err(io::ErrorKind::StorageFull.into())).is_err());
        assert!(files(&volume).is_empty());
        let inode = fs::metadata(&volume).unwrap().ino();
        fill("first", Ok(())).unwrap();
        let about = fs::metadata(&volume).unwrap();
        assert_eq!((about.ino(), about.mode() & 0o777), (inode, 0o750));
        fill("second", Ok(())).unwrap();
        assert_eq!(files(&volume), ["first"]);

        // The agent crashed while it moved the entries.
        fs::create_dir_all(volume.with_extension("seed").join("rest")).unwrap();
        fill("third", Ok(())).unwrap();
        assert_eq!(files(&volume), ["first", "rest"]);
        assert_eq!(files(volume.parent().unwrap()), ["7"]);
    }
}
