//! The private mounts of a task with namespaces but no image: its own `/tmp`, `/dev/shm` and `/proc`, and only its
//! own part of the agent's directory.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType, Gid, Mode, OFlags, Uid};
use rustix::io::Errno;
use rustix::mount::{MountFlags, MountPropagationFlags};
use shoal_keeper::protocol::{Fixture, Identity, Mount};

/// The sandbox directory that backs these mounts, so that they count against the task's quota and are removed with
/// it.
pub const DIRECTORY: &str = shoal_images::fetch::PRIVATE_DIRECTORY;
/// The host's temporary directories, and the names of their private replacements.
const TEMPORARY: [(&str, &str); 2] = [("/tmp", "tmp"), ("/var/tmp", "var-tmp")];

/// The parts of the agent's directory that a task can see.
#[derive(Debug)]
pub struct View<'a> {
    pub data: &'a Path,
    pub sandbox: &'a Path,
    /// The task's volumes, inside or outside `data`.
    pub volumes: Vec<PathBuf>,
}

impl View<'_> {
    /// Creates the backing directories, and returns the mounts.
    ///
    /// # Errors
    /// An I/O error, or another entry is in the way.
    pub fn mounts(&self) -> io::Result<Vec<Mount>> {
        let own = self.sandbox.join(DIRECTORY);
        create_dir(&own, 0o755)?;
        let propagation = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
        let bind = MountFlags::BIND | MountFlags::REC;
        // The host's unmounts propagate to the task, and nothing propagates back.
        let mut mounts = vec![mount("none", "/", "", propagation.bits(), "")];
        let (mut inside, mut covers) = (None, Vec::new());
        for (on_host, name) in temporary() {
            let tmp = own.join(name);
            create_dir(&tmp, 0o1777)?;
            // The keeper follows no link.
            let on_host = fs::canonicalize(on_host)?;
            covers.push(mount(text(&tmp)?, text(&on_host)?, "", bind.bits(), ""));
            // An agent's directory below a temporary directory must stay reachable.
            if let Ok(rest) = self.data.strip_prefix(on_host) {
                inside = Some(Path::new(name).join(rest));
            }
        }
        let view = inside.as_deref().unwrap_or(Path::new("agent"));
        for shown in self.shown() {
            let place = shown.strip_prefix(self.data).map_err(io::Error::other)?;
            let place = view.join(place);
            mount_point(&own, &place, true, None).map_err(io::Error::other)?;
            let place = own.join(place);
            if let Some(parent) = place
                .parent()
                .filter(|_| super::volumes::is_mounted(self.data, shown))
            {
                super::permissions::close(parent)?;
            }
            let (from, to) = (text(shown)?, text(&place)?);
            mounts.push(mount(from, to, "", MountFlags::BIND.bits(), ""));
        }
        if inside.is_none() {
            let view = own.join(view);
            mounts.push(mount(text(&view)?, text(self.data)?, "", bind.bits(), ""));
        }
        mounts.extend(covers);
        let plain = MountFlags::NOSUID | MountFlags::NODEV;
        let noexec = plain | MountFlags::NOEXEC;
        mounts.push(mount("proc", "/proc", "proc", noexec.bits(), ""));
        if Path::new("/dev/shm").is_dir() {
            mounts.push(mount("shm", "/dev/shm", "tmpfs", plain.bits(), "mode=1777"));
        }
        Ok(mounts)
    }

    /// Checks that the private mounts hide no source of a later bind mount.
    ///
    /// # Errors
    /// Names the hidden source.
    pub fn check(&self, fixtures: &[Fixture]) -> Result<(), String> {
        let sources = fixtures.iter().filter_map(|fixture| match fixture {
            Fixture::Bind { source, .. } => Some(Path::new(source)),
            Fixture::Memory { .. }
            | Fixture::File { .. }
            | Fixture::FileWithMode { .. }
            | Fixture::Sysctl { .. } => None,
        });
        for source in sources.filter(|path| !self.shown().any(|shown| path.starts_with(shown))) {
            if let Some((hidden, _)) = temporary().find(|(hidden, _)| source.starts_with(hidden)) {
                return Err(format!(
                    "volume {} is in {hidden}, which is private to each task with namespaces: use \
                     a path outside it",
                    source.display()
                ));
            }
        }
        Ok(())
    }

    /// The visible directories below `data`.
    fn shown(&self) -> impl Iterator<Item = &Path> {
        let volumes = self.volumes.iter().map(PathBuf::as_path);
        let volumes = volumes.filter(|volume| volume.starts_with(self.data));
        volumes.chain([self.sandbox])
    }
}

/// The entries of [`TEMPORARY`] that exist. `/var/tmp` may be a link to `/tmp`.
fn temporary() -> impl Iterator<Item = (&'static str, &'static str)> {
    let is_folder = |path: &str| fs::symlink_metadata(path).is_ok_and(|found| found.is_dir());
    let [tmp, var_tmp] = TEMPORARY;
    std::iter::once(tmp).chain(is_folder(var_tmp.0).then_some(var_tmp))
}

/// Creates a directory unless it exists, and sets its mode. Rejects a link.
pub(crate) fn create_dir(path: &Path, mode: u32) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        made => made?,
    }
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    match rustix::fs::open(path, flags, Mode::empty()) {
        Err(Errno::NOTDIR | Errno::LOOP) => {
            let error = format!("{} exists and is not a directory", path.display());
            Err(io::Error::other(error))
        }
        found => Ok(rustix::fs::fchmod(found?, Mode::from_raw_mode(mode))?),
    }
}

fn text(path: &Path) -> io::Result<&str> {
    path.to_str()
        .ok_or_else(|| io::Error::other("the sandbox path is not valid UTF-8"))
}

fn mount(source: &str, target: &str, kind: &str, flags: u32, options: &str) -> Mount {
    Mount {
        source: source.to_owned(),
        target: target.to_owned(),
        kind: kind.to_owned(),
        flags,
        options: options.to_owned(),
    }
}

/// Creates a directory or an empty file in a sandbox, with its parents, unless it exists. It follows no link,
/// because the task's user may own the sandbox.
pub(crate) fn mount_point(
    sandbox: &Path,
    inside: &Path,
    is_folder: bool,
    owner: Option<&Identity>,
) -> Result<(), String> {
    let made = || -> Result<(), Errno> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mut folder = rustix::fs::openat(CWD, sandbox, flags, Mode::empty())?;
        let parts: Vec<_> = inside.iter().collect();
        for (at, part) in parts.iter().enumerate() {
            if at + 1 == parts.len() && !is_folder {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                let flags = flags | OFlags::NONBLOCK;
                let file = rustix::fs::openat(&folder, *part, flags, Mode::from_raw_mode(0o600))?;
                let found = rustix::fs::fstat(&file)?;
                return match FileType::from_raw_mode(found.st_mode) {
                    // A hard link may lead to any user's file, so keep its owner. The mount covers it anyway.
                    FileType::RegularFile if found.st_nlink > 1 => Ok(()),
                    FileType::RegularFile => set_owner(&file, owner),
                    _ => Err(Errno::EXIST),
                };
            }
            let new = match rustix::fs::mkdirat(&folder, *part, Mode::from_raw_mode(0o755)) {
                Ok(()) => true,
                Err(Errno::EXIST) => false,
                Err(error) => return Err(error),
            };
            let next = rustix::fs::openat(&folder, *part, flags, Mode::empty())?;
            if new {
                set_owner(&next, owner)?;
            }
            folder = next;
        }
        Ok(())
    };
    made().map_err(|error| format!("cannot create the mount point in the sandbox: {error}"))
}

pub(crate) fn set_owner(file: &OwnedFd, owner: Option<&Identity>) -> Result<(), Errno> {
    let Some(owner) = owner else {
        return Ok(());
    };
    let (uid, gid) = (Uid::from_raw(owner.uid), Gid::from_raw(owner.gid));
    rustix::fs::fchown(file, Some(uid), Some(gid))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn the_private_directory_must_not_be_a_link() {
        let data = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/etc", data.path().join(DIRECTORY)).unwrap();
        let view = View {
            data: data.path(),
            sandbox: data.path(),
            volumes: Vec::new(),
        };
        assert!(view.mounts().is_err());
        let mode = fs::metadata("/etc").unwrap().permissions().mode();
        assert_ne!(mode & 0o7777, 0o1777);
    }

    #[test]
    fn no_link_within_it_is_followed() {
        for (parent, link) in [("/tmp", "tmp"), ("/var/tmp", "var-tmp"), (".", "agent")] {
            let data = tempfile::tempdir_in(parent).unwrap();
            let data = fs::canonicalize(data.path()).map(|path| (data, path));
            let (_kept, data) = data.unwrap();
            let (sandbox, victim) = (data.join("slaves/own"), data.join("victim"));
            let mut link = sandbox.join(DIRECTORY).join(link);
            if let Some((tmp, name)) = temporary().find(|(tmp, _)| data.starts_with(tmp)) {
                let first = data.strip_prefix(tmp).unwrap().iter().next().unwrap();
                link = sandbox.join(DIRECTORY).join(name).join(first);
            }
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            fs::create_dir(&victim).unwrap();
            std::os::unix::fs::symlink(&victim, &link).unwrap();
            let view = View {
                data: &data,
                sandbox: &sandbox,
                volumes: Vec::new(),
            };
            assert!(view.mounts().is_err(), "{parent}");
            assert_eq!(fs::read_dir(&victim).unwrap().count(), 0);
        }
    }

    #[test]
    fn a_volume_that_would_be_hidden_is_named() {
        let view = View {
            data: Path::new("/tmp/data"),
            sandbox: Path::new("/tmp/data/own"),
            volumes: Vec::new(),
        };
        let check = |source: &str| {
            view.check(&[Fixture::Bind {
                source: source.to_owned(),
                target: "/mnt".to_owned(),
                read_only: true,
            }])
        };
        assert_eq!(
            (check("/srv/a"), check("/tmp/data/own/a")),
            (Ok(()), Ok(()))
        );
        assert!(check("/tmp/a").unwrap_err().contains("/tmp/a is in /tmp"));
    }
}
