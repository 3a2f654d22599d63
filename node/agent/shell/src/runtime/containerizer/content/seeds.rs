//! Creates a named volume, or a provisional copy of it, with the files of a task's definition.
//!
//! The files are synced in `NUMBER.partial` and then renamed, so a directory that exists is never seeded again. A service
//! that has deleted its files does not get them back.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use shoal_agent::{Input, Spawn};
use shoal_api::TaskSpec;
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::named::NamedMount;
use shoal_api::secret::SecretPlace;
use shoal_api::seed::Seed;
use shoal_api::task::Assignment;
use shoal_builtin::services::Adoption;
use shoal_file_tree::remove_tree;
use shoal_keeper::protocol::Identity;

use super::templates;
use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::containerizer::oci::layer;
use crate::runtime::sandbox::private::mount_point;
use crate::runtime::sandbox::provisional::{Marker, seed_digest};
use crate::runtime::sandbox::tombstones;
use crate::runtime::sandbox::volumes::inside;

const EDITED: &str = "this update edits those files too; first apply without that edit and with `--docker-rules`, or discard the writes with `shoal restart`";
const OTHER_DISK: &str = "the agent's volumes are on another disk; save the files with `shoal cp`, and discard the writes with `shoal restart`";

/// Inline files of a task, and where a volume has them.
struct Contents<'a> {
    /// Their path in the sandbox.
    files: &'a str,
    subpath: Option<PathBuf>,
}

impl Launcher {
    /// Creates the directory of a mount from its seed, unless it exists.
    pub(super) fn seed(
        &self,
        spawn: &Spawn,
        mount: &NamedMount,
        seed: &Seed,
        owner: Option<&Identity>,
    ) -> io::Result<()> {
        let (task, volume) = (&*spawn.assignment, self.sandboxes.named(mount));
        let Some(lock) = self.lock_new(&volume)? else {
            return Ok(());
        };
        let subpath = task
            .spec
            .settings()
            .subpath(&mount.at)
            .map(inside)
            .transpose()?;
        let contents = Contents {
            files: &seed.files,
            subpath,
        };
        let tree = self.write_tree(&task.spec, &contents, &volume, owner)?;
        if seed.is_provisional {
            self.provisional
                .watch(&volume, marker(task, mount, &contents, &tree)?)?;
        }
        fs::rename(&tree, &volume)?;
        remove_tree(&volume.with_extension("partial"))?;
        lock.sync_all()
    }

    /// Moves a copy from the sandbox of a task to where its volume would be, and watches it. The task's mount follows the
    /// move. It does nothing for another task, or a second time.
    ///
    /// # Errors
    /// Why the update must not stop the task.
    pub(crate) fn adopt(&self, task: &Assignment, adoption: &Adoption) -> Result<(), String> {
        let is_copy = |it: &Mounted| {
            it.at == adoption.mount.at && it.what == Mount::Sandbox(adoption.files.clone())
        };
        if layer::instance(task).is_none_or(|it| it.service != adoption.service)
            || layer::sidecar(task) != adoption.sidecar
            || !task.spec.mounts().iter().any(is_copy)
        {
            return Ok(());
        }
        let at = &adoption.mount.at;
        self.move_copy(task, adoption).map_err(|error| {
            format!("cannot keep what the container has written to {at}: {error}")
        })?;
        // The report must precede that of a replacement.
        for copy in self.provisional.written(Some(task.container())) {
            let _stopped = self
                .events
                .blocking_send(Input::VolumeWritten(Box::new(copy)));
        }
        Ok(())
    }

    fn move_copy(&self, task: &Assignment, adoption: &Adoption) -> io::Result<()> {
        let sandbox = self.sandboxes.path(task.agent, &task.key, task.container());
        let (source, volume) = (
            sandbox.join(inside(&adoption.files)?),
            self.sandboxes.named(&adoption.mount),
        );
        // The task can replace this entry of its sandbox, so neither the comparison nor the move follows it.
        let Some(about) = fs::symlink_metadata(&source)
            .ok()
            .filter(|it| it.is_dir() || it.is_file())
        else {
            return Ok(());
        };
        let Some(lock) = self.lock_new(&volume)? else {
            return Ok(());
        };
        let subpath = adoption.subpath.as_deref().map(inside).transpose()?;
        let contents = Contents {
            files: &adoption.files,
            subpath,
        };
        let tree = self.write_tree(&task.spec, &contents, &volume, None)?;
        let seed = PathBuf::from_iter(tree.iter().chain(contents.subpath.iter().flatten()));
        let partial = volume.with_extension("partial");
        let covered = mount_points(&task.spec, &adoption.mount.at, Path::new(""));
        let is_written = seed_digest(&source, &covered)? != seed_digest(&seed, &covered)?;
        let obstacle = match about.dev() == fs::metadata(&seed)?.dev() {
            true if is_written && adoption.is_edited => Some(EDITED),
            true => None,
            false if is_written => Some(OTHER_DISK),
            false => return remove_tree(&partial),
        };
        if let Some(why) = obstacle {
            return remove_tree(&partial).and(Err(io::Error::other(why)));
        }
        self.provisional
            .watch(&volume, marker(task, &adoption.mount, &contents, &tree)?)?;
        let staged = partial.join("copy");
        fs::rename(&source, &staged)?;
        if fs::symlink_metadata(&staged)?.file_type() != about.file_type() {
            return Err(io::Error::other("the container has replaced it"));
        }
        fs::rename(&seed, partial.join("seed"))?;
        fs::rename(&staged, &seed)?;
        fs::rename(&tree, &volume)?;
        shoal_volumes::sync::mark_seeded(&volume)?;
        remove_tree(&partial)?;
        self.sandboxes.known().record(&volume)?;
        rustix::fs::syncfs(&lock).map_err(io::Error::from)
    }

    /// Locks the parent of a volume, which only the agent can enter. `None` if the volume exists.
    fn lock_new(&self, volume: &Path) -> io::Result<Option<File>> {
        if volume.is_dir() {
            return Ok(None);
        }
        self.sandboxes.known().check(volume)?;
        tombstones::check(&self.sandboxes.root, volume)?;
        // The directory inside keeps a sweep from removing the parent.
        fs::create_dir_all(volume.with_extension("partial"))?;
        let lock = File::open(volume.parent().unwrap_or(volume))?;
        lock.set_permissions(Permissions::from_mode(0o700))?;
        lock.lock()?;
        match volume.is_dir() {
            true => remove_tree(&volume.with_extension("partial")).map(|()| None),
            false => Ok(Some(lock)),
        }
    }

    /// Writes and syncs the first contents of a volume in `NUMBER.partial`, and returns their root.
    fn write_tree(
        &self,
        spec: &TaskSpec,
        contents: &Contents<'_>,
        volume: &Path,
        owner: Option<&Identity>,
    ) -> io::Result<PathBuf> {
        let partial = volume.with_extension("partial");
        remove_tree(&partial)?;
        fs::create_dir_all(&partial)?;
        let is_own = |path: &Path| path.starts_with(contents.files);
        templates::write_some(spec, &self.context.isolation, &partial, owner, is_own)
            .map_err(io::Error::other)?;
        let mut tree = partial.join(inside(contents.files)?);
        if let Some(subpath) = &contents.subpath {
            let root = Path::new("volume");
            let directory = root.join(subpath.parent().unwrap_or(Path::new("")));
            mount_point(&partial, &directory, true, owner).map_err(io::Error::other)?;
            fs::rename(&tree, partial.join(root).join(subpath))?;
            tree = partial.join(root);
        }
        shoal_volumes::sync::mark_seeded(&tree)?;
        shoal_disk::sync_tree(&tree)?;
        Ok(tree)
    }
}

/// The marker of a provisional copy whose seed is in `tree`.
fn marker(
    task: &Assignment,
    mount: &NamedMount,
    contents: &Contents<'_>,
    tree: &Path,
) -> io::Result<Marker> {
    let subpath = contents.subpath.as_deref().unwrap_or(Path::new(""));
    let mount_points = mount_points(&task.spec, &mount.at, subpath);
    Ok(Marker {
        name: mount.name.to_string(),
        created: mount.created,
        user: task.spec.user.as_deref().unwrap_or_default().to_owned(),
        container: task.container().to_string(),
        seed: seed_digest(tree, &mount_points)?,
        mount_points,
    })
}

/// The targets of a task's mounts below `at`, as paths in the volume whose `subpath` is mounted there.
fn mount_points(spec: &TaskSpec, at: &str, subpath: &Path) -> Vec<PathBuf> {
    let mut all = Vec::from_iter(spec.mounts().iter().map(|it| &*it.at));
    all.extend(spec.named_volumes().iter().map(|it| &*it.at));
    all.extend(spec.settings().bundles.into_iter().map(|it| &*it.at));
    all.extend(shoal_api::nfs::mounts(&spec.demands).map(|it| &*it.at));
    for secret in spec.secrets() {
        if let SecretPlace::File(path) = &secret.place {
            all.push(path);
        }
    }
    let below = all.into_iter().filter(|it| *it != at);
    let below = below.filter_map(|it| Path::new(it).strip_prefix(at).ok());
    below.map(|it| subpath.join(it)).collect()
}
