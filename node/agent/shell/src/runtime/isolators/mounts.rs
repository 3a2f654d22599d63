//! The mounts of a task: allowed host paths, sandbox paths, tmpfs volumes and secrets.
//!
//! The agent validates them and creates the mount points. The keeper mounts them in the task's namespace, so they
//! disappear with the task.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use shoal_api::isolation::{Mount, Mounted};
use shoal_api::named::NamedMount;
use shoal_api::{Resources, TaskSpec};
use shoal_keeper::protocol::{Fixture, Identity, Place};

use super::isolation::Isolation;
use crate::runtime::capabilities::has_capability;
use crate::runtime::sandbox::layout::Sandboxes;
use crate::runtime::sandbox::private::{self, View, mount_point};
use crate::runtime::sandbox::quota::bytes_of;
use crate::runtime::sandbox::volumes::{self, inside, terms_of};
use crate::settings::isolation::HostPath;

/// A task's mounts, and the targets that are writable.
#[derive(Debug, Default)]
pub struct Mounts {
    pub fixtures: Vec<Fixture>,
    pub writes: Vec<Place>,
}

impl Mounts {
    /// Adds a directory before the mounts inside it, which it would hide.
    fn insert(&mut self, source: &Path, at: &Path, read_only: bool) -> Result<(), String> {
        let inner = self.fixtures.iter().position(|it| {
matches!(it, Fixture::Bind { target, .. } | Fixture::Memory { target, .. } if Path::new(target).starts_with(at))
});
        let (source, target) = (text(source)?, text(at)?);
        self.writes
            .extend((!read_only).then(|| Place::Folder(target.clone())));
        let bind = Fixture::Bind {
            source,
            target,
            read_only,
        };
        self.fixtures
            .insert(inner.unwrap_or(self.fixtures.len()), bind);
        Ok(())
    }
}

/// A resolved source or target.
struct Found {
    path: PathBuf,
    is_folder: bool,
}

/// The tmpfs from which secret files are bind-mounted to their targets.
const SECRETS: &str = "secrets";

impl Isolation {
    /// Resolves a task's mounts, and creates their mount points in the sandbox.
    ///
    /// # Errors
    /// Names the mount that is not possible, and the cause.
    pub fn mounts(
        &self,
        spec: &TaskSpec,
        view: &View<'_>,
        owner: Option<&Identity>,
        access: &FileAccess,
    ) -> Result<Mounts, String> {
        let mut mounts = Mounts::default();
        let named = spec.named_volumes().iter();
        let named: Vec<_> = named.filter(|it| !volumes::is_linked(spec, it)).collect();
        if spec.mounts().is_empty() && named.is_empty() {
            return Ok(mounts);
        }
        if !has_capability("SYS_ADMIN") {
            return Err(
                "the task has volumes, but the agent must run as root to mount them".to_owned(),
            );
        }
        for (number, mounted) in spec.mounts().iter().enumerate() {
            let target = self.mount(
                spec,
                mounted,
                number,
                view,
                (owner, access),
                &mut mounts.fixtures,
            );
            let target = target.map_err(|why| cannot_mount(mounted, &why))?;
            if !mounted.read_only {
                mounts.writes.push(match target.is_folder {
                    true => Place::Folder(text(&target.path)?),
                    false => Place::File(text(&target.path)?),
                });
            }
        }
        for mount in &named {
            let failed = |why| {
                format!(
                    "cannot mount the volume {} at '{}': {why}",
                    mount.name, mount.at
                )
            };
            let source = named_source(spec, mount, view, owner).map_err(failed)?;
            let target = target(spec, &mount.at, source.is_folder, view, owner).map_err(failed)?;
            mounts.insert(&source.path, &target.path, mount.read_only)?;
        }
        Ok(mounts)
    }

    /// Adds the steps for one mount, and returns its target.
    fn mount(
        &self,
        spec: &TaskSpec,
        mounted: &Mounted,
        number: usize,
        view: &View<'_>,
        (owner, access): (Option<&Identity>, &FileAccess),
        fixtures: &mut Vec<Fixture>,
    ) -> Result<Found, String> {
        let place = |is_folder| target(spec, &mounted.at, is_folder, view, owner);
        let (mode, file_owner) = (
            access.mode(&mounted.at),
            access.owner(&mounted.at).or(owner),
        );
        let (source, target) = match &mounted.what {
            Mount::Host(path) => {
                let source = self.allowed(path, mounted.read_only)?;
                let target = place(source.is_folder)?;
                (source.path, target)
            }
            Mount::Sandbox(path) => {
                let source = sandbox_source(path, &spec.resources, view, owner)?;
                let target = place(source.is_folder)?;
                (source.path, target)
            }
            Mount::Memory(bytes) => {
                let target = place(true)?;
                let own = bytes_of(spec.resources.scalar("mem"));
                let options = options(bytes.unwrap_or(own), mode, file_owner);
                fixtures.push(Fixture::Memory {
                    target: text(&target.path)?,
                    options,
                });
                return Ok(target);
            }
            Mount::Secret(bytes) => {
                let folder = secrets(view.sandbox, fixtures)?;
                let path = folder.join(number.to_string());
                fixtures.push(file(text(&path)?, bytes.to_vec(), mode, file_owner));
                (path, place(false)?)
            }
        };
        fixtures.push(Fixture::Bind {
            source: text(&source)?,
            target: text(&target.path)?,
            read_only: mounted.read_only,
        });
        Ok(target)
    }

    /// Fails if the mount is of a host path that is missing or not allowed.
    pub(crate) fn check_host_mount(&self, mounted: &Mounted) -> Result<(), String> {
        let Mount::Host(path) = &mounted.what else {
            return Ok(());
        };
        let found = self.allowed(path, mounted.read_only);
        found.map(drop).map_err(|why| cannot_mount(mounted, &why))
    }

    /// Resolves a host path, and checks it against `host_paths`.
    fn allowed(&self, path: &str, read_only: bool) -> Result<Found, String> {
        let found = find(Path::new(path)).map_err(|error| format!("{path}: {error}"))?;
        let is_within = |host: &&HostPath| {
            fs::canonicalize(&host.path).is_ok_and(|allowed| found.path.starts_with(allowed))
        };
        let allowed: Vec<&HostPath> = self.host_paths.iter().filter(is_within).collect();
        if allowed.is_empty() {
            return Err(format!("{path} is not allowed by this agent's host_paths"));
        }
        match read_only || allowed.iter().any(|host| !host.read_only) {
            true => Ok(found),
            false => Err(format!("{path} is read-only for tasks on this agent")),
        }
    }
}

fn cannot_mount(mounted: &Mounted, why: &str) -> String {
    format!("cannot mount the volume at '{}': {why}", mounted.at)
}

pub(crate) fn text(path: &Path) -> Result<String, String> {
    let text = path.to_str().map(str::to_owned);
    text.ok_or_else(|| format!("{} is not valid UTF-8", path.display()))
}

/// Resolves all links, because the keeper follows none.
fn find(path: &Path) -> io::Result<Found> {
    let path = fs::canonicalize(path)?;
    let is_folder = fs::metadata(&path)?.is_dir();
    Ok(Found { path, is_folder })
}

/// Resolves a path relative to the sandbox: a fetched file, a directory, or a path in a persistent volume. A missing
/// path is created as a directory. Symbolic links are refused.
fn sandbox_source(
    path: &str,
    resources: &Resources,
    view: &View<'_>,
    owner: Option<&Identity>,
) -> Result<Found, String> {
    let relative = match path {
        "." => PathBuf::new(),
        path => inside(path).map_err(|error| error.to_string())?,
    };
    // On the host, a volume's place in the sandbox is only a link or an empty mount point.
    let volume = terms_of(resources).find_map(|terms| {
        let at = inside(&terms.volume()?.container_path).ok()?;
        let rest = relative.strip_prefix(at).ok()?;
        Some((Sandboxes::new(view.data).volume(terms)?, rest))
    });
    let (base, rest) = match volume {
        Some((directory, rest)) => {
            let found = find(&directory).map_err(|error| format!("persistent volume: {error}"))?;
            (found.path, rest)
        }
        None => (view.sandbox.to_owned(), relative.as_path()),
    };
    below(&base, rest, owner)
}

/// Resolves the part of a named volume that a mount shows. Symbolic links are refused.
fn named_source(
    spec: &TaskSpec,
    mount: &NamedMount,
    view: &View<'_>,
    owner: Option<&Identity>,
) -> Result<Found, String> {
    let volume = find(&Sandboxes::new(view.data).named(mount)).map_err(|it| it.to_string())?;
    let subpath = spec.settings().subpath(&mount.at).map(inside).transpose();
    let subpath = subpath.map_err(|it| it.to_string())?.unwrap_or_default();
    let found = below(&volume.path, &subpath, owner)?;
    // The keeper cannot create the mount point of another volume in a read-only one. If this fails too, the keeper says why.
    for inner in spec
        .named_volumes()
        .iter()
        .filter(|_| mount.read_only && found.is_folder)
    {
        if let Ok(rest) = Path::new(&*inner.at).strip_prefix(&*mount.at)
            && spec.settings().subpath(&inner.at).is_none()
        {
            let _best_effort = mount_point(&volume.path, &subpath.join(rest), true, owner);
        }
    }
    Ok(found)
}

/// A file or a directory below `base`. A missing one is created as a directory. Symbolic links are refused.
fn below(base: &Path, rest: &Path, owner: Option<&Identity>) -> Result<Found, String> {
    mount_point(base, rest.parent().unwrap_or(rest), true, owner)?;
    let path: PathBuf = base.iter().chain(rest).collect();
    let is_folder = !fs::symlink_metadata(&path).is_ok_and(|found| found.is_file());
    if is_folder {
        mount_point(base, rest, true, owner)?;
    }
    Ok(Found { path, is_folder })
}

/// The mount point for a path of a task.
fn target(
    spec: &TaskSpec,
    at: &str,
    is_folder: bool,
    view: &View<'_>,
    owner: Option<&Identity>,
) -> Result<Found, String> {
    match spec.image() {
        // The keeper creates it if the image lacks it.
        Some(_) if at.starts_with('/') => Ok(Found {
            path: PathBuf::from(at),
            is_folder,
        }),
        _ => place(at, is_folder, view.sandbox, owner),
    }
}

/// The mount point of a task without an image. A relative one is created in the sandbox; an absolute one must exist.
fn place(
    at: &str,
    is_folder: bool,
    sandbox: &Path,
    owner: Option<&Identity>,
) -> Result<Found, String> {
    if !at.starts_with('/') {
        let inside = inside(at).map_err(|error| error.to_string())?;
        mount_point(sandbox, &inside, is_folder, owner)?;
        let path = sandbox.join(inside);
        return Ok(Found { path, is_folder });
    }
    let found = find(Path::new(at)).map_err(|_| {
        "the mount point does not exist on this machine; use a relative path, which is created in \
         the sandbox"
            .to_owned()
    })?;
    match found.is_folder == is_folder {
        true => Ok(found),
        false => Err("cannot mount a directory on a file, or a file on a directory".to_owned()),
    }
}

fn file(path: String, bytes: Vec<u8>, mode: Option<u32>, owner: Option<&Identity>) -> Fixture {
    let owner = owner.map(|owner| (owner.uid, owner.gid));
    match mode {
        Some(mode) => Fixture::FileWithMode {
            path,
            bytes,
            owner,
            mode,
        },
        None => Fixture::File { path, bytes, owner },
    }
}

/// The mount options of a tmpfs.
fn options(bytes: u64, mode: Option<u32>, owner: Option<&Identity>) -> Vec<(String, String)> {
    let option = |name: &str, value: String| (name.to_owned(), value);
    // A size of 0 would mean unlimited.
    let mut all = vec![
        option("size", bytes.max(1).to_string()),
        option("mode", format!("{:04o}", mode.unwrap_or(0o755))),
    ];
    if let Some(owner) = owner {
        all.push(option("uid", owner.uid.to_string()));
        all.push(option("gid", owner.gid.to_string()));
    }
    all
}

/// The tmpfs for secret files, which is added on first use.
fn secrets(sandbox: &Path, fixtures: &mut Vec<Fixture>) -> Result<PathBuf, String> {
    let folder = sandbox.join(private::DIRECTORY).join(SECRETS);
    let target = text(&folder)?;
    let is_it = |one: &Fixture| matches!(one, Fixture::Memory { target: at, .. } if *at == target);
    if !fixtures.iter().any(is_it) {
        let made = private::create_dir(&sandbox.join(private::DIRECTORY), 0o755)
            .and_then(|()| private::create_dir(&folder, 0o755));
        made.map_err(|error| error.to_string())?;
        let options = options(SECRET_BYTES, None, None);
        fixtures.push(Fixture::Memory { target, options });
    }
    Ok(folder)
}

/// The size of that tmpfs. Ours: far above the limit of a task's definition.
const SECRET_BYTES: u64 = 16 * 1024 * 1024;

/// The mode and the owner that replace the defaults, by the path at which the task sees the file.
#[derive(Debug, Default)]
pub struct FileAccess(pub BTreeMap<Arc<str>, (Option<u32>, Option<Identity>)>);

impl FileAccess {
    pub(crate) fn mode(&self, path: &str) -> Option<u32> {
        self.0.get(path)?.0
    }

    pub(crate) fn owner(&self, path: &str) -> Option<&Identity> {
        self.0.get(path)?.1.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_follow_no_links() {
        let (sandbox, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(outside.path(), sandbox.path().join("link")).unwrap();
        for (path, is_folder) in [("link", false), ("link/a", true), ("link/a", false)] {
            let made = mount_point(sandbox.path(), Path::new(path), is_folder, None);
            assert!(made.is_err(), "{path}");
        }
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
        mount_point(sandbox.path(), Path::new("a/b"), false, None).unwrap();
        mount_point(sandbox.path(), Path::new("a/c"), true, None).unwrap();
        assert!(sandbox.path().join("a/b").is_file() && sandbox.path().join("a/c").is_dir());
    }

    #[test]
    fn only_allowed_host_paths_are_mounted() {
        let machine = tempfile::tempdir().unwrap();
        let path = |name: &str| machine.path().join(name).display().to_string();
        for name in ["some", "some/deep", "read", "other"] {
            fs::create_dir(path(name)).unwrap();
        }
        std::os::unix::fs::symlink(path("other"), path("some/link")).unwrap();
        let allow = |name: &str, read_only| HostPath {
            path: machine.path().join(name),
            read_only,
        };
        let isolation =
            Isolation::default().with_host_paths(vec![allow("some", false), allow("read", true)]);
        let may = |name: &str, read_only| isolation.allowed(&path(name), read_only).is_ok();
        assert!(may("some", false) && may("some/deep", false) && may("read", true));
        for (name, read_only) in [
            ("read", false),
            ("other", true),
            ("some/link", true),
            ("some/../other", true),
            ("none", true),
        ] {
            assert!(!may(name, read_only), "{name}");
        }
    }

    #[test]
    fn a_sandbox_path_is_a_file_a_directory_or_in_a_persistent_volume() {
        let data = tempfile::tempdir().unwrap();
        let data = fs::canonicalize(data.path()).unwrap();
        let (sandbox, volume) = (data.join("task"), data.join("volumes/roles/a b/v/7"));
        fs::create_dir_all(&volume).unwrap();
        fs::create_dir_all(sandbox.join("db")).unwrap();
        fs::write(sandbox.join("app.conf"), "").unwrap();
        std::os::unix::fs::symlink(&data, volume.join("link")).unwrap();
        let view = View {
            data: &data,
            sandbox: &sandbox,
            volumes: Vec::new(),
        };
        let resources = crate::runtime::sandbox::volumes::tests::volume("db", 7);
        let source = |path: &str| {
            sandbox_source(path, &resources, &view, None).map(|it| (it.path, it.is_folder))
        };
        assert_eq!(source("db"), Ok((volume.clone(), true)));
        assert_eq!(source("db/wal"), Ok((volume.join("wal"), true)));
        assert_eq!(source("dbx/logs"), Ok((sandbox.join("dbx/logs"), true)));
        assert_eq!(source("app.conf"), Ok((sandbox.join("app.conf"), false)));
        assert_eq!(source("."), Ok((sandbox.clone(), true)));
        assert!(volume.join("wal").is_dir());
        for outside in ["db/link", "db/link/task/app.conf", "../task"] {
            assert!(source(outside).is_err(), "{outside}");
        }
    }
}
